//! Records which files a state folder must have, so that a missing file is not taken for a new actor.
//!
//! Each state, creation and journal has a marker of the same name in the folder `expected`. A marker is added after its file is on disk,
//! and removed before its file. A crash can therefore lose a marker, which the next start adds again, but never leaves one too many.

use super::folder::sync_folder;
use odeon_protocol::hash::{fnv1a, fnv1a_from};
use std::{
    collections::HashSet,
    fs::{self, File, OpenOptions},
    io,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

pub(super) const EXPECTED: &str = "expected";

fn marker_of(file: &Path) -> PathBuf {
    file.with_file_name(EXPECTED).join(file.file_name().unwrap_or_default())
}

fn open(file: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(marker_of(file))
}

/// Marks a file that is on disk. A failure is ignored, because the file is committed without its marker.
pub(super) fn add(file: &Path) {
    drop(open(file));
}

pub(super) fn contains(file: &Path) -> bool {
    marker_of(file).exists()
}

/// Returns the files that the folder must have.
pub(super) fn all(folder: &Path) -> io::Result<HashSet<PathBuf>> {
    fs::read_dir(folder.join(EXPECTED))?.map(|marker| Ok(folder.join(marker?.file_name()))).collect()
}

/// Durably removes the markers of files that are about to be removed.
pub(super) fn remove(folder: &Path, files: impl IntoIterator<Item = PathBuf>) -> io::Result<()> {
    let mut has_removed = false;
    for file in files {
        match fs::remove_file(marker_of(&file)) {
            Ok(()) => has_removed = true,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    if has_removed { sync_folder(&folder.join(EXPECTED)) } else { Ok(()) }
}

fn encode(length: u64) -> Vec<u8> {
    let length = length.to_le_bytes();
    [length, fnv1a_from(fnv1a(EXPECTED), &length).to_le_bytes()].concat()
}

/// Like [`add`], and also records how many bytes of the file are on disk.
pub(super) fn set_length(file: &Path, length: u64) {
    drop(open(file).and_then(|marker| marker.write_all_at(&encode(length), 0)));
}

/// Returns the recorded length, or `None` if the file is not expected. A damaged marker gives 0.
pub(super) fn length(file: &Path) -> Option<u64> {
    let bytes = fs::read(marker_of(file)).ok()?;
    let length = bytes.first_chunk().copied().map(u64::from_le_bytes);
    Some(length.filter(|length| encode(*length) == bytes).unwrap_or(0))
}
