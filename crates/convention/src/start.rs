//! Starts an agent's cluster layer. The agent forms a new convention (cluster), joins one, or resumes its existing membership.

use crate::{
    ConventionConfig,
    error::ConventionStartError,
    files::kept_in,
    finish_recovery,
    handle::ConventionHandle,
    identity::{Belonging, DataDir, DataDirError},
    membership::{
        admission::{JoinDesk, authority},
        joining,
        remote::ClientDesk,
    },
    migrate,
    peers::connections::PeerConnections,
    probe::convention_at,
    raft::{copies::DirectoryCopies, group, leadership::LeadershipView},
    seeds::{
        desk::{SeedDesk, Stage},
        newcomer::{Entry, Newcomer, await_other_seeds},
    },
    server::{Server, accept::Entrance},
    shared::{
        ConventionCore,
        forks::ForkCheck,
        gossip::GossipView,
        leading::Leading,
        lease::Lease,
        lineage::LineageCheck,
        missing::MissingLinks,
        proposals::{Proposal, Proposals},
    },
    storage::Medium,
    tasks,
};
use odeon_protocol::{ConventionId, NodeId, directory::Role, limits::DIAL_BACKS_MAX};
use odeon_sys::clock::{random, wall};
use odeon_transport::{
    join::JoinToken,
    quic::{ConnectionPurpose, DialError, Endpoint, Settings},
    tls::{Authority, Certificate, GoesBy, Identity, NodeKey, Recovery},
};
use parking_lot::Mutex;
use std::{
    io,
    net::UdpSocket,
    path::Path,
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};
use tokio::{
    net::lookup_host,
    runtime::{self, Runtime},
    sync::{Notify, Semaphore, mpsc, oneshot, watch},
    time::timeout,
};
use tokio_util::sync::CancellationToken;

/// The timeout for the first probe of each join address.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1500);
/// How long shutdown waits for blocking calls to a disk or a name server.
const SHUTDOWN_WAIT: Duration = Duration::from_secs(1);

/// Forms, joins or rejoins the convention (cluster) according to `config`, and starts the agent's cluster layer.
///
/// Data connections run on the calling runtime, connections for large frames on `large`, and everything else on a new thread. The function
/// returns as soon as requests can be made. Use [`ConventionHandle::ready`] to wait until the agent is ready.
///
/// # Errors
/// See [`ConventionStartError`].
pub async fn start(
    config: &ConventionConfig,
    large: runtime::Handle,
) -> Result<ConventionHandle, ConventionStartError> {
    let data = open_data(config)?;
    let (config, socket) = open_port(config.clone())?;
    let config = &config;
    let key = NodeKey::from_pem(&data.key()).map_err(|error| other(&error))?;
    finish_recovery(&data).map_err(|error| other(&error))?;
    let known = data.belonging().is_some();
    let belonging = match data.belonging() {
        Some(belonging) if config.bootstrap && !belonging.formed => {
            return Err(ConventionStartError::NotFounder(belonging.convention));
        }
        Some(belonging) if belonging.superseded => return Err(ConventionStartError::Superseded(config.data.clone())),
        Some(belonging) if config.witness && !belonging.voter => {
            return Err(ConventionStartError::Refused(joining::NO_WITNESS.into()));
        }
        Some(belonging) => belonging,
        None => {
            data.mark_migrated()?;
            enter(config, &data, &key, &socket).await?
        }
    };
    let identity = identity(key, &belonging)?;
    let recovery = GoesBy::new(match &belonging.recovery_proof[..] {
        // The agent learns the recovery, with its proof, from its peers.
        [] => Recovery::default(),
        proof => Recovery { number: belonging.recovery, proof: proof.to_vec() },
    });
    let settings = Settings { large: Some(large.clone()), recovery: recovery.clone(), ..Settings::new(data.boot()) };
    let endpoint = Endpoint::on(socket, identity, settings).map_err(|error| other(&error))?;
    if known {
        check_join_addresses(config, &endpoint).await?;
    }
    migrate::data_directory(config, &data, &belonging, &endpoint).await?;
    let runtimes = [runtime::Handle::current(), large];
    let medium = Medium::File(data.directory_file());
    let states = Medium::File(data.states_file());
    let start =
        ConventionStart { config: config.clone(), data, belonging, endpoint, recovery, medium, states, runtimes };
    let handle = spawn(start).await?;
    let stop_on_failure = handle.shared.stop.clone().drop_guard();
    await_other_seeds(&handle.shared).await?;
    stop_on_failure.disarm();
    Ok(handle)
}

