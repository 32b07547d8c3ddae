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

/// The shared state of a ring's writer or reader, on its own cache lines.
#[repr(C, align(128))]
struct RingEnd {
    position: AtomicU64,
    sleeps: AtomicU64,
}

const _: () = assert!(4 * size_of::<RingEnd>() <= ENDS_BYTES);

/// The mapping of the shared memory.
#[derive(Debug)]
struct RingMemory(*mut u8);

// SAFETY: the mapping belongs to no thread. It is accessed only through atomics, and through copies made while holding a ring's lock.
unsafe impl Send for RingMemory {}
// SAFETY: concurrent accesses are atomic or hold a ring's lock, as described for `Send`.
unsafe impl Sync for RingMemory {}

impl Drop for RingMemory {
    fn drop(&mut self) {
        // SAFETY: `map` created the mapping with this size. Every ring holds an `Arc` of it, so no ring is left to access it.
        let _ = unsafe { munmap(self.0.cast(), MEMORY_BYTES) };
    }
}

/// Creates the memory for two rings. No process can change its size.
pub(super) fn create() -> io::Result<OwnedFd> {
    os::create_sealed_memory(MEMORY_BYTES as u64)
}

/// Maps memory from [`create`], and returns the ring that this side reads and the ring that it writes.
pub(super) fn map(file: &OwnedFd, is_creator: bool) -> io::Result<(RingReader, RingWriter)> {
    if os::sealed_size(file.as_fd())? != Some(MEMORY_BYTES as u64) {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the shared memory is not sealed, or is not the size of two rings",
        ));
    }
    let access = ProtFlags::READ | ProtFlags::WRITE;
    // SAFETY: the kernel chooses the address, so no existing mapping is replaced. The file has exactly this size and is sealed against
    // shrinking.
    let base = unsafe { mmap(ptr::null_mut(), MEMORY_BYTES, access, MapFlags::SHARED, file, 0) }?;
    let memory = Arc::new(RingMemory(base.cast()));
    let ring = |number: bool| ByteRing { memory: memory.clone(), number: number.into(), position: Mutex::new(0) };
    Ok((RingReader(ring(is_creator)), RingWriter(ring(!is_creator))))
}

/// One side's handle to a ring.
#[derive(Debug)]
struct ByteRing {
    memory: Arc<RingMemory>,
    /// 0 or 1.
    number: usize,
    position: Mutex<u64>,
}

impl ByteRing {
    fn ends(&self) -> (&RingEnd, &RingEnd) {
        // SAFETY: the ends are at the start of the mapping, which is page-aligned. They consist of atomic integers, so any bit pattern is
        // valid.
        let [writer, reader] = &unsafe { &*self.memory.0.cast::<[[RingEnd; 2]; 2]>() }[self.number];
        (writer, reader)
    }

    /// Returns the address of `position`, and how many of `bytes` fit before the ring wraps around.
    fn piece(&self, position: u64, bytes: usize) -> (*mut u8, usize) {
        let at = (position % LINK_RING_BYTES as u64) as usize;
        let place = self.memory.0.wrapping_add(ENDS_BYTES + self.number * LINK_RING_BYTES + at);
        (place, bytes.min(LINK_RING_BYTES - at))
    }
}

impl RingEnd {
    /// Clears the sleeping flag, and returns whether this side must be woken. Returns `true` once each time the flag was set.
    fn take_sleeping_flag(&self) -> bool {
        self.sleeps.load(SeqCst) != 0 && self.sleeps.swap(0, SeqCst) != 0
    }
}

/// Returns the number of bytes that have been written but not read.
fn filled(written: u64, read: u64) -> io::Result<usize> {
    match usize::try_from(written.wrapping_sub(read)) {
        Ok(bytes) if bytes <= LINK_RING_BYTES => Ok(bytes),
        _ => Err(io::Error::new(io::ErrorKind::InvalidData, "the shared memory is corrupted")),
    }
}

/// The writing side of a ring.
#[derive(Debug)]
pub(super) struct RingWriter(ByteRing);

