//! Fixtures for this crate's tests.

use crate::directory::{
    Claim, Command, Convention, Declaration, Directory, Joiner, RequestId, Role, Secret, Token, TokenId,
};
use crate::states::{Condition, ReplicaReport, StateCopies};
use odeon_protocol::{
    Boot, ConventionId, Direct, NodeId, Serial, Time,
    control::{Policy, WireCodec},
    migrate::Revision,
};
use std::sync::Arc;

pub(crate) fn node(number: u64) -> NodeId {
    NodeId(number)
}

pub(crate) const fn second(number: u64) -> Time {
    Time::from_nanos(number * 1_000_000_000)
}

pub(crate) fn boot(number: u64) -> Boot {
    Boot(number)
}

pub(crate) fn named(name: &str) -> Arc<str> {
    name.into()
}

/// Returns the location of serial 5 in the given incarnation of a host.
pub(crate) fn place(host: u64, boot_number: u64) -> Direct {
    Direct { node: node(host), boot: boot(boot_number), serial: Serial(5) }
}

/// Returns the voter `host-<number>` in its first incarnation.
pub(crate) fn joiner(number: u64) -> Joiner {
    Joiner {
        node: node(number),
        key_hash: [number as u8; 32],
        name: format!("host-{number}"),
        address: format!("h{number}:7400"),
        boot: boot(1),
        role: Role::Voter,
        witness: false,
        revision: Revision::FIRST,
    }
}

/// A convention of host 1.
pub(crate) fn founded() -> Directory {
    let mut directory = Directory::default();
    directory.apply(&Command::Found {
        convention: Convention { id: ConventionId(0xc0), ca_cert: vec![4, 5, 6] },
        ca_key: Secret(vec![1, 2, 3]),
        founder: joiner(1),
    });
    directory
}

/// A convention of the voters 1 to 4.
pub(crate) fn four_voters() -> Directory {
    let mut directory = founded();
    let token = Token { id: TokenId(1), role: Role::Voter, admin: false, expires: 1_000, uses: None };
    directory.apply(&Command::CreateToken { token, secret: Secret(vec![7; 32]), now: 0 });
    for host in 2..=4 {
        directory.apply(&Command::Admit { token: TokenId(1), joiner: joiner(host), now: 10 });
    }
    directory
}

pub(crate) fn declaration() -> Declaration {
    Declaration {
        type_name: named("poll.question"),
        args: b"key".to_vec(),
        codec: WireCodec::Key,
        policy: Policy::default(),
        on: None,
        parent: Direct::NONE,
    }
}

pub(crate) fn claim_of(request: u64, name: &str, host: u64, epoch_seen: u64) -> Claim {
    Claim {
        request: RequestId { node: node(host), boot: boot(1), number: request },
        name: named(name),
        declaration: declaration().into(),
        holder: place(host, 1),
        generation: 1,
        epoch_seen,
    }
}

pub(crate) fn claim(request: u64, name: &str, host: u64, epoch_seen: u64) -> Command {
    Command::Claim(claim_of(request, name, host, epoch_seen))
}

/// A replica set with the number 1.
pub(crate) fn copies(now: &[u64], next: &[u64]) -> StateCopies {
    let nodes = |numbers: &[u64]| numbers.iter().copied().map(node).collect();
    StateCopies { number: 1, now: nodes(now), next: nodes(next), filled: Vec::new() }
}

/// The report of an idle, complete replica with ten states.
pub(crate) fn healthy_report() -> ReplicaReport {
    let condition = Condition::Complete;
    let digest = Some(1);
    ReplicaReport { number: 1, condition, digest, quiet_ms: 5000, states: 10, ..ReplicaReport::default() }
}
