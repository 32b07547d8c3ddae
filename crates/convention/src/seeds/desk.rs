//! Answers the hosts that have proved the cluster's secret.

use super::{Applicant, SeedReply, SeedRequest, resolve};
use crate::{
    ProposeError,
    files::secret_in,
    membership::{
        replacement::{self, NameNotFree},
        tokens,
    },
    shared::ConventionCore,
};
use odeon_cluster::directory::Member;
use odeon_protocol::{
    NodeId,
    control::{decode, encode},
    directory::Role,
};
use odeon_sys::{
    clock::{now, unix_now},
    task::{boxed, run_blocking},
};
use odeon_transport::{
    BoxFuture,
    join::JoinToken,
    seed::{self, ClusterSecret, ServeSeed},
};
use parking_lot::Mutex;
use std::{
    path::PathBuf,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::{sync::watch, task::JoinSet};

/// The lifetime of the tokens that applicants get. It allows for clocks that differ by a few minutes.
const TOKEN_LIFE: Duration = Duration::from_secs(600);

/// Why an applicant has to wait. The texts appear in the applicant's log.
#[derive(Debug, thiserror::Error)]
enum Delay {
    #[error("it does not understand the request. Run the same release of Odeon on both hosts")]
    Malformed,
    #[error("it is starting or stopping")]
    NotServing,
    #[error(
        "it cannot reach this host at the advertised address {0}. Correct --advertise, and check that this UDP port is \
         published and open in the firewall"
    )]
    Unreachable(String),
    #[error("the cluster is still waiting for its seeds")]
    Forming,
    #[error(
        "a host named {0} is already a member. If this host has lost its data, it replaces that member after 30 s without \
         contact. Otherwise give it its own --name"
    )]
    NameTaken(String),
    #[error(
        "another machine has been running under the name {0} while this host existed. Give this host its own --name, or run \
         `odeon evict {0}` to replace that machine"
    )]
    Duplicate(String),
    #[error(transparent)]
    Eviction(#[from] NameNotFree),
    #[error("it cannot reach a quorum of the voters. If most of them have lost their data, see `odeon recover`")]
    NoQuorum,
    #[error(transparent)]
    Token(#[from] ProposeError),
}

/// Whether this host has joined.
#[derive(Debug)]
pub(crate) enum Stage {
    /// It gives this reply to every request.
    Newcomer(watch::Receiver<SeedReply>),
    Member(Weak<ConventionCore>),
}

/// See the module documentation.
#[derive(Debug)]
pub(crate) struct SeedDesk {
    me: NodeId,
    secret_file: PathBuf,
    stage: Stage,
    /// The latest token of each role. Applicants share it, so that their retries do not fill the name directory.
    tokens: Mutex<Vec<JoinToken>>,
}

impl ServeSeed for SeedDesk {
    fn secret(&self) -> BoxFuture<'_, Option<ClusterSecret>> {
        let file = self.secret_file.clone();
        Box::pin(async move { run_blocking(move || secret_in(&file).ok()).await? })
    }

    fn reply<'a>(&'a self, role: Role, request: &'a [u8]) -> BoxFuture<'a, Vec<u8>> {
        Box::pin(async move {
            encode(&self.answer(role, request).await.unwrap_or_else(|why| SeedReply::Wait(why.to_string())))
        })
    }
}

impl SeedDesk {
    pub(crate) fn new(me: NodeId, secret_file: PathBuf, stage: Stage) -> Arc<Self> {
        Arc::new(Self { me, secret_file, stage, tokens: Mutex::default() })
    }

