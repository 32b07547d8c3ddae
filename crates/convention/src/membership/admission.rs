//! Decides which hosts may connect and which may join.
//!
//! Any agent accepts a join request. Only the leader verifies the proof, commits the new member to the log and signs its key.

use super::replacement;
use crate::{
    shared::ConventionCore,
    wire::{ConventionReply, Request},
};
use odeon_cluster::directory::{Answer, Command, Denied, Directory, Joiner, Member, Role, Standing, TokenId};
use odeon_sys::{
    clock::{unix_now, wall},
    task::boxed,
};
use odeon_transport::{
    BoxFuture,
    join::{Admit, JoinAttempt, JoinGrant, JoinHost, Refused, StoredSecret},
    tls::{Authority, PublicKey, TlsError},
};
use std::{net::SocketAddr, sync::Weak, time::Duration};
use tokio::time::sleep;

/// The timeout of a join request that is forwarded to the leader.
const ADMIT_WAIT: Duration = Duration::from_secs(8);

/// A running host is never silent for this long, because it renews its lease four times in this period.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// Handles join requests. See the module documentation.
#[derive(Debug)]
pub(crate) struct JoinDesk {
    pub(crate) shared: Weak<ConventionCore>,
    /// The convention's runtime, on which proposals are made.
    pub(crate) runtime: tokio::runtime::Handle,
}

impl Admit for JoinDesk {
    fn join(&self, attempt: JoinAttempt) -> BoxFuture<'static, Result<JoinGrant, Refused>> {
        let stopping = || Refused::Other("the agent is stopping. Try another agent".into());
        let shared = self.shared.clone();
        let admitted = self.runtime.spawn(boxed(async move {
            let shared = shared.upgrade().ok_or_else(stopping)?;
            if shared.leadership.leads() {
                admit(&shared, attempt).await
            } else {
                forward_to_leader(&shared, attempt).await
            }
        }));
        Box::pin(async move { admitted.await.unwrap_or_else(|_| Err(stopping())) })
    }
}

async fn forward_to_leader(shared: &ConventionCore, attempt: JoinAttempt) -> Result<JoinGrant, Refused> {
    let leader = shared.leadership.leader().ok_or(Refused::NoQuorum)?;
    match shared.peers.ask(leader, Request::Join(Box::new(attempt)), ADMIT_WAIT).await {
        Ok(ConventionReply::Joined(outcome)) => *outcome,
        Ok(_) | Err(_) => Err(Refused::NoQuorum),
    }
}

/// Admits a joiner, as the leader.
pub(crate) async fn admit(shared: &ConventionCore, attempt: JoinAttempt) -> Result<JoinGrant, Refused> {
    let group = shared.group.as_ref().filter(|_| shared.leadership.leads()).ok_or(Refused::NoQuorum)?;
    // A partitioned leader does not know the newest tokens, and the joiner would treat its refusal as final.
    shared.leadership.confirm().await.map_err(|_| Refused::NoQuorum)?;
    let (key, joiner) = attempt.joiner()?;
    let joiner = Joiner { address: seen_address(&joiner.address, attempt.from), ..joiner };
    let boot = joiner.boot;
    let address = joiner.address.clone();
    let revision = joiner.revision;
    let witness = joiner.witness;
    let command = match attempt.token() {
        Some(token) => {
            check_token(&group.machine.read().directory, token, &attempt)?;
            if !joiner.role.is_host() {
                // Certificates are for hosts only. With one, a client could do everything that a host can.
                return Err(Denied::TokenRole { token, has: joiner.role, wanted: Role::Member }.into());
            }
            let directory = group.machine.read().directory.clone();
            free_name(shared, &directory, token, &joiner).await?;
            Command::Admit { token, joiner, now: unix_now() }
        }
        None => {
            check_member(&group.machine.read().directory, &attempt)?;
            Command::BootStarted { node: key.node(), boot, address, revision, witness }
        }
    };
    match shared.proposals.propose(command).await {
        Ok(Answer::Admitted(_) | Answer::Booted { .. }) => {}
        Ok(other) => return Err(Refused::Other(format!("unexpected reply from the name directory: {other:?}"))),
        Err(crate::ProposeError::Denied(denied)) => return Err(denied.into()),
        Err(_) => return Err(Refused::NoQuorum),
    }
    grant(shared, &group.machine.read().directory, &key)
}

