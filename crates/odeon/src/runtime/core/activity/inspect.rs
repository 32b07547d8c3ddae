//! Describes actors from outside, without sending them a message. This therefore also works for an actor that is stuck.

use crate::{
    clock,
    runtime::{
        core::{
            AnyCell, MessageOrigin,
            cell::{CellPhase, CellState, Head},
            scheduler,
        },
        system::SystemInner,
    },
};
use odeon_protocol::{
    Address, Serial,
    api::{ActorDetail, ActorRow, ActorStatus, ActorTimer, ListQuery, Listed, Page, QueuedMessages, RunningHandler},
};
use std::{
    borrow::Cow,
    cmp::Reverse,
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    thread,
    time::{Duration, Instant},
};

/// How many messages of a mailbox are examined, because senders wait for its lock meanwhile.
const MESSAGES_EXAMINED: usize = 8192;
const SENDERS_SHOWN: usize = 20;
const TIMERS_SHOWN: usize = 100;
/// How long an inspected actor gets to poll its handler again. The agent waits twice as long for the result.
const PROBE_WAIT: Duration = Duration::from_millis(300);
const PROBE_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// An actor's condition at one moment.
#[derive(Clone, Copy)]
pub(super) struct Snapshot {
    pub(super) status: ActorStatus,
    /// The handler or hook that has begun and not finished.
    pub(super) running: Option<&'static str>,
    pub(super) is_on_thread: bool,
    pub(super) mailbox: u64,
}

pub(super) fn snapshot(head: &Head) -> Snapshot {
    let (state, mailbox, body) = head.with_mailbox_and_body(|inbox, body| {
        let mailbox = inbox.queue.len() + body.as_ref().map_or(0, |body| body.batch.len());
        (inbox.state, mailbox as u64, body.map(|body| (body.phase, body.parked.is_some(), body.doing)))
    });
    let Some((phase, is_parked, doing)) = body else {
        let unseated = || Some(head.system.activity.unfinished.lock().get(&head.serial)?.message);
        let running = head.system.scheduler.handler_of(head.serial).or_else(unseated);
        return Snapshot { status: ActorStatus::Running, running, is_on_thread: true, mailbox };
    };
    let (status, hook) = match phase {
        CellPhase::Deactivated => (ActorStatus::Dormant, ""),
        CellPhase::Fresh | CellPhase::Starting | CellPhase::Reloading => (ActorStatus::Starting, "start"),
        CellPhase::Stopping | CellPhase::Deactivating | CellPhase::Flushing | CellPhase::Ended => {
            (ActorStatus::Stopping, "stopping")
        }
        CellPhase::BackingOff => (ActorStatus::Restarting, ""),
        CellPhase::Live if state == CellState::Idle => (ActorStatus::Idle, ""),
        CellPhase::Live if state == CellState::Suspended && !is_parked => (ActorStatus::Saving, ""),
        CellPhase::Live => (ActorStatus::Running, "a hook"),
    };
    let is_paused = status != ActorStatus::Dormant && head.identity.is_some() && !head.system.gate.is_open();
    let running = is_parked.then(|| doing.map_or(hook, |table| table.name));
    Snapshot { status: if is_paused { ActorStatus::Paused } else { status }, running, is_on_thread: false, mailbox }
}

/// Counts the waiting messages, and the one that is being handled.
pub(crate) fn unfinished_messages(head: &Head) -> usize {
    let Snapshot { mailbox, running, is_on_thread, .. } = snapshot(head);
    mailbox as usize + usize::from(running.is_some() && !is_on_thread)
}

/// Counts the messages that wait for their handler, without the runtime's own entries such as requests to stop.
pub(crate) fn queued_messages(head: &Head) -> usize {
    head.with_mailbox_and_body(|inbox, body| {
        let entries = body.into_iter().flat_map(|body| body.batch.iter()).chain(inbox.queue.iter());
        entries.filter_map(|entry| entry.envelope()).filter(|envelope| !envelope.is_fence()).count()
    })
}

/// Returns the ask that each of these actors awaits. It blocks the thread until they have all run, but at most for `patience`.
///
/// Each actor is woken without a cause. An ask that is then polled without having its reply describes itself.
#[expect(clippy::disallowed_methods, reason = "it runs on a thread for blocking calls")]
pub(super) fn awaited(system: &SystemInner, cells: &[Arc<dyn AnyCell>], patience: Duration) -> Vec<Option<String>> {
    let log = &system.activity;
    let serials = cells.iter().map(|cell| cell.head().serial);
    log.probes.lock().extend(serials.clone().map(|serial| (serial, None)));
    log.probing.fetch_add(1, Ordering::SeqCst);
    cells.iter().for_each(scheduler::wake_any);
    let has_turn = |cell: &Arc<dyn AnyCell>| {
        matches!(cell.head().inbox.lock().state, CellState::Queued | CellState::Running | CellState::Notified)
    };
    let began = Instant::now();
    while cells.iter().any(has_turn) && began.elapsed() < patience {
        thread::sleep(PROBE_POLL_INTERVAL);
    }
    let is_last = log.probing.fetch_sub(1, Ordering::SeqCst) == 1;
    let mut probes = log.probes.lock();
    let answers = serials.map(|serial| probes.get(&serial).cloned().flatten()).collect();
    if is_last {
        probes.clear();
    }
    answers
}

