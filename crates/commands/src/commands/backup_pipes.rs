//! The backups whose bytes pass through this process: `odeon backup -`, a remote backup and `odeon restore -`.

use super::backup::BackupOptions;
use crate::{client::AgentClient, failure::CommandFailure, signals};
use odeon_node::{identity, recovery::BackupError};
use odeon_protocol::api::{BackupPart, BackupReport, request};
use std::{
    fs,
    io::{self, IsTerminal, Write},
    path::Path,
};
use tempfile::{NamedTempFile, TempPath};

/// The file name that stands for standard output or standard input.
pub(super) const PIPE: &str = "-";
/// The name of the copy of standard input in a data directory.
const INPUT_COPY: &str = "standard-input";

/// Fetches a backup from the agent, and writes it to standard output.
pub(super) async fn write(client: &AgentClient, options: BackupOptions) -> Result<BackupReport, CommandFailure> {
    let mut output = io::stdout();
    if output.is_terminal() {
        return Err(CommandFailure::usage(
            "backup: standard output is a terminal. Redirect it, and use `exec -T` with Compose",
        ));
    }
    let failed = |error| CommandFailure::failed(format!("backup: the output is incomplete: {error}"));
    fetch(client, options, &mut output, &failed).await
}

/// Fetches a backup into a private file, which gets its name when it is complete.
pub(super) async fn download(
    client: &AgentClient,
    path: &Path,
    options: BackupOptions,
) -> Result<BackupReport, CommandFailure> {
    let check_free = || match path.symlink_metadata() {
        Ok(_) if !options.force => Err(CommandFailure::failed(BackupError::Exists(path.to_owned()))),
        _ => Ok(()),
    };
    check_free()?;
    let failed = |source| CommandFailure::failed(BackupError::Io { path: path.to_owned(), source });
    let mut partial = partial_file(path).map_err(failed)?;
    let report = tokio::select! {
        report = fetch(client, options, partial.as_file_mut(), &failed) => report?,
        Ok(()) = signals::wait() => return Err(CommandFailure::failed("backup: interrupted. No file was written")),
    };
    partial.as_file().sync_all().map_err(failed)?;
    // Another command may have finished meanwhile.
    check_free()?;
    identity::put(partial.path(), path).map_err(failed)?;
    Ok(BackupReport { file: path.to_owned(), ..report })
}

async fn fetch(
    client: &AgentClient,
    options: BackupOptions,
    output: &mut dyn Write,
    failed: &dyn Fn(io::Error) -> CommandFailure,
) -> Result<BackupReport, CommandFailure> {
    let BackupOptions { without_states, without_quorum, .. } = options;
    let stream = client.call(request::StreamBackup { without_states, without_quorum }).await?;
    loop {
        match client.read_backup(stream).await? {
            BackupPart::Bytes(bytes) => output.write_all(&bytes.0).map_err(failed)?,
            BackupPart::End(report) => return output.flush().map(|()| report).map_err(failed),
        }
    }
}

/// Creates a private file beside `path`. Its name is random, because two commands with the same path must not share it.
fn partial_file(path: &Path) -> io::Result<NamedTempFile> {
    let mut prefix = path.file_name().unwrap_or_default().to_owned();
    prefix.push(".");
    tempfile::Builder::new().prefix(&prefix).suffix(".new").tempfile_in(path.parent().unwrap_or(path))
}

/// Copies standard input into a new data directory. A restore needs a file, because it checks the whole backup before it writes.
pub(super) fn copy_standard_input(data: &Path) -> Result<TempPath, CommandFailure> {
    if io::stdin().is_terminal() {
        return Err(CommandFailure::usage("restore: standard input is a terminal. Redirect a backup to it"));
    }
    let failed =
        |error| CommandFailure::failed(format!("restore: cannot copy the backup into {}: {error}", data.display()));
    let _lock = identity::lock_empty(data).map_err(CommandFailure::failed)?;
    // A command that was killed may have left its copy.
    _ = fs::remove_file(data.join(INPUT_COPY));
    let mut copy = tempfile::Builder::new().prefix(INPUT_COPY).rand_bytes(0).tempfile_in(data).map_err(failed)?;
    io::copy(&mut io::stdin().lock(), copy.as_file_mut()).map_err(failed)?;
    Ok(copy.into_temp_path())
}
