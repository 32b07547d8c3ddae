//! The receivers, which record each message and can be slow to start, to handle messages and to stop.

use super::{NAMED, TrafficEvent, saw};
use crate::{
    convention::{
        actors::{key_of, random},
        stage,
    },
    sleepers::sleep,
};
use odeon::prelude::*;

/// The longest time that a receiver takes to start or to stop.
const HOOK_MILLIS: u64 = 150;

/// A numbered tell.
#[message]
#[derive(Debug)]
pub(super) struct Numbered {
    /// The message's id. The ids of a sender's messages increase.
    pub(super) id: u64,
    /// The sender's id.
    pub(super) by: u64,
    /// The time that the receiver takes for this message.
    pub(super) takes: Duration,
    /// Padding that makes some messages large. It is a string because bytes would be serialized one at a time.
    pub(super) padding: String,
}

/// A numbered ask, whose reply is its padding.
#[message(reply = String)]
#[derive(Debug)]
pub(super) struct Echo(pub(super) Numbered);

/// A named or an anonymous receiver.
#[derive(Debug)]
pub(in crate::convention) struct Receiver {
    key: u64,
}

#[actor("sim.receiver", on_stop = dormant)]
impl Receiver {
    async fn start(key: String, ctx: &mut Context<Self>) -> odeon::Result<Self> {
        let key = key_of(&key);
        saw(TrafficEvent::Stopped { key });
        sleep(Duration::from_millis(random(HOOK_MILLIS))).await;
        if !NAMED.contains(&key) {
            saw(TrafficEvent::Created { key, address: ctx.me().address() });
        }
        Ok(Self { key })
    }

    async fn stopping(&mut self) -> odeon::Result {
        saw(TrafficEvent::Stopping { key: self.key });
        sleep(Duration::from_millis(random(HOOK_MILLIS))).await;
        saw(TrafficEvent::Stopped { key: self.key });
        Ok(())
    }

    async fn numbered(&mut self, message: Numbered) {
        self.receive(&message).await;
    }

    async fn echo(&mut self, Echo(message): Echo) -> String {
        self.receive(&message).await;
        message.padding
    }
}

impl Receiver {
    async fn receive(&self, message: &Numbered) {
        let is_large = !message.padding.is_empty();
        saw(TrafficEvent::Receives { id: message.id, by: message.by, key: self.key, is_large });
        // The backlog drains quickly after the faults, which keeps the run short.
        if !stage::is_calm() {
            sleep(message.takes + stage::take_delay(self.key)).await;
        }
    }
}

/// Returns the global name of a named receiver.
pub(in crate::convention) fn name_of(key: u64) -> String {
    format!("sim.receiver/{key}")
}

/// Creates an anonymous receiver in this process.
pub(in crate::convention) async fn create(system: System, key: u64) {
    // The process may be stopping.
    drop(system.create::<Receiver>(key.to_string()).await);
}
