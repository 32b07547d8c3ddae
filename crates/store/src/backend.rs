//! A common interface to the two state stores: the built-in store and Postgres.

use super::{
    cut::ReplicaCut,
    engine::StatePage,
    observe,
    postgres::{PostgresSnapshot, PostgresStore},
};
use crate::StoreError;
use odeon_cluster::{
    Liveness,
    states::{
        ListedState, ReplicaReply, ReplicaRequest, StateAnswers, StateBytes, StateCopies, StateRequest, StateSave,
        merged, sources_needed,
    },
    workflow::{DueEntry, UnixMillis, wakes::DuePage},
};
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    NodeId,
    peer::{PeerReply, PeerRequest},
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// The timeout for a replica's reply to a batch or a page. Writing many states to a slow disk takes a long time.
pub(crate) const REPLICA_TIMEOUT: Duration = Duration::from_secs(3);
/// A list is retried for this long, because the replica set may be changing.
const LIST_WAIT: Duration = Duration::from_secs(2);
/// If the replicas that were asked first have not returned a page after this long, the others are asked too.
const HEDGE_DELAY: Duration = Duration::from_millis(50);
const LIST_RETRY_DELAY: Duration = Duration::from_millis(50);

/// Where this agent saves and loads states.
#[derive(Clone)]
pub(crate) enum StateBackend {
    /// The built-in store.
    Replicas(ConventionHandle),
    Postgres(Arc<PostgresStore>),
}

/// All states at one moment.
pub enum StateCut {
    /// Snapshots of several replicas.
    Replicas(ReplicaCut),
    /// An open transaction.
    Postgres(Box<PostgresSnapshot>),
}

impl StateBackend {
    /// Returns the parties that have to agree on a request. A database is a single party that never moves.
    pub(crate) fn quorum(&self) -> StateCopies {
        match self {
            Self::Replicas(convention) => convention.directory(|directory| directory.state_copies().clone()),
            Self::Postgres(_) => StateCopies { number: 1, now: vec![NodeId::default()], ..StateCopies::default() },
        }
    }

    /// Sends a batch to one of those parties. It uses the control connection for a replica.
    pub(crate) async fn ask(
        &self,
        party: NodeId,
        number: u64,
        requests: Vec<StateRequest>,
    ) -> Result<StateAnswers, StoreError> {
        match self {
            Self::Replicas(convention) => {
                match convention.call(party, PeerRequest::States { number, requests }, REPLICA_TIMEOUT).await {
                    Ok(PeerReply::States(answers)) => Ok(answers),
                    Ok(_) => Err(StoreError::UnexpectedReply),
                    Err(error) => Err(error.into()),
                }
            }
            Self::Postgres(database) => {
                database.answer(&requests).await.map(|replies| StateAnswers::Replies { is_whole: true, replies })
            }
        }
    }

    /// Returns some states between two names, and the name after which the next page begins. `whole` includes their bytes.
    pub(crate) async fn page(
        &self,
        after: Option<Arc<str>>,
        before: Option<Arc<str>>,
        whole: bool,
    ) -> Result<(Vec<ListedState>, Option<Arc<str>>), StoreError> {
        match self {
            Self::Replicas(convention) => {
                let began = Instant::now();
                loop {
                    match page_of_replicas(convention, after.clone(), before.clone(), whole).await {
                        Err(_) if began.elapsed() < LIST_WAIT => sleep(LIST_RETRY_DELAY).await,
                        page => return page,
                    }
                }
            }
            Self::Postgres(database) => {
                let states = database.page(after.as_deref().unwrap_or_default(), before.as_deref(), whole).await?;
                let next = states.last().map(|last| last.save.name.clone());
                Ok((states, next))
            }
        }
    }

    /// Returns the entries of the due index that follow `after` and are due at `until`.
    pub(crate) async fn due_page(&self, after: Option<DueEntry>, until: UnixMillis) -> Result<DuePage, StoreError> {
        let pages = match self {
            Self::Replicas(convention) => {
                let request = |_| PeerRequest::Replica(ReplicaRequest::Due { after: after.clone(), until });
                let page =
                    |reply| if let PeerReply::Replica(ReplicaReply::Due(page)) = reply { Some(page) } else { None };
                ask_quorum(convention, request, page).await?
            }
            Self::Postgres(database) => vec![database.due_page(after.as_ref(), until).await?],
        };
        Ok(DuePage::merge(pages, until))
    }

