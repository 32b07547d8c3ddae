//! Surveys the seeds until this host has joined their cluster or may form it.

use super::{
    Applicant, SeedReply, SeedRequest,
    desk::{SeedDesk, Stage},
    resolve,
};
use crate::{
    ConventionConfig, ConventionStartError,
    files::secret_in,
    identity::{Belonging, DataDir},
    membership::{
        joining::{self, JoinWaits},
        probe,
    },
    shared::ConventionCore,
};
use odeon_cluster::forming::{self, Seed, Step};
use odeon_protocol::{
    Backoff, ConventionId,
    control::{decode, encode},
    directory::Role,
};
use odeon_sys::{clock::wall, task::boxed};
use odeon_transport::{
    join::{Admit, JoinToken, join},
    quic::{Acceptor, Connection, ConnectionPurpose, Endpoint, EndpointError, Peer, Settings},
    seed::{self, ClusterSecret, SeedError, ServeSeed},
    tls::{Authority, NO_CONVENTION, NodeKey, Recovery},
};
use std::{
    collections::BTreeMap,
    net::{SocketAddr, UdpSocket},
    path::Path,
    sync::Arc,
    time::Duration,
};
use tokio::{sync::watch, task::JoinSet, time::sleep};

/// The delay between two surveys. It doubles while nothing happens.
const PAUSE_FIRST: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// How a host gets its cluster.
pub(crate) enum Entry {
    Joined(Belonging),
    /// All seeds have agreed that this host forms it.
    Founder,
}

/// A host that belongs to no cluster, and has a secret.
pub(crate) struct Newcomer<'a> {
    pub(crate) config: &'a ConventionConfig,
    pub(crate) data: &'a DataDir,
    pub(crate) key: &'a NodeKey,
    pub(crate) secret_file: &'a Path,
}

/// The answers of all seed addresses.
#[derive(Default)]
struct Survey {
    empty: Vec<Seed>,
    members: BTreeMap<SocketAddr, ConventionId>,
    /// Why an address was of no use.
    notes: BTreeMap<String, String>,
}

