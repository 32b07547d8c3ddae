//! Waits until the data directory of an earlier release may be migrated. [`odeon_cluster::directory::migrate::upgrade`] has the rules.

use crate::{
    ConventionConfig,
    identity::{Belonging, DataDir},
    membership::{
        admission::authority,
        joining::{self, JoinWaits},
        probe,
    },
    storage::{Medium, OpenError, VoterFile},
};
use odeon_cluster::directory::migrate::upgrade::{UpgradeStage, may_migrate};
use odeon_protocol::{NodeId, directory::Role};
use odeon_sys::{clock::wall, task::boxed};
use odeon_transport::{
    join::{Admit, JoinError, Refused},
    quic::{Acceptor, CloseCode, Connection, ConnectionPurpose, DialError, Endpoint, Peer},
    tls::{Authority, Identity, Recovery, TlsError},
};
use std::{collections::BTreeSet, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    net::lookup_host,
    task::JoinSet,
    time::{sleep, timeout},
};

/// The delay between two rounds of probes.
const ROUND_DELAY: Duration = Duration::from_millis(500);
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(1500);
/// The time for one attempt to reach the cluster without a valid certificate.
const RETURN_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of recorded addresses that are probed. Those of the voters come first.
const RECORDED_MAX: usize = 10;
/// The maximum number of IP addresses of one host name that are probed.
const RESOLVED_MAX: usize = 16;
/// The maximum number of causes in one report.
const REASONS_MAX: usize = 4;

