//! Sends asks at a fixed rate, independently of the replies.

use std::{
    future::Future,
    time::{Duration, Instant},
};
use tokio::{
    task::JoinSet,
    time::{MissedTickBehavior, interval},
};

/// Due asks are sent in batches at this interval.
const BURST: Duration = Duration::from_millis(5);

/// Sends asks at a fixed rate for a fixed time, whether or not earlier ones have completed. `ask` gets each ask's number, starting at 0,
/// and `ended` gets each outcome. Returns the number of asks once all have completed.
pub(crate) async fn steadily<F>(
    (per_second, seconds): (f64, f64),
    ask: impl Fn(usize) -> F,
    mut ended: impl FnMut(F::Output),
) -> usize
where
    F: Future<Output: Send> + Send + 'static,
{
    let mut asking = JoinSet::new();
    let mut asked = 0;
    let began = Instant::now();
    let mut ticks = interval(BURST);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    while began.elapsed().as_secs_f64() < seconds {
        tokio::select! {
            _ = ticks.tick() => {
                let due = (began.elapsed().as_secs_f64() * per_second) as usize;
                for number in asked..due {
                    asking.spawn(ask(number));
                }
                asked = due;
            }
            Some(Ok(outcome)) = asking.join_next() => ended(outcome),
        }
    }
    while let Some(last) = asking.join_next().await {
        last.into_iter().for_each(&mut ended);
    }
    asked
}
