//! Finds and breaks cycles of asks that unrelated handlers have made at the same time. The [chain](super::reply::Chain) of an ask cannot
//! show these.
//!
//! A handler's ask that is still open after [`SLOW_AFTER`] is registered here. If other actors' asks are queued behind that handler, a
//! task follows the slow asks from actor to actor. Each actor's runtime confirms that the previous ask really waits for its handler,
//! because a reply may have been deferred or forwarded. If the path leads back, the queued ask is refused.

use super::{Envelope, HandlerEntry, MailboxEntry, ReplyHandle, cell::Head, envelope::AskPath, reply::AnySlot};
use crate::{
    error::{Error, Result},
    runtime::{reference::RawRef, sending::Ask, system::SystemInner},
};
use odeon_protocol::{Address, Direct, Serial, erase::boxed};
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    mem,
    sync::{Arc, LazyLock, atomic::Ordering},
    time::Duration,
};

/// An ask counts as slow after this long. It is also the interval between two searches.
pub(crate) const SLOW_AFTER: Duration = Duration::from_millis(500);
/// The most slow asks that are registered for one actor, and the most that one search follows.
const ASKS_MAX: usize = 32;
/// How many entries of a mailbox are examined, because senders wait for its lock meanwhile.
const ENTRIES_EXAMINED: usize = 4096;
/// Deadlines that differ by less than this count as equal, because each hop between processes distorts them.
const DEADLINE_TOLERANCE_MS: u32 = 250;

pub(crate) static QUERY_ENTRY: LazyLock<HandlerEntry> = LazyLock::new(HandlerEntry::unaddressed::<DeadlockQuery>);

/// Asks an actor's runtime which asks have to finish before the actor can reply to `asker`. It bypasses the mailbox.
#[crate::message(name = "odeon.DeadlockQuery", internal, reply = Blocked)]
pub(crate) struct DeadlockQuery {
    asker: Address,
}

/// The reply to a [`DeadlockQuery`].
#[crate::data]
pub(crate) struct Blocked {
    place: Address,
    label: String,
    /// The receiver of each ask, and the milliseconds until its deadline.
    asks: Vec<(Address, u32)>,
}

/// The slow asks of each actor's handler. Every entry has one task that searches for it.
#[derive(Default)]
pub(crate) struct SlowAsks(Mutex<BTreeMap<Serial, Vec<SlowAsk>>>);

struct SlowAsk {
    slot: Arc<dyn AnySlot>,
    to: Address,
    /// The number of messages before its handler. A task can keep the ask open after that handler has finished.
    handled: u64,
}

impl SlowAsks {
    /// Returns an actor's open asks that `filter` accepts, in the form of [`Blocked::asks`].
    fn of(&self, actor: &Head, filter: impl Fn(&dyn AnySlot) -> bool) -> Vec<(Address, u32)> {
        let all = self.0.lock();
        let handled = actor.handled.load(Ordering::Relaxed);
        let open = all
            .get(&actor.serial)
            .into_iter()
            .flatten()
            .filter(|ask| ask.handled == handled && ask.slot.is_open() && filter(&*ask.slot));
        open.map(|ask| (ask.to.clone(), millis_left(&*ask.slot))).collect()
    }

    /// Forgets an actor's finished asks. Returns whether it has others.
    fn prune(&self, actor: Serial) -> bool {
        let mut all = self.0.lock();
        let asks = all.entry(actor).or_default();
        asks.retain(|ask| ask.slot.is_open());
        !asks.is_empty() || all.remove(&actor).is_none()
    }
}

fn millis_left(slot: &dyn AnySlot) -> u32 {
    Some(slot.facts().remaining_ms()).filter(|left| *left > 0).unwrap_or(u32::MAX)
}

/// Registers an ask that has become slow.
pub(crate) fn watch(system: &Arc<SystemInner>, slot: Arc<dyn AnySlot>, mut to: Address) {
    match &mut to {
        // A query could reach another member than the ask.
        Address::Troupe(_) => return,
        Address::Named { starts, .. } => *starts = false,
        Address::Direct(_) => {}
    }
    let actor = slot.facts().asker.serial;
    let Some(handled) = system.registry.get(actor).map(|cell| cell.head().handled.load(Ordering::Relaxed)) else {
        return;
    };
    let mut all = system.slow_asks.0.lock();
    let asks = all.entry(actor).or_default();
    if asks.is_empty() {
        drop(system.tokio.spawn(boxed(keep_searching(system.clone(), actor))));
    }
    if asks.len() < ASKS_MAX {
        asks.push(SlowAsk { slot, to, handled });
    }
}

async fn keep_searching(system: Arc<SystemInner>, actor: Serial) {
    let mut search = Search::default();
    // The other asks of a cycle become slow at about the same time.
    system.timers.sleep(SLOW_AFTER / 10).await;
    while system.slow_asks.prune(actor) && !system.is_stopping() {
        if let Some(cell) = system.registry.get(actor).filter(|cell| has_queued_ask(cell.head(), |_| true)) {
            search.run(cell.head()).await;
        }
        system.timers.sleep(SLOW_AFTER).await;
    }
}

