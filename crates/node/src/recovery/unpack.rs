//! Writes the states and the builds of a backup into a new data directory, or the states into an empty database.

use super::{
    BackupError, RestoreError,
    archive::{ArchiveReader, Section, count_states},
};
use crate::builds::{BuildError, BuildStore};
use odeon_cluster::states::StateSave;
use odeon_protocol::ConventionId;
use odeon_store::{PostgresRestore, StoreError, offline::NewReplica};
use odeon_sys::medium::Medium;
use std::path::Path;

/// What a backup contains besides the directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackupContents {
    /// The number of states, or `None` if the backup was taken without them.
    pub states: Option<u64>,
    /// Whether the states are a consistent cut. They are not if the backup was taken without a quorum.
    pub is_consistent: bool,
    /// The number of executables.
    pub builds: u64,
}

/// Reads the whole file, so that nothing is written from a damaged one.
pub(super) fn verify(mut reader: ArchiveReader, progress: &mut dyn FnMut(u64)) -> Result<BackupContents, BackupError> {
    let mut contents = BackupContents::default();
    let mut last_build = None;
    while let Some(section) = reader.next_section()? {
        match section {
            Section::BeginStates { is_consistent } => {
                (contents.states, contents.is_consistent) = (Some(0), is_consistent)
            }
            Section::States(page) => *contents.states.get_or_insert(0) += count_states(&page),
            Section::Build(build, _) => contents.builds += u64::from(last_build.replace(build) != Some(build)),
            Section::Directory(_) | Section::End => {}
        }
        progress(reader.position());
    }
    Ok(contents)
}

/// Where the states of a backup go.
pub(super) enum StateTarget {
    Nowhere,
    /// A file that takes the replica's name when the data directory is complete.
    Replica(Box<NewReplica>),
    Database(Box<PostgresRestore>),
}

impl StateTarget {
    pub(super) fn replica(staged: &Medium, convention: ConventionId) -> Result<Self, StoreError> {
        // An interrupted restore may have left the file.
        _ = staged.remove();
        NewReplica::create(staged, convention).map(|replica| Self::Replica(Box::new(replica)))
    }

    async fn write(&mut self, page: &[StateSave]) -> Result<(), StoreError> {
        match self {
            Self::Nowhere => Ok(()),
            Self::Replica(replica) => replica.write(page),
            Self::Database(database) => database.write(page).await,
        }
    }

    async fn finish(self) -> Result<(), StoreError> {
        match self {
            Self::Nowhere => Ok(()),
            Self::Replica(replica) => replica.finish(),
            Self::Database(database) => database.finish().await,
        }
    }
}

pub(super) async fn unpack(
    file: &Path,
    mut states: StateTarget,
    builds: &BuildStore,
    progress: &mut dyn FnMut(u64),
) -> Result<(), RestoreError> {
    let (_, mut reader) = ArchiveReader::open(file)?;
    let mut upload = None;
    let unwritable = |error: BuildError| RestoreError::Write(error.to_string());
    while let Some(section) = reader.next_section()? {
        match section {
            Section::States(page) => states.write(&page).await?,
            Section::Build(build, chunk) => {
                let (number, written) = upload.take().unzip();
                let written = written.unwrap_or(0) + chunk.0.len() as u64;
                let number = builds.append(number, chunk).await.map_err(unwritable)?;
                match written < build.bytes {
                    true => upload = Some((number, written)),
                    false => drop(builds.keep(number).await.map_err(unwritable)?),
                }
            }
            Section::Directory(_) | Section::BeginStates { .. } | Section::End => {}
        }
        progress(reader.position());
    }
    Ok(states.finish().await?)
}
