//! The results of an agent's self-check for `odeon doctor`. They are only facts, which the command evaluates when it displays them.
//!
//! The results are sent as JSON.

use crate::health::missing::MissingLink;
use odeon_protocol::api::StoreStatus;
use odeon_transport::quic::SocketFacts;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The results of an agent's self-check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DoctorFacts {
    /// This host's name.
    pub host: String,
    /// Its agent's version.
    pub version: String,
    /// The name of the leader.
    pub leader: Option<String>,
    /// The UDP address that its agent listens on.
    pub listens_on: String,
    /// The address that other agents dial.
    pub address: String,
    /// The other hosts that were queried or are not up.
    pub hosts: Vec<HostReport>,
    /// The number of hosts that were not queried.
    pub not_asked: usize,
    /// The pairs of hosts that cannot reach each other, although other hosts reach both.
    pub missing_links: Vec<MissingLink>,
    /// The hosts that keep the replicas of the built-in state store.
    pub state_hosts: Vec<String>,
    /// The condition of that store, if it is in use.
    pub store: Option<StoreStatus>,
    /// The files of earlier replicas that were set aside in this host's data directory.
    pub set_aside: Vec<String>,
    /// The database that stores the states, if one is used instead of the built-in store.
    pub database: Option<String>,
    /// The reason why this host currently cannot use the database.
    pub database_fault: Option<String>,
    /// Durable actors of this host whose saves fail.
    pub unsaved: Vec<odeon_protocol::state::UnsavedStates>,
    /// What the recent builds of `--worker` do to stored values.
    #[serde(default)]
    pub schema_problems: Vec<String>,
    /// The results of the hosts that were asked to dial this host back.
    pub dialled_back: Vec<DialBack>,
    /// The agent's UDP socket.
    pub socket: Option<SocketReport>,
    /// This host's certificate.
    pub certificate: Option<CertificateReport>,
    /// The data directory.
    pub disk: Option<DiskReport>,
    /// The agent's limit on open files, or `None` if there is no limit.
    pub open_files: Option<u64>,
}

/// Another host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostReport {
    /// Its name.
    pub name: String,
    /// The address that is dialled to reach it.
    pub address: String,
    /// Its state, as `odeon hosts` shows it, or `forked` if it stopped because it has changes that the voters have lost.
    pub state: String,
    /// Whether it was queried. In a large cluster, not all hosts are.
    pub asked: bool,
    /// Set if it was queried and did not reply.
    pub silence: Option<Silence>,
    /// Its agent's version, or `None` if it did not report one.
    pub version: Option<String>,
    /// Its clock.
    pub clock: Option<ClockReport>,
}

/// The reason why a host did not reply.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Silence {
    /// The result of the last dial.
    pub why: String,
    /// The number of failed dials since the host was last connected.
    pub dials: u32,
    /// The time since the first of these dials.
    pub seconds: u64,
}

/// The offset of another host's wall clock from this host's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClockReport {
    /// How far the other clock is ahead, accurate to half the round-trip time. It is negative if that clock is behind.
    pub ahead_us: i64,
    /// The round-trip time of the measurement.
    pub round_trip_us: u64,
}

/// The result of another host's attempt to dial this host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DialBack {
    /// The host that was asked to dial.
    pub by: String,
    /// The address that it dialled, or `None` if it did not dial.
    pub address: Option<String>,
    /// The reason why it failed or did not try.
    pub failed: Option<String>,
}

/// A UDP socket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SocketReport {
    /// The size of the send buffer.
    pub send_bytes: usize,
    /// The size of the receive buffer.
    pub receive_bytes: usize,
    /// The requested size of each buffer.
    pub wanted_bytes: usize,
    /// The number of datagrams that one system call can send.
    pub segments: usize,
}

impl From<SocketFacts> for SocketReport {
    fn from(facts: SocketFacts) -> Self {
        let SocketFacts { send_bytes, receive_bytes, wanted_bytes, segments } = facts;
        Self { send_bytes, receive_bytes, wanted_bytes, segments }
    }
}

/// The remaining lifetime of a certificate. Negative values are in the past.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CertificateReport {
    /// The seconds until it expires.
    pub left_s: i64,
    /// The seconds until its renewal is due.
    pub renewal_in_s: i64,
}

/// A data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskReport {
    /// Its path.
    pub path: PathBuf,
    /// The total size of its file system.
    pub bytes: u64,
    /// The free space that is available to this user.
    pub free_bytes: u64,
    /// Whether its file system is in memory, so that a reboot erases it.
    pub is_in_memory: bool,
    /// The key files that other users of the machine can read.
    pub exposed: Vec<String>,
    /// The latency of small synced writes.
    pub writes: Option<WriteTimes>,
    /// The error, if a part of the check failed.
    pub failed: Option<String>,
}

/// How long a small write and its fsync take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WriteTimes {
    /// The number of writes measured.
    pub count: usize,
    /// The p50 latency, in microseconds.
    pub median_us: u64,
    /// The p99 latency, in microseconds.
    pub p99_us: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn facts_of_another_version_are_read() {
        let facts: DoctorFacts =
            serde_json::from_str(r#"{ "host": "h1", "hosts": [{ "name": "h2", "new": 1 }] }"#).unwrap();
        assert_eq!((facts.host.as_str(), facts.hosts[0].name.as_str(), facts.disk), ("h1", "h2", None));
    }
}
