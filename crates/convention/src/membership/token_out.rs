//! Keeps a valid join token in a file with mode 0600, which several agents may share. The file is replaced atomically after half of the
//! token's lifetime, or when the token is revoked or removed.

use crate::{files::kept_in, identity::replace, membership::tokens, shared::ConventionCore};
use odeon_cluster::directory::Role;
use odeon_sys::clock::unix_now;
use odeon_transport::join::JoinToken;
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{task::spawn_blocking, time::sleep};

/// The lifetime of a token.
const LIFETIME: Duration = Duration::from_secs(24 * 3600);
/// The interval for checking the file.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The delay between two attempts.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Keeps a valid token in the file until the agent stops.
pub(crate) async fn keep(shared: Arc<ConventionCore>, role: Role, file: PathBuf) {
    let mut ready = shared.ready.subscribe();
    if ready.wait_for(|ready| *ready).await.is_err() {
        return;
    }
    loop {
        if !is_good(&shared, role, &file).await {
            write_new_token(&shared, role, &file).await;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns whether the token in the file is valid for at least half of a token's lifetime. The file is read on another thread, because its
/// disk may hang and this thread renews the lease.
async fn is_good(shared: &ConventionCore, role: Role, file: &Path) -> bool {
    let file = file.to_owned();
    let read = spawn_blocking(move || kept_in(&file).ok()).await;
    let kept = read.ok().flatten().and_then(|text| text.trim().parse::<JoinToken>().ok());
    let lives = |expires: u64| expires >= unix_now() + LIFETIME.as_secs() / 2;
    let is_known = |id| shared.copies.read(|all| all.token(id).is_some_and(|it| it.role == role && lives(it.expires)));
    kept.is_some_and(|token| is_known(token.id))
}

/// Writes a new token to the file. A failed write is retried with the same token, so that unused tokens do not fill the name directory.
async fn write_new_token(shared: &ConventionCore, role: Role, file: &Path) {
    let token = loop {
        match tokens::create(shared, role, false, LIFETIME, None).await {
            Ok(token) => break token,
            Err(error) => tracing::warn!(%error, "failed to create a join token; retrying"),
        }
        sleep(RETRY_DELAY).await;
    };
    let line = format!("{token}\n");
    let mut logged = String::new();
    while let Err(error) = write(file, line.clone()).await {
        let why = error.to_string();
        if why != logged {
            tracing::error!(file = %file.display(), %error, "failed to write the join token; retrying every second");
            logged = why;
        }
        sleep(RETRY_DELAY).await;
    }
    tracing::info!(%role, file = %file.display(), "wrote a join token to the file");
}

/// Replaces the file on another thread, because its disk may hang.
async fn write(file: &Path, line: String) -> io::Result<()> {
    let file = file.to_owned();
    spawn_blocking(move || replace(&file, line.as_bytes())).await?
}
