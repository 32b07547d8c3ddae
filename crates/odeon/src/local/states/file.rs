//! The file that holds one actor's state. It is written under another name and then renamed.
//!
//! ```text
//! magic: "odeon state 2\n"
//! checksum: u64                  FNV-1a of the magic and of everything after the checksum
//! epoch, number: u64             the id of the save
//! name: u32 and that many bytes
//! state: the rest of the file
//! ```
//!
//! Numbers are little-endian.
//!
//! An actor's creation has a second file of the same format.

use super::{
    expected::{self, EXPECTED},
    migrate,
};
use odeon_protocol::{
    Reason,
    control::Refusal,
    hash::{fnv1a, fnv1a_from},
    state::{SaveId, StateBytes, unhex},
};
use serde::{Deserialize, Serialize};
use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The extensions of an actor's two files.
pub(super) const STATE: &str = "state";
pub(super) const CREATION: &str = "creation";

const MAGIC: &str = "odeon state 2\n";
/// A longer file name is truncated and ends with a hash of the actor's name.
const FILE_NAME_BYTES: usize = 200;
/// Whether the usual file system ignores case. Capitals are then encoded too, because `Ann` and `ann` would share a file.
const IGNORES_CASE: bool = cfg!(target_os = "macos");
const OPEN_FILES_MAX: usize = 32;
/// No clock produces a larger epoch, and counting on from one could overflow.
const EPOCH_MAX: u64 = u64::MAX / 2;

/// The journal stores it as postcard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StateFile {
    pub(super) name: Arc<str>,
    pub(super) id: SaveId,
    pub(super) state: StateBytes,
}

/// Why a file cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum FileError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(
        "the file is damaged. Restore it from a backup. To start its actor without it, move it away together with any \
         folder of the same name that ends in `.tables`, and remove the file of the same name in `{EXPECTED}`"
    )]
    Damaged,
    #[error(
        "the file was removed. Restore it from a backup. To start its actor without it, move away any folder of the same \
         name that ends in `.tables`, and remove the file of the same name in `{EXPECTED}`"
    )]
    Removed,
    #[error("the file belongs to {name}. Rename it to {}, or remove it", expected.display())]
    Renamed { name: Arc<str>, expected: PathBuf },
}

impl FileError {
    /// Returns whether there is no file, and none is expected.
    pub(super) fn is_missing(&self) -> bool {
        matches!(self, Self::Io(error) if error.kind() == io::ErrorKind::NotFound)
    }

    /// Returns the reason why the file's actor cannot start.
    pub(super) fn at(&self, path: &Path) -> Refusal {
        Refusal { reason: Reason::StartFailed, text: format!("{}: {self}", path.display()) }
    }
}

impl StateFile {
    /// Reads and verifies a file.
    pub(super) fn read(path: &Path) -> Result<Self, FileError> {
        let bytes = fs::read(path).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound if expected::contains(path) => FileError::Removed,
            _ => error.into(),
        })?;
        let file = Self::decode(&bytes).ok_or(FileError::Damaged)?;
        let expected = path_of(Path::new(""), &file.name).with_extension(path.extension().unwrap_or_default());
        if path.ends_with(&expected) { Ok(file) } else { Err(FileError::Renamed { name: file.name, expected }) }
    }

    /// Replaces the file. The caller syncs the folder.
    pub(super) fn write(&self, path: &Path) -> io::Result<()> {
        self.write_draft(path)?.sync_data()?;
        fs::rename(draft_of(path), path)
    }

    /// Replaces several state files, which is faster than one after the other. The caller syncs the folder.
    pub(super) fn write_all(files: &[Self], folder: &Path) -> Vec<io::Result<()>> {
        let mut results = Vec::with_capacity(files.len());
        for some in files.chunks(OPEN_FILES_MAX) {
            let paths: Vec<_> = some.iter().map(|file| path_of(folder, &file.name)).collect();
            let drafts: Vec<_> =
                some.iter().zip(&paths).map(|(file, path)| file.write_draft(path).inspect(begin_sync)).collect();
            let synced: Vec<_> = drafts.into_iter().map(|draft| draft?.sync_data()).collect();
            let rename =
                |(synced, path): (io::Result<()>, &PathBuf)| synced.and_then(|()| fs::rename(draft_of(path), path));
            results.extend(synced.into_iter().zip(&paths).map(rename));
        }
        results
    }

    fn write_draft(&self, path: &Path) -> io::Result<File> {
        let mut file = OpenOptions::new().create(true).truncate(true).write(true).mode(0o600).open(draft_of(path))?;
        file.write_all(&self.encode()).map(|()| file)
    }

    fn encode(&self) -> Vec<u8> {
        let epoch = self.id.epoch.to_le_bytes();
        let number = self.id.number.to_le_bytes();
        let length = (self.name.len() as u32).to_le_bytes();
        let parts = [&epoch[..], &number, &length, self.name.as_bytes(), &self.state.0];
        let checksum = parts.into_iter().fold(fnv1a(MAGIC), fnv1a_from);
        let mut bytes = [MAGIC.as_bytes(), &checksum.to_le_bytes()].concat();
        parts.into_iter().for_each(|part| bytes.extend_from_slice(part));
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let rest = migrate::fields_of_format_1(bytes).or_else(|| {
            let (checksum, rest) = bytes.strip_prefix(MAGIC.as_bytes())?.split_first_chunk()?;
            (u64::from_le_bytes(*checksum) == fnv1a_from(fnv1a(MAGIC), rest)).then_some(rest)
        })?;
        let (epoch, rest) = rest.split_first_chunk()?;
        let (number, rest) = rest.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (name, state) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        let id = SaveId { epoch: u64::from_le_bytes(*epoch), number: u64::from_le_bytes(*number) };
        let name = str::from_utf8(name).ok()?.into();
        (id.epoch <= EPOCH_MAX).then(|| Self { name, id, state: state.to_vec().into() })
    }
}

