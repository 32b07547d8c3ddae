//! `probe.sleeper.crowd`: creates many sleepers and wakes random ones, for the measurements of archived actors.

use super::{Bump, Peek, Sleeper};
use odeon::prelude::*;
use std::time::Instant;
use tokio::task::JoinSet;

/// The number of sleepers that are being created at once.
const AT_ONCE: u64 = 1000;
const TIMEOUT: Duration = Duration::from_secs(30);

/// Bumps each sleeper from `from` up to, but excluding, `until`. Fails unless each of them is new. The reply is the rate per second.
#[message(reply = f64)]
#[derive(Debug)]
pub struct Populate {
    /// The first key.
    pub from: u64,
    /// The key after the last one.
    pub until: u64,
}

/// Reads `count` sleepers with scattered keys below `until`, one at a time. Fails unless each of them was bumped once.
#[message(reply = WakeTimes)]
#[derive(Debug)]
pub struct WakeRandom {
    /// The key after the last one.
    pub until: u64,
    /// The number of sleepers. It must be at least 1.
    pub count: u64,
}

/// The latency of the reads of [`WakeRandom`].
#[data]
#[derive(Debug)]
pub struct WakeTimes {
    /// The median, in milliseconds.
    pub p50_ms: f64,
    /// The 99th percentile, in milliseconds.
    pub p99_ms: f64,
}

/// The actor.
#[derive(Debug, Default)]
pub struct SleeperCrowd;

#[actor("probe.sleeper.crowd")]
impl SleeperCrowd {
    async fn populate(&mut self, keys: Populate, ctx: &mut Context<Self>) -> odeon::Result<f64> {
        let began = Instant::now();
        let mut tasks = JoinSet::new();
        for first in (keys.from..keys.until).take(AT_ONCE as usize) {
            let system = ctx.system();
            tasks.spawn(async move {
                for key in (first..keys.until).step_by(AT_ONCE as usize) {
                    let instance = system.named::<Sleeper>(key.to_string()).ask(Bump).timeout(TIMEOUT).await?;
                    expect_one(key, instance.count)?;
                }
                Ok::<_, Error>(())
            });
        }
        while let Some(outcome) = tasks.join_next().await {
            outcome.map_err(Error::other)??;
        }
        Ok(keys.until.saturating_sub(keys.from) as f64 / began.elapsed().as_secs_f64())
    }

    async fn wake_random(&mut self, wake: WakeRandom, ctx: &mut Context<Self>) -> odeon::Result<WakeTimes> {
        let mut times = Vec::new();
        for number in 1..=wake.count.max(1) {
            let key = number.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(32) % wake.until.max(1);
            let began = Instant::now();
            let instance = ctx.named::<Sleeper>(key.to_string()).ask(Peek).timeout(TIMEOUT).await?;
            times.push(began.elapsed().as_secs_f64() * 1e3);
            expect_one(key, instance.count)?;
        }
        times.sort_by(f64::total_cmp);
        Ok(WakeTimes { p50_ms: times[times.len() / 2], p99_ms: times[times.len() * 99 / 100] })
    }
}

fn expect_one(key: u64, count: u64) -> odeon::Result {
    if count == 1 { Ok(()) } else { Err(Error::other(format!("the sleeper {key} has the count {count} instead of 1"))) }
}
