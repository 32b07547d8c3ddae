//! Durable actors whose state is the number of the last message handled, which identifies all earlier messages too.

use super::{
    actors::key_of,
    stage::{self, StageEvent},
};
use odeon::{Address, prelude::*};
use std::ops::Range;

/// The keys of the actors. The key modulo three selects the type: saved always, saved lazily, or saved always and
/// retiring.
pub(super) const SAVERS: Range<u64> = 300..306;
/// The time after a change within which a lazy actor is saved.
pub(super) const WITHIN: Duration = Duration::from_millis(200);

/// An event of a durable actor.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum SaverEvent {
    /// An instance starts with the state that the message `with` produced, or with 0 if there is no state.
    Begins {
        epoch: u64,
        with: u64,
    },
    Takes {
        epoch: u64,
        id: u64,
    },
    Asked,
    Answered(u64),
    Failed(String),
}

pub(super) const fn is_lazy(key: u64) -> bool {
    key % 3 == 1
}

pub(super) fn name_of(key: u64) -> String {
    format!("{}/{key}", ["sim.careful", "sim.lazy", "sim.retiring"][(key % 3) as usize])
}

#[message(reply = u64)]
pub(super) struct Put {
    id: u64,
}

/// Asks a durable actor, and records the outcome.
pub(super) async fn put(system: System, key: u64) {
    stage::saw(StageEvent::Saver(key, SaverEvent::Asked));
    let answer = system.recipient(Address::named(name_of(key), true)).ask(Put { id: stage::number() }).await;
    stage::saw(StageEvent::Saver(
        key,
        answer.map_or_else(|error| SaverEvent::Failed(error.to_string()), SaverEvent::Answered),
    ));
}

macro_rules! saver {
    ($saver:ident, $retires:expr, $($attribute:tt)*) => {
        #[data]
        #[derive(Default)]
        pub(super) struct $saver {
            last: u64,
        }

        #[actor($($attribute)*)]
        impl $saver {
            fn started(&mut self, ctx: &mut Context<Self>) {
                let key = key_of(ctx.global_name().unwrap_or_default());
                stage::saw(StageEvent::Saver(key, SaverEvent::Begins { epoch: ctx.epoch(), with: self.last }));
            }

            fn put(&mut self, put: Put, ctx: &mut Context<Self>) -> u64 {
                let key = key_of(ctx.global_name().unwrap_or_default());
                stage::saw(StageEvent::Saver(key, SaverEvent::Takes { epoch: ctx.epoch(), id: put.id }));
                self.last = put.id;
                if $retires {
                    ctx.stop();
                }
                put.id
            }
        }
    };
}

saver!(CarefulSaver, false, "sim.careful", durable = "always", idle = "1s");
saver!(LazySaver, false, "sim.lazy", durable, within = "200ms", idle = "1s");
saver!(RetiringSaver, true, "sim.retiring", durable = "always");
