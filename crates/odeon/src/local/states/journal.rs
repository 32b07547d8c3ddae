//! The two files of a state folder's journal. `journal` takes frames, and `journal.old` exists while a checkpoint writes its states out.
//!
//! ```text
//! frame = "odj1" | checksum: u64 | length: u64 | records, as postcard
//! ```
//!
//! The checksum is FNV-1a of the frame's offset and its records, so a frame inside a user's state is not valid. Each frame is synced before
//! the next one is written, and the file's [marker](super::expected) then records the new length. An invalid frame is therefore a torn
//! write if it is the last one and follows that length, and damage otherwise.

use super::{
    ALLOW_DATA_LOSS, expected,
    file::StateFile,
    folder::{remove, sync_folder},
};
use odeon_protocol::hash::{fnv1a, fnv1a_from};
use serde::{Deserialize, Serialize};
use std::{
    fs::{self, File, OpenOptions},
    io,
    os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::Arc,
};

const CURRENT: &str = "journal";
const OLD: &str = "journal.old";
pub(super) const FILES: [&str; 2] = [CURRENT, OLD];
const MAGIC: &str = "odj1";
const HEADER_BYTES: usize = MAGIC.len() + 8 + 8;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Record {
    Saved(StateFile),
    /// The earlier records of this name no longer apply, because its file has the last of them.
    Released(Arc<str>),
}

impl Record {
    pub(super) const fn name(&self) -> &Arc<str> {
        let (Self::Saved(StateFile { name, .. }) | Self::Released(name)) = self;
        name
    }
}

/// The records that a program has left behind because it did not stop cleanly.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Recovered {
    /// `None` if no checkpoint was running.
    pub(super) old: Option<Vec<Record>>,
    pub(super) current: Vec<Record>,
}

/// See the module documentation.
pub(super) struct Journal {
    folder: PathBuf,
    /// The current file. It is created by the first frame.
    file: Option<File>,
    len: u64,
    /// Whether a frame that has failed may follow at `len`.
    is_torn: bool,
}

impl Journal {
    /// Reads the files that exist.
    pub(super) fn open(folder: &Path) -> io::Result<(Self, Recovered)> {
        let mut journal = Self { folder: folder.to_owned(), file: None, len: 0, is_torn: false };
        let mut recovered =
            Recovered { old: read(&folder.join(OLD), false)?.map(|(records, _)| records), ..Recovered::default() };
        if let Some((records, len)) = read(&folder.join(CURRENT), true)? {
            let file = OpenOptions::new().write(true).open(folder.join(CURRENT))?;
            if let bytes @ 1.. = file.metadata()?.len().saturating_sub(len) {
                tracing::warn!(
                    folder = %folder.display(),
                    bytes,
                    "discarding an incomplete commit at the end of the journal, which had not been acknowledged"
                );
            }
            journal.file = Some(file);
            journal.len = len;
            journal.is_torn = true;
            recovered.current = records;
            // This also syncs the last frame, which may exist only in the page cache.
            journal.repair().and_then(|()| sync_folder(folder))?;
            expected::set_length(&folder.join(CURRENT), len);
        }
        Ok((journal, recovered))
    }

    /// Returns the size of the current file, or `None` if there is none.
    pub(super) fn size(&self) -> Option<u64> {
        self.file.as_ref().map(|_| self.len)
    }

    /// Removes a frame that has failed, because its records could otherwise undo later changes after a crash.
    pub(super) fn repair(&mut self) -> io::Result<()> {
        if let (true, Some(file)) = (self.is_torn, &self.file) {
            file.set_len(self.len).and_then(|()| file.sync_data())?;
        }
        self.is_torn = false;
        Ok(())
    }

    /// Commits the records with one sync.
    pub(super) fn append(&mut self, records: &[Record]) -> io::Result<()> {
        self.repair()?;
        let frame = encode(self.len, records)?;
        let file = match self.file.take() {
            Some(file) => file,
            None => create(&self.folder)?,
        };
        let file = self.file.insert(file);
        self.is_torn = true;
        file.write_all_at(&frame, self.len).and_then(|()| file.sync_data())?;
        if file.metadata()?.nlink() == 0 {
            return Err(io::Error::new(io::ErrorKind::NotFound, "the journal was removed"));
        }
        self.len += frame.len() as u64;
        self.is_torn = false;
        expected::set_length(&self.folder.join(CURRENT), self.len);
        Ok(())
    }

