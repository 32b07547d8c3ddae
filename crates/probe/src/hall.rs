//! `probe.hall`: one actor with any number of reminders, tasks and deliveries. It counts how many of them have finished.
//!
//! `python/bench/growth_actors.py` has the same actor in Python.

use odeon::{Task, prelude::*};
use std::time::UNIX_EPOCH;

/// The kinds of work.
#[data]
#[derive(Clone, Copy, Debug)]
#[serde(rename_all = "lowercase")]
pub enum Work {
    /// Reminders.
    Reminders,
    /// Tasks.
    Tasks,
    /// Deliveries to the hall itself.
    Deliveries,
}

/// Adds work with the numbers from `first` on.
#[message(reply = u64)]
#[derive(Clone, Debug)]
pub struct Begin {
    /// Its kind.
    pub work: Work,
    /// The first number.
    pub first: u64,
    /// How many.
    pub count: u64,
    /// When the reminders fire and the tasks end, in seconds since 1970. With 0, they do so at once.
    pub at: u64,
}

/// The input of a task.
#[message]
#[derive(Clone, Debug)]
pub struct Print {
    number: u64,
    at: u64,
}

/// One piece of work has finished.
#[message]
#[derive(Clone, Debug)]
pub struct Finished(u64);

/// Counts a payment, and replies with their number.
#[message(reply = u64)]
#[derive(Clone, Debug)]
pub struct Pay;

/// Asks for the hall's counts.
#[message(reply = Hall)]
#[derive(Clone, Debug)]
pub struct Counts;

/// The actor.
#[data]
#[derive(Clone, Debug, Default)]
pub struct Hall {
    finished: u64,
    /// The sum of the finished numbers, which shows a repeat that replaces a loss.
    sum: u64,
    payments: u64,
}

#[actor("probe.hall", durable)]
impl Hall {
    fn begin(&mut self, Begin { work, first, count, at }: Begin, ctx: &mut Context<Self>) -> u64 {
        let due = if at == 0 { ctx.now() } else { UNIX_EPOCH + Duration::from_secs(at) };
        let me = ctx.me();
        for number in first..first.saturating_add(count) {
            match work {
                Work::Reminders => ctx.remind_at(format!("seat {number}"), due, Finished(number)),
                Work::Tasks => _ = ctx.run_task(format!("seat {number}"), Print { number, at }),
                Work::Deliveries => ctx.deliver(&me, Finished(number)),
            }
        }
        self.finished
    }

    #[task(timeout = "1h")]
    async fn print(Print { number, at }: Print, task: Task) -> odeon::Result<Finished> {
        if let Some(left) = Duration::from_secs(at).checked_sub(UNIX_EPOCH.elapsed().unwrap_or_default()) {
            task.sleep(left).await;
        }
        Ok(Finished(number))
    }

    fn finished(&mut self, Finished(number): Finished) {
        self.finished += 1;
        self.sum += number;
    }

    fn pay(&mut self, _: Pay) -> u64 {
        self.payments += 1;
        self.payments
    }

    fn counts(&self, _: Counts) -> Self {
        self.clone()
    }
}

/// Returns the worker `probe hall`.
pub fn worker() -> odeon::Worker {
    odeon::worker![Hall]
}
