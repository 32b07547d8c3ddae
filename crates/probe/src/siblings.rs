//! The worker `probe siblings`, which runs as three processes.
//!
//! Each process answers one connection on the shared listener `pid` with its process id. If `PROBE_LOCK` names a file, only the process
//! that locks it starts.

use crate::{Counter, live::Shard};
use odeon::{Error, Result, System};
use std::fs::File;
use tokio::io::AsyncWriteExt;

/// Runs the worker.
///
/// # Errors
///
/// Fails if another process has the lock, or if the worker fails.
pub fn run() -> Result {
    let lock = std::env::var_os("PROBE_LOCK").map(File::create).transpose()?;
    if lock.as_ref().is_some_and(|file| file.try_lock().is_err()) {
        return Err(Error::other("another process has the lock"));
    }
    odeon::worker![Counter, Shard].processes(3).listen("pid", "127.0.0.1:0").serve(serve).run()
}

async fn serve(system: System) -> Result {
    let (mut stream, _) = system.listener("pid")?.accept().await?;
    stream.write_all(std::process::id().to_string().as_bytes()).await?;
    drop(stream);
    std::future::pending().await
}