    /// Makes the current file the old one. There must be no old one.
    pub(super) fn rotate(&mut self) -> io::Result<()> {
        self.repair()?;
        let old = self.folder.join(OLD);
        expected::remove(&self.folder, [self.folder.join(CURRENT)])?;
        match fs::rename(self.folder.join(CURRENT), &old) {
            Ok(()) if sync_folder(&self.folder).is_ok() => expected::set_length(&old, self.len),
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            // Creating the next file syncs the folder. Until then, either name gives the same records.
            _ => {}
        }
        self.file = None;
        self.len = 0;
        Ok(())
    }

    pub(super) fn remove_old(&self) -> io::Result<()> {
        expected::remove(&self.folder, [self.folder.join(OLD)])?;
        remove(&self.folder.join(OLD)).and_then(|()| sync_folder(&self.folder))
    }
}

/// Replaces each damaged file with its intact frames, and keeps the original as `NAME.damaged`.
pub(super) fn salvage(folder: &Path) -> io::Result<()> {
    for name in FILES {
        let path = folder.join(name);
        if !read(&path, name == CURRENT).is_err_and(|error| error.kind() == io::ErrorKind::InvalidData) {
            continue;
        }
        tracing::warn!(file = %path.display(), "continuing without the saves that the journal has lost");
        let bytes = if path.exists() { fs::read(&path)? } else { Vec::new() };
        let frames = (0..bytes.len()).filter_map(|offset| postcard::from_bytes(frame_at(&bytes, offset)?).ok());
        let records = frames.collect::<Vec<Vec<Record>>>().concat();
        let draft = folder.join("journal.new");
        for (file, contents) in [(&folder.join(format!("{name}.damaged")), &bytes), (&draft, &encode(0, &records)?)] {
            fs::write(file, contents)?;
            File::open(file)?.sync_data()?;
        }
        expected::remove(folder, [path.clone()])?;
        fs::rename(draft, path)?;
        sync_folder(folder)?;
    }
    Ok(())
}

fn create(folder: &Path) -> io::Result<File> {
    let file = OpenOptions::new().create(true).truncate(true).write(true).mode(0o600).open(folder.join(CURRENT))?;
    sync_folder(folder).map(|()| file)
}

fn checksum(offset: u64, records: &[u8]) -> u64 {
    [&offset.to_le_bytes(), records].into_iter().fold(fnv1a(MAGIC), fnv1a_from)
}

fn encode(offset: u64, records: &[Record]) -> io::Result<Vec<u8>> {
    let mut frame = postcard::to_extend(records, vec![0; HEADER_BYTES]).map_err(io::Error::other)?;
    let (header, records) = frame.split_at_mut(HEADER_BYTES);
    let sum = checksum(offset, records).to_le_bytes();
    let length = (records.len() as u64).to_le_bytes();
    header.copy_from_slice(&[MAGIC.as_bytes(), &sum, &length].concat());
    Ok(frame)
}

/// Returns the encoded records of the frame at this offset, if it is valid.
fn frame_at(bytes: &[u8], offset: usize) -> Option<&[u8]> {
    let (sum, rest) = bytes.get(offset..)?.strip_prefix(MAGIC.as_bytes())?.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let records = rest.get(..usize::try_from(u64::from_le_bytes(*length)).ok()?)?;
    (checksum(offset as u64, records) == u64::from_le_bytes(*sum)).then_some(records)
}

/// Returns the records and the size of the valid frames, or `None` if the bytes are damaged.
fn decode(bytes: &[u8], may_be_torn: bool) -> Option<(Vec<Record>, u64)> {
    let mut records = Vec::new();
    let mut offset = 0;
    while let Some(frame) = frame_at(bytes, offset) {
        records.append(&mut postcard::from_bytes(frame).ok()?);
        offset += HEADER_BYTES + frame.len();
    }
    let is_torn = || may_be_torn && (offset..bytes.len()).all(|later| frame_at(bytes, later).is_none());
    (offset == bytes.len() || is_torn()).then_some((records, offset as u64))
}

