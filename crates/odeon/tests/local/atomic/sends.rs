//! The order, the limits and the one exception of the messages that a durable actor holds.

use odeon::{Reason, prelude::*, testing::TestSystem};
use odeon_protocol::limits::{HANDLER_SENDS_BYTES_MAX, SEND_QUEUE_ITEMS};
use tokio::{sync::Semaphore, time::timeout};

const LONG: Duration = Duration::from_secs(60);
static PAUSE: Semaphore = Semaphore::const_new(0);

#[message]
struct Number(usize);
#[message(reply = Vec<usize>)]
struct Numbers;
#[message]
struct Bulk(String);
#[message]
struct Echo(Recipient<Number>);
/// Keeps the sink busy until [`PAUSE`] has a permit.
#[message]
struct Pause;
#[message]
struct Panic;

#[derive(Default)]
struct Sink(Vec<usize>);

#[actor("sends.sink", mailbox = 4)]
impl Sink {
    fn number(&mut self, Number(number): Number) {
        self.0.push(number);
    }

    fn numbers(&self, _: Numbers) -> Vec<usize> {
        self.0.clone()
    }

    fn bulk(&self, _: Bulk) {}

    async fn pause(&self, _: Pause) {
        PAUSE.acquire().await.unwrap().forget();
    }

    fn echo(&self, Echo(to): Echo) -> odeon::Result {
        Ok(to.try_tell(Number(7))?)
    }
}

/// Sends this many numbers to the sink, half of them from a task.
#[message]
struct Count(usize);
/// Tells, asks, tells again and fails.
#[message(reply = Vec<usize>)]
struct TellAndAsk {
    fails: bool,
}
#[message(reply = usize)]
struct AwaitEcho;
#[message(reply = usize)]
struct Flood;
#[message(reply = bool)]
struct TellAndStop(ActorRef<Sink>);
/// Sends this many messages to the actor with that key.
#[message]
struct Burst(String, usize);
/// Sends this many numbers to the sink.
#[message]
struct Fill(usize);
/// Begins this many games with the actor `b`, in each of which a ball returns three times.
#[message]
struct Serve(usize);
#[message]
struct Ball {
    from: String,
    returns: u8,
}

#[data]
#[derive(Default)]
struct Source {
    received: usize,
}

#[actor("sends.source", durable, mailbox = 4)]
impl Source {
    async fn count(&mut self, Count(count): Count, ctx: &mut Context<Self>) -> odeon::Result {
        let sink = ctx.named::<Sink>("a");
        for number in 0..count / 2 {
            sink.tell(Number(number)).await?;
        }
        ctx.spawn(async move {
            for number in count / 2..count {
                sink.tell(Number(number)).await.unwrap();
            }
        });
        Ok(())
    }

    async fn tell_and_ask(&mut self, ask: TellAndAsk, ctx: &mut Context<Self>) -> odeon::Result<Vec<usize>> {
        let sink = ctx.named::<Sink>("a");
        sink.tell(Number(1)).await?;
        let seen = sink.ask(Numbers).await?;
        sink.tell(Number(2)).await?;
        if ask.fails { Err(Error::other("planned")) } else { Ok(seen) }
    }

    async fn await_echo(&mut self, _: AwaitEcho, ctx: &mut Context<Self>) -> odeon::Result<usize> {
        let (recipient, mut inbox) = ctx.system().inbox::<Number>()?;
        ctx.named::<Sink>("a").tell(Echo(recipient)).await?;
        Ok(inbox.next().await.unwrap().0)
    }

    fn flood(&mut self, _: Flood, ctx: &mut Context<Self>) -> usize {
        let sink = ctx.named::<Sink>("a");
        let refused =
            |_: &usize| sink.try_tell(Bulk("x".repeat(1 << 20))).is_err_and(|full| full.error.reason() == Reason::Full);
        (0..1000).find(refused).unwrap()
    }

    fn tell_and_stop(&mut self, TellAndStop(sink): TellAndStop) -> bool {
        let is_accepted = sink.try_tell(Number(1)).is_ok();
        sink.stop();
        is_accepted
    }

    fn burst(&mut self, Burst(to, count): Burst, ctx: &mut Context<Self>) {
        let to = ctx.named::<Self>(to);
        (0..count).for_each(|number| to.try_tell(Number(number)).unwrap());
    }

    fn fill(&mut self, Fill(count): Fill, ctx: &mut Context<Self>) {
        let sink = ctx.named::<Sink>("a");
        (0..count).for_each(|number| sink.try_tell(Number(number)).unwrap());
    }

    fn panic(&mut self, _: Panic) {
        panic!("on purpose");
    }

    fn serve(&mut self, Serve(count): Serve, ctx: &mut Context<Self>) -> odeon::Result {
        let to = ctx.named::<Self>("b");
        Ok((0..count).try_for_each(|_| to.try_tell(Ball { from: "a".into(), returns: 3 }))?)
    }

