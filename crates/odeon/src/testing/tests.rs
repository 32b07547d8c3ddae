//! Tests that need both the clock of a test system and the internals of the runtime.

use super::TestSystem;
use crate::{Context, actor, data, message};
use odeon_protocol::limits::WORK_STUCK;
use std::time::Duration;

#[message]
struct Work(bool);

#[data]
#[derive(Default)]
struct Relay {}

#[actor("test.relay", durable = "always")]
impl Relay {
    fn work(&mut self, Work(panics): Work, ctx: &mut Context<Self>) {
        assert!(!panics, "this delivery always panics");
        ctx.deliver(&ctx.named::<Self>("receiver"), Work(true));
    }
}

#[tokio::test]
async fn a_failing_delivery_is_reported_during_its_backoff() {
    let system = TestSystem::new();
    let delayed = || Vec::from_iter(system.inner.activity.report(Vec::new(), |_| true).delayed);
    system.named::<Relay>("sender").ask(Work(false)).await.unwrap();
    // The attempts around this time are at about 10 s and 20 s.
    let early = Duration::from_secs(11);
    system.advance(early).await;
    assert!(delayed().is_empty());
    system.advance(WORK_STUCK - early).await;
    assert_eq!(delayed(), ["test.relay/sender"]);
}
