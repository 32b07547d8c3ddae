//! Checks this agent's view of the cluster for `odeon doctor`. It queries the other hosts and replies to their queries.
//!
//! - **DO-1.** A member can request a dial-back only to its own address, as recorded in the name directory.
//! - **DO-2.** An agent runs at most [`DIAL_BACKS_MAX`] dial-backs at a time, and at most that many per second. It refuses the rest.
//! - **DO-3.** The checks have no side effects, except that they dial hosts that were not connected.
//!
//! [`DIAL_BACKS_MAX`]: odeon_protocol::limits::DIAL_BACKS_MAX

pub(crate) mod report;

use crate::{
    doctor::report::{CertificateReport, ClockReport, DialBack, DoctorFacts, HostReport, Silence, SocketReport},
    health::{
        missing,
        status::{self, HostRole, HostState, HostStatus},
    },
    log::fork,
    shared::ConventionCore,
    wire::{About, ConventionReply, Request},
};
use odeon_cluster::directory::Standing;
use odeon_protocol::NodeId;
use odeon_sys::{clock::wall, task::boxed};
use odeon_transport::quic::Endpoint;
use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};
use tokio::{
    net::lookup_host,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

/// The timeout for connecting to a host, and again for its reply.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);
/// The total time for the handshakes with all addresses of a host that is dialled back.
const HANDSHAKES_TIMEOUT: Duration = Duration::from_millis(1500);
/// The timeout of a whole dial-back, including name resolution.
const DIAL_BACK_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the requester of a dial-back waits for the result.
const DIAL_BACK_REPLY: Duration = Duration::from_millis(2500);
/// The maximum number of a host's resolved addresses that are dialled back.
const ADDRESSES_MAX: usize = 4;
/// The maximum number of hosts that are queried.
const HOSTS_MAX: usize = 64;
/// The maximum number of hosts that are asked to dial back.
const DIALLERS: usize = 3;
/// How long a finished dial-back keeps its permit, which limits the rate (DO-2).
const PERMIT_HOLD: Duration = Duration::from_secs(1);
/// Strings from other hosts are truncated to this many characters.
const TEXT_MAX: usize = 300;

/// Returns this agent's version and time of day.
pub(crate) fn about() -> About {
    About { version: env!("CARGO_PKG_VERSION").into(), wall: micros(wall()) }
}

/// Tests whether `asker` is reachable at its advertised address.
pub(crate) async fn dial_back(shared: &ConventionCore, asker: NodeId) -> ConventionReply {
    let Some(address) = address_of(shared, asker) else {
        return ConventionReply::Refused("it does not know this host's address yet. Try again in a second".into());
    };
    let Ok(permit) = shared.dial_backs.clone().try_acquire_owned() else {
        return ConventionReply::Refused("it is busy dialling other hosts. Try again in a second".into());
    };
    let endpoint = shared.peers.endpoint.clone();
    let dials = address.clone();
    // Name resolution cannot be cancelled, so a slow lookup keeps the permit even after the timeout.
    let handshake = tokio::spawn(boxed(async move {
        let handshake = try_handshake(&endpoint, &dials, asker).await;
        tokio::spawn(boxed(async move {
            sleep(PERMIT_HOLD).await;
            drop(permit);
        }));
        handshake
    }));
    match timeout(DIAL_BACK_TIMEOUT, handshake).await {
        Ok(Ok(Ok(outcome))) => ConventionReply::DialledBack { address, outcome },
        Ok(Ok(Err(error))) => ConventionReply::Refused(format!("it cannot open a port to dial from: {error}")),
        Ok(Err(_)) => ConventionReply::Refused("it is stopping".into()),
        Err(_) => {
            let outcome = Err(format!("resolving {address} timed out after {DIAL_BACK_TIMEOUT:?}"));
            ConventionReply::DialledBack { address, outcome }
        }
    }
}

fn address_of(shared: &ConventionCore, node: NodeId) -> Option<String> {
    shared.copies.read(|directory| {
        let member = directory.member(node).filter(|member| member.standing == Standing::In)?;
        Some(member.address.clone())
    })
}

async fn try_handshake(endpoint: &Endpoint, address: &str, node: NodeId) -> std::io::Result<Result<(), String>> {
    let unresolved = format!("cannot resolve {address}");
    let found: Vec<SocketAddr> = match lookup_host(address).await {
        Ok(found) => found.take(ADDRESSES_MAX).collect(),
        Err(error) => return Ok(Err(format!("{unresolved}: {error}"))),
    };
    let within = HANDSHAKES_TIMEOUT / u32::try_from(found.len().max(1)).unwrap_or(1);
    let mut outcome = Err(unresolved);
    for address in found {
        outcome = endpoint.knock(address, node, within).await?.map_err(|error| error.to_string());
        if outcome.is_ok() {
            break;
        }
    }
    Ok(outcome)
}

/// Gathers the facts about the other hosts, and about this agent's own socket and certificate.
pub(crate) async fn examine(shared: &Arc<ConventionCore>) -> DoctorFacts {
    let members = status::members(shared);
    let leader = members.iter().find(|host| host.role == HostRole::Leader).map(|host| host.name.clone());
    let others: Vec<HostStatus> =
        members.into_iter().filter(|host| host.node != shared.me && host.state != HostState::Left).collect();
    let (asked, left_out) = others.split_at(others.len().min(HOSTS_MAX));
    let answers = ask_all(shared, asked).await;
    let dialled_back = request_dial_backs(shared, &answers).await;
    let mut hosts: Vec<HostReport> = answers.into_iter().map(|(_, host)| host).collect();
    hosts.extend(left_out.iter().filter(|host| host.state != HostState::Up).map(|host| local_report(shared, host)));
    DoctorFacts {
        host: shared.data.host().to_owned(),
        version: env!("CARGO_PKG_VERSION").into(),
        leader,
        listens_on: shared.peers.listens_on().to_string(),
        address: address_of(shared, shared.me).unwrap_or_else(|| shared.own_address()),
        hosts,
        not_asked: left_out.len(),
        missing_links: missing::list(shared),
        dialled_back,
        socket: shared.peers.endpoint.socket().map(SocketReport::from),
        certificate: Some(certificate(shared)),
        ..DoctorFacts::default()
    }
}

/// Builds a host's report from local knowledge, without querying it.
fn local_report(shared: &ConventionCore, host: &HostStatus) -> HostReport {
    HostReport {
        name: host.name.clone(),
        address: host.address.clone(),
        state: if fork::has_stopped(shared, host.node) { "forked" } else { host.state.word() }.into(),
        ..HostReport::default()
    }
}

/// Queries the hosts concurrently. The results are sorted by host name.
async fn ask_all(shared: &Arc<ConventionCore>, hosts: &[HostStatus]) -> Vec<(HostStatus, HostReport)> {
    let mut asked = JoinSet::new();
    for host in hosts {
        let shared = shared.clone();
        let host = host.clone();
        asked.spawn(boxed(async move {
            let found = ask(&shared, &host).await;
            (host, found)
        }));
    }
    let mut answers = asked.join_all().await;
    answers.sort_by(|(one, _), (other, _)| one.name.cmp(&other.name));
    answers
}

async fn ask(shared: &ConventionCore, host: &HostStatus) -> HostReport {
    let node = host.node;
    let answer = match timeout(ASK_TIMEOUT, shared.peers.control(node)).await {
        Ok(Ok(_)) => query_about(shared, node).await,
        Ok(Err(error)) => Err(error.why()),
        Err(_) => Err(format!("no reply within {ASK_TIMEOUT:?}")),
    };
    let silence = answer.as_ref().err().map(|why| explain_silence(shared, node, why));
    let (about, clock) = answer.ok().unzip();
    HostReport {
        asked: true,
        silence,
        version: about.as_ref().map(|about| shortened(&about.version)),
        clock,
        ..local_report(shared, host)
    }
}

/// Returns by how many microseconds a host's clock is ahead.
pub(crate) async fn clock_ahead(shared: &ConventionCore, node: NodeId) -> Option<i64> {
    timeout(ASK_TIMEOUT, shared.peers.control(node)).await.ok()?.ok()?;
    query_about(shared, node).await.ok().map(|(_, clock)| clock.ahead_us)
}

/// Queries a connected host for its version and clock.
async fn query_about(shared: &ConventionCore, node: NodeId) -> Result<(About, ClockReport), String> {
    let begun = Instant::now();
    let before = wall();
    match shared.peers.ask_connected(node, &Request::About, ASK_TIMEOUT).await {
        Ok(ConventionReply::About(about)) => {
            let clock = clock(micros(before), about.wall, begun.elapsed());
            Ok((about, clock))
        }
        Ok(_) => Err("it sent an unexpected reply".to_owned()),
        Err(error) => Err(error.why()),
    }
}

/// Estimates another host's clock offset. That clock read `other` at some point during the round trip that began at `before`.
fn clock(before: u64, other: u64, round_trip: Duration) -> ClockReport {
    let round_trip_us = u64::try_from(round_trip.as_micros()).unwrap_or(u64::MAX);
    let ahead = i128::from(other) - i128::from(before) - i128::from(round_trip_us / 2);
    let ahead_us = i64::try_from(ahead).unwrap_or(if ahead < 0 { i64::MIN } else { i64::MAX });
    ClockReport { ahead_us, round_trip_us }
}

/// Explains why a host does not respond. The error of earlier failed dials is preferred, because it is more specific than a timeout.
fn explain_silence(shared: &ConventionCore, node: NodeId, why: &str) -> Silence {
    match shared.peers.failing(node) {
        Some(failing) => {
            Silence { why: shortened(&failing.why), dials: failing.dials, seconds: failing.since.elapsed().as_secs() }
        }
        None => Silence { why: shortened(why), dials: 0, seconds: 0 },
    }
}

/// Asks hosts that responded to dial this host back. Voters are preferred, because it matters most that they can reach this host.
async fn request_dial_backs(shared: &Arc<ConventionCore>, answers: &[(HostStatus, HostReport)]) -> Vec<DialBack> {
    let mut diallers: Vec<&HostStatus> =
        answers.iter().filter(|(_, host_report)| host_report.version.is_some()).map(|(host, _)| host).collect();
    diallers.sort_by_key(|host| host.role == HostRole::Member);
    let mut dialled = JoinSet::new();
    for host in diallers.into_iter().take(DIALLERS) {
        let shared = shared.clone();
        let node = host.node;
        let by = host.name.clone();
        dialled.spawn(boxed(async move {
            let answer = shared.peers.ask_connected(node, &Request::DialBack, DIAL_BACK_REPLY).await;
            let (address, failed) = match answer {
                Ok(ConventionReply::DialledBack { address, outcome }) => (Some(shortened(&address)), outcome.err()),
                Ok(other) => (None, Some(other.unexpected(node).why())),
                Err(error) => (None, Some(error.why())),
            };
            DialBack { by, address, failed: failed.as_deref().map(shortened) }
        }));
    }
    let mut dialled = dialled.join_all().await;
    dialled.sort_by(|one, other| one.by.cmp(&other.by));
    dialled
}

fn certificate(shared: &ConventionCore) -> CertificateReport {
    let now = wall();
    let identity = &shared.identity;
    CertificateReport { left_s: seconds(now, identity.not_after()), renewal_in_s: seconds(now, identity.renew_at()) }
}

/// Returns the seconds between two times. The result is negative if `to` is before `from`.
fn seconds(from: SystemTime, to: SystemTime) -> i64 {
    let whole = |span: Duration| i64::try_from(span.as_secs()).unwrap_or(i64::MAX);
    to.duration_since(from).map_or_else(|over| -whole(over.duration()), whole)
}

fn micros(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| u64::try_from(since.as_micros()).unwrap_or(u64::MAX))
}

