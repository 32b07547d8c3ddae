//! Reads the log that an earlier run has left. Only one frame is in memory at a time.

use super::{
    LogName,
    file::GROWTH_BYTES_MIN,
    frame::{self, HEADER_BYTES, Header, Layout},
};
use crate::medium::Medium;
use redb::StorageBackend;
use std::{collections::BTreeMap, io};

/// A sequence number that is further ahead comes from an old payload, so its checksum is not computed.
const FRAMES_MAX: u64 = 1 << 40;

/// Why a log lacks commits, or may lack some.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LogLoss {
    /// This many frames are not intact.
    #[error("{0} commits are damaged or missing in its write-ahead log")]
    Commits(u64),
    /// A file is not whole.
    #[error("its write-ahead log is missing or truncated after a crash")]
    Files,
}

/// The files of one log, and the places of their intact frames.
#[derive(Debug)]
pub struct StoredLog {
    id: u64,
    /// Frames up to this number are ignored.
    after: u64,
    /// The last sequence number that was used.
    last: u64,
    files: Vec<StoredFile>,
    frames: BTreeMap<u64, Place>,
}

#[derive(Debug)]
struct StoredFile {
    medium: Medium,
    file: Box<dyn StorageBackend>,
    /// Whether it has not been cut.
    is_whole: bool,
}

#[derive(Clone, Copy, Debug)]
struct Place {
    file: usize,
    offset: u64,
    header: Header,
}

impl StoredLog {
    /// Finds the intact frames whose numbers are above `after`, including those that follow a damaged one.
    pub fn open(beside: &Medium, name: LogName, after: u64) -> io::Result<Self> {
        let mut log = Self { id: name.id, after, last: after, files: Vec::new(), frames: BTreeMap::new() };
        for layout in Layout::ALL {
            for medium in layout.names(name).map(|name| beside.sibling(&name)) {
                let Some(size) = medium.size() else { continue };
                let is_whole = layout == Layout::Sectors && size >= GROWTH_BYTES_MIN;
                log.files.push(StoredFile { file: medium.open_raw()?, medium, is_whole });
                log.scan(log.files.len() - 1, layout, size)?;
            }
        }
        Ok(log)
    }

    fn scan(&mut self, file: usize, layout: Layout, size: u64) -> io::Result<()> {
        let end_mark = frame::end_mark(self.id);
        let mut bytes = [0; HEADER_BYTES];
        let mut offset = 0;
        while offset + HEADER_BYTES as u64 <= size {
            self.files[file].file.read(offset, &mut bytes)?;
            self.files[file].is_whole |= end_mark.starts_with(&bytes);
            let is_plausible = |header: &Header| {
                let fits = offset + (HEADER_BYTES + header.payload_bytes) as u64 <= size;
                fits && header.sequence > self.after && header.sequence - self.after < FRAMES_MAX
            };
            let mut payload_bytes = 0;
            if let Some(header) = Header::of(&bytes).filter(is_plausible) {
                let place = Place { file, offset, header };
                if self.read(place)?.is_some() {
                    self.add(place);
                    payload_bytes = header.payload_bytes;
                }
            }
            offset += layout.padded(payload_bytes);
        }
        Ok(())
    }

    fn add(&mut self, place: Place) {
        let sequence = place.header.sequence;
        let is_seal = place.header.payload_bytes == 0;
        self.last = self.last.max(sequence - u64::from(is_seal));
        if !is_seal {
            self.frames.insert(sequence, place);
        }
    }

    /// Returns the payload if the frame is intact.
    fn read(&self, Place { file, offset, header }: Place) -> io::Result<Option<Vec<u8>>> {
        let mut bytes = vec![0; HEADER_BYTES + header.payload_bytes];
        self.files[file].file.read(offset, &mut bytes)?;
        Ok(frame::is_intact(self.id, &bytes).then(|| bytes.split_off(HEADER_BYTES)))
    }

    /// Returns the last sequence number that was used.
    #[must_use]
    pub const fn last(&self) -> u64 {
        self.last
    }

    /// Returns what is lost. A log is expected unless its owner was shut down cleanly.
    #[must_use]
    pub fn loss(&self, is_expected: bool) -> Option<LogLoss> {
        match self.last - self.after - self.frames.len() as u64 {
            _ if is_expected && self.files.iter().filter(|file| file.is_whole).count() < 2 => Some(LogLoss::Files),
            0 => None,
            missing => Some(LogLoss::Commits(missing)),
        }
    }

    /// Returns the payloads in order.
    pub fn payloads(&self) -> impl Iterator<Item = io::Result<Vec<u8>>> {
        let changed = || io::Error::other("the write-ahead log has changed while it was being read");
        self.frames.values().map(move |place| self.read(*place)?.ok_or_else(changed))
    }

    /// Removes the files.
    pub fn remove(self) -> io::Result<()> {
        self.files.iter().try_for_each(|file| file.medium.remove())
    }

    /// Keeps the files under names that their owner ignores.
    pub fn set_aside(self) -> io::Result<()> {
        self.files.iter().try_for_each(|file| file.medium.rename(&format!("damaged-{}", file.medium.name())))
    }
}