/// The reason why the wait has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum UpgradeError {
    #[error(transparent)]
    Log(#[from] OpenError),
    #[error("cannot renew this host's certificate: {0}")]
    Certificate(#[from] TlsError),
}

/// What the data directory records about the cluster.
#[derive(Default)]
struct Recorded {
    voters: BTreeSet<NodeId>,
    addresses: Vec<String>,
    authority: Option<Authority>,
}

impl Recorded {
    fn read(data: &DataDir, belonging: &Belonging, me: NodeId) -> Result<Self, OpenError> {
        let mut recorded = Self::default();
        if belonging.voter && data.directory_file().metadata().is_ok_and(|file| file.len() > 0) {
            let VoterFile { directory, voters, .. } = VoterFile::read(&Medium::File(data.directory_file()))?;
            let others = voters.iter().filter(|voter| **voter != me).filter_map(|voter| directory.member(*voter));
            recorded.addresses = others.map(|voter| voter.address.clone()).collect();
            recorded.authority = authority(&directory);
            recorded.voters = voters;
        }
        recorded.addresses.extend(belonging.peers.iter().map(|peer| peer.address.clone()));
        recorded.addresses.truncate(RECORDED_MAX);
        if recorded.voters.is_empty() && belonging.formed && belonging.peers.is_empty() {
            // The founder has stopped before it wrote its log.
            recorded.voters.insert(me);
        }
        Ok(recorded)
    }
}

/// Returns when this host may migrate its data directory. Until then, it tells other hosts that it runs this protocol.
pub(super) async fn await_voters(
    config: &ConventionConfig,
    data: &DataDir,
    belonging: &Belonging,
    endpoint: &Endpoint,
) -> Result<(), UpgradeError> {
    let identity = endpoint.identity();
    let me = identity.node();
    let Recorded { voters, addresses, authority } = Recorded::read(data, belonging, me)?;
    if may_migrate(me, &voters, &[]) {
        return Ok(());
    }
    let addresses = Vec::from_iter(BTreeSet::from_iter(addresses.into_iter().chain(config.join.iter().cloned())));
    let mut waits = JoinWaits::of(data);
    endpoint.listen(Arc::new(Waiting));
    loop {
        // The certificate may have expired while the cluster was stopped.
        if let Some(authority) = authority.as_ref().filter(|_| identity.renew_at() <= wall()) {
            identity.rotate(authority.issue(identity.key().public(), Role::Voter, wall())?, identity.roots())?;
        }
        let round = probe_all(identity, &addresses).await;
        if may_migrate(me, &voters, &round.answers) {
            return Ok(());
        }
        waits.report_change(round.describe());
        if identity.not_after() <= wall() && is_known_by_key(config, data, belonging, identity, &addresses).await {
            return Ok(());
        }
        sleep(ROUND_DELAY).await;
    }
}

/// Returns whether a migrated host answers a join request, which is the only one that a host with an expired certificate can make.
async fn is_known_by_key(
    config: &ConventionConfig,
    data: &DataDir,
    belonging: &Belonging,
    identity: &Identity,
    addresses: &[String],
) -> bool {
    let address = config.advertise.clone().unwrap_or_else(|| config.listen.address.to_string());
    let answer = timeout(
        RETURN_TIMEOUT,
        joining::return_by_key(data, identity.key(), belonging, addresses, &address, config.witness),
    )
    .await;
    matches!(answer, Ok(Ok(_) | Err(JoinError::Refused { refused: Refused::Denied(_), .. })))
}

/// The results of one round of probes.
#[derive(Default)]
struct Round {
    answers: Vec<(NodeId, UpgradeStage)>,
    /// Why the other addresses gave no answer.
    failures: BTreeSet<String>,
}

impl Round {
    fn describe(&self) -> String {
        let rule = format!(
            "this host's data is from an earlier release, and is migrated once a majority of the voters run Odeon {}. Upgrade the \
             other hosts, or start the earlier release here again. If the other voters are lost, use `odeon recover`",
            env!("CARGO_PKG_VERSION")
        );
        self.failures.iter().take(REASONS_MAX).fold(rule, |text, failure| format!("{text}; {failure}"))
    }
}

async fn probe_all(identity: &Arc<Identity>, addresses: &[String]) -> Round {
    let mut round = Round::default();
    let mut resolved = BTreeSet::new();
    for address in addresses {
        match timeout(LOOKUP_TIMEOUT, lookup_host(address)).await {
            Ok(Ok(found)) => resolved.extend(found.take(RESOLVED_MAX)),
            _ => _ = round.failures.insert(format!("{address} cannot be resolved")),
        }
    }
    let mut probes = JoinSet::new();
    for address in resolved {
        probes.spawn(boxed(stage_at(identity.clone(), address)));
    }
    for outcome in probes.join_all().await {
        match outcome {
            Ok(answer) => round.answers.push(answer),
            Err(error) => _ = round.failures.insert(error.to_string()),
        }
    }
    round
}

/// Returns the host of this cluster that is at the address now, if it runs this protocol.
async fn stage_at(identity: Arc<Identity>, address: SocketAddr) -> Result<(NodeId, UpgradeStage), DialError> {
    let no_port = || Err(DialError::Local { address, why: "no UDP port can be opened".to_owned() });
    // The peer presents its certificate first, so dialling the wrong node id reveals the right one.
    let node = match probe::dial(&identity, NodeId(0), address).await.unwrap_or_else(no_port) {
        Err(DialError::OtherNode { has, .. }) => has,
        Err(error) => return Err(error),
        Ok(()) => NodeId(0),
    };
    match probe::dial(&identity, node, address).await.unwrap_or_else(no_port) {
        Ok(()) | Err(DialError::OtherRecovery { .. }) => Ok((node, UpgradeStage::Migrated)),
        Err(DialError::Refused { code: Some(CloseCode::AwaitsUpgrade), .. }) => Ok((node, UpgradeStage::Waiting)),
        Err(error) => Err(error),
    }
}

/// Admits no connection.
struct Waiting;

impl Acceptor for Waiting {
    fn awaits_upgrade(&self) -> bool {
        true
    }

    fn admits(&self, _: &Peer, _: ConnectionPurpose) -> Result<(), String> {
        Err("this host has not migrated its data yet".to_owned())
    }

    fn recovered(&self, _: Recovery) {}

    fn accepted(&self, _: Connection) {}

    fn join(&self) -> Option<Arc<dyn Admit>> {
        None
    }
}
