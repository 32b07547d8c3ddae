//! `odeon backup -` and `odeon restore -`.

use crate::{client::AgentClient, failure::CommandFailure};
use odeon_node::identity;
use odeon_protocol::{
    api::{BackupPart, BackupReport, request},
    state::unhex,
};
use std::{
    fs::{self, OpenOptions},
    io::{self, IsTerminal, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

/// The file name that stands for standard output or standard input.
pub(super) const PIPE: &str = "-";

/// Fetches a backup from the agent, and writes it to standard output.
pub(super) async fn write(client: &AgentClient, without_states: bool) -> Result<BackupReport, CommandFailure> {
    let mut output = io::stdout();
    if output.is_terminal() {
        return Err(CommandFailure::usage(
            "backup: standard output is a terminal. Redirect it, and use `exec -T` with Compose",
        ));
    }
    let failed = |error| CommandFailure::failed(format!("backup: the output is incomplete: {error}"));
    let stream = client.call(request::StreamBackup { without_states }).await?;
    loop {
        match client.call(request::ReadBackup { stream }).await? {
            BackupPart::Bytes(text) => {
                let bytes = unhex(&text).ok_or_else(|| io::Error::other("the agent sent an invalid reply"));
                bytes.and_then(|bytes| output.write_all(&bytes)).map_err(failed)?;
            }
            BackupPart::End(report) => return output.flush().map(|()| report).map_err(failed),
        }
    }
}

/// A copy of standard input, which is removed on drop. A restore needs a file, because it checks the whole backup before it writes.
pub(super) struct SpooledInput(pub(super) PathBuf);

impl SpooledInput {
    /// Puts the copy into the new data directory, because that is private and is on a real disk.
    pub(super) fn read(data: &Path) -> Result<Self, CommandFailure> {
        if io::stdin().is_terminal() {
            return Err(CommandFailure::usage("restore: standard input is a terminal. Redirect a backup to it"));
        }
        let _lock = identity::lock_empty(data).map_err(CommandFailure::failed)?;
        let copy = Self(data.join("standard-input"));
        let file = OpenOptions::new().create(true).write(true).truncate(true).mode(0o600).open(&copy.0);
        match file.and_then(|mut file| io::copy(&mut io::stdin().lock(), &mut file)) {
            Ok(_) => Ok(copy),
            Err(error) => {
                Err(CommandFailure::failed(format!("restore: cannot copy the backup into {}: {error}", data.display())))
            }
        }
    }
}

impl Drop for SpooledInput {
    fn drop(&mut self) {
        // The file may never have been created.
        _ = fs::remove_file(&self.0);
    }
}
