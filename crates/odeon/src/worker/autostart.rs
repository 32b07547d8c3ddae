//! Starts the named actors that a worker has declared, without a message.

use crate::runtime::system::{ServicePhase, System};
use odeon_protocol::{Address, erase::boxed};
use std::time::Duration;
use tokio::time::sleep;

const RETRY_DELAY: Duration = Duration::from_millis(250);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);
/// The first failures are normal while a cluster is starting.
const LOGGED_AFTER: Duration = Duration::from_secs(2);

/// Wakes these actors once the worker serves, and again whenever an earlier version has stopped on this host.
///
/// The first wake may reach an instance of that version, which can become dormant instead of moving.
pub(super) fn spawn(system: &System, names: Vec<String>) {
    names.into_iter().for_each(|name| drop(system.spawn(boxed(run(system.clone(), name)))));
}

async fn run(system: System, name: String) {
    let inner = &system.inner;
    drop(inner.service.subscribe().wait_for(|phase| *phase != ServicePhase::Staged).await);
    let mut delay = RETRY_DELAY;
    while *inner.service.borrow() == ServicePhase::Serving && !inner.is_stopping() {
        let replaced = inner.predecessor_stopped.notified();
        let Err(error) = system.wake_address(Address::named(&*name, true)).await else {
            replaced.await;
            continue;
        };
        if delay >= LOGGED_AFTER {
            tracing::warn!(actor = name, %error, "cannot start an actor that starts with its worker; retrying");
        }
        sleep(delay).await;
        delay = RETRY_DELAY_MAX.min(2 * delay);
    }
}