/// Makes a string from another host safe to print, by removing control characters and truncating it.
fn shortened(text: &str) -> String {
    text.chars().filter(|letter| !letter.is_control()).take(TEXT_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_is_compared_with_the_middle_of_the_round_trip() {
        let of = |other, millis| clock(10_000_000, other, Duration::from_millis(millis)).ahead_us;
        assert_eq!(of(10_050_000, 100), 0);
        assert_eq!(of(12_000_000, 0), 2_000_000);
        assert_eq!(of(9_000_000, 200), -1_100_000);
        // Extreme values from another host must not overflow.
        assert_eq!(of(u64::MAX, 0), i64::MAX);
        assert_eq!(clock(u64::MAX, 0, Duration::MAX).ahead_us, i64::MIN);
    }

    #[test]
    fn past_times_are_negative() {
        let at = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
        assert_eq!((seconds(at(5), at(8)), seconds(at(8), at(5)), seconds(at(5), at(5))), (3, -3, 0));
    }

    #[test]
    fn remote_text_is_truncated_on_a_char_boundary_without_control_characters() {
        assert_eq!(shortened(&"é".repeat(400)), "é".repeat(TEXT_MAX));
        assert_eq!(shortened("\u{1b}[2Jno\nway"), "[2Jnoway");
    }
}