    async fn answer(&self, role: Role, request: &[u8]) -> Result<SeedReply, Delay> {
        let request = decode(request).map_err(|_| Delay::Malformed)?;
        match (&self.stage, request) {
            (Stage::Newcomer(status), SeedRequest::Status(applicant) | SeedRequest::Token(applicant)) => {
                self.check_address(&applicant).await?;
                Ok(status.borrow().clone())
            }
            (Stage::Member(shared), SeedRequest::Status(_)) => {
                Ok(SeedReply::Member(shared.upgrade().ok_or(Delay::NotServing)?.convention))
            }
            (Stage::Newcomer(_), SeedRequest::OtherCluster { .. }) => Err(Delay::NotServing),
            (Stage::Member(shared), SeedRequest::OtherCluster { host, cluster }) => {
                let shared = shared.upgrade().ok_or(Delay::NotServing)?;
                if cluster != shared.convention {
                    shared.seed_checks.note_visitor(host, cluster, now());
                }
                Ok(SeedReply::Member(shared.convention))
            }
            (Stage::Member(shared), SeedRequest::Token(applicant)) => {
                self.check_address(&applicant).await?;
                let shared = shared.upgrade().ok_or(Delay::NotServing)?;
                if let Some(namesake) = running_namesake(&shared, &applicant).await {
                    return Ok(SeedReply::Namesake(namesake));
                }
                tokio::select! {
                    token = self.admit(&shared, &applicant, role) => token.map(SeedReply::Token),
                    () = shared.stop.cancelled() => Err(Delay::NotServing),
                }
            }
        }
    }

    /// Dials an applicant's advertised address. A host does not dial itself, because many NATs do not allow that.
    async fn check_address(&self, applicant: &Applicant) -> Result<(), Delay> {
        let Some(advertised) = applicant.advertise.as_ref().filter(|_| applicant.node != self.me) else {
            return Ok(());
        };
        is_at(applicant.node, advertised).await.then_some(()).ok_or_else(|| Delay::Unreachable(advertised.clone()))
    }

    async fn admit(&self, shared: &ConventionCore, applicant: &Applicant, role: Role) -> Result<String, Delay> {
        if shared.data.promise().is_some_and(|seeds| !seeds.includes(applicant.node, &applicant.name)) {
            return Err(Delay::Forming);
        }
        if !shared.is_led() {
            return Err(if shared.data.promise().is_some() { Delay::NotServing } else { Delay::NoQuorum });
        }
        free_name(shared, applicant).await?;
        let is_fresh = |token: &JoinToken| {
            let expires = shared.copies.read(|directory| Some(directory.token(token.id)?.expires));
            token.role == role && expires >= Some(unix_now() + TOKEN_LIFE.as_secs() / 2)
        };
        let known = self.tokens.lock().clone();
        if let Some(token) = known.into_iter().find(is_fresh) {
            return Ok(token.to_string());
        }
        let token = tokens::create(shared, role, false, TOKEN_LIFE, None).await?;
        let mut tokens = self.tokens.lock();
        tokens.retain(|token| token.role != role);
        tokens.extend(token.parse::<JoinToken>());
        Ok(token)
    }
}

/// Returns the other member that has the applicant's name.
fn namesake(shared: &ConventionCore, Applicant { node, name, .. }: &Applicant) -> Option<Member> {
    shared.copies.read(|directory| directory.host_named(name).cloned()).filter(|holder| holder.node != *node)
}

/// Returns a namesake that the applicant does not know yet, and that cannot be its former self because it is running.
async fn running_namesake(shared: &ConventionCore, applicant: &Applicant) -> Option<NodeId> {
    let holder =
        namesake(shared, applicant).filter(|holder| !holder.dead && applicant.namesake != Some(holder.node))?;
    (holder.node == shared.me || is_at(holder.node, &holder.address).await).then_some(holder.node)
}

/// Evicts the applicant's former self, if it is dead.
async fn free_name(shared: &ConventionCore, applicant: &Applicant) -> Result<(), Delay> {
    match namesake(shared, applicant) {
        None => Ok(()),
        Some(holder) if applicant.namesake == Some(holder.node) => Err(Delay::Duplicate(holder.name)),
        Some(holder) if holder.dead => Ok(replacement::evict(shared, holder.node, &holder.name).await?),
        Some(holder) => Err(Delay::NameTaken(holder.name)),
    }
}

/// Returns whether this node answers at the address.
async fn is_at(node: NodeId, address: &str) -> bool {
    let addresses = resolve(address).await.unwrap_or_default();
    let mut dials: JoinSet<_> = addresses.into_iter().map(|address| boxed(seed::node_at(address))).collect();
    while let Some(found) = dials.join_next().await {
        if matches!(found, Ok(Ok(found)) if found == node) {
            return true;
        }
    }
    false
}
