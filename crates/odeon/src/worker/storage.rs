//! Chooses where a standalone program keeps the states of its durable actors.

use crate::{
    error::{Error, Result},
    local::stopped::{STATES, StoppedFolder},
    runtime::system::System,
};
use odeon_transport::os::create_private_folder;
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// A data directory, which an agent sets for its workers. A standalone program persists its states there.
const DATA: &str = "ODEON_DATA";
/// The folder in the working directory that has the default data directory of each program.
const DEFAULT_PARENT: &str = ".odeon";
/// The file that only an agent's data directory has.
const AGENT_IDENTITY: &str = "identity.json";

/// What the program has said about its states.
#[derive(Default)]
pub(super) enum Storage {
    /// `ODEON_DATA`, or else `.odeon/PROGRAM`.
    #[default]
    DataDirectory,
    /// `ODEON_DATA`, or else memory.
    Memory,
    Folder(PathBuf),
}

impl Storage {
    /// Gives a standalone system its state folder, and logs the path. The system's types must be registered.
    pub(super) fn open(self, system: System, program: &str) -> Result<System> {
        let has_durable = system.inner.kinds().iter().any(|kind| kind.durable().is_some());
        let data = std::env::var_os(DATA).filter(|data| !data.is_empty()).map(PathBuf::from);
        let folder = match (self, data) {
            (Self::Folder(folder), _) => folder,
            (_, Some(data)) if has_durable && is_agents(&data) => return Err(used_by_agent(&data)),
            (_, Some(data)) => data.join(STATES),
            (Self::DataDirectory, None) if has_durable => default_data_directory(program)?.join(STATES),
            (Self::DataDirectory, None) => return Ok(system),
            (Self::Memory, None) => return Ok(system.in_memory()),
        };
        let system = system.keep_states_in(&folder)?;
        tracing::info!("states are kept in {}", std::path::absolute(folder)?.display());
        Ok(system)
    }
}

/// Returns whether only an agent has kept states in a data directory.
fn is_agents(data: &Path) -> bool {
    data.join(AGENT_IDENTITY).exists() && StoppedFolder::find(data).is_none()
}

fn used_by_agent(data: &Path) -> Error {
    Error::other(format!(
        "{} is the data directory of an agent, whose states a standalone program does not read. Run the program as a \
         worker of that agent, or set {DATA} to another folder",
        data.display()
    ))
}

/// Creates `.odeon/PROGRAM` if it is missing.
fn default_data_directory(program: &str) -> Result<PathBuf> {
    let directory = Path::new(DEFAULT_PARENT).join(program);
    create_ignored(&directory).map_err(|error| {
        let path = std::path::absolute(&directory).unwrap_or_else(|_| directory.clone());
        Error::other(format!(
            "cannot store states at {}: {error}. Set {DATA} to a folder that this program can write to",
            path.display()
        ))
    })?;
    Ok(directory)
}

/// Creates a private directory that Git ignores.
fn create_ignored(directory: &Path) -> io::Result<()> {
    create_private_folder(directory)?;
    let rules = directory.join(".gitignore");
    if rules.exists() { Ok(()) } else { fs::write(rules, "*\n") }
}
