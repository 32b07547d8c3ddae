//! The rows for `start` and `started`, which run before an actor can have deferred a reply of its own.

use super::{
    Ending, LONG, acknowledged,
    ledger::{Adopt, Peer, WaitAt},
};
use odeon::{prelude::*, testing::TestSystem};
use std::sync::Mutex;

/// The reply that the next `started` sends, and how that hook ends.
static PLAN: Mutex<Option<(ReplyTo<u64>, Ending)>> = Mutex::new(None);

#[message(reply = u64)]
struct Add(u64);

#[data]
#[derive(Default)]
struct Counter(u64);

#[actor("endings.counter", durable = "always")]
impl Counter {
    async fn started(&mut self, ctx: &mut Context<Self>) -> odeon::Result {
        let Some((reply, ending)) = PLAN.lock().unwrap().take() else { return Ok(()) };
        self.0 += 1;
        reply.send(self.0);
        match ending {
            Ending::Reply => Ok(()),
            Ending::Error => Err(Error::other("a planned error")),
            Ending::Panic => panic!("a planned panic"),
            Ending::Kill | Ending::LostSave => {
                ctx.me().kill();
                std::future::pending().await
            }
        }
    }

    fn add(&mut self, Add(by): Add) -> u64 {
        self.0 += by;
        self.0
    }
}

#[tokio::test]
async fn a_reply_that_started_sends_waits_for_its_changes() {
    for ending in [Ending::Reply, Ending::Error, Ending::Panic, Ending::Kill] {
        let system = TestSystem::new();
        let probe = system.probe::<Adopt>().await;
        let counter = system.named::<Counter>("a");
        let asked = tokio::spawn(system.named::<Peer>("a").ask(WaitAt(probe.recipient())).timeout(LONG));
        tokio::task::yield_now().await;
        let Adopt(reply) = probe.expect().await;
        *PLAN.lock().unwrap() = Some((reply, ending));
        drop(counter.ask(Add(0)).await);
        let count = acknowledged(asked).await;
        assert_eq!(count, (ending == Ending::Reply).then_some(1), "{ending:?}");
        system.crash(&counter).await;
        system.advance(Duration::from_secs(60)).await;
        assert_eq!(counter.ask(Add(0)).await.unwrap(), count.unwrap_or(0), "{ending:?}");
    }
}

#[data]
struct Eager(u64);

#[actor("endings.eager", durable = "always")]
impl Eager {
    async fn start(_: String, ctx: &mut Context<Self>) -> odeon::Result<Self> {
        let actor = Self(0);
        ctx.save(&actor).await?;
        Ok(actor)
    }

    fn add(&mut self, Add(by): Add) -> u64 {
        self.0 += by;
        self.0
    }
}

#[tokio::test]
async fn a_save_in_start_does_not_replace_the_stored_state() {
    let system = TestSystem::new();
    let eager = system.named::<Eager>("a");
    eager.ask(Add(500)).await.unwrap();
    system.crash(&eager).await;
    assert_eq!(eager.ask(Add(0)).await.unwrap(), 500);
}
