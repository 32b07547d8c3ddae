//! Holds the outcome of an ask until the changes that it may reveal are committed (SV-3).
//!
//! The ask's slot is wrapped, so the rule holds for every outcome and for whichever thread, actor or process produces it. A wrapped
//! slot is never handed to another process: the reply returns to this process, which relays it to the asker.

use super::{ActorSaves, Fate, Fates, machine::Version};
use crate::{
    data::shape::WrittenAs,
    error::Error,
    runtime::core::reply::{self, AnySlot, AskFacts, ReplyHandle, ReplyRoute},
};
use std::{
    any::{Any, TypeId},
    sync::{Arc, atomic::Ordering},
};

/// A slot that passes its outcome on after one or more actors have committed their changes.
pub(crate) struct HeldSlot {
    /// The asker's slot. It is never a `HeldSlot`, so a long chain of forwards does not nest.
    inner: Arc<dyn AnySlot>,
    /// One entry per actor. `None` stands for the actor's version at the time of the outcome.
    commits: Vec<(Arc<ActorSaves>, Option<Version>)>,
    fates: Fates,
}

/// A reply that a lazily saved actor has deferred. It waits for a commit only if the actor then makes a delivery, or is about to stop.
pub(crate) struct LazyDeferral {
    saves: Arc<ActorSaves>,
    since: u64,
}

impl LazyDeferral {
    pub(crate) fn new(saves: &Arc<ActorSaves>) -> Self {
        Self { saves: saves.clone(), since: saves.versions().0 }
    }

    pub(crate) fn hold(&self, slot: Arc<dyn AnySlot>) -> Arc<dyn AnySlot> {
        let Self { saves, since } = self;
        let (version, committed) = saves.versions();
        let is_strict =
            saves.workflow.is_strict() || saves.system.upgrade().is_some_and(|system| saves.expects_stop(&system));
        let needs = if is_strict { version } else { saves.strict_version.load(Ordering::SeqCst) };
        if needs < *since || needs <= committed {
            slot
        } else {
            HeldSlot::wrap(slot, saves, Some(Version(needs)), None)
        }
    }
}

impl ActorSaves {
    /// Saves the changes of a handler at once, because its reply waits for them.
    pub(crate) fn end_strict_step(&self) {
        let mut state = self.lock();
        state.machine.make_save_due();
        self.strict_version.store(state.machine.version().0, Ordering::SeqCst);
    }

    /// Makes the outcome wait for the changes made so far. `sees_actor` is false in a task, which is not part of a running transaction.
    pub(crate) fn hold(self: &Arc<Self>, slot: Arc<dyn AnySlot>, sees_actor: bool) -> Arc<dyn AnySlot> {
        let Some(version) = self.lock().machine.uncommitted() else { return slot };
        HeldSlot::wrap(slot, self, Some(version), if sees_actor { self.fate() } else { None })
    }

    /// Does the same as [`Self::hold`] for a handle.
    pub(crate) fn hold_reply(self: &Arc<Self>, mut handle: ReplyHandle) -> ReplyHandle {
        handle.take().map_or(handle, |slot| ReplyHandle::new(self.hold(slot, true)))
    }

    /// Makes the outcome wait for the changes that will have been made when it is sent.
    pub(crate) fn hold_deferred(self: &Arc<Self>, mut handle: ReplyHandle) -> ReplyHandle {
        handle.take().map_or(handle, |slot| ReplyHandle::new(HeldSlot::wrap(slot, self, None, self.fate())))
    }

    fn is_committed(&self, version: Version) -> bool {
        self.lock().machine.is_committed(version)
    }
}

impl HeldSlot {
    fn wrap(
        slot: Arc<dyn AnySlot>,
        saves: &Arc<ActorSaves>,
        needs: Option<Version>,
        fate: Option<Fate>,
    ) -> Arc<dyn AnySlot> {
        if slot.is_recorded_by(saves) {
            fate.into_iter().for_each(|fate| slot.record_fate(fate));
            return slot;
        }
        let mut fates = slot.as_held().map(|held| held.fates.clone()).unwrap_or_default();
        fate.into_iter().for_each(|fate| fates.add(fate));
        let (inner, earlier) = slot.as_held().map_or((&slot, &[][..]), |held| (&held.inner, &held.commits));
        let is_pending = |(other, needs): &&(Arc<ActorSaves>, Option<Version>)| {
            !Arc::ptr_eq(other, saves) && needs.is_none_or(|version| !other.is_committed(version))
        };
        let commits = earlier.iter().filter(is_pending).cloned().chain([(saves.clone(), needs)]).collect();
        Arc::new(Self { inner: inner.clone(), commits, fates })
    }

    fn answer_after_commits(&self, answer: impl FnOnce(&dyn AnySlot) + Send + 'static) {
        if self.fates.is_empty() {
            return self.after_commits(answer);
        }
        let fates = self.fates.clone();
        self.after_commits(move |slot| match fates.error() {
            Some(text) => slot.fail(Error::Handler(text)),
            None => answer(slot),
        });
    }

    fn after_commits(&self, deliver: impl FnOnce(&dyn AnySlot) + Send + 'static) {
        let commits = self
            .commits
            .iter()
            .map(|(saves, needs)| (saves.clone(), needs.unwrap_or_else(|| saves.lock().machine.version())));
        deliver_after(self.inner.clone(), commits.collect(), deliver);
    }
}

fn deliver_after<F>(slot: Arc<dyn AnySlot>, mut commits: Vec<(Arc<ActorSaves>, Version)>, deliver: F)
where
    F: FnOnce(&dyn AnySlot) + Send + 'static,
{
    while let Some((saves, needs)) = commits.pop() {
        if !saves.is_committed(needs) {
            let answer = move |error| match error {
                Some(error) => slot.fail(error),
                None => deliver_after(slot, commits, deliver),
            };
            return ActorSaves::owe_version(saves.lock(), needs, Box::new(answer));
        }
    }
    deliver(&*slot);
}

impl AnySlot for HeldSlot {
    fn facts(&self) -> &AskFacts {
        self.inner.facts()
    }

    fn reply_type(&self) -> TypeId {
        self.inner.reply_type()
    }

    fn answer(&self, reply: &mut dyn Any) -> bool {
        let Some(mut reply) = self.take_reply(reply) else { return false };
        self.answer_after_commits(move |slot| _ = slot.answer(&mut *reply));
        true
    }

    fn take_reply(&self, reply: &mut dyn Any) -> Option<reply::BoxedReply> {
        self.inner.take_reply(reply)
    }

    fn fingerprint(&self) -> u64 {
        self.inner.fingerprint()
    }

    fn answer_wire(&self, written: &WrittenAs, bytes: &[u8]) {
        let written = written.clone();
        let bytes = bytes.to_vec();
        self.answer_after_commits(move |slot| slot.answer_wire(&written, &bytes));
    }

    fn fail(&self, error: Error) {
        self.after_commits(move |slot| slot.fail(error));
    }

    fn is_open(&self) -> bool {
        self.inner.is_open()
    }

    fn route(&self) -> ReplyRoute {
        match self.inner.route() {
            ReplyRoute::Remote(asker) => ReplyRoute::Relayed(asker.codec),
            route => route,
        }
    }

    fn as_held(&self) -> Option<&HeldSlot> {
        Some(self)
    }
}