fn read(path: &Path, may_be_torn: bool) -> io::Result<Option<(Vec<Record>, u64)>> {
    let name = path.file_name().unwrap_or_default().display();
    let lost = |how: &str| {
        let text = format!(
            "the file `{name}` {how}. It has the last saves before a crash. Restore the folder from a backup. To continue \
             without the lost saves, start the program once with {ALLOW_DATA_LOSS}=1"
        );
        io::Error::new(io::ErrorKind::InvalidData, text)
    };
    let committed = expected::length(path);
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return if committed.is_some() { Err(lost("was removed")) } else { Ok(None) };
        }
        bytes => bytes.map_err(|error| io::Error::new(error.kind(), format!("`{name}` cannot be read: {error}")))?,
    };
    let decoded = decode(&bytes, may_be_torn).filter(|(_, len)| Some(*len) >= committed);
    decoded.map(Some).ok_or_else(|| lost("is damaged or truncated"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::{damage::Damage, state::SaveId};

    fn saved(state: &[u8]) -> Record {
        Record::Saved(StateFile {
            name: "a/b".into(),
            id: SaveId { epoch: 3, number: 4 },
            state: state.to_vec().into(),
        })
    }

    /// Returns a file with two frames, and the offset of the second. Its state contains a copy of the first frame.
    fn two_frames() -> (Vec<u8>, usize) {
        let first = encode(0, &[saved(b"one"), Record::Released("c".into())]).unwrap();
        let second = encode(first.len() as u64, &[saved(&first)]).unwrap();
        ([&first[..], &second].concat(), first.len())
    }

    #[test]
    fn a_torn_last_frame_is_dropped_except_in_the_old_file() {
        let (bytes, second) = two_frames();
        assert_eq!(decode(&bytes, false).unwrap().0.len(), 3);
        for end in second + 1..bytes.len() {
            let before = vec![saved(b"one"), Record::Released("c".into())];
            assert_eq!(decode(&bytes[..end], true), Some((before, second as u64)), "cut off at {end}");
            assert_eq!(decode(&bytes[..end], false), None, "cut off at {end}");
        }
    }

    #[test]
    fn damage_before_the_last_frame_is_refused() {
        let (bytes, second) = two_frames();
        for bit in 0..second * 8 {
            let mut altered = bytes.clone();
            altered[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&altered, true), None, "bit {bit} is flipped");
        }
    }

    #[test]
    fn a_frame_replaces_a_torn_one() {
        let folder = tempfile::tempdir().unwrap();
        let (bytes, second) = two_frames();
        fs::write(folder.path().join(CURRENT), &bytes[..bytes.len() - 1]).unwrap();
        let (mut journal, _) = Journal::open(folder.path()).unwrap();
        assert_eq!(journal.size(), Some(second as u64));
        journal.append(&[saved(b"2")]).unwrap();
        journal.rotate().unwrap();
        let (_, recovered) = Journal::open(folder.path()).unwrap();
        assert_eq!(recovered.old.unwrap()[2..], [saved(b"2")]);
    }

    #[test]
    fn a_file_that_is_cut_or_removed_is_refused_and_its_intact_frames_can_be_kept() {
        let frame_bytes = encode(0, &[saved(b"1")]).unwrap().len();
        let damages = [(Damage::Cut(frame_bytes), 1), (Damage::FlippedBit(frame_bytes, 0), 2), (Damage::Removal, 0)];
        for (name, (damage, kept)) in FILES.into_iter().flat_map(|name| damages.map(|damage| (name, damage))) {
            let folder = tempfile::tempdir().unwrap();
            fs::create_dir(folder.path().join(expected::EXPECTED)).unwrap();
            let (mut journal, _) = Journal::open(folder.path()).unwrap();
            [b"1", b"2", b"3"].iter().for_each(|state| journal.append(&[saved(*state)]).unwrap());
            if name == OLD {
                journal.rotate().unwrap();
            }
            let path = folder.path().join(name);
            let left = damage.apply(fs::read(&path).unwrap());
            left.map_or_else(|| fs::remove_file(&path), |bytes| fs::write(&path, bytes)).unwrap();
            let error = Journal::open(folder.path()).err().unwrap().to_string();
            assert!(error.contains(ALLOW_DATA_LOSS), "{name}, {damage:?}: {error}");
            salvage(folder.path()).unwrap();
            let (_, Recovered { old, current }) = Journal::open(folder.path()).unwrap();
            assert_eq!(old.unwrap_or(current).len(), kept, "{name}, {damage:?}");
        }
    }

    #[test]
    fn golden_vector_of_a_frame() {
        let frame = encode(0, &[saved(b"s"), Record::Released("c".into())]).unwrap();
        assert_eq!(&frame[HEADER_BYTES..], b"\x02\x00\x03a/b\x03\x04\x01s\x01\x01c");
        assert_eq!((&frame[..4], &frame[12..HEADER_BYTES]), (&b"odj1"[..], &13_u64.to_le_bytes()[..]));
    }
}
