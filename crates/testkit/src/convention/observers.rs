//! The simulated actors of live messaging: mortals that exit after a while, and observers that watch one actor and use one topic.

use super::stage::{self, StageEvent};
use odeon::{Address, ExitCause, Missed, Terminated, prelude::*};

const TOPIC: &str = "news";

/// Something that a mortal or an observer did. An observer is identified by its number.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum LiveEvent {
    Born(Address),
    /// The mortal has handled its last message.
    Dies(Address),
    Watches {
        observer: u64,
        target: Address,
    },
    Terminated {
        observer: u64,
        target: Address,
        is_host_lost: bool,
        is_failure: bool,
    },
    Subscribed {
        observer: u64,
    },
    Published {
        publisher: u64,
        number: u64,
    },
    Received {
        observer: u64,
        publisher: u64,
        number: u64,
    },
    Missed {
        observer: u64,
        count: u64,
    },
}

fn saw(event: LiveEvent) {
    stage::saw(StageEvent::Live(event));
}

#[message]
struct Die;

#[derive(Debug)]
struct Mortal;

#[actor("sim.mortal")]
impl Mortal {
    fn start(lifetime: Duration, ctx: &mut Context<Self>) -> odeon::Result<Self> {
        ctx.after(lifetime, Die);
        saw(LiveEvent::Born(ctx.me().address()));
        Ok(Self)
    }

    fn die(&mut self, _: Die, ctx: &mut Context<Self>) {
        saw(LiveEvent::Dies(ctx.me().address()));
        ctx.stop();
    }
}

#[message]
struct News {
    publisher: u64,
    number: u64,
}

#[message]
struct Publish;

#[derive(Debug)]
struct Observer {
    number: u64,
    published: u64,
}

#[actor("sim.observer")]
impl Observer {
    async fn start((target, uses_topic): (Address, bool), ctx: &mut Context<Self>) -> odeon::Result<Self> {
        let observer = stage::number();
        saw(LiveEvent::Watches { observer, target: target.clone() });
        ctx.watch(target);
        if uses_topic && ctx.subscribe(&ctx.topic::<News>(TOPIC)).await.is_ok() {
            saw(LiveEvent::Subscribed { observer });
            ctx.every(Duration::from_millis(400), Publish);
        }
        Ok(Self { number: observer, published: 0 })
    }

    fn terminated(&mut self, Terminated { actor, cause, .. }: Terminated) {
        let is_host_lost = cause == ExitCause::HostLost;
        let is_failure = matches!(cause, ExitCause::WatchFailed(_));
        saw(LiveEvent::Terminated { observer: self.number, target: actor, is_host_lost, is_failure });
    }

    fn publish(&mut self, _: Publish, ctx: &mut Context<Self>) {
        let publisher = self.number;
        let number = self.published;
        if ctx.topic(TOPIC).publish(News { publisher, number }).is_ok() {
            self.published += 1;
            saw(LiveEvent::Published { publisher, number });
        }
    }

    fn news(&mut self, News { publisher, number }: News) {
        saw(LiveEvent::Received { observer: self.number, publisher, number });
    }

    fn missed(&mut self, missed: Missed) {
        saw(LiveEvent::Missed { observer: self.number, count: missed.count });
    }
}

pub(super) async fn create_mortal(system: System, lifetime: Duration) {
    // The process may be stopping.
    drop(system.create::<Mortal>(lifetime).await);
}

pub(super) async fn create_observer(system: System, target: Address, uses_topic: bool) {
    drop(system.create::<Observer>((target, uses_topic)).await);
}