fn draft_of(path: &Path) -> PathBuf {
    path.with_extension("new")
}

/// Starts to write a file to the disk without waiting, so that the syncs of several files overlap.
pub(super) fn begin_sync(file: &File) {
    // Linux has to write the pages before it can drop them. A failure only makes the sync slower.
    #[cfg(target_os = "linux")]
    let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
    #[cfg(not(target_os = "linux"))]
    let _ = file;
}

/// Returns the path of an actor's file. Bytes that are not safe in a file name are percent-encoded.
pub(super) fn path_of(folder: &Path, name: &str) -> PathBuf {
    folder.join(file_name(name, IGNORES_CASE))
}

fn file_name(name: &str, ignores_case: bool) -> String {
    let mut file = String::new();
    for byte in name.bytes() {
        match byte {
            b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' => file.push(char::from(byte)),
            b'A'..=b'Z' if !ignores_case => file.push(char::from(byte)),
            b'.' if !file.is_empty() => file.push('.'),
            _ => file.push_str(&format!("%{byte:02x}")),
        }
    }
    if file.len() > FILE_NAME_BYTES {
        file.truncate(FILE_NAME_BYTES);
        file.push_str(&format!("-{:016x}", fnv1a(name)));
    }
    file + ".state"
}

/// Reverses [`path_of`]. Returns `None` if the file name was truncated, or is not that of any actor.
pub(super) fn name_of(path: &Path) -> Option<Arc<str>> {
    let mut parts = path.file_stem()?.to_str()?.split('%');
    let mut name = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (code, rest) = part.split_at_checked(2)?;
        name.extend(unhex(code)?.into_iter().chain(rest.bytes()));
    }
    let name = String::from_utf8(name).ok()?;
    (path_of(Path::new(""), &name).file_stem() == path.file_stem()).then(|| name.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_has_its_own_file() {
        let path = |name: &str| path_of(Path::new(""), name).into_os_string().into_string().unwrap();
        assert_eq!(path("poll.question/pizza"), "poll.question%2fpizza.state");
        assert_eq!(path("../etc"), "%2e.%2fetc.state");
        assert_ne!(path("a/é"), path("a/e"));
        let long = |last: &str| path(&("x".repeat(400) + last));
        assert!(long("a") != long("b") && long("a").len() < 255);
        assert_eq!(name_of(path("a.b/é%").as_ref()).as_deref(), Some("a.b/é%"));
        assert_eq!(name_of(long("a").as_ref()), None);
    }

    #[test]
    fn capitals_are_encoded_only_if_the_file_system_ignores_case() {
        assert_eq!([false, true].map(|ignores_case| file_name("Ann", ignores_case)), ["Ann.state", "%41nn.state"]);
    }

    #[test]
    fn a_damaged_file_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let file = StateFile { name: "a/b".into(), id: SaveId { epoch: 3, number: 4 }, state: vec![1, 2, 3].into() };
        let path = path_of(folder.path(), "a/b");
        file.write(&path).unwrap();
        assert_eq!(StateFile::read(&path).unwrap(), file);
        let bytes = fs::read(path).unwrap();
        for end in 0..bytes.len() {
            assert_eq!(StateFile::decode(&bytes[..end]), None, "cut off at {end}");
        }
        for bit in 0..bytes.len() * 8 {
            let mut altered = bytes.clone();
            altered[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(StateFile::decode(&altered), None, "bit {bit} is flipped");
        }
    }
}
