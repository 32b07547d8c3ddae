//! Brings the identity record up to date after `odeon recover` has replaced this host's log.

use crate::{
    identity::{DataDir, DataDirError},
    storage::{OpenError, VoterFile},
};
use odeon_sys::medium::Medium;

/// Why an interrupted recovery cannot be completed.
#[derive(Debug, thiserror::Error)]
pub enum FinishRecoveryError {
    /// The log cannot be read.
    #[error(transparent)]
    Log(#[from] OpenError),
    /// The identity record cannot be written.
    #[error(transparent)]
    Data(#[from] DataDirError),
}

/// Completes a recovery that was interrupted, for example by a power cut, after the new log replaced the old one.
/// The identity record then still describes the old log, and may mark this host as superseded.
///
/// # Errors
/// Fails if the log cannot be read or the identity record cannot be written.
pub fn finish_recovery(data: &DataDir) -> Result<(), FinishRecoveryError> {
    let Some(belonging) = data.belonging().filter(|belonging| belonging.superseded) else { return Ok(()) };
    let read_log = || VoterFile::read(&Medium::File(data.directory_file()));
    if data.directory_file().exists() && read_log()?.recovery > belonging.recovery {
        adopt_recovered_log(data)?;
    }
    Ok(())
}

/// Updates the identity record after a recovery. Clearing the peers stops the agent from searching for the lost hosts.
///
/// # Errors
/// Fails if the identity record cannot be written.
pub fn adopt_recovered_log(data: &DataDir) -> Result<(), DataDirError> {
    data.update(|belonging| {
        if let Some(belonging) = belonging {
            belonging.superseded = false;
            belonging.raft = true;
            belonging.peers = Vec::new();
        }
    })
}