    pub(crate) async fn cut(&self) -> Result<StateCut, StoreError> {
        match self {
            Self::Replicas(convention) => ReplicaCut::take(convention).await.map(StateCut::Replicas),
            Self::Postgres(database) => {
                database.snapshot().await.map(|snapshot| StateCut::Postgres(Box::new(snapshot)))
            }
        }
    }
}

/// Merges the pages of a quorum.
async fn page_of_replicas(
    convention: &ConventionHandle,
    after: Option<Arc<str>>,
    before: Option<Arc<str>>,
    whole: bool,
) -> Result<(Vec<ListedState>, Option<Arc<str>>), StoreError> {
    let request =
        |number| PeerRequest::StatePage { number, after: after.clone(), before: before.clone(), is_list: !whole };
    let page = |reply| if let PeerReply::StatePage(page) = reply { page } else { None };
    Ok(merged(ask_quorum::<StatePage>(convention, request, page).await?))
}

/// Returns the answers of enough replicas to include every committed save. The others are asked only if one of those fails or is slow.
///
/// `request` is given the number of the replica set.
async fn ask_quorum<T: Send + 'static>(
    convention: &ConventionHandle,
    request: impl Fn(u64) -> PeerRequest,
    answer: fn(PeerReply) -> Option<T>,
) -> Result<Vec<T>, StoreError> {
    let mut copies = convention.directory(|directory| directory.state_copies().clone());
    copies.now.sort_by_key(|node| (*node != convention.me(), convention.liveness(*node) != Liveness::Up));
    let number = copies.number;
    let needed = sources_needed(copies.now.len());
    let failed = CancellationToken::new();
    let ask = |node| {
        let failed = failed.clone();
        let is_spare = copies.now.iter().skip(needed).any(|spare| *spare == node);
        let convention = convention.clone();
        let request = request(number);
        async move {
            if is_spare {
                _ = timeout(HEDGE_DELAY, failed.cancelled()).await;
            }
            let failure = failed.drop_guard();
            observe::report_of(&convention, node).await.filter(|report| observe::is_source(report, number))?;
            let page = answer(convention.call(node, request, REPLICA_TIMEOUT).await.ok()?)?;
            failure.disarm();
            Some(page)
        }
    };
    let pages = observe::gather(&copies.now, ask, |pages: &BTreeMap<NodeId, T>| pages.len() >= needed).await;
    if pages.len() < needed {
        return Err(StoreError::NoQuorum);
    }
    Ok(pages.into_values().collect())
}

impl StateCut {
    /// Returns whether the cut has every committed save of one moment.
    pub const fn is_consistent(&self) -> bool {
        match self {
            Self::Replicas(cut) => cut.is_consistent,
            Self::Postgres(_) => true,
        }
    }

    /// Returns the approximate number of states, if it is known.
    pub const fn states(&self) -> Option<u64> {
        match self {
            Self::Replicas(cut) => Some(cut.states),
            Self::Postgres(_) => None,
        }
    }

    /// Returns the contents of some records.
    pub(crate) async fn read(&mut self, names: &[Arc<str>]) -> Result<Vec<Option<StateBytes>>, StoreError> {
        let saves = match self {
            Self::Replicas(cut) => cut.saves_of(names).await?,
            Self::Postgres(snapshot) => snapshot.saves_of(names).await?,
        };
        let latest = |name| saves.iter().filter(|save| &save.name == name).max_by_key(|save| save.id)?.state.clone();
        Ok(names.iter().map(latest).collect())
    }

    /// Returns the next states in the order of their names, and an empty page at the end.
    pub async fn next_page(&mut self) -> Result<Vec<StateSave>, StoreError> {
        match self {
            Self::Replicas(cut) => cut.next_page().await,
            Self::Postgres(snapshot) => snapshot.next_page().await,
        }
    }
}