/// Forms or joins a cluster, for a host that belongs to none.
async fn enter(
    config: &ConventionConfig,
    data: &DataDir,
    key: &NodeKey,
    socket: &UdpSocket,
) -> Result<Belonging, ConventionStartError> {
    if config.bootstrap {
        check_no_token(config)?;
        check_no_agent_responds(config).await?;
        // The operator has given up on forming together with other seeds.
        data.set_promise(None)?;
        return form(data, key);
    }
    if config.join.is_empty() && config.expect != Some(1) {
        return Err(ConventionStartError::NoConvention(config.name.clone()));
    }
    let Some(secret_file) = &config.secret_file else {
        data.set_promise(None)?;
        return joining::enter(config, data, key).await;
    };
    match (Newcomer { config, data, key, secret_file }).enter(socket).await? {
        Entry::Joined(belonging) => Ok(belonging),
        Entry::Founder => form(data, key),
    }
}

/// Builds this agent's TLS identity.
pub(super) fn identity(key: NodeKey, belonging: &Belonging) -> Result<Arc<Identity>, ConventionStartError> {
    let certificate = Certificate::from(belonging.certificate.clone());
    let roots = belonging.roots.iter().cloned().map(Certificate::from).collect();
    Identity::new(key, certificate, roots).map_err(|error| other(&error))
}

pub(super) fn other(error: &dyn std::fmt::Display) -> ConventionStartError {
    ConventionStartError::Other(error.to_string())
}

/// Fails if all join addresses lead to another cluster. An address that is unreachable now is retried later.
async fn check_join_addresses(config: &ConventionConfig, endpoint: &Endpoint) -> Result<(), ConventionStartError> {
    let mut elsewhere = None;
    for join_address in &config.join {
        let dialled = timeout(PROBE_TIMEOUT, async {
            let address = lookup_host(join_address).await.ok()?.next()?;
            // The peer presents its certificate first, regardless of the node id that was dialled.
            endpoint.dial(address, NodeId(0), ConnectionPurpose::Control).await.err()
        });
        match dialled.await {
            Ok(Some(DialError::OtherConvention { has, wants, .. })) => {
                elsewhere = Some(ConventionStartError::OtherConvention { address: join_address.clone(), has, wants });
            }
            _ => return Ok(()),
        }
    }
    elsewhere.map_or(Ok(()), Err)
}

/// Binds the UDP port before joining, because a host whose port is in use must not become a member. If the default port is in use, a free
/// port is chosen.
fn open_port(mut config: ConventionConfig) -> Result<(ConventionConfig, UdpSocket), ConventionStartError> {
    let address = config.listen.address;
    let failed = |address, error: io::Error| ConventionStartError::Listen { address, why: error.to_string() };
    let socket = match (UdpSocket::bind(address), config.listen.fallback()) {
        (Ok(socket), _) => socket,
        (Err(error), None) => return Err(failed(address, error)),
        (Err(error), Some(other)) => {
            tracing::info!(taken = %address, %error, "the default port is unavailable; using another port");
            UdpSocket::bind(other).map_err(|error| failed(other, error))?
        }
    };
    config.listen.address = socket.local_addr().map_err(|error| failed(address, error))?;
    Ok((config, socket))
}

fn open_data(config: &ConventionConfig) -> Result<DataDir, ConventionStartError> {
    let new_key = || NodeKey::create().map(|key| key.to_pem()).map_err(|error| error.to_string());
    Ok(DataDir::open(&config.data, &config.name, new_key)?)
}

