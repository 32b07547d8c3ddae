//! Two workers in one process. Each has its own runtime, and the test agent connects them.

use super::{
    actors::{Breeder, Gated, Holder, Recorder, Teller},
    agent::{Agent, until},
};
use odeon::{System, prelude::*};

pub(super) const LONG: Duration = Duration::from_secs(30);

pub(super) struct Pair {
    pub(super) agent: Agent,
    pub(super) one: System,
    pub(super) two: System,
}

pub(super) async fn pair() -> Pair {
    let agent = Agent::new();
    let mut systems = Vec::new();
    for _ in 0..2 {
        let worker = odeon::worker![Recorder, Gated, Teller, Breeder, Holder];
        systems.push(worker.attach(agent.socket()).await.unwrap());
    }
    let two = systems.pop().unwrap();
    Pair { agent, one: systems.pop().unwrap(), two }
}

impl Pair {
    /// Returns the first worker's reference to a new anonymous recorder in the second worker.
    pub(super) async fn recorder(&self) -> ActorRef<Recorder> {
        let there = self.two.create::<Recorder>(()).await.unwrap();
        self.one.reference(there.address())
    }

    pub(super) async fn teller(&self, test: &str) -> ActorRef<Teller> {
        self.one.create::<Teller>(test.to_owned()).await.unwrap()
    }

    pub(super) async fn settled(&self) {
        until("all is settled and forgotten", || self.one.stats().flows == 0 && self.two.stats().flows == 0).await;
    }
}