impl RingWriter {
    /// Writes as many bytes as fit. Returns their number, and whether the reader must be woken.
    pub(super) fn write(&self, bytes: &[u8]) -> io::Result<(usize, bool)> {
        let (writer, reader) = self.0.ends();
        let mut position = self.0.position.lock();
        let count = bytes.len().min(LINK_RING_BYTES - filled(*position, reader.position.load(SeqCst))?);
        let mut rest = &bytes[..count];
        while !rest.is_empty() {
            let (place, fitting) = self.0.piece(*position, rest.len());
            // SAFETY: `piece` keeps the range inside the ring, and the reader has finished with that range. `fitting` is at most
            // `rest.len()`.
            unsafe { ptr::copy_nonoverlapping(rest.as_ptr(), place, fitting) };
            rest = &rest[fitting..];
            *position += fitting as u64;
        }
        writer.position.store(*position, SeqCst);
        Ok((count, count > 0 && reader.take_sleeping_flag()))
    }

    /// Requests a wake-up for when there is free space. Returns `false` if there already is some.
    pub(super) fn sleeps(&self) -> bool {
        let (writer, reader) = self.0.ends();
        writer.sleeps.store(1, SeqCst);
        self.0.position.lock().wrapping_sub(reader.position.load(SeqCst)) == LINK_RING_BYTES as u64
    }
}

/// The reading side of a ring.
#[derive(Debug)]
pub(crate) struct RingReader(ByteRing);

impl RingReader {
    /// Reads as many bytes as are available and fit. Returns their number, and whether the writer must be woken.
    pub(super) fn read(&self, into: &mut impl BufMut) -> io::Result<(usize, bool)> {
        let (writer, reader) = self.0.ends();
        let mut position = self.0.position.lock();
        let count = into.remaining_mut().min(filled(writer.position.load(SeqCst), *position)?);
        if count == 0 {
            return Ok((0, false));
        }
        let end = *position + count as u64;
        while *position < end {
            let chunk = into.chunk_mut();
            let (place, fitting) = self.0.piece(*position, chunk.len().min((end - *position) as usize));
            // SAFETY: `piece` keeps the range inside the ring, and the writer has finished with that range. `fitting` is at most the
            // chunk's length, and the copy initializes that many bytes of the chunk.
            unsafe {
                ptr::copy_nonoverlapping(place, chunk.as_mut_ptr(), fitting);
                into.advance_mut(fitting);
            }
            *position += fitting as u64;
        }
        reader.position.store(end, SeqCst);
        Ok((count, writer.take_sleeping_flag()))
    }

    /// Returns whether there are bytes to read.
    pub(crate) fn is_ready(&self) -> bool {
        self.0.ends().0.position.load(SeqCst) != *self.0.position.lock()
    }

    /// Requests a wake-up for when there are bytes to read. Returns `false` if there already are some.
    pub(crate) fn sleeps(&self) -> bool {
        self.0.ends().1.sleeps.store(1, SeqCst);
        !self.is_ready()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Returns both sides of one ring.
    fn ring() -> (RingWriter, RingReader) {
        let file = create().unwrap();
        (map(&file, true).unwrap().1, map(&file, false).unwrap().0)
    }

    /// Returns a reader, and a function that writes one byte to it and returns whether the reader must be woken.
    pub(crate) fn ring_with_writer() -> (impl Fn() -> bool, RingReader) {
        let (writer, reader) = ring();
        (move || writer.write(&[1]).unwrap().1, reader)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]
        #[test]
        #[cfg_attr(odeon_portable, ignore = "needs shared memory")]
        fn ring_preserves_the_byte_stream(turns in prop::collection::vec((0..400_000_usize, 0..400_000_usize), 1..12)) {
            let (writer, reader) = ring();
            let mut sent = Vec::<u8>::new();
            let mut got = Vec::<u8>::new();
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
    fn sleeper_is_woken_once_and_a_ready_ring_prevents_sleep() {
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
    fn impossible_positions_are_errors() {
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
