//! Two ring buffers, one for each direction, in memory that two processes map.
//!
//! ```text
//! 0       the ends of ring 0, then of ring 1: writer, reader; each its position, and whether it sleeps
//! 4096    the bytes of ring 0, then of ring 1
//! ```
//!
//! A position is the total number of bytes written or read so far.
//!
//! - **SR-1 (the peer is not trusted).** Each side relies on a private copy of its own position. No content of the shared memory can cause
//!   an out-of-bounds access. The bytes are always copied, and no reference to them is created.
//! - **SR-2 (no lost wake).** One side sets its sleeping flag and then checks the ring again. The other side advances its position and then
//!   checks that flag. All four operations are `SeqCst`, so at least one side sees the other's write.
#![expect(unsafe_code, reason = "memory of two processes; see docs/decisions/0016-shared-rings.md for what it gains")]

use crate::os;
use bytes::BufMut;
use odeon_protocol::limits::LINK_RING_BYTES;
use parking_lot::Mutex;
use rustix::mm::{MapFlags, ProtFlags, mmap, munmap};
use std::{
    io,
    os::fd::{AsFd, OwnedFd},
    ptr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
};

const ENDS_BYTES: usize = 4096;
const MEMORY_BYTES: usize = ENDS_BYTES + 2 * LINK_RING_BYTES;

/// One side of a ring, on cache lines of its own.
#[repr(C, align(128))]
struct RingEnd {
    position: AtomicU64,
    sleeps: AtomicU64,
}

const _: () = assert!(4 * size_of::<RingEnd>() <= ENDS_BYTES);

/// The memory, mapped.
#[derive(Debug)]
struct RingMemory(*mut u8);

// SAFETY: it is touched by atomics, and by copies under a ring's lock.
unsafe impl Send for RingMemory {}
// SAFETY: as above.
unsafe impl Sync for RingMemory {}

impl Drop for RingMemory {
    fn drop(&mut self) {
        // SAFETY: it was mapped with this size, and no ring of it is left.
        let _ = unsafe { munmap(self.0.cast(), MEMORY_BYTES) };
    }
}

/// Memory for two rings, whose size nobody can change.
pub(super) fn create() -> io::Result<OwnedFd> {
    os::create_sealed_memory(MEMORY_BYTES as u64)
}

/// The ring that this side reads and the one that it writes, of memory as [`create`] makes it.
pub(super) fn map(file: &OwnedFd, is_creator: bool) -> io::Result<(RingReader, RingWriter)> {
    if os::sealed_size(file.as_fd())? != Some(MEMORY_BYTES as u64) {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the shared memory is not sealed, or is not the size of two rings",
        ));
    }
    let access = ProtFlags::READ | ProtFlags::WRITE;
    // SAFETY: a new mapping, wherever there is room; the file has this size for good.
    let base = unsafe { mmap(ptr::null_mut(), MEMORY_BYTES, access, MapFlags::SHARED, file, 0) }?;
    let memory = Arc::new(RingMemory(base.cast()));
    let ring = |number: bool| ByteRing { memory: memory.clone(), number: number.into(), position: Mutex::new(0) };
    Ok((RingReader(ring(is_creator)), RingWriter(ring(!is_creator))))
}

/// One side's hold of a ring.
#[derive(Debug)]
struct ByteRing {
    memory: Arc<RingMemory>,
    /// 0 or 1.
    number: usize,
    position: Mutex<u64>,
}

impl ByteRing {
    fn ends(&self) -> (&RingEnd, &RingEnd) {
        // SAFETY: they lie at the beginning of the mapping, which is aligned to a page, and any bytes are a value of theirs.
        let [writer, reader] = &unsafe { &*self.memory.0.cast::<[[RingEnd; 2]; 2]>() }[self.number];
        (writer, reader)
    }

