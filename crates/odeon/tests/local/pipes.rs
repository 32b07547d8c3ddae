//! Piped futures and typed deferred replies.

use odeon::{Reply, prelude::*, testing::TestSystem};
use std::sync::Arc;
use tokio::sync::Notify;

#[message(reply = u64)]
struct Get;
#[message]
struct Release;
#[message]
struct Loaded(ReplyTo<u64>, u64);

#[derive(Default)]
struct Cache {
    value: Option<u64>,
    released: Arc<Notify>,
}

#[actor("test.cache")]
impl Cache {
    fn get(&mut self, _: Get, ctx: &mut Context<Self>) -> Reply<u64> {
        if let Some(value) = self.value {
            return Reply::now(value);
        }
        let (reply, later) = ctx.reply_later();
        let released = self.released.clone();
        ctx.pipe(async move {
            released.notified().await;
            Loaded(reply, 21)
        });
        later
    }

    fn release(&self, _: Release) {
        self.released.notify_one();
    }

    fn loaded(&mut self, Loaded(reply, value): Loaded) {
        reply.send(*self.value.insert(value));
    }
}

#[tokio::test]
async fn a_pipe_answers_a_request_and_updates_the_state_while_other_messages_are_handled() {
    let system = TestSystem::new();
    let cache = system.named::<Cache>("a");
    let (slow, ()) = tokio::try_join!(cache.ask(Get), cache.ask(Release)).unwrap();
    assert_eq!((slow, cache.ask(Get).await.unwrap()), (21, 21));
}

#[tokio::test]
async fn a_stop_drops_the_pipe_and_fails_its_request() {
    let system = TestSystem::new();
    let cache = system.create::<Cache>(()).await.unwrap();
    let (reply, ()) = tokio::join!(biased; cache.ask(Get), async { cache.stop() });
    assert!(reply.is_err_and(|error| error.may_have_run() && error.kind() != "deadline"));
}