impl Newcomer<'_> {
    /// Waits for as long as it takes. Meanwhile it answers the other seeds on `socket`.
    pub(crate) async fn enter(&self, socket: &UdpSocket) -> Result<Entry, ConventionStartError> {
        let secret = secret_in(self.secret_file)?;
        if self.config.witness && secret.role() != Role::Voter {
            return Err(ConventionStartError::Refused(joining::NO_WITNESS.into()));
        }
        let (status, shown) = watch::channel(self.status(&secret));
        let endpoint = self.open_endpoint(socket).map_err(|error| ConventionStartError::Other(error.to_string()))?;
        endpoint.listen(Arc::new(Lobby(SeedDesk::new(
            self.key.node(),
            self.secret_file.to_owned(),
            Stage::Newcomer(shown),
        ))));
        let entry = self.survey_until_entered(secret, &status).await;
        endpoint.close("the agent is starting").await;
        entry
    }

    fn open_endpoint(&self, socket: &UdpSocket) -> Result<Endpoint, EndpointError> {
        let identity = probe::asker(self.key.clone(), &Authority::create(NO_CONVENTION, wall())?)?;
        Endpoint::on(socket.try_clone()?, identity, Settings::new(self.data.boot()))
    }

    fn status(&self, secret: &ClusterSecret) -> SeedReply {
        let name = self.config.name.clone();
        let promise = self.data.promise();
        // For example, the host has left a cluster that continues on other hosts.
        let has_data = self.data.directory_file().exists() || self.data.states_file().exists();
        let why = match self.config.expect {
            _ if secret.role() != Role::Voter => "has a member's secret",
            None => "has no --expect",
            Some(_) if has_data => "has files of an earlier cluster in its data directory",
            Some(expects) => return SeedReply::Empty(Seed { node: self.key.node(), name, expects, promise }),
        };
        SeedReply::Wait(format!("{name} can only join an existing cluster, because it {why}"))
    }

    async fn survey_until_entered(
        &self,
        mut secret: ClusterSecret,
        status: &watch::Sender<SeedReply>,
    ) -> Result<Entry, ConventionStartError> {
        let mut waits = JoinWaits::of(self.data);
        let mut backoff = Backoff::new(PAUSE_FIRST, PAUSE_MAX);
        loop {
            // The operator may be correcting the file.
            secret = secret_in(self.secret_file).unwrap_or(secret);
            let own = self.status(&secret);
            status.send_replace(own.clone());
            let mut survey = self.survey(&secret).await;
            let summary = match own {
                _ if survey.members.values().min() != survey.members.values().max() => {
                    "the seeds belong to different clusters. Run `odeon status` on them".to_owned()
                }
                SeedReply::Empty(me) if survey.members.is_empty() => match forming::decide(&me, &survey.empty) {
                    Ok(Step::Form) => return Ok(Entry::Founder),
                    Ok(Step::Promise(promise)) => {
                        self.data.set_promise(Some(promise))?;
                        backoff.reset();
                        continue;
                    }
                    Err(obstacle) => obstacle.to_string(),
                },
                SeedReply::Wait(why) if survey.members.is_empty() => why,
                _ => match self.join_any(&secret, &mut survey).await? {
                    Some(belonging) => return Ok(Entry::Joined(belonging)),
                    None => "the cluster exists, but has not admitted this host yet".to_owned(),
                },
            };
            waits.report_change(
                survey.notes.iter().fold(summary, |text, (seed, why)| format!("{text}. Seed {seed}: {why}")),
            );
            sleep(backoff.next_delay()).await;
        }
    }

    fn applicant(&self) -> Applicant {
        Applicant {
            node: self.key.node(),
            name: self.config.name.clone(),
            advertise: self.config.advertise.clone(),
            namesake: self.data.namesake(),
        }
    }

    async fn survey(&self, secret: &ClusterSecret) -> Survey {
        let mut survey = Survey::default();
        let mut asked = JoinSet::new();
        // A host behind NAT may be unable to reach its own advertised address.
        for name in self.config.join.iter().filter(|name| self.config.advertise.as_ref() != Some(name)) {
            let unresolved =
                |error| survey.notes.insert(name.clone(), format!("cannot resolve the host name yet: {error}"));
            for address in resolve(name).await.map_err(unresolved).unwrap_or_default() {
                let secret = secret.clone();
                let request = SeedRequest::Status(self.applicant());
                asked.spawn(boxed(async move { (address, ask(address, &secret, &request).await) }));
            }
        }
        for (address, reply) in asked.join_all().await {
            match reply {
                SeedReply::Empty(seed) => survey.empty.push(seed),
                SeedReply::Member(cluster) => drop(survey.members.insert(address, cluster)),
                SeedReply::Wait(why) => drop(survey.notes.insert(address.to_string(), why)),
                SeedReply::Token(_) | SeedReply::Namesake(_) => {}
            }
        }
        survey
    }

    /// Tries to join through each member of the survey, and adds the reasons of those that do not admit this host.
    async fn join_any(
        &self,
        secret: &ClusterSecret,
        survey: &mut Survey,
    ) -> Result<Option<Belonging>, ConventionStartError> {
        let refused = |why: &dyn ToString| ConventionStartError::Refused(why.to_string());
        for &address in survey.members.keys() {
            let why = match ask(address, secret, &SeedRequest::Token(self.applicant())).await {
                SeedReply::Token(token) => {
                    let token: JoinToken = token.parse().map_err(|error| refused(&error))?;
                    match join(address, joining::request(self.config, self.data, self.key, &token)).await {
                        Ok(joined) => return joining::store_membership(self.data, joined, token.role).map(Some),
                        Err(error) if error.may_pass() || error.is_of_token() => error.to_string(),
                        Err(error) => return Err(refused(&error)),
                    }
                }
                SeedReply::Wait(why) => why,
                SeedReply::Namesake(member) => {
                    self.data.set_namesake(member)?;
                    continue;
                }
                SeedReply::Empty(_) | SeedReply::Member(_) => continue,
            };
            if survey.notes.values().all(|known| *known != why) {
                survey.notes.insert(address.to_string(), why);
            }
        }
        Ok(None)
    }
}

/// Returns a seed's reply. A failure is a reason to wait.
async fn ask(address: SocketAddr, secret: &ClusterSecret, request: &SeedRequest) -> SeedReply {
    let reply = seed::ask(address, secret, &encode(request)).await;
    let reply = reply.and_then(|bytes| decode(&bytes).map_err(|_| SeedError::OtherVersion));
    reply.unwrap_or_else(|error| SeedReply::Wait(error.to_string()))
}

/// Holds a new cluster back until its seeds have joined. If the founder lost its disk while it was alone, the seeds would form another
/// cluster, so the founder must not accept work until then.
pub(crate) async fn await_other_seeds(shared: &ConventionCore) -> Result<(), ConventionStartError> {
    let Some(promise) = shared.data.promise() else { return Ok(()) };
    let mut waits = JoinWaits::of(&shared.data);
    let seeds = promise.names();
    while shared.copies.read(|directory| directory.members().count()) < seeds.len() {
        // The rest of the agent reports why the incarnation has ended.
        if shared.over.borrow().is_some() {
            return Ok(());
        }
        waits.report_change(format!("the new cluster starts when all of {} have joined", seeds.join(", ")));
        sleep(PAUSE_FIRST).await;
    }
    Ok(shared.data.set_promise(None)?)
}

/// Accepts only the requests of seeds.
struct Lobby(Arc<SeedDesk>);

impl Acceptor for Lobby {
    fn admits(&self, _: &Peer, _: ConnectionPurpose) -> Result<(), String> {
        Err("it has not joined a cluster yet".to_owned())
    }

    fn recovered(&self, _: Recovery) {}

    fn accepted(&self, _: Connection) {}

    fn join(&self) -> Option<Arc<dyn Admit>> {
        None
    }

    fn seed(&self) -> Option<Arc<dyn ServeSeed>> {
        Some(self.0.clone())
    }
}
