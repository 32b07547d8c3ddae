//! Durable actors that pass packages along arbitrary routes, and actors that say goodbye to each other while they delete themselves.

use super::{
    actors::key_of,
    stage::{self, StageEvent},
};
use odeon::prelude::*;

/// The key of the relay that fails to start until the faults have ended, so that its senders keep their packages until then.
pub(super) const SINK: u64 = 800;

/// Something that the check learns about.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum RelayEvent {
    /// A relay has acknowledged the packages with these ids.
    Accepted(Vec<u64>),
    /// A package has reached the end of its route or was returned, which may not be committed yet.
    Finished(u64),
    /// The relay with this key has replied to [`Read`].
    Read(u64, Vec<u64>),
}

#[message]
#[derive(Clone)]
pub(super) struct Package {
    pub(super) id: u64,
    /// The keys of the remaining relays, the next one last.
    pub(super) route: Vec<String>,
    pub(super) padding: Vec<u8>,
}

#[message]
pub(super) struct Dispatch(Vec<Package>);

/// Makes a relay deliver to the one with this key, and delete itself.
#[message]
pub(super) struct Depart(pub(super) u64);

#[message]
pub(super) struct Goodbye;

#[message(name = "sim.ReadRelay", reply = Vec<u64>)]
pub(super) struct Read;

pub(super) async fn dispatch(system: System, key: u64, packages: Vec<Package>) {
    let ids = packages.iter().map(|package| package.id).collect();
    if system.named::<Relay>(key.to_string()).ask(Dispatch(packages)).await.is_ok() {
        stage::saw(StageEvent::Relay(RelayEvent::Accepted(ids)));
    }
}

pub(super) async fn read(system: System, key: u64) {
    if let Ok(finished) = system.named::<Relay>(key.to_string()).ask(Read).await {
        stage::saw(StageEvent::Relay(RelayEvent::Read(key, finished)));
    }
}

#[data]
#[derive(Default)]
pub(super) struct Relay {
    finished: Vec<u64>,
}

fn finish(relay: &mut Relay, id: u64) {
    relay.finished.push(id);
    stage::saw(StageEvent::Relay(RelayEvent::Finished(id)));
}

fn pass_on(relay: &mut Relay, mut package: Package, ctx: &mut Context<Relay>) {
    match package.route.pop() {
        Some(next) => ctx.deliver(&ctx.named::<Relay>(next), package),
        None => finish(relay, package.id),
    }
}

#[actor("sim.relay", durable = "always")]
impl Relay {
    fn started(&mut self, ctx: &mut Context<Self>) -> odeon::Result {
        let is_closed = key_of(ctx.global_name().unwrap_or_default()) == SINK && !stage::is_calm();
        if is_closed { Err(Error::other("the sink is closed")) } else { Ok(()) }
    }

    fn dispatch(&mut self, Dispatch(packages): Dispatch, ctx: &mut Context<Self>) {
        packages.into_iter().for_each(|package| pass_on(self, package, ctx));
    }

    fn package(&mut self, package: Package, ctx: &mut Context<Self>) {
        pass_on(self, package, ctx);
    }

    fn returned(&mut self, mut back: Returned) {
        back.take::<Package>().into_iter().for_each(|package| finish(self, package.id));
    }

    fn depart(&mut self, Depart(next): Depart, ctx: &mut Context<Self>) {
        ctx.deliver(&ctx.named::<Self>(next.to_string()), Goodbye);
        ctx.delete();
    }

    fn goodbye(&mut self, _: Goodbye) {}

    fn read(&self, _: Read) -> Vec<u64> {
        self.finished.clone()
    }
}
