//! Counters that survive the loss of their host. One saves within a second, and the other saves before it replies.

use crate::Add;
use odeon::prelude::*;

/// Adds to a counter, and replies with its new value.
#[message(reply = i64)]
#[derive(Clone, Debug)]
pub struct Raise {
    /// How much.
    #[serde(default)]
    pub by: i64,
}

/// Waits for two seconds, adds 500, and makes the state too large to be saved.
#[message(reply = i64)]
#[derive(Clone, Debug)]
struct Overfill;

/// Blocks its thread for two seconds.
#[message]
struct Stall;

/// The state of a counter.
#[data]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kept {
    /// Its value.
    pub value: i64,
    /// The number of instances so far, including this one.
    pub starts: u64,
    /// The epoch of this instance.
    pub epoch: u64,
    /// Its host.
    pub host: String,
}

/// Asks for the counter's state.
#[message(reply = Kept)]
#[derive(Clone, Debug)]
pub struct Look;

/// The persisted state of both counters.
#[data]
#[derive(Clone, Debug, Default)]
pub struct Savings {
    value: i64,
    starts: u64,
    /// Padding that sets the size of the state.
    filling: Vec<u8>,
}

/// Grows a counter's state.
#[message(reply = i64)]
#[derive(Clone, Debug)]
pub struct Fill {
    /// The number of bytes to add.
    pub bytes: u32,
    /// How much the same handler adds to the value.
    #[serde(default)]
    pub by: i64,
}

/// A counter that is saved within a second.
#[derive(Debug, Default)]
pub struct Saved {
    savings: Savings,
}

/// A counter that is saved before it answers.
#[derive(Debug, Default)]
pub struct Careful {
    savings: Savings,
}

macro_rules! counter {
    ($counter:ident, $($attribute:tt)*) => {
        #[actor($($attribute)*)]
        impl $counter {
            fn started(&mut self) {
                self.savings.starts += 1;
            }

            fn add(&mut self, add: Add) {
                self.savings.value += add.by;
            }

            fn raise(&mut self, raise: Raise) -> i64 {
                self.savings.value += raise.by;
                self.savings.value
            }

            fn fill(&mut self, fill: Fill) -> i64 {
                self.savings.filling = vec![1; fill.bytes as usize];
                self.savings.value += fill.by;
                self.savings.value
            }

            async fn overfill(&mut self, _: Overfill) -> i64 {
                tokio::time::sleep(std::time::Duration::from_secs(2)).await;
                self.fill(Fill { bytes: 1_100_000, by: 500 })
            }

            fn stall(&mut self, _: Stall) {
                std::thread::park_timeout(std::time::Duration::from_secs(2));
            }

            fn look(&self, _: Look, ctx: &mut Context<Self>) -> Kept {
                let Savings { value, starts, .. } = self.savings;
                Kept { value, starts, epoch: ctx.epoch(), host: ctx.host().to_owned() }
            }
        }
    };
}

counter!(Saved, "probe.saved", durable, within = "1s", state = savings, idle = "10s");
counter!(Careful, "probe.careful", durable, state = savings, idle = "10s");
