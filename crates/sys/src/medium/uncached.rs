//! Writes that bypass the page cache.
//!
//! The sync after such a write only has to flush the device. After an ordinary write, it also waits for the kernel's writeback, which
//! takes several times as long while other programs use the disk or the processors.

use std::{fs::File, io, os::unix::fs::FileExt, path::Path};

/// Offsets, lengths and addresses are multiples of this. It suits devices with sectors of 512 bytes and of 4 KiB.
const ALIGNMENT: usize = 4096;

/// A second handle of a file, for direct I/O. A sync through any other handle covers its writes.
#[derive(Debug)]
pub(crate) struct UncachedFile(File);

impl UncachedFile {
    /// Returns `None` if the file system has no direct I/O.
    #[cfg(target_os = "linux")]
    pub(super) fn open(path: &Path) -> Option<Self> {
        use rustix::fs::{Mode, OFlags, open};
        let file = open(path, OFlags::WRONLY | OFlags::DIRECT | OFlags::CLOEXEC, Mode::empty());
        Some(Self(file.ok()?.into()))
    }

    #[cfg(not(target_os = "linux"))]
    pub(super) const fn open(_: &Path) -> Option<Self> {
        None
    }

    /// Writes whole blocks. It fails with [`io::ErrorKind::InvalidInput`] if the device needs larger ones.
    pub(crate) fn write(&self, offset: u64, blocks: &[u8]) -> io::Result<()> {
        let mut buffer = Vec::<u8>::with_capacity(ALIGNMENT + blocks.len());
        let padding = buffer.as_ptr().addr().wrapping_neg() % ALIGNMENT;
        buffer.resize(padding, 0);
        buffer.extend_from_slice(blocks);
        self.0.write_all_at(&buffer[padding..], offset)
    }
}
