//! `odeon::testing`.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use odeon::{prelude::*, testing::TestSystem};

#[message]
struct Start(Recipient<Tick>);
#[message]
#[derive(Clone)]
struct Beat;
#[message]
struct Tick(u64);
#[message(reply = u64)]
struct Count;
#[message(reply = u64)]
struct CountOf(String);

#[data]
#[derive(Default)]
struct Metronome {
    beats: u64,
    #[data(skip)]
    listener: Option<Recipient<Tick>>,
}

#[actor("kit.metronome", durable, within = "90s")]
impl Metronome {
    fn begin(&mut self, start: Start, ctx: &mut Context<Self>) {
        self.listener = Some(start.0);
        ctx.every(Duration::from_secs(60), Beat);
    }

    async fn beat(&mut self, _: Beat) -> odeon::Result {
        self.beats += 1;
        Ok(self.listener.as_ref().unwrap().tell(Tick(self.beats)).await?)
    }

    fn count(&self, _: Count) -> u64 {
        self.beats
    }
}

#[derive(Default)]
struct Asker;

#[actor("kit.asker")]
impl Asker {
    async fn count_of(&mut self, of: CountOf, ctx: &mut Context<Self>) -> odeon::Result<u64> {
        ctx.named::<Metronome>(of.0).ask(Count).await
    }
}

#[derive(Default)]
struct FakeMetronome;

#[actor("kit.fake")]
impl FakeMetronome {
    fn count(&self, _: Count) -> u64 {
        99
    }
}

#[tokio::test]
async fn timers_follow_the_paused_clock_and_a_crash_loses_unsaved_changes() {
    let system = TestSystem::new();
    let metronome = system.named::<Metronome>("a");
    let probe = system.probe::<Tick>().await;
    metronome.ask(Start(probe.recipient())).await.unwrap();
    system.advance(Duration::from_secs(59)).await;
    probe.expect_none().await;
    system.advance(Duration::from_secs(61)).await;
    assert_eq!([probe.expect().await.0, probe.expect().await.0], [1, 2]);
    system.crash(&metronome).await;
    assert_eq!(metronome.ask(Count).await.unwrap(), 1, "the last save was after 90 s");
}

#[tokio::test]
async fn a_named_probe_replies_as_it_was_told() {
    let system = TestSystem::new();
    let probe = system.probe_named::<Metronome, Count>("a").await;
    let asker = system.named::<Asker>("a");
    probe.will_reply(Ok(7)).await;
    assert_eq!(asker.ask(CountOf("a".into())).await.unwrap(), 7);
    assert!(asker.ask(CountOf("a".into())).await.unwrap_err().to_string().contains("will_reply"));
}

#[tokio::test]
async fn a_fake_stands_in_for_every_actor_of_a_type() {
    let system = TestSystem::new();
    system.fake::<Metronome, FakeMetronome>();
    assert_eq!(system.named::<Asker>("a").ask(CountOf("any".into())).await.unwrap(), 99);
}

#[tokio::test]
#[should_panic = "has not received"]
async fn a_probe_without_a_message_fails_the_test() {
    let system = TestSystem::new();
    system.probe::<Tick>().await.expect().await;
}
