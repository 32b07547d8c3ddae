//! Actors for the `durable.*` benchmarks: two durable counters, and a driver that asks them from another host.

use super::Measured;
use odeon::prelude::*;
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

/// The number of asks in flight while new actors are started.
const IN_FLIGHT: usize = 500;
/// The timeout of those asks. It is long because each of them may wait for all the others.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of actors that one [`StartNew`] starts, so that long runs do not fill the name directory.
const NEW_MAX: u64 = 100_000;
/// The maximum number of actors that one [`Wake`] reactivates.
const WAKES_MAX: usize = 200;
/// The number of actors that are prepared together. They last for all runs, so the driver waits for their deactivation only once.
const PREPARED: u64 = 1200;
/// Three times the `idle` setting of [`IdleCounter`]. The driver cannot poll instead, because a message would keep an actor active.
const DEACTIVATION_WAIT: Duration = Duration::from_millis(600);

/// Adds one to a counter.
#[message(reply = Reading)]
pub(crate) struct Increment;

/// Reads a counter without causing a save.
#[message(reply = Reading)]
pub(crate) struct Inspect;

/// The value of a counter, and the epoch of the instance that replied.
#[data]
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading {
    count: u64,
    epoch: u64,
}

/// A durable counter that stays in memory.
#[data]
#[derive(Debug, Default)]
pub(crate) struct Counter {
    count: u64,
}

#[actor("bench.counter", durable)]
impl Counter {
    fn increment(&mut self, _: Increment, ctx: &mut Context<Self>) -> Reading {
        self.count += 1;
        Reading { count: self.count, epoch: ctx.epoch() }
    }
}

/// A durable counter that is deactivated soon after its last message.
#[data]
#[derive(Debug, Default)]
pub(crate) struct IdleCounter {
    count: u64,
}

#[actor("bench.counter.idle", durable, idle = "200ms")]
impl IdleCounter {
    fn increment(&mut self, _: Increment, ctx: &mut Context<Self>) -> Reading {
        self.count += 1;
        Reading { count: self.count, epoch: ctx.epoch() }
    }

    fn inspect(&self, _: Inspect, ctx: &mut Context<Self>) -> Reading {
        Reading { count: self.count, epoch: ctx.epoch() }
    }
}

/// Increments one running counter with sequential asks for `ms` milliseconds.
#[message(reply = Measured)]
pub(crate) struct Change {
    ms: u64,
}

/// Reads deactivated counters one at a time, for at most `ms` milliseconds. Fails if an ask does not reactivate its counter.
#[message(reply = Measured)]
pub(crate) struct Wake {
    ms: u64,
}

/// Increments counters that do not exist yet for `ms` milliseconds, with many asks in flight.
#[message(reply = Measured)]
pub(crate) struct StartNew {
    ms: u64,
}

/// A counter that has been incremented once.
#[derive(Debug)]
struct Started {
    key: String,
    reading: Reading,
}

/// Runs the measurements of durable actors.
#[derive(Debug, Default)]
pub(crate) struct DurableDriver {
    /// The number of batches of counters so far. Each batch has its own keys.
    batches: u64,
    /// The deactivated counters that no run has used yet.
    deactivated: Vec<Started>,
}

#[actor("bench.driver.durable")]
impl DurableDriver {
    async fn change(&mut self, run: Change, ctx: &mut Context<Self>) -> odeon::Result<Measured> {
        let counter = ctx.named::<Counter>("changed");
        // This ask is not measured, because it may start the actor.
        let first = counter.ask(Increment).await?;
        let from = Instant::now();
        let limit = Duration::from_millis(run.ms);
        let mut times = Vec::new();
        while times.is_empty() || from.elapsed() < limit {
            let start = Instant::now();
            let reading = counter.ask(Increment).await?;
            times.push(start.elapsed());
            expect_count("changed", reading, first.count + times.len() as u64)?;
        }
        Ok(Measured::of(times, from))
    }

    async fn wake(&mut self, run: Wake, ctx: &mut Context<Self>) -> odeon::Result<Measured> {
        if self.deactivated.len() < WAKES_MAX {
            self.batches += 1;
            self.deactivated = start_batch::<IdleCounter>(ctx.system(), self.batches, PREPARED, Duration::MAX).await?;
            tokio::time::sleep(DEACTIVATION_WAIT).await;
        }
        let from = Instant::now();
        let limit = Duration::from_millis(run.ms);
        let mut times = Vec::new();
        while let Some(Started { key, reading: before }) = self.deactivated.pop() {
            let counter = ctx.named::<IdleCounter>(&key);
            let start = Instant::now();
            let after = counter.ask(Inspect).await?;
            times.push(start.elapsed());
            if after.epoch <= before.epoch {
                return Err(Error::other(format!(
                    "the counter {key} was not deactivated within {DEACTIVATION_WAIT:?}: its epoch was {} and is now {}",
                    before.epoch, after.epoch
                )));
            }
            expect_count(&key, after, before.count)?;
            if times.len() == WAKES_MAX || from.elapsed() >= limit {
                break;
            }
        }
        Ok(Measured::of(times, from))
    }

    async fn start_new(&mut self, run: StartNew, ctx: &mut Context<Self>) -> odeon::Result<Measured> {
        self.batches += 1;
        let from = Instant::now();
        let limit = Duration::from_millis(run.ms);
        // The counters keep running, because the name directory would log their exits during the next run.
        let started = start_batch::<Counter>(ctx.system(), self.batches, NEW_MAX, limit).await?;
        Ok(Measured { rate: started.len() as f64 / from.elapsed().as_secs_f64(), ..Measured::default() })
    }
}

/// Starts new counters by incrementing them, until there are `count` of them or `limit` has passed. Waits for every reply.
async fn start_batch<A: Handler<Increment>>(
    system: System,
    batch: u64,
    count: u64,
    limit: Duration,
) -> odeon::Result<Vec<Started>> {
    let from = Instant::now();
    let next = Arc::new(AtomicU64::new(0));
    let mut tasks = Vec::with_capacity(IN_FLIGHT);
    for _ in 0..IN_FLIGHT {
        let next = Arc::clone(&next);
        let next_key = move || {
            let number = next.fetch_add(1, Ordering::Relaxed);
            (number < count && from.elapsed() < limit).then(|| format!("{batch}-{number}"))
        };
        tasks.push(system.spawn(start_in_turn::<A, _>(system.clone(), next_key)));
    }
    let mut started = Vec::new();
    for task in tasks {
        started.extend(task.await.map_err(Error::other)??);
    }
    Ok(started)
}

/// Starts one counter at a time, until `next_key` returns `None`.
async fn start_in_turn<A, F>(system: System, mut next_key: F) -> odeon::Result<Vec<Started>>
where
    A: Handler<Increment>,
    F: FnMut() -> Option<String> + Send + 'static,
{
    let mut started = Vec::new();
    while let Some(key) = next_key() {
        let ask = system.named::<A>(&key).ask(Increment).timeout(START_TIMEOUT);
        let reading = ask.await?;
        expect_count(&key, reading, 1)?;
        started.push(Started { key, reading });
    }
    Ok(started)
}

/// Fails if the counter `key` does not have the expected value.
fn expect_count(key: &str, reading: Reading, expected: u64) -> odeon::Result {
    if reading.count == expected {
        Ok(())
    } else {
        Err(Error::other(format!("the counter {key} has the value {} instead of {expected}", reading.count)))
    }
}