    /// Where that position lies, and how many of so many bytes lie before the ring's end.
    fn piece(&self, position: u64, bytes: usize) -> (*mut u8, usize) {
        let at = (position % LINK_RING_BYTES as u64) as usize;
        let place = self.memory.0.wrapping_add(ENDS_BYTES + self.number * LINK_RING_BYTES + at);
        (place, bytes.min(LINK_RING_BYTES - at))
    }
}

impl RingEnd {
    /// Whether this side is to be woken; true once for each time that it says that it sleeps.
    fn take_sleep(&self) -> bool {
        self.sleeps.load(SeqCst) != 0 && self.sleeps.swap(0, SeqCst) != 0
    }
}

/// Bytes that are written and not read.
fn filled(written: u64, read: u64) -> io::Result<usize> {
    match usize::try_from(written.wrapping_sub(read)) {
        Ok(bytes) if bytes <= LINK_RING_BYTES => Ok(bytes),
        _ => Err(io::Error::new(io::ErrorKind::InvalidData, "the shared memory is corrupted")),
    }
}

/// The side that writes.
#[derive(Debug)]
pub(super) struct RingWriter(ByteRing);

impl RingWriter {
    /// Writes as much as there is room for. Answers how much, and whether the reader is to be woken.
    pub(super) fn write(&self, bytes: &[u8]) -> io::Result<(usize, bool)> {
        let ((writer, reader), mut position) = (self.0.ends(), self.0.position.lock());
        let count = bytes.len().min(LINK_RING_BYTES - filled(*position, reader.position.load(SeqCst))?);
        let mut rest = &bytes[..count];
        while !rest.is_empty() {
            let (place, fitting) = self.0.piece(*position, rest.len());
            // SAFETY: the piece lies within the ring, and the reader has left it.
            unsafe { ptr::copy_nonoverlapping(rest.as_ptr(), place, fitting) };
            (rest, *position) = (&rest[fitting..], *position + fitting as u64);
        }
        writer.position.store(*position, SeqCst);
        Ok((count, count > 0 && reader.take_sleep()))
    }

    /// Asks to be woken when there is room. False if there is some by now.
    pub(super) fn sleeps(&self) -> bool {
        let (writer, reader) = self.0.ends();
        writer.sleeps.store(1, SeqCst);
        self.0.position.lock().wrapping_sub(reader.position.load(SeqCst)) == LINK_RING_BYTES as u64
    }
}

/// The side that reads.
#[derive(Debug)]
pub(crate) struct RingReader(ByteRing);

impl RingReader {
    /// Reads as much as there is and fits. Answers how much, and whether the writer is to be woken.
    pub(super) fn read(&self, into: &mut impl BufMut) -> io::Result<(usize, bool)> {
        let ((writer, reader), mut position) = (self.0.ends(), self.0.position.lock());
        let count = into.remaining_mut().min(filled(writer.position.load(SeqCst), *position)?);
        if count == 0 {
            return Ok((0, false));
        }
        let end = *position + count as u64;
        while *position < end {
            let chunk = into.chunk_mut();
            let (place, fitting) = self.0.piece(*position, chunk.len().min((end - *position) as usize));
            // SAFETY: the piece lies within the ring, and the writer has left it. It fits the chunk, and fills so much of it.
            unsafe {
                ptr::copy_nonoverlapping(place, chunk.as_mut_ptr(), fitting);
                into.advance_mut(fitting);
            }
            *position += fitting as u64;
        }
        reader.position.store(end, SeqCst);
        Ok((count, writer.take_sleep()))
    }

    /// Whether there is something to read.
    pub(crate) fn is_ready(&self) -> bool {
        self.0.ends().0.position.load(SeqCst) != *self.0.position.lock()
    }