/// Describes one actor. `busy_for` is the time for which it has been seen without progress. It blocks the thread for a moment.
pub(crate) fn detail(cell: &Arc<dyn AnyCell>, busy_for: Duration) -> ActorDetail {
    let head = cell.head();
    let now = snapshot(cell.head());
    let senders = senders(head);
    let running = now.running.map(|message| RunningHandler {
        message: message.to_owned(),
        for_ms: busy_for.as_millis() as u64,
        waiting_for: if now.is_on_thread {
            None
        } else {
            awaited(&head.system, std::slice::from_ref(cell), PROBE_WAIT).remove(0)
        },
        blocks_thread: now.is_on_thread && !busy_for.is_zero(),
    });
    let ActorRow { address, name, type_name, epoch, handled, .. } = row(head, now.mailbox);
    let status = now.status;
    let mailbox = now.mailbox;
    let timers = timers(head);
    ActorDetail {
        address,
        name,
        type_name,
        epoch,
        status,
        mailbox,
        handled,
        running,
        senders,
        timers,
        ..ActorDetail::default()
    }
}

fn senders(head: &Head) -> Vec<QueuedMessages> {
    let queued: Vec<_> = head.with_mailbox_and_body(|inbox, body| {
        let entries = body.into_iter().flat_map(|body| body.batch.iter()).chain(inbox.queue.iter());
        let messages =
            entries.take(MESSAGES_EXAMINED).filter_map(|entry| entry.envelope()).filter(|one| !one.is_fence());
        let sender = |origin: &MessageOrigin| match origin {
            MessageOrigin::Outside { .. } => None,
            MessageOrigin::Local(sender) => Some(Address::Direct(head.system.place(sender.serial()))),
            MessageOrigin::Remote(remote) => (!remote.is_external()).then(|| remote.from().clone()),
        };
        messages.map(|envelope| (sender(&envelope.origin), envelope.table().name)).collect()
    });
    let mut counts = BTreeMap::<_, u64>::new();
    for (sender, message) in queued {
        *counts.entry((sender.map(|sender| target_of(&head.system, &sender)), message)).or_default() += 1;
    }
    let row =
        |((sender, message), count): ((_, &str), _)| QueuedMessages { sender, message: message.to_owned(), count };
    let mut senders: Vec<_> = counts.into_iter().map(row).collect();
    senders.sort_by_key(|queued| Reverse(queued.count));
    senders.truncate(SENDERS_SHOWN);
    senders
}

/// Returns the global name of a sender if it has one, and otherwise its address.
fn target_of(system: &SystemInner, sender: &Address) -> String {
    let cell = match sender {
        Address::Named { name, .. } => return name.to_string(),
        Address::Direct(place) if system.is_mine(*place) => system.registry.get(place.serial),
        Address::Direct(_) | Address::Troupe(_) => None,
    };
    cell.map_or_else(|| sender.to_string(), |cell| cell.head().target())
}

fn timers(head: &Head) -> Vec<ActorTimer> {
    let mut set: Vec<_> = head.extra.lock().iter().flat_map(|extra| extra.timers.schedule()).collect();
    set.sort_unstable();
    let timer = |(at, period, type_id): (u64, u64, u64)| ActorTimer {
        message: head.kind.find(type_id).map_or("", |entry| entry.tell.name).to_owned(),
        due_in_ms: at.saturating_sub(clock::fine()) / 1_000_000,
        every_ms: (period > 0).then_some(period / 1_000_000),
    };
    set.into_iter().take(TIMERS_SHOWN).map(timer).collect()
}

fn row(head: &Head, mailbox: u64) -> ActorRow {
    let local_parent = (head.parent != Serial::default()).then(|| head.system.place(head.parent));
    let parent = local_parent.or_else(|| head.extra.lock().as_ref()?.remote_parent);
    ActorRow {
        address: head.address().to_string(),
        place: Address::Direct(head.place()).to_string(),
        type_name: head.kind.name.to_owned(),
        name: head.identity.as_ref().map(|identity| identity.name.to_string()),
        parent: parent.map(|parent| Address::Direct(parent).to_string()),
        mailbox,
        handled: head.handled.load(Ordering::Relaxed),
        epoch: head.instance_epoch(),
        ..ActorRow::default()
    }
}

/// An actor while a list is selected. The figures are copied, because the order must not change during a sort.
struct Candidate<'a> {
    head: &'a Head,
    key: Cow<'a, str>,
    mailbox: u64,
    handled: u64,
}

impl Listed for Candidate<'_> {
    fn key(&self) -> Cow<'_, str> {
        Cow::Borrowed(&self.key)
    }

    fn type_name(&self) -> Option<&str> {
        Some(self.head.kind.name)
    }

    fn mailbox(&self) -> u64 {
        self.mailbox
    }

    fn handled(&self) -> u64 {
        self.handled
    }
}

/// Lists the actors that are in memory.
pub(crate) fn list(system: &SystemInner, query: &ListQuery) -> Page<ActorRow> {
    let cells = system.registry.all();
    let candidates = cells.iter().map(|cell| cell.head()).filter_map(|head| {
        let Snapshot { status, mailbox, .. } = snapshot(head);
        let key =
            head.identity.as_ref().map_or_else(|| head.target().into(), |identity| Cow::Borrowed(&*identity.name));
        (status != ActorStatus::Dormant).then(|| Candidate {
            head,
            key,
            mailbox,
            handled: head.handled.load(Ordering::Relaxed),
        })
    });
    query.select(candidates).map(|actor| ActorRow { handled: actor.handled, ..row(actor.head, actor.mailbox) })
}
