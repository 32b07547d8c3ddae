//! Durable actors that deliver to each other, set reminders and run tasks. Their state is a journal of everything that has taken effect.

use super::{
    actors::key_of,
    stage::{self, StageEvent},
};
use odeon::{Address, Task, TaskFailed, prelude::*};
use odeon_protocol::hash::fnv1a;
use std::{ops::Range, time::UNIX_EPOCH};

/// The keys of the actors. Those with an even key are transactional and save `always`, and the others save lazily.
pub(super) const JOURNALS: Range<u64> = 700..704;
/// The key of a [`Courier`] is this plus the id of its order.
const COURIERS: u64 = 1_000_000;

/// One effect. An order, and the delivery, the reminder and the task that it causes, share an id.
#[data]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "it is public only for the tests of the check")]
pub enum Entry {
    Sent { id: u64, to: u64, is_direct: bool },
    Received { id: u64 },
    Returned { id: u64 },
    Set { id: u64, due: u64 },
    Cancelled { id: u64 },
    Fired { id: u64, at: u64 },
    TaskMade { id: u64 },
    TaskEnded { id: u64, task: u64, has_failed: bool },
}

/// Something that the check learns about.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum JournalEvent {
    Asked,
    /// The order with this id was acknowledged.
    Accepted(u64),
    /// An instance has started with this journal, which may not be its predecessor's last one.
    Loaded(Vec<Entry>),
    /// An instance has added an entry, which may not be committed yet.
    Added(Entry),
    /// An attempt for this order has reached the outside world, with this hash of its task id.
    Called(u64, u64),
    /// A reply to [`Read`].
    Read(Vec<Entry>),
}

#[message]
pub(super) struct Order {
    pub(super) id: u64,
    pub(super) to: u64,
    /// Whether the delivery skips the [`Courier`].
    pub(super) is_direct: bool,
    pub(super) remind_after_ms: u64,
    /// The id of an earlier order, whose reminder and task are cancelled.
    pub(super) cancels: Option<u64>,
}

#[message]
pub(super) struct Parcel {
    id: u64,
    to: u64,
}

#[message]
pub(super) struct Ring(u64);

#[message]
pub(super) struct CallOut(u64);

#[message]
pub(super) struct Answered {
    id: u64,
    task: u64,
}

#[message(reply = Vec<Entry>)]
pub(super) struct Read;

pub(super) fn name_of(key: u64) -> String {
    format!("{}/{key}", if key.is_multiple_of(2) { StrictJournal::TYPE } else { LazyJournal::TYPE })
}

/// Returns whether the receiver's handler returns an error for this delivery.
pub(super) const fn is_rejected(id: u64, is_direct: bool) -> bool {
    is_direct && id.is_multiple_of(7)
}

pub(super) async fn order(system: System, key: u64, order: Order) {
    stage::saw(StageEvent::Journal(key, JournalEvent::Asked));
    let id = order.id;
    let journal = system.recipient(Address::named(name_of(key), true));
    if journal.ask(order).idempotency_key(id).await.is_ok() {
        stage::saw(StageEvent::Journal(key, JournalEvent::Accepted(id)));
    }
}

pub(super) async fn read(system: System, key: u64) {
    stage::saw(StageEvent::Journal(key, JournalEvent::Asked));
    if let Ok(entries) = system.recipient(Address::named(name_of(key), true)).ask(Read).await {
        stage::saw(StageEvent::Journal(key, JournalEvent::Read(entries)));
    }
}

/// Stands for another service. Depending on the order and the attempt, it is slow, fails, or exceeds the timeout.
async fn call_service(id: u64, task: Task) -> odeon::Result<Answered> {
    stage::saw(StageEvent::Journal(key_of(task.actor()), JournalEvent::Called(id, fnv1a(task.id()))));
    let random = fnv1a(&format!("{} {id}", task.attempt())) >> 8;
    task.sleep(Duration::from_millis(random % 600)).await;
    match random % 7 {
        0 => Err(odeon::Error::other("the service is unavailable")),
        _ => Ok(Answered { id, task: fnv1a(task.id()) }),
    }
}

fn deliver<A: Actor>(ctx: &mut Context<A>, parcel: Parcel) {
    let key = parcel.to.to_string();
    match parcel.to.is_multiple_of(2) {
        true => ctx.deliver(&ctx.named::<StrictJournal>(key), parcel),
        false => ctx.deliver(&ctx.named::<LazyJournal>(key), parcel),
    }
}

