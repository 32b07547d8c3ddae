//! Renews this agent's certificate days before it expires, so that hosts with wrong clocks still accept it.
//!
//! An agent that has the CA key signs the new certificate itself, and other agents ask a voter. A certificate can also be invalid, because
//! it has expired or was issued while a clock was ahead. The agent then renews it through the join protocol with its known key.

use crate::{
    error::BootEnd,
    membership::{admission::authority, joining},
    shared::ConventionCore,
    wire::{ConventionReply, Request},
};
use odeon_protocol::directory::{Denied, Role};
use odeon_sys::{clock::wall, task::run_blocking};
use odeon_transport::{
    join::{JoinError, Refused},
    tls::{CLOCK_TOLERANCE, Certificate},
};
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;

/// The maximum delay between two checks. It is short because the clock may be adjusted, and timers stop while the machine is suspended.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The delay between two renewals while this host's clock differs from the issuer's, in which case renewing does not help.
const WRONG_CLOCK_DELAY: Duration = Duration::from_secs(600);
/// The delay between two attempts.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// The timeout for a voter to sign.
const SIGN_TIMEOUT: Duration = Duration::from_secs(5);

/// A certificate from further in the future is renewed, because the clocks were set back. Peers still accept it at that point.
const AHEAD_MAX: Duration = CLOCK_TOLERANCE.checked_div(3).unwrap();

/// Keeps the certificate valid until the agent stops.
pub(crate) async fn keep(shared: Arc<ConventionCore>, join_addresses: Vec<String>) {
    loop {
        if !is_due(&shared) {
            sleep(shared.identity.renew_at().duration_since(wall()).unwrap_or_default().min(POLL_INTERVAL)).await;
            continue;
        }
        let renewed = match renew(&shared, &join_addresses).await {
            Ok(leaf) => {
                let of = shared.clone();
                run_blocking(move || take(&of, leaf)).await.unwrap_or(Ok(()))
            }
            Err(error) => Err(error),
        };
        match &renewed {
            Ok(()) => tracing::info!("renewed this host's certificate"),
            Err(error) => tracing::warn!(%error, "failed to renew this host's certificate; retrying"),
        }
        let delay = if renewed.is_ok() && is_due(&shared) { WRONG_CLOCK_DELAY } else { RETRY_DELAY };
        sleep(delay).await;
    }
}

fn is_due(shared: &ConventionCore) -> bool {
    shared.identity.renew_at() <= wall() || is_ahead(shared)
}

fn is_ahead(shared: &ConventionCore) -> bool {
    shared.identity.issued_at() > wall() + AHEAD_MAX
}

/// Obtains a new certificate for this host's key.
async fn renew(shared: &ConventionCore, join_addresses: &[String]) -> Result<Vec<u8>, String> {
    let key = shared.identity.key();
    if let Some(group) = &shared.group
        && let Some(authority) = authority(&group.machine.read().directory)
    {
        return authority
            .issue(key.public(), Role::Voter, wall())
            .map(|leaf| leaf.to_vec())
            .map_err(|error| error.to_string());
    }
    if shared.identity.not_after() > wall() {
        let request = key.request().map_err(|error| error.to_string())?;
        for node in shared.sources() {
            if let Ok(ConventionReply::Certified { leaf }) =
                shared.peers.ask(node, Request::Certify(request.clone()), SIGN_TIMEOUT).await
            {
                return Ok(leaf);
            }
        }
        // Peers reject a certificate that is not valid yet, just like an expired one.
        if !is_ahead(shared) {
            return Err("no voter returned a certificate".into());
        }
    }
    let belonging = shared.data.belonging().ok_or("this host does not belong to a cluster")?;
    let mut ways: Vec<String> = join_addresses.to_vec();
    ways.extend(belonging.peers.iter().map(|peer| peer.address.clone()));
    let joined =
        joining::return_by_key(&shared.data, key, &belonging, &ways, &shared.advertised_address(), shared.witness)
            .await;
    let joined = joined.map_err(|error| {
        if let Some(over) = boot_end_of(&error) {
            shared.over.send_replace(Some(over));
        }
        error.to_string()
    })?;
    Ok(joined.leaf.to_vec())
}

/// Returns whether a refusal ends this incarnation. Peers reject the connections of a host with an expired certificate, so this is the only
/// place where it can find out.
fn boot_end_of(error: &JoinError) -> Option<BootEnd> {
    match error {
        JoinError::Refused { refused: Refused::Denied(Denied::BootOver { .. }), .. } => Some(BootEnd::BootOver),
        JoinError::Refused { refused: Refused::Denied(Denied::Evicted { .. }), .. } => Some(BootEnd::NotMember),
        _ => None,
    }
}

/// Installs the new certificate. The roots are not replaced, because the reply may have come from any member.
fn take(shared: &ConventionCore, leaf: Vec<u8>) -> Result<(), String> {
    let rotated = shared.identity.rotate(Certificate::from(leaf.clone()), shared.identity.roots());
    rotated.map_err(|error| error.to_string())?;
    let kept = shared.data.update(|kept| {
        if let Some(kept) = kept {
            kept.certificate = leaf;
        }
    });
    kept.map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::{Boot, NodeId};

    #[test]
    fn a_host_declared_dead_while_its_certificate_expired_begins_a_new_incarnation() {
        let refused = |refused| JoinError::Refused { address: ([127, 0, 0, 1], 7400).into(), refused };
        let declared_dead = Refused::Denied(Denied::BootOver { node: NodeId(1), boot: Boot(1) });
        assert_eq!(boot_end_of(&refused(declared_dead)), Some(BootEnd::BootOver));
        assert_eq!(boot_end_of(&refused(Refused::NoQuorum)), None, "the request is retried");
    }
}
