//! Answers the hosts that have proved the cluster's secret.

use super::{Applicant, SeedReply, SeedRequest, resolve};
use crate::{ProposeError, files::secret_in, membership::tokens, shared::ConventionCore};
use odeon_protocol::{
    NodeId,
    control::{Refusal, decode, encode},
    directory::Role,
};
use odeon_sys::{
    clock::unix_now,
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
use tokio::{sync::watch, task::JoinSet, time::timeout};

/// The lifetime of the tokens that applicants get. It allows for clocks that differ by a few minutes.
const TOKEN_LIFE: Duration = Duration::from_secs(600);
/// An eviction that takes longer continues, and the applicant asks again.
const EVICTION_WAIT: Duration = Duration::from_secs(8);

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
    #[error("the former host of this name is being evicted")]
    Evicting,
    #[error("the former host of this name cannot be evicted yet: {0}")]
    Eviction(Refusal),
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
            (Stage::Member(shared), SeedRequest::Token(applicant)) => {
                self.check_address(&applicant).await?;
                let shared = shared.upgrade().ok_or(Delay::NotServing)?;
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
        let addresses = resolve(advertised).await.unwrap_or_default();
        let mut dials: JoinSet<_> = addresses.into_iter().map(|address| boxed(seed::node_at(address))).collect();
        while let Some(found) = dials.join_next().await {
            if matches!(found, Ok(Ok(node)) if node == applicant.node) {
                return Ok(());
            }
        }
        Err(Delay::Unreachable(advertised.clone()))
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
        let token = tokens::create(shared, (role, false), TOKEN_LIFE, None).await?;
        let mut tokens = self.tokens.lock();
        tokens.retain(|token| token.role != role);
        tokens.extend(token.parse::<JoinToken>());
        Ok(token)
    }
}

/// Evicts the applicant's former self, if it is dead and `odeon evict` accepts that without `--force`.
async fn free_name(shared: &ConventionCore, Applicant { node, name, .. }: &Applicant) -> Result<(), Delay> {
    let holder = shared.copies.read(|directory| directory.host_named(name).cloned());
    let Some(former) = holder.filter(|holder| holder.node != *node) else { return Ok(()) };
    if !former.dead {
        return Err(Delay::NameTaken(name.clone()));
    }
    let service = shared.peers.service().ok_or(Delay::NotServing)?;
    let evicted = service.evict_replaced(former.node, name).ok_or(Delay::NotServing)?;
    timeout(EVICTION_WAIT, evicted).await.map_err(|_| Delay::Evicting)?.map_err(Delay::Eviction)
}
