//! An actor that records its messages for a test.

use super::{TestHandle, TestSystem};
use crate::{
    data::{
        message::Message,
        schema::{Fingerprint, Schema},
        wire,
    },
    error::Result,
    runtime::{
        actor::{Actor, Calls, Handler, HandlerTable, Outcome},
        context::Context,
        reference::{ActorRef, RawRef, Recipient},
    },
};
use odeon_protocol::frame::Codec;
use serde::{Deserialize, Serialize};
use std::{collections::VecDeque, fmt, marker::PhantomData};

/// Receives messages of type `M` in place of an actor, so that a test can check them.
pub struct Probe<M: Message> {
    actor: ActorRef<Recorder<M>>,
    test: TestHandle,
}

impl TestSystem {
    /// Creates an anonymous probe. Pass its [`Probe::recipient`] to the actor under test.
    ///
    /// # Panics
    ///
    /// Panics if the system has stopped.
    pub async fn probe<M: Message>(&self) -> Probe<M> {
        Probe { actor: self.create(()).await.expect("failed to create the probe"), test: self.0.clone() }
    }

    /// Creates a probe that holds the global name of the actor of type `A` with this key.
    ///
    /// # Panics
    ///
    /// Panics if that actor already exists.
    pub async fn probe_named<A: Handler<M>, M: Message>(&self, key: impl AsRef<str>) -> Probe<M> {
        let created = self.create(()).global_name(format!("{}/{}", A::TYPE, key.as_ref())).await;
        Probe { actor: created.expect("failed to create the probe"), test: self.0.clone() }
    }
}

impl<M: Message> Probe<M> {
    /// Returns a reference to the probe.
    #[must_use]
    pub fn recipient(&self) -> Recipient<M> {
        self.actor.recipient()
    }

    /// Lets the system settle, and returns the oldest message that has not been returned yet.
    ///
    /// # Panics
    ///
    /// Panics if there is none.
    pub async fn expect(&self) -> M {
        self.next().await.unwrap_or_else(|| panic!("the probe has not received a {}", M::NAME))
    }

    /// Lets the system settle, and checks that there is no further message.
    ///
    /// # Panics
    ///
    /// Panics if there is one.
    pub async fn expect_none(&self) {
        assert!(self.next().await.is_none(), "the probe has received an unexpected {}", M::NAME);
    }

    /// Sets the outcome for the next message that has none yet. `Err` makes the probe's handler fail with that text.
    ///
    /// A message without a reply type succeeds by default. Any other message fails unless its reply was set before it arrives.
    ///
    /// # Panics
    ///
    /// Panics if the system has stopped.
    pub async fn will_reply(&self, outcome: Result<M::Reply, &str>) {
        let outcome = outcome.map_err(str::to_owned);
        self.actor.ask(Control::WillReply(outcome)).await.expect("the probe has stopped");
    }

    async fn next(&self) -> Option<M> {
        self.test.settle().await;
        self.actor.ask(Control::Take(PhantomData)).await.expect("the probe has stopped")
    }
}

impl<M: Message> fmt::Debug for Probe<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Probe({})", M::NAME)
    }
}

/// The actor behind a probe. `#[actor]` cannot generate it, because it is generic.
struct Recorder<M: Message> {
    messages: VecDeque<M>,
    outcomes: VecDeque<Result<M::Reply, String>>,
}

#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
enum Control<M: Message> {
    Take(PhantomData<M>),
    WillReply(Result<M::Reply, String>),
}

impl<M: Message> Schema for Control<M> {
    const FINGERPRINT: u64 = Fingerprint::leaf("odeon probe");
}

impl<M: Message> Message for Control<M> {
    type Reply = Option<M>;
    const NAME: &'static str = "odeon.Probe";
}

#[derive(Clone)]
struct RecorderCalls(RawRef);

impl<M: Message> Calls<Recorder<M>> for RecorderCalls {
    fn new(raw: RawRef) -> Self {
        Self(raw)
    }

    fn raw(&self) -> &RawRef {
        &self.0
    }
}

impl<M: Message> Actor for Recorder<M> {
    type Args = ();
    type Calls = RecorderCalls;
    // Each kind of probe needs its own name, and a message's name is unique.
    const TYPE: &'static str = M::NAME;

    async fn start((): (), _: &mut Context<Self>) -> Result<Self> {
        Ok(Self { messages: VecDeque::new(), outcomes: VecDeque::new() })
    }

    fn handlers(table: &mut HandlerTable<Self>) {
        table.add::<M>().add::<Control<M>>();
    }
}

impl<M: Message> Handler<M> for Recorder<M> {
    async fn handle(&mut self, message: M, _: &mut Context<Self>) -> Outcome<M::Reply> {
        self.messages.push_back(message);
        // Only a reply without data can be read from no bytes.
        let unit = || {
            wire::read(Codec::Postcard, &[]).map_err(|_| "the probe has no reply. Call `will_reply` first".to_owned())
        };
        self.outcomes.pop_front().unwrap_or_else(unit).map_or_else(Outcome::Failed, Outcome::Reply)
    }
}

impl<M: Message> Handler<Control<M>> for Recorder<M> {
    async fn handle(&mut self, control: Control<M>, _: &mut Context<Self>) -> Outcome<Option<M>> {
        Outcome::Reply(match control {
            Control::Take(_) => self.messages.pop_front(),
            Control::WillReply(outcome) => {
                self.outcomes.push_back(outcome);
                None
            }
        })
    }
}