/// Refuses to form a cluster if a token of an existing one is configured. Otherwise, losing the founder's data directory would split the
/// cluster.
fn check_no_token(config: &ConventionConfig) -> Result<(), ConventionStartError> {
    let of_another =
        |file: &Path| ConventionStartError::TokenOfAnother { file: file.to_owned(), data: config.data.clone() };
    if config.token.is_some() {
        return Err(of_another(Path::new("--token")));
    }
    for file in config.token_out.iter().map(|(_, file)| file).chain(&config.token_file) {
        match kept_in(file) {
            Ok(text) if text.trim().parse::<JoinToken>().is_ok() => {
                return Err(of_another(file));
            }
            Ok(text) if text.trim().is_empty() => {}
            Ok(_) => {
                return Err(ConventionStartError::NoTokenFile {
                    file: file.clone(),
                    why: "its content is not a token".into(),
                });
            }
            Err(error) => return Err(ConventionStartError::NoTokenFile { file: file.clone(), why: error.to_string() }),
        }
    }
    Ok(())
}

/// Refuses to form a cluster if an agent responds at a join address. Does not wait for hosts that are down.
async fn check_no_agent_responds(config: &ConventionConfig) -> Result<(), ConventionStartError> {
    match convention_at(&config.join).await.map_err(|error| other(&error))? {
        Some((who, address)) => Err(ConventionStartError::Formed { who, address, data: config.data.clone() }),
        None => Ok(()),
    }
}

/// Creates the id and the certificate authority of a new cluster. The name directory is initialized once the Raft group runs.
pub(super) fn form(data: &DataDir, key: &NodeKey) -> Result<Belonging, ConventionStartError> {
    if data.has_lost_identity() {
        return Err(DataDirError::IdentityLost(data.path().to_owned()).into());
    }
    let convention = ConventionId(random().max(1));
    let now = wall();
    let authority = Authority::create(convention, now).map_err(|error| other(&error))?;
    let certificate = authority.issue(key.public(), Role::Voter, now).map_err(|error| other(&error))?;
    let belonging = Belonging {
        convention,
        voter: true,
        roots: vec![authority.certificate().to_vec()],
        certificate: certificate.to_vec(),
        authority: Some(authority.to_pem()),
        formed: true,
        peers: Vec::new(),
        raft: false,
        recovery: 0,
        recovery_proof: Vec::new(),
        superseded: false,
    };
    data.enter(belonging.clone())?;
    tracing::info!(%convention, "formed a new cluster");
    Ok(belonging)
}

/// The initial state of the convention's thread.
pub(super) struct ConventionStart {
    pub(super) config: ConventionConfig,
    pub(super) data: DataDir,
    pub(super) belonging: Belonging,
    pub(super) endpoint: Endpoint,
    /// The recovery that the endpoint announces to peers.
    pub(super) recovery: GoesBy,
    /// The storage for the name directory.
    pub(super) medium: Medium,
    /// The storage for this host's replica of the durable states, if it has one.
    pub(super) states: Medium,
    /// The runtimes of the router and of large frames.
    pub(super) runtimes: [runtime::Handle; 2],
}

async fn spawn(start: ConventionStart) -> Result<ConventionHandle, ConventionStartError> {
    let (report, started) = oneshot::channel();
    std::thread::Builder::new()
        .name("odeon-convention".into())
        .spawn(move || live(start, report))
        .map_err(|error| other(&error))?;
    started.await.map_err(|_| ConventionStartError::Other("the cluster thread exited unexpectedly".into()))?
}

/// The main function of the convention's thread.
fn live(start: ConventionStart, report: oneshot::Sender<Result<ConventionHandle, ConventionStartError>>) {
    let runtime = match runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return drop(report.send(Err(other(&error)))),
    };
    let guard = runtime.block_on(async {
        let config = start.config.clone();
        match build(start).await {
            Ok((shared, proposals)) => {
                let guard = shared.stopped.clone().drop_guard();
                drop(report.send(Ok(ConventionHandle { shared: shared.clone() })));
                tasks::run(shared, config, proposals).await;
                Some(guard)
            }
            Err(error) => {
                drop(report.send(Err(error)));
                None
            }
        }
    });
    // Dropping the runtime's tasks releases the remaining references to the storage.
    end(runtime);
    drop(guard);
}

/// Abandons calls that hang. This is safe because the log is closed and the identity record is complete by then.
fn end(runtime: Runtime) {
    runtime.shutdown_timeout(SHUTDOWN_WAIT);
}