/// Frees the name of a machine that lost its data directory and rejoins as a new host. The old host is evicted once it is declared dead.
/// Until then it may only be slow, so the new host waits. If the old host is running or had another address, it keeps its name and the name
/// directory refuses the new host.
async fn free_name(
    shared: &ConventionCore,
    directory: &Directory,
    token: TokenId,
    joiner: &Joiner,
) -> Result<(), Refused> {
    let same = |host: &&Member| host.node != joiner.node && host_of(&host.address) == host_of(&joiner.address);
    let Some(Member { name, node, dead, .. }) = directory.host_named(&joiner.name).filter(same) else { return Ok(()) };
    if !dead {
        // A running host renews its lease several times in this period.
        sleep(SILENCE_MAX).await;
        return match shared.leading.heard(*node) {
            // A new leader measures every host's silence from its own election.
            Some((silent, heard)) if silent >= SILENCE_MAX || heard.is_none() => Err(Refused::Other(format!(
                "a host named {name:?} is already a member, but is unreachable. Its name becomes available when it is \
                 declared dead, after 30 s without contact"
            ))),
            Some(_) => Ok(()),
            None => Err(Refused::NoQuorum),
        };
    }
    // Try both commands on a clone first, so that no host is evicted for a joiner that would be refused.
    let mut tried = directory.clone();
    for command in [Command::Evict { node: *node }, Command::Admit { token, joiner: joiner.clone(), now: unix_now() }] {
        if let Answer::Denied(denied) = tried.apply(&command).answer {
            return Err(denied.into());
        }
    }
    replacement::evict(shared, *node, name).await.map_err(|why| Refused::Other(why.to_string()))
}

/// Returns an address without its port.
fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

fn check_token(directory: &Directory, token: TokenId, attempt: &JoinAttempt) -> Result<(), Refused> {
    let secret = directory.token_secret(token).ok_or(Denied::TokenUnknown(token))?;
    let stored = secret.0.as_slice().try_into().map_err(|_| Refused::NotProven)?;
    attempt.check_token(&StoredSecret(stored))
}

/// Members are identified by their key, so an expired certificate does not prevent rejoining.
fn check_member(directory: &Directory, attempt: &JoinAttempt) -> Result<(), Refused> {
    let key = attempt.check_key()?;
    let node = key.node();
    let member =
        directory.member(node).filter(|member| member.key_hash == key.hash()).ok_or(Denied::NotMember(node))?;
    match member.standing {
        Standing::In => Ok(()),
        Standing::Left => Err(Denied::NotMember(node).into()),
        Standing::Evicted => Err(Denied::Evicted { name: member.name.clone(), node }.into()),
    }
}

pub(crate) fn grant(shared: &ConventionCore, directory: &Directory, key: &PublicKey) -> Result<JoinGrant, Refused> {
    let failed = |error: TlsError| Refused::Other(error.to_string());
    let role = directory.member(key.node()).map_or(Role::Member, |member| member.role);
    let leaf = authority(directory)
        .ok_or_else(|| Refused::Other("the leader has no certificate authority yet. Try again".into()))?
        .issue(key, role, wall())
        .map_err(failed)?;
    // List the voters first, because they know all other hosts.
    let mut hosts: Vec<&Member> = directory.hosts().filter(|host| !host.dead).collect();
    hosts.sort_by_key(|host| (host.role != Role::Voter, host.node));
    let hosts = hosts.into_iter().take(64);
    Ok(JoinGrant {
        convention: shared.convention,
        leaf: leaf.to_vec(),
        roots: shared.identity.roots().iter().map(|root| root.to_vec()).collect(),
        hosts: hosts
            .map(|host| JoinHost { node: host.node, name: host.name.clone(), address: host.address.clone() })
            .collect(),
    })
}

/// Returns the certificate authority, if this agent's view of the name directory has its key.
pub fn authority(directory: &Directory) -> Option<Authority> {
    let pem = std::str::from_utf8(&directory.ca_key()?.0).ok()?;
    Authority::from_pem(pem)
        .inspect_err(|error| tracing::error!(%error, "failed to load the certificate authority"))
        .ok()
}

/// Replaces an unspecified IP address with the observed one. An agent that listens on all interfaces does not know how others reach it.
pub(crate) fn seen_address(advertised: &str, from: SocketAddr) -> String {
    match advertised.parse::<SocketAddr>() {
        Ok(address) if address.ip().is_unspecified() => {
            // A dual-stack socket reports IPv4 peers as IPv4-mapped IPv6 addresses.
            SocketAddr::new(from.ip().to_canonical(), address.port()).to_string()
        }
        _ => advertised.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::seen_address;

    #[test]
    fn only_an_unspecified_address_is_filled_in() {
        let from = "10.1.2.3:55555".parse().unwrap();
        assert_eq!(seen_address("0.0.0.0:7400", from), "10.1.2.3:7400");
        assert_eq!(seen_address("[::]:7400", from), "10.1.2.3:7400");
        assert_eq!(seen_address("0.0.0.0:7400", "[::ffff:10.1.2.3]:55555".parse().unwrap()), "10.1.2.3:7400");
        assert_eq!(seen_address("10.9.9.9:7400", from), "10.9.9.9:7400");
        assert_eq!(seen_address("eu-1.example:7400", from), "eu-1.example:7400");
    }
}