fn now<A: Actor>(ctx: &Context<A>) -> u64 {
    ctx.now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

fn own_key<A: Actor>(ctx: &Context<A>) -> u64 {
    key_of(ctx.global_name().unwrap_or_default())
}

fn add<A: Actor>(entries: &mut Vec<Entry>, entry: Entry, ctx: &Context<A>) {
    entries.push(entry);
    stage::saw(StageEvent::Journal(own_key(ctx), JournalEvent::Added(entry)));
}

macro_rules! journal {
    ($journal:ident, $is_transactional:expr, $($attribute:tt)*) => {
        #[data]
        #[derive(Default)]
        pub(super) struct $journal {
            entries: Vec<Entry>,
        }

        #[actor($($attribute)*)]
        impl $journal {
            fn started(&mut self, ctx: &mut Context<Self>) {
                stage::saw(StageEvent::Journal(own_key(ctx), JournalEvent::Loaded(self.entries.clone())));
            }

            fn order(&mut self, order: Order, ctx: &mut Context<Self>) {
                let Order { id, to, is_direct, remind_after_ms, cancels } = order;
                add(&mut self.entries, Entry::Sent { id, to, is_direct }, ctx);
                match is_direct {
                    true => deliver(ctx, Parcel { id, to }),
                    false => ctx.deliver(&ctx.named::<Courier>((COURIERS + id).to_string()), Parcel { id, to }),
                }
                let due = now(ctx) + remind_after_ms;
                add(&mut self.entries, Entry::Set { id, due }, ctx);
                ctx.remind_at(id.to_string(), UNIX_EPOCH + Duration::from_millis(due), Ring(id));
                if id.is_multiple_of(3) {
                    add(&mut self.entries, Entry::TaskMade { id }, ctx);
                    ctx.run_task(id.to_string(), CallOut(id));
                }
                if let Some(id) = cancels {
                    ctx.cancel_task(id.to_string());
                    add(&mut self.entries, Entry::Cancelled { id }, ctx);
                    ctx.cancel_reminder(id.to_string());
                }
            }

            fn parcel(&mut self, Parcel { id, .. }: Parcel, ctx: &mut Context<Self>) -> Result<(), &'static str> {
                if is_rejected(id, id < COURIERS) {
                    // The transaction has to undo this.
                    self.entries.extend($is_transactional.then_some(Entry::Received { id }));
                    return Err("the parcel is rejected");
                }
                add(&mut self.entries, Entry::Received { id: id % COURIERS }, ctx);
                Ok(())
            }

            fn returned(&mut self, mut back: Returned, ctx: &mut Context<Self>) {
                let id = back.take::<Parcel>().map_or(0, |parcel| parcel.id);
                add(&mut self.entries, Entry::Returned { id }, ctx);
            }

            fn ring(&mut self, Ring(id): Ring, ctx: &mut Context<Self>) {
                add(&mut self.entries, Entry::Fired { id, at: now(ctx) }, ctx);
            }

            #[task(timeout = "500ms", attempts = 2, concurrency = 8)]
            async fn call_out(CallOut(id): CallOut, task: Task) -> odeon::Result<Answered> {
                call_service(id, task).await
            }

            fn answered(&mut self, Answered { id, task }: Answered, ctx: &mut Context<Self>) {
                add(&mut self.entries, Entry::TaskEnded { id, task, has_failed: false }, ctx);
            }

            fn task_failed(&mut self, failed: TaskFailed, ctx: &mut Context<Self>) {
                let id = failed.key.parse().unwrap_or(0);
                let task = fnv1a(&failed.id);
                add(&mut self.entries, Entry::TaskEnded { id, task, has_failed: true }, ctx);
            }

            fn read(&self, _: Read) -> Vec<Entry> {
                self.entries.clone()
            }
        }
    };
}

journal!(StrictJournal, true, "sim.strict", durable = "always", transactional, idle = "1s");
journal!(LazyJournal, false, "sim.relaxed", durable, within = "200ms", idle = "1s", keep_keys = "1m");

/// Passes one parcel on and deletes itself. A repeat that arrived after the deletion would create it again, and duplicate the parcel.
#[data]
#[derive(Default)]
pub(super) struct Courier {}

#[actor("sim.courier", durable)]
impl Courier {
    fn parcel(&mut self, parcel: Parcel, ctx: &mut Context<Self>) {
        deliver(ctx, Parcel { id: COURIERS + parcel.id, ..parcel });
        ctx.delete();
    }
}
