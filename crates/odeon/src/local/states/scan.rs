//! Reads a state folder when it is opened. A file that cannot be used is logged, and stops only its own actor.

use super::{
    creations::{Creations, StoredCreation},
    expected,
    file::{CREATION, FileError, STATE, StateFile, name_of, path_of},
    group_commit::StateReader,
    page_files::{PageFolders, TABLES},
};
use odeon_protocol::control::Refusal;
use std::{
    collections::HashMap,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The state files that were found under another file name, by the name of their actor.
pub(super) type RenamedFiles = HashMap<Arc<str>, PathBuf>;

#[derive(Default)]
pub(super) struct Scan {
    /// The largest epoch in the files.
    pub(super) latest_epoch: u64,
    pub(super) creations: Creations,
    /// The actors whose state files cannot be used.
    pub(super) unreadable: Vec<Arc<str>>,
    pub(super) renamed: RenamedFiles,
    pub(super) tables: PageFolders,
    /// Describes one of the files that cannot be used.
    pub(super) first_error: Option<Refusal>,
}

impl Scan {
    /// Verifies the files one at a time, and calls `found` for each intact state. The states of the journal come last.
    pub(super) fn of(states: &StateReader, mut found: impl FnMut(&StateFile)) -> io::Result<Self> {
        let mut scan = Self::default();
        let journaled = states.all_journaled();
        let marked = expected::all(&states.folder)?;
        let mut paths = marked.clone();
        for file in &journaled {
            // If such a file was removed, the next checkpoint writes it again.
            paths.remove(&path_of(&states.folder, &file.name));
        }
        for entry in fs::read_dir(&states.folder)? {
            paths.insert(entry?.path());
        }
        for path in paths {
            let read = match path.extension().and_then(|extension| extension.to_str()) {
                Some(STATE) => scan.read_state(&path).map(|file| found(&file)),
                Some(CREATION) => scan.read_creation(&path),
                Some(TABLES) => {
                    scan.tables.0.insert(path);
                    continue;
                }
                _ => continue,
            };
            if read.is_ok() && !marked.contains(&path) {
                expected::add(&path);
            }
            if let Err(error) = read {
                tracing::error!(file = %path.display(), %error, "a file in the state folder cannot be used");
                scan.first_error.get_or_insert_with(|| error.at(&path));
            }
        }
        for file in journaled {
            scan.latest_epoch = scan.latest_epoch.max(file.id.epoch);
            found(&file);
        }
        Ok(scan)
    }

    fn read_state(&mut self, path: &Path) -> Result<StateFile, FileError> {
        let read = StateFile::read(path);
        match &read {
            Ok(file) => self.latest_epoch = self.latest_epoch.max(file.id.epoch),
            Err(FileError::Renamed { name, .. }) => {
                self.unreadable.push(name.clone());
                self.renamed.insert(name.clone(), path.to_owned());
            }
            Err(_) => self.unreadable.extend(name_of(path)),
        }
        read
    }

    fn read_creation(&mut self, path: &Path) -> Result<(), FileError> {
        let read = StateFile::read(path).and_then(|file| Ok((StoredCreation::of_file(&file)?, file.name)));
        let (creation, name) = read.inspect_err(|error| {
            let expected = if let FileError::Renamed { expected, .. } = error { expected } else { path };
            let state_file = Path::new(expected.file_name().unwrap_or_default()).with_extension(STATE);
            self.creations.unreadable.insert(state_file, error.at(path));
        })?;
        self.creations.by_name.insert(name, creation);
        Ok(())
    }
}
