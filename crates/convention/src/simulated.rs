//! Runs an agent's cluster layer in a simulation. It uses no thread and no port, and no file except the identity record in the data
//! directory.

use crate::{
    ConventionConfig, ConventionStartError,
    handle::ConventionHandle,
    identity::{Belonging, DataDir, KnownPeer},
    membership::admission,
    start::{ConventionStart, build, form, identity, other},
    tasks,
};
use odeon_cluster::directory::{Answer, Command, Directory, Joiner, Role, Secret, Token, TokenId};
use odeon_sys::{
    medium::{Medium, SimulatedDisk},
    task::boxed,
};
use odeon_transport::{
    quic::{
        Endpoint,
        simulated::{Port, SimulatedNetwork},
    },
    tls::{GoesBy, NodeKey, PublicKey},
};
use tokio::runtime;

/// The token with which all simulated hosts join.
const TOKEN: TokenId = TokenId(1);

/// The simulated resources of an agent.
#[derive(Clone, Debug)]
pub struct SimulatedMachine {
    /// The network, at the address that the agent listens on.
    pub network: SimulatedNetwork,
    /// The disk for the name directory.
    pub disk: SimulatedDisk,
    /// The disk for the states of durable actors.
    pub states: SimulatedDisk,
    /// The PEM key to use if the data directory is new.
    pub key: String,
}

/// Like [`crate::start()`], but runs everything on the current runtime. A joining host must already have been admitted, and its
/// data directory prepared.
///
/// # Errors
/// See [`ConventionStartError`].
pub async fn start_simulated(
    config: &ConventionConfig,
    simulated: SimulatedMachine,
) -> Result<ConventionHandle, ConventionStartError> {
    let SimulatedMachine { network, disk, states, key } = simulated;
    let data = DataDir::open(&config.data, &config.name, || Ok(key))?;
    let key = NodeKey::from_pem(&data.key()).map_err(|error| other(&error))?;
    let belonging = match data.belonging() {
        Some(belonging) => belonging,
        None if config.bootstrap => form(&data, &key)?,
        None => return Err(ConventionStartError::NoConvention(config.name.clone())),
    };
    let identity = identity(key, &belonging)?;
    let port = Port::open(&network, config.listen.address, identity, data.boot());
    let endpoint = Endpoint::simulated(port);
    let medium = Medium::Simulated(disk);
    let runtimes = [runtime::Handle::current(), runtime::Handle::current()];
    let (shared, proposals) = build(ConventionStart {
        config: config.clone(),
        data,
        belonging,
        endpoint,
        recovery: GoesBy::default(),
        medium,
        states: Medium::Simulated(states),
        runtimes,
    })
    .await?;
    let handle = ConventionHandle { shared: shared.clone() };
    let guard = shared.stopped.clone().drop_guard();
    let config = config.clone();
    tokio::spawn(boxed(async move {
        tasks::run(shared, config, proposals).await;
        drop(guard);
    }));
    Ok(handle)
}

impl ConventionHandle {
    /// Reads the name directory from this agent's log, even if readers see another version. An agent without a log reads its local view.
    pub fn logged<T>(&self, read: impl FnOnce(&Directory) -> T) -> T {
        match &self.shared.group {
            Some(group) => read(&group.machine.read().directory),
            None => self.directory(read),
        }
    }

    /// Releases what the kernel would release after a crash: the lock on the data directory, and the reference to the rest of the agent,
    /// which in turn refers to this part.
    pub fn abandon(&self) {
        self.shared.data.close();
        self.shared.peers.forget_service();
    }
}

/// Admits a host like a join does, but without checking any proof. Returns the membership to store in its data directory.
///
/// # Errors
/// Returns a description of the failure.
pub async fn admit_simulated(handle: &ConventionHandle, key: &PublicKey, joiner: Joiner) -> Result<Belonging, String> {
    let token = Token { id: TOKEN, role: Role::Voter, admin: false, expires: u64::MAX, uses: None };
    if handle.directory(|directory| directory.token(TOKEN).is_none()) {
        let create = Command::CreateToken { token, secret: Secret(vec![1]), now: 0 };
        handle.propose(create).await.map_err(|error| error.to_string())?;
    }
    match handle.propose(Command::Admit { token: TOKEN, joiner, now: 0 }).await {
        Ok(Answer::Admitted(_)) => {}
        outcome => return Err(format!("{outcome:?}")),
    }
    let shared = &handle.shared;
    let group = shared.group.as_ref().ok_or("only a voter can admit hosts")?;
    let grant = admission::grant(shared, &group.machine.read().directory, key).map_err(|error| error.to_string())?;
    let peer = |host: odeon_transport::join::JoinHost| KnownPeer { node: host.node, address: host.address };
    Ok(Belonging {
        convention: grant.convention,
        voter: true,
        roots: grant.roots,
        certificate: grant.leaf,
        authority: None,
        formed: false,
        peers: grant.hosts.into_iter().map(peer).collect(),
        raft: false,
        recovery: 0,
        recovery_proof: Vec::new(),
        superseded: false,
    })
}
