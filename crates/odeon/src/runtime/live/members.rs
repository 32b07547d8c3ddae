//! Routing by key and broadcasting to the members of a troupe (pool).

use super::watch::troupe_behind;
use crate::{
    clock,
    data::message::Message,
    error::{Error, Result},
    runtime::{
        actor::{Actor, Handler},
        context::Context,
        reference::{ActorRef, RawRef},
        system::System,
    },
};
use odeon_cluster::troupe::member_for_key;
use odeon_protocol::{Address, Direct, hash::fnv1a};
use parking_lot::Mutex;
use std::{fmt, sync::Arc, task::Poll, time::Duration};

/// How long a list of members is used before it is fetched again.
const LIST_LIFETIME: Duration = Duration::from_secs(1);

impl System {
    /// Returns a handle that routes messages to the members of a troupe by key, or sends them to all members.
    ///
    /// Keep the handle, because it caches the list of members for a second.
    #[must_use]
    pub fn members<A: Actor>(&self, troupe: &ActorRef<A>) -> Members<A> {
        Members::new(self.clone(), self.bind(troupe))
    }
}

impl<A: Actor> Context<A> {
    /// Returns a handle for the members of a troupe. See [`System::members`].
    #[must_use]
    pub fn members<B: Actor>(&self, troupe: &ActorRef<B>) -> Members<B> {
        self.system().members(troupe)
    }
}

/// The members of a troupe. Clones share the cached list.
pub struct Members<A: Actor> {
    system: System,
    troupe: ActorRef<A>,
    cached: Arc<Mutex<Option<MemberList>>>,
}

#[derive(Clone)]
struct MemberList {
    troupe: Direct,
    members: Arc<[Direct]>,
    expires: u64,
}

impl<A: Actor> Members<A> {
    pub(crate) fn new(system: System, troupe: ActorRef<A>) -> Self {
        Self { system, troupe, cached: Arc::default() }
    }

    /// Returns the member that is responsible for a key. All processes choose the same member.
    ///
    /// When a member is added or lost, only the keys of that member move. Set `idle` to `max` for a troupe of constant size.
    ///
    /// The choice uses consistent hashing, and the messages from one sender to the member stay in order. The list of members is cached for a
    /// second, so two members can briefly get the same key.
    ///
    /// Messages to a member do not make the troupe grow. They are returned to their sender if the member fails or is replaced in a deployment.
    /// Call this method again after a second, and retry.
    ///
    /// # Errors
    ///
    /// Returns `Error::Unsupported` if the reference is not a troupe. Also fails if the troupe cannot be started or reached.
    pub async fn by_key(&self, key: impl fmt::Display) -> Result<ActorRef<A>> {
        let key = fnv1a(&key.to_string());
        let member = member_for_key(self.places().await?.iter().copied(), key);
        member
            .map(|member| self.reference(member))
            .ok_or_else(|| Error::NoSuchActor("the troupe has no members".to_owned()))
    }

    /// Returns all members.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`Self::by_key`].
    pub async fn list(&self) -> Result<Vec<ActorRef<A>>> {
        Ok(self.places().await?.iter().map(|member| self.reference(*member)).collect())
    }

    /// Tells every member, and returns their number. Members that start later do not get the message.
    ///
    /// # Errors
    ///
    /// Fails like [`Self::by_key`], or with the first error of a tell. The other members still get the message.
    pub async fn broadcast<M: Message + Clone>(&self, message: M) -> Result<usize>
    where
        A: Handler<M>,
    {
        let members = self.list().await?;
        let mut outcome = Ok(());
        for member in &members {
            let tell = member.tell(message.clone());
            outcome = outcome.and(tell.await.map_err(Error::from));
        }
        outcome.map(|()| members.len())
    }

    /// Asks all members concurrently, and returns the outcome of each ask.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`Self::by_key`].
    pub async fn ask_all<M: Message + Clone>(&self, message: M) -> Result<Vec<Result<M::Reply>>>
    where
        A: Handler<M>,
    {
        let members = self.list().await?;
        let mut asks: Vec<_> = members.iter().map(|member| (member.ask(message.clone()), None)).collect();
        std::future::poll_fn(|cx| {
            for (ask, outcome) in asks.iter_mut().filter(|(_, outcome)| outcome.is_none()) {
                if let Poll::Ready(reply) = std::pin::Pin::new(ask).poll(cx) {
                    *outcome = Some(reply);
                }
            }
            if asks.iter().all(|(_, outcome)| outcome.is_some()) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        Ok(asks.into_iter().filter_map(|(_, outcome)| outcome).collect())
    }

    fn reference(&self, member: Direct) -> ActorRef<A> {
        ActorRef::from_raw(RawRef::bound(&self.system.inner, Address::Direct(member)))
    }

    async fn places(&self) -> Result<Arc<[Direct]>> {
        let expires = clock::coarse() + clock::nanos(LIST_LIFETIME);
        let previous = match &mut *self.cached.lock() {
            Some(list) if clock::coarse() < list.expires => return Ok(list.members.clone()),
            // Concurrent callers keep using the list, so that only this one waits.
            Some(list) => {
                list.expires = expires;
                Some(list.clone())
            }
            None => None,
        };
        let list = match (self.fetch(previous.as_ref().map(|list| list.troupe)).await, previous) {
            (Ok((troupe, members)), _) => Ok(MemberList { troupe, members: members.into(), expires }),
            // The members may be running although the troupe's host cannot be reached.
            (Err(Error::Unreachable { .. } | Error::Deadline { .. }), Some(previous)) => {
                Ok(MemberList { expires: clock::coarse() + clock::nanos(LIST_LIFETIME), ..previous })
            }
            (Err(error), _) => Err(error),
        };
        *self.cached.lock() = list.as_ref().ok().cloned();
        Ok(list?.members)
    }

    /// Fetches the members. A named troupe is looked up again after a failure, because it may have moved to another host.
    async fn fetch(&self, known: Option<Direct>) -> Result<(Direct, Vec<Direct>)> {
        let backend = self.system.inner.backend();
        if let Address::Troupe(troupe) = self.troupe.address() {
            return Ok((troupe, backend.members(troupe).await?));
        }
        if let Some(troupe) = known
            && let Ok(members) = backend.members(troupe).await
        {
            return Ok((troupe, members));
        }
        let not_a_troupe = || Error::Unsupported(format!("{:?} is not a troupe, so it has no members", self.troupe));
        let troupe = troupe_behind(self.troupe.raw()).await?.ok_or_else(not_a_troupe)?;
        Ok((troupe, backend.members(troupe).await?))
    }
}

impl<A: Actor> Clone for Members<A> {
    fn clone(&self) -> Self {
        Self { system: self.system.clone(), troupe: self.troupe.clone(), cached: self.cached.clone() }
    }
}

impl<A: Actor> fmt::Debug for Members<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Members({:?})", self.troupe)
    }
}
