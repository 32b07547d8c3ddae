//! Handlers that ask each other at the same time.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use odeon::{Error, Reply, prelude::*};
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::time::sleep;

/// The handlers that have begun, for each test.
static BEGUN: [AtomicUsize; 5] = [const { AtomicUsize::new(0) }; 5];
const MINUTE: u64 = 60_000;

/// Waits until `of` handlers of its test have begun, and then asks. The reply is the kind and the text of the error.
#[message(reply = Option<String>)]
struct Meet {
    test: usize,
    of: usize,
    to: ActorRef<Peer>,
    ping: Ping,
    timeout_ms: u64,
}

#[message]
#[derive(Default)]
struct Ping {
    onward: Option<ActorRef<Peer>>,
    deferred_ms: u64,
}

#[message(reply = usize)]
struct Pings;

#[derive(Default)]
struct Peer(usize);

#[actor("test.meeting")]
impl Peer {
    async fn meet(&mut self, Meet { test, of, to, ping, timeout_ms }: Meet) -> Option<String> {
        BEGUN[test].fetch_add(1, Ordering::SeqCst);
        crate::common::eventually("the other handlers", async move || BEGUN[test].load(Ordering::SeqCst) >= of).await;
        let error = to.ask(ping).timeout(Duration::from_millis(timeout_ms)).await.err()?;
        Some(format!("{} {}", error.kind(), error.text()))
    }

    async fn ping(&mut self, Ping { onward, deferred_ms }: Ping, ctx: &mut Context<Self>) -> Result<Reply<()>, Error> {
        self.0 += 1;
        if let Some(onward) = onward {
            onward.ask(Ping::default()).timeout(Duration::from_millis(MINUTE)).await?;
        }
        let (reply, later) = ctx.reply_later();
        ctx.spawn(async move {
            sleep(Duration::from_millis(deferred_ms)).await;
            reply.send(());
        });
        Ok(later)
    }

    fn pings(&self, _: Pings) -> usize {
        self.0
    }
}

fn peer(system: &System, index: usize) -> ActorRef<Peer> {
    system.named(index.to_string())
}

/// Lets the peers from 0 on each make one ask, given as its receiver, message and timeout. Returns the errors.
async fn meet(system: &System, test: usize, asks: Vec<(usize, Ping, u64)>) -> Vec<String> {
    let of = asks.len();
    let mut all = tokio::task::JoinSet::new();
    for (from, (to, ping, timeout_ms)) in asks.into_iter().enumerate() {
        let meet = Meet { test, of, to: peer(system, to), ping, timeout_ms };
        all.spawn(peer(system, from).ask(meet).timeout(Duration::from_millis(2 * MINUTE)));
    }
    all.join_all().await.into_iter().filter_map(Result::unwrap).collect()
}

#[tokio::test]
async fn one_ask_of_a_ring_is_refused_and_the_others_finish() {
    for (test, size) in [(0, 2), (1, 5)] {
        let system = System::local();
        let errors = meet(&system, test, (1..=size).map(|next| (next % size, Ping::default(), MINUTE)).collect()).await;
        assert!(
            matches!(&errors[..], [error] if error.starts_with("cycle") && error.matches('→').count() == size),
            "{errors:?}"
        );
        let mut handled = 0;
        for index in 0..size {
            handled += peer(&system, index).ask(Pings).await.unwrap();
        }
        assert_eq!(handled, size - 1, "the refused ask is never handled");
    }
}

#[tokio::test]
async fn a_cycle_is_found_through_a_handler_that_asks_onward() {
    let system = System::local();
    let through = Ping { onward: Some(peer(&system, 1)), deferred_ms: 0 };
    let errors = meet(&system, 2, vec![(2, through, MINUTE), (0, Ping::default(), MINUTE)]).await;
    assert!(matches!(&errors[..], [error] if error.contains("cycle") && error.contains("meeting/2")), "{errors:?}");
}

#[tokio::test]
async fn the_ask_that_would_time_out_first_is_the_one_that_is_refused() {
    let system = System::local();
    let errors = meet(&system, 3, vec![(1, Ping::default(), MINUTE / 2), (0, Ping::default(), MINUTE)]).await;
    assert_eq!(errors, ["cycle test.meeting/1 → test.meeting/0 → test.meeting/1"]);
}

#[tokio::test]
async fn a_deferred_reply_is_no_deadlock_and_a_slow_ask_still_times_out() {
    let system = System::local();
    let ask = |from, to, deferred_ms, timeout_ms| {
        let meet = Meet { test: 4, of: 1, to: peer(&system, to), ping: Ping { onward: None, deferred_ms }, timeout_ms };
        peer(&system, from).ask(meet).timeout(Duration::from_millis(MINUTE))
    };
    let first = tokio::spawn(ask(0, 1, 2000, MINUTE));
    crate::common::eventually("the deferral", async || peer(&system, 1).ask(Pings).await.unwrap() == 1).await;
    assert_eq!((ask(1, 0, 0, MINUTE / 2).await.unwrap(), first.await.unwrap().unwrap()), (None, None));
    assert!(ask(0, 1, MINUTE, 700).await.unwrap().unwrap().starts_with("deadline"));
}