/// Signs the newest recovery that this voter knows from its log or from peers, if it has the CA key.
fn recovery_of(group: &group::RaftGroup, heard: u64) -> Result<Option<Recovery>, ConventionStartError> {
    let number = group.log.recovery().max(heard);
    let Some(authority) = authority(&group.machine.read().directory).filter(|_| number != 0) else { return Ok(None) };
    Recovery::sign(number, &authority).map(Some).map_err(|error| other(&error))
}

pub(super) async fn build(
    start: ConventionStart,
) -> Result<(Arc<ConventionCore>, mpsc::Receiver<Proposal>), ConventionStartError> {
    let ConventionStart { config, data, belonging, endpoint, recovery, medium, states, runtimes } = start;
    let router = runtimes[0].clone();
    let identity = endpoint.identity().clone();
    let boot = data.boot();
    let me = identity.node();
    let listens_on = endpoint.local_address().map_err(|error| other(&error))?;
    let peers = PeerConnections::new(endpoint.clone(), boot, listens_on, runtimes, recovery.clone());
    let version = Arc::new(watch::Sender::new(0));
    let group = match belonging.voter {
        true => {
            let started = group::start(me, &medium, peers.clone(), version.clone()).await;
            let group = started.map_err(|error| other(&error))?;
            // This precedes the first vote, so that the loss of the log is always noticed (ID-4).
            if !belonging.raft && matches!(medium, Medium::File(_)) {
                data.update(|kept| kept.iter_mut().for_each(|kept| kept.raft = true))?;
            }
            // Simulated connections have no handshake that could carry the number, so every simulated agent keeps the number 0.
            if let (Some(own), Medium::File(_)) = (recovery_of(&group, belonging.recovery)?, &medium) {
                recovery.rise(own);
            }
            Some(group)
        }
        false => None,
    };
    let (proposals, queue) = Proposals::new();
    let shared = Arc::new(ConventionCore {
        me,
        boot,
        convention: belonging.convention,
        copies: Arc::new(DirectoryCopies::new(group.as_ref().map(|group| group.machine.clone()), version)),
        leadership: LeadershipView::new(me, group.clone()),
        lineage: LineageCheck::default(),
        forks: ForkCheck::default(),
        group,
        data,
        states,
        identity,
        advertise: config.advertise,
        witness: config.witness,
        proposals,
        peers: peers.clone(),
        seen: GossipView::new(me, boot),
        missing: MissingLinks::default(),
        seed_checks: Default::default(),
        leading: Leading::default(),
        lease: watch::Sender::new(Lease::default()),
        over: watch::Sender::new(None),
        ready: watch::Sender::new(false),
        served: AtomicU64::new(0),
        rested: Notify::new(),
        stop: CancellationToken::new(),
        stopped: CancellationToken::new(),
        handed_over: watch::Sender::new(None),
        requests: AtomicU64::new(1),
        dial_backs: Arc::new(Semaphore::new(DIAL_BACKS_MAX)),
    });
    let server = Arc::new(Server { shared: Arc::downgrade(&shared), arriving: Mutex::default() });
    peers.live_in(server.clone());
    let admission = Arc::new(JoinDesk { shared: Arc::downgrade(&shared), runtime: runtime::Handle::current() });
    let clients = Arc::new(ClientDesk { shared: Arc::downgrade(&shared), runtime: runtime::Handle::current() });
    let seed = config.secret_file.map(|file| SeedDesk::new(me, file, Stage::Member(Arc::downgrade(&shared))));
    let acceptor = Arc::new(Entrance { peers: Arc::downgrade(&peers), server, admission, clients, seed });
    let _router = router.enter();
    endpoint.listen(acceptor);
    Ok((shared, queue))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;

    #[test]
    fn a_hung_call_does_not_block_shutdown() {
        let (begun, begins) = channel();
        let (release, hangs) = channel::<()>();
        let (ended, ends) = channel();
        let runtime = runtime::Builder::new_current_thread().build().unwrap();
        runtime.spawn_blocking(move || {
            begun.send(()).unwrap();
            hangs.recv()
        });
        begins.recv().unwrap();
        std::thread::spawn(move || {
            end(runtime);
            ended.send(())
        });
        let ended = ends.recv_timeout(20 * SHUTDOWN_WAIT);
        drop(release);
        assert_eq!(ended, Ok(()), "shutdown must not wait for the call");
    }
}
