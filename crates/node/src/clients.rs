//! The Unix socket for clients. Any user who can open it has operator rights. A client's protocol error closes only its own connection.

use crate::workers::{self, Kit, ProcessGreeting};
use odeon_protocol::limits::CLIENTS_MAX;
use odeon_sys::task::boxed;
use odeon_transport::unix;
use std::{io, path::Path, sync::Arc, time::Duration};
use tokio::{net::UnixListener, sync::Semaphore, time};
use tracing::{debug, warn};

/// The delay after a failed `accept`, for example when there are no free file descriptors.
const PAUSE: Duration = Duration::from_millis(100);

/// Listens at `path`; to be called on the router's runtime.
pub(crate) fn listen(path: &Path) -> io::Result<UnixListener> {
    unix::listen(path)
}

/// Accepts clients until this task is dropped.
pub(crate) async fn accept(kit: Kit, listener: UnixListener) {
    // Limits the connections that have not sent their `Hello` yet. A silent one times out and releases its permit.
    let greeting = Arc::new(Semaphore::new(CLIENTS_MAX));
    while let Ok(permit) = greeting.clone().acquire_owned().await {
        match listener.accept().await {
            Ok((stream, _)) => {
                let id = kit.next_id();
                let kit = kit.clone();
                tokio::spawn(boxed(async move {
                    let _permit = permit;
                    match workers::greet(&kit, id, ProcessGreeting::Client, stream.into()).await {
                        Ok(()) => debug!(client = %id, "connected"),
                        Err(why) => warn!(client = %id, "connection closed: {why}"),
                    }
                }));
            }
            Err(error) => {
                warn!(%error, "failed to accept a client connection");
                time::sleep(PAUSE).await;
            }
        }
    }
}