    /// Asks to be woken when there is something to read. False if there is by now.
    pub(crate) fn sleeps(&self) -> bool {
        self.0.ends().1.sleeps.store(1, SeqCst);
        !self.is_ready()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Both sides of one ring.
    fn ring() -> (RingWriter, RingReader) {
        let file = create().unwrap();
        (map(&file, true).unwrap().1, map(&file, false).unwrap().0)
    }

    /// A reader, and what writes a byte for it and says whether it was to be woken.
    pub(crate) fn fed() -> (impl Fn() -> bool, RingReader) {
        let (writer, reader) = ring();
        (move || writer.write(&[1]).unwrap().1, reader)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]
        #[test]
        #[cfg_attr(odeon_portable, ignore = "needs shared memory")]
        fn bytes_come_out_as_they_went_in(turns in prop::collection::vec((0..400_000_usize, 0..400_000_usize), 1..12)) {
            let ((writer, reader), mut sent, mut got) = (ring(), Vec::<u8>::new(), Vec::<u8>::new());
            for (offered, wanted) in turns {
                let bytes: Vec<_> = (sent.len()..sent.len() + offered).map(|at| (at % 251) as u8).collect();
                let (written, _) = writer.write(&bytes).unwrap();
                prop_assert_eq!(written, offered.min(LINK_RING_BYTES - (sent.len() - got.len())));
                sent.extend(&bytes[..written]);
                let there = sent.len() - got.len();
                prop_assert_eq!(reader.read(&mut (&mut got).limit(wanted)).unwrap().0, wanted.min(there));
            }
            reader.read(&mut got).unwrap();
            prop_assert!(got == sent && !reader.is_ready());
        }
    }

    #[test]
    #[cfg_attr(odeon_portable, ignore = "needs shared memory")]
    fn who_sleeps_is_woken_once_and_who_need_not_is_told_so() {
        let (writer, reader) = ring();
        assert!(reader.sleeps());
        assert_eq!([writer.write(b"a").unwrap(), writer.write(b"b").unwrap()], [(1, true), (1, false)]);
        assert!(!reader.sleeps());
        assert_eq!(writer.write(&vec![0; LINK_RING_BYTES]).unwrap().0, LINK_RING_BYTES - 2);
        assert!(writer.sleeps());
        let read = || reader.read(&mut Vec::new().limit(1)).unwrap();
        assert_eq!([read(), read()], [(1, true), (1, false)]);
        assert!(!writer.sleeps());
    }

    #[test]
    #[cfg_attr(odeon_portable, ignore = "needs shared memory")]
    fn positions_that_cannot_be_are_errors() {
        for position in [LINK_RING_BYTES as u64 + 11, u64::MAX / 2, u64::MAX - LINK_RING_BYTES as u64] {
            let (writer, reader) = ring();
            writer.write(&[0; 10]).unwrap();
            reader.read(&mut Vec::new()).unwrap();
            let (written, read) = reader.0.ends();
            [written, read].iter().for_each(|end| end.position.store(position, SeqCst));
            assert_eq!(reader.read(&mut Vec::new()).unwrap_err().kind(), io::ErrorKind::InvalidData);
            assert_eq!(writer.write(b"a").unwrap_err().kind(), io::ErrorKind::InvalidData);
        }
    }

    #[test]
    #[cfg_attr(odeon_portable, ignore = "needs shared memory")]
    #[cfg(target_os = "linux")]
    fn memory_that_could_shrink_or_has_another_size_is_refused() {
        use rustix::fs::{MemfdFlags, SealFlags, fcntl_add_seals, ftruncate, memfd_create};
        let memory = |bytes: usize, seals| {
            let file = memfd_create("test", MemfdFlags::ALLOW_SEALING).unwrap();
            ftruncate(&file, bytes as u64).unwrap();
            fcntl_add_seals(&file, seals).unwrap();
            file
        };
        let plain = tempfile::tempfile().unwrap();
        plain.set_len(MEMORY_BYTES as u64).unwrap();
        for file in [memory(MEMORY_BYTES, SealFlags::GROW), memory(MEMORY_BYTES - 1, SealFlags::SHRINK), plain.into()] {
            map(&file, false).unwrap_err();
        }
        map(&memory(MEMORY_BYTES, SealFlags::SHRINK), false).unwrap();
        ftruncate(create().unwrap(), 0).unwrap_err();
    }
}
