//! `odeon recover` and `odeon restore` on simulated disks.

use super::{
    HostFiles, RestoreRequest, Survivor,
    archive::ArchiveReader,
    restore::{authority_of, write_data_directory},
};
use odeon_sys::medium::{Medium, SimulatedDisk};
use odeon_transport::tls::NodeKey;
use std::path::Path;

fn files(log: &SimulatedDisk, states: &SimulatedDisk) -> HostFiles {
    HostFiles { log: Medium::Simulated(log.clone()), states: Medium::Simulated(states.clone()) }
}

/// Recovers a stopped host. The caller has waited for the old leases to expire. Returns whether its replica was complete.
///
/// # Errors
/// Returns the text that the command would print.
pub fn recover_simulated(data: &Path, log: &SimulatedDisk, states: &SimulatedDisk) -> Result<bool, String> {
    let survivor = Survivor::read(data, false, Some(files(log, states))).map_err(|error| error.to_string())?;
    let was_complete = survivor.kept().replica.is_some_and(|replica| replica.was_complete);
    survivor.replace().map(|_| was_complete).map_err(|error| error.to_string())
}

/// Restores a backup for a host with this key.
///
/// # Errors
/// Returns the text that the command would print.
pub async fn restore_simulated(
    request: &RestoreRequest,
    key: &NodeKey,
    log: &SimulatedDisk,
    states: &SimulatedDisk,
) -> Result<(), String> {
    let restored = async {
        let (backup, reader) = ArchiveReader::open(&request.file)?;
        let authority = authority_of(&backup)?;
        write_data_directory(request, backup, reader, &authority, key, &files(log, states), &mut |_, _| {}).await
    };
    restored.await.map(drop).map_err(|error| error.to_string())
}
