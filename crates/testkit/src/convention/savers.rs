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
    /// A witness has started. Its event has no key.
    Witness(Address),
    /// A witness has been told of the change of this message, or has read of it in the topic.
    Observed(u64),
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
    witness: Option<Address>,
}

/// A [`Put`] whose handler fails after it has announced its change.
#[message]
pub(super) struct FailingPut(Put);

#[message]
struct Changed {
    key: u64,
    id: u64,
}

const TOPIC: &str = "changes";

/// Records every change that the durable actors announce.
#[derive(Default)]
struct Witness;

#[actor("sim.witness")]
impl Witness {
    async fn started(&mut self, ctx: &mut Context<Self>) -> odeon::Result {
        stage::saw(StageEvent::Saver(0, SaverEvent::Witness(ctx.me().address())));
        ctx.subscribe(&ctx.topic::<Changed>(TOPIC)).await
    }

    fn changed(&mut self, Changed { key, id }: Changed) {
        stage::saw(StageEvent::Saver(key, SaverEvent::Observed(id)));
    }

    fn missed(&mut self, _: odeon::Missed) {}
}

pub(super) async fn create_witness(system: System) {
    // The process may be stopping.
    drop(system.create::<Witness>(()).await);
}

/// Publishes every change, and also tells the witness of every other one.
fn announce<A: Actor>(put: Put, ctx: &Context<A>) {
    let Some(witness) = put.witness else { return };
    let key = key_of(ctx.global_name().unwrap_or_default());
    // The witness or the agent may be gone.
    drop(ctx.topic(TOPIC).publish(Changed { key, id: put.id }));
    if put.id.is_multiple_of(2) {
        drop(ctx.recipient(witness).try_tell(Changed { key, id: put.id }));
    }
}

/// Asks a durable actor, and records the outcome.
pub(super) async fn put(system: System, key: u64, witness: Option<Address>) {
    let saver = Address::named(name_of(key), true);
    let witness = witness.filter(|_| !is_lazy(key));
    if witness.is_some() && stage::number().is_multiple_of(3) {
        let failing = FailingPut(Put { id: stage::number(), witness: witness.clone() });
        stage::saw(StageEvent::Saver(key, SaverEvent::Asked));
        drop(system.recipient(saver.clone()).try_tell(failing));
    }
    stage::saw(StageEvent::Saver(key, SaverEvent::Asked));
    let answer = system.recipient(saver).ask(Put { id: stage::number(), witness }).await;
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
                announce(put, ctx);
                if $retires {
                    ctx.stop();
                }
                self.last
            }

            fn failing_put(&mut self, FailingPut(put): FailingPut, ctx: &mut Context<Self>) -> Result<(), &'static str> {
                self.last = put.id;
                announce(put, ctx);
                Err("a planned failure")
            }
        }
    };
}

saver!(CarefulSaver, false, "sim.careful", durable, idle = "1s");
saver!(LazySaver, false, "sim.lazy", durable, within = "200ms", idle = "1s");
saver!(RetiringSaver, true, "sim.retiring", durable);