/// What one actor's searches remember.
#[derive(Default)]
struct Search {
    /// Whether it has left a cycle to another member, so that only one ask fails.
    has_yielded: bool,
    /// The receivers that did not answer. Each further query would be a dead letter.
    silent: Vec<Address>,
}

impl Search {
    async fn run(&mut self, head: &Head) {
        let start = vec![(head.place(), head.label())];
        let own = head.system.slow_asks.of(head, |_| true);
        // Each ask to follow, with the path to its asker and the time until the first ask on that path expires.
        let mut open = Vec::from_iter(own.into_iter().map(|(to, left)| (start.clone(), to, left)));
        for _ in 0..ASKS_MAX {
            let Some((mut path, to, left)) = open.pop() else { return };
            let Some((place, blocked)) = self.query(head, path[path.len() - 1].0, to).await else { continue };
            if blocked.asks.is_empty() || path.iter().any(|(known, _)| *known == place) {
                continue;
            }
            path.push((place, blocked.label));
            // Only the ask that would time out first is refused, because the others succeed after that.
            let closes_cycle = |ask: &dyn AnySlot| {
                ask.facts().asker == place && millis_left(ask) <= left.saturating_add(DEADLINE_TOLERANCE_MS)
            };
            if has_queued_ask(head, closes_cycle) {
                self.has_yielded = !self.has_yielded && path.iter().any(|(other, _)| *other < head.place());
                if !self.has_yielded {
                    let names = Vec::from_iter(path.iter().chain(&start).map(|(_, label)| label.as_str()));
                    refuse(head, closes_cycle, Error::Cycle(names.join(" → ")));
                }
                return;
            }
            open.extend(blocked.asks.into_iter().map(|(to, next)| (path.clone(), to, left.min(next))));
        }
    }

    async fn query(&mut self, head: &Head, asker: Direct, to: Address) -> Option<(Direct, Blocked)> {
        if self.silent.contains(&to) || self.silent.len() >= ASKS_MAX {
            return None;
        }
        let target = RawRef::bound(&head.system, to.clone());
        let query = DeadlockQuery { asker: Address::Direct(asker) };
        let blocked: Result<Blocked> = Ask::<(), _>::new(target, query, AskPath::to_any()).await;
        let blocked = blocked.inspect_err(|_| self.silent.push(to)).ok()?;
        if let Address::Direct(place) = blocked.place { Some((place, blocked)) } else { None }
    }
}

/// Answers a [`DeadlockQuery`].
pub(super) fn answer(head: &Head, mut envelope: Envelope) {
    let reply = take_reply(&mut envelope);
    let Ok(DeadlockQuery { asker: Address::Direct(asker) }) = envelope.into_message() else { return };
    let is_queued = has_queued_ask(head, |ask| ask.facts().asker == asker);
    let asks = head.system.slow_asks.of(head, |ask| is_queued || ask.facts().is_waiting(asker));
    reply.answer(Blocked { place: Address::Direct(head.place()), label: head.label(), asks });
}

fn take_reply(envelope: &mut Envelope) -> ReplyHandle {
    envelope.handle().map(mem::take).unwrap_or_default()
}

/// Calls `then` with the first queued ask that `filter` accepts, among those for which a handler waits.
fn find_queued_ask<T>(
    head: &Head,
    filter: impl Fn(&dyn AnySlot) -> bool,
    then: impl FnOnce(&mut MailboxEntry) -> T,
) -> Option<T> {
    let matches = |ask: &Arc<dyn AnySlot>| ask.facts().asker.some().is_some() && ask.is_open() && filter(&**ask);
    head.with_mailbox_and_body(|inbox, body| {
        let mut entries = body
            .into_iter()
            .flat_map(|body| body.batch.iter_mut())
            .chain(inbox.queue.iter_mut())
            .take(ENTRIES_EXAMINED);
        entries.find_map(|entry| matches(entry.envelope_mut()?.handle()?.slot()?).then_some(entry)).map(then)
    })
}

fn has_queued_ask(head: &Head, filter: impl Fn(&dyn AnySlot) -> bool) -> bool {
    find_queued_ask(head, filter, |_| ()).is_some()
}

/// Fails a queued ask. The tick of a timer that does not exist takes its place.
fn refuse(head: &Head, filter: impl Fn(&dyn AnySlot) -> bool, error: Error) {
    let entry = find_queued_ask(head, filter, |entry| mem::replace(entry, MailboxEntry::Tick(u64::MAX)));
    if let Some(mut envelope) = entry.and_then(MailboxEntry::into_envelope) {
        take_reply(&mut envelope).fail(error);
    }
}