    fn ball(&mut self, Ball { from, returns }: Ball, ctx: &mut Context<Self>) -> odeon::Result {
        let Some(returns) = returns.checked_sub(1) else {
            self.received += 1;
            return Ok(());
        };
        let me = if from == "a" { "b" } else { "a" };
        Ok(ctx.named::<Self>(from).try_tell(Ball { from: me.into(), returns })?)
    }

    fn number(&mut self, _: Number) {
        self.received += 1;
    }

    fn numbers(&self, _: Numbers) -> Vec<usize> {
        vec![self.received]
    }
}

async fn until_it_has<A: Handler<Numbers>>(actor: &ActorRef<A>, expected: &[usize]) {
    let has_them = async {
        while actor.ask(Numbers).await.ok().is_none_or(|numbers| numbers != expected) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(LONG, has_them).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tells_of_a_handler_and_its_task_wait_for_room_and_keep_their_order() {
    let system = TestSystem::new();
    let count = 3 * SEND_QUEUE_ITEMS;
    system.named::<Source>("a").ask(Count(count)).await.unwrap();
    until_it_has(&system.named::<Sink>("a"), &Vec::from_iter(0..count)).await;
}

#[tokio::test]
async fn an_ask_releases_the_earlier_tells_but_not_the_later_ones() {
    let system = TestSystem::new();
    let source = system.named::<Source>("a");
    assert_eq!(source.ask(TellAndAsk { fails: false }).await.unwrap(), [1]);
    source.ask(TellAndAsk { fails: true }).await.unwrap_err();
    assert_eq!(system.named::<Sink>("a").ask(Numbers).await.unwrap(), [1, 2, 1]);
}

#[tokio::test]
async fn waiting_for_an_inbox_releases_the_tell_that_it_waits_for() {
    let system = TestSystem::new();
    assert_eq!(system.named::<Source>("a").ask(AwaitEcho).await.unwrap(), 7);
}

#[tokio::test]
async fn a_handler_that_sends_too_much_gets_an_error() {
    let system = TestSystem::new();
    let accepted = system.named::<Source>("a").ask(Flood).timeout(LONG).await.unwrap();
    assert_eq!(accepted, (HANDLER_SENDS_BYTES_MAX >> 20) - 1);
}

#[tokio::test]
async fn a_stop_follows_the_tells_and_a_stopped_receiver_refuses_at_once() {
    let system = TestSystem::new();
    let source = system.named::<Source>("a");
    let sink = system.create::<Sink>(()).await.unwrap();
    let exit = system.watch(&sink);
    assert!(source.ask(TellAndStop(sink.clone())).await.unwrap());
    exit.await;
    assert_eq!(system.stats().dead_letters, 0);
    assert!(!source.ask(TellAndStop(sink)).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn two_actors_that_fill_each_others_mailboxes_both_continue() {
    let system = TestSystem::new();
    let count = 2 * SEND_QUEUE_ITEMS;
    let actors = ["a", "b"].map(|key| system.named::<Source>(key));
    for actor in &actors {
        actor.ask(Numbers).await.unwrap();
    }
    actors[0].try_tell(Burst("b".into(), count)).unwrap();
    actors[1].tell(Burst("a".into(), count)).await.unwrap();
    for actor in &actors {
        until_it_has(actor, &[count]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_fan_out_whose_receiver_tells_back_loses_nothing() {
    let system = TestSystem::new();
    let count = 3 * SEND_QUEUE_ITEMS;
    let server = system.named::<Source>("a");
    server.ask(Serve(count)).await.unwrap();
    until_it_has(&server, &[count]).await;
    assert_eq!(system.stats().dead_letters, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_actor_that_ends_leaves_its_tells_with_a_receiver_that_is_busy() {
    for ending in ["stop", "panic", "delete"] {
        let system = TestSystem::new();
        let source = system.named::<Source>("a");
        let sink = system.named::<Sink>("a");
        sink.ask(Numbers).await.unwrap();
        sink.tell(Pause).await.unwrap();
        source.ask(Fill(3000)).await.unwrap();
        let exit = system.watch(&source);
        match ending {
            "stop" => source.stop(),
            "panic" => _ = source.ask(Panic).await.unwrap_err(),
            _ => assert!(system.delete(&source).await.unwrap()),
        }
        timeout(LONG, exit).await.unwrap();
        PAUSE.add_permits(1);
        assert!(sink.ask(Numbers).await.unwrap() == Vec::from_iter(0..3000), "{ending}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_system_that_stops_first_sends_the_tells_that_wait_for_room() {
    let folder = tempfile::tempdir().unwrap();
    let system = System::local().keep_states_in(folder.path()).unwrap();
    system.named::<Source>("b").ask(Numbers).await.unwrap();
    system.named::<Source>("a").ask(Burst("b".into(), 300)).await.unwrap();
    system.stop().await;
    let system = System::local().keep_states_in(folder.path()).unwrap();
    assert_eq!(system.named::<Source>("b").ask(Numbers).await.unwrap(), [300]);
    system.stop().await;
}
