//! A thousand senders flood one sleeping actor. Asks to another actor in the same worker must not slow down.

use crate::{
    figures, full,
    harness::wait_within,
    memory::Memory,
    world::{World, counted, worker},
};
use odeon_protocol::limits::FLOW_FIRST_WINDOW;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// The memory limit of an agent, in MiB.
const AGENT_MAX: f64 = 256.0;
/// The factor by which the p99 latency of asks may increase.
const SLOWER_MAX: f64 = 2.0;
/// How often each of the two cases is measured.
const ROUNDS: usize = 3;
/// Counters are up to a second old. If they are unchanged for this long, the senders have stalled.
const STILL: Duration = Duration::from_secs(3);
/// The timeout for all senders to fill their windows.
const PATIENCE: Duration = Duration::from_secs(120);

#[test]
#[ignore = "needs root and network namespaces: tests/namespaces/run.sh"]
fn a_thousand_senders_to_a_sleeper_do_not_slow_other_asks() {
    let (senders, asks) = if full() { (1000, 5_000) } else { (1000, 1_000) };
    let world = World::start();
    let sender = world.sender();
    let receiver = world.receiver();
    let crowd = world.create(sender, "probe.crowd", None);
    let sleeper = world.create(receiver, "probe.sequence", None);
    let quick = world.create(receiver, "probe.echo", None);
    let mut memory = Memory::of([
        ("sending worker", worker(sender)),
        ("its agent", sender.pid()),
        ("receiving agent", receiver.pid()),
        ("receiving worker", worker(receiver)),
    ]);
    let time = json!({ "to": quick, "count": asks, "every_ms": 1 }).to_string();
    let timed = || quietest(|| sender.odeon(&["ask", &crowd, "Time", &time, "--timeout", "120s"]).json());
    let usual = timed();
    memory.take();
    assert_eq!(receiver.odeon(&["tell", &sleeper, "Slow", r#"{"per_second": 0.001}"#]).code, 0);
    let flood = json!({
        "to": sleeper, "senders": senders, "each": 1_000_000, "bytes": 64, "requires": format!("place == {:?}", sender.name),
    });
    let ran = sender.odeon(&["ask", &crowd, "Flood", &flood.to_string(), "--timeout", "60s"]);
    assert_eq!(ran.json(), json!(senders));
    // Each sender waits once it has used its share of the process's window. No further messages are then in flight.
    let mut last = (0, Instant::now());
    let sent = wait_within(PATIENCE, "every sender to wait", || {
        memory.take();
        let sent = counted(sender, "outstanding");
        if sent != last.0 {
            last = (sent, Instant::now());
        }
        (sent >= senders && last.1.elapsed() > STILL).then_some(sent)
    });
    assert!(sent <= senders * u64::from(FLOW_FIRST_WINDOW), "{sent}");
    let beside = timed();
    memory.take();
    let usually = number(&usual, "p99_us");
    let now = number(&beside, "p99_us");
    figures(&format!(
        "{senders} senders to a sleeper ({sent} messages sent): asks beside it p50 {:.0} → {:.0} µs, p99 {usually:.0} → {now:.0} µs, max {:.0} → {:.0} µs; {memory}",
        number(&usual, "p50_us"),
        number(&beside, "p50_us"),
        number(&usual, "max_us"),
        number(&beside, "max_us"),
    ));
    assert_eq!(beside["failed"], 0, "{beside}");
    for agent in ["its agent", "receiving agent"] {
        assert!(memory.most(agent) < AGENT_MAX, "the {agent} holds too much: {memory}");
    }
    // The short form runs beside other work, so its latency is not meaningful.
    assert!(!full() || now <= SLOWER_MAX * usually, "asks beside it are slower: {usual} → {beside}");
}

/// Returns the fastest of several rounds, because other work on this machine only adds latency.
fn quietest(round: impl Fn() -> Value) -> Value {
    let rounds = (0..ROUNDS).map(|_| round());
    rounds.min_by(|one, other| number(one, "p99_us").total_cmp(&number(other, "p99_us"))).expect("some rounds")
}

fn number(timing: &Value, what: &str) -> f64 {
    timing[what].as_f64().unwrap_or_default()
}
