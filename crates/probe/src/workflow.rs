//! Actors that use deliveries and reminders, and count their effects.

use crate::Careful;
use odeon::prelude::*;
use std::time::{SystemTime, UNIX_EPOCH};

/// Returns the worker `probe workflows VERSION`. The version `changed` has only `probe.payee`, which cannot read the deposits of a payer.
pub fn worker(version: &str) -> odeon::Worker {
    if version == "changed" { odeon::worker![changed::Payee] } else { odeon::worker![Payer, Alarm, Careful] }
}

/// Moves an amount to another actor.
#[message]
#[derive(Debug)]
pub struct Transfer {
    to: String,
    amount: i64,
}

#[message]
struct Deposit {
    amount: i64,
}

/// Asks for a payer's totals.
#[message(reply = Payer)]
#[derive(Debug)]
pub struct Totals;

/// An account that may be overdrawn.
#[data]
#[derive(Clone, Debug, Default)]
pub struct Payer {
    balance: i64,
    sent: u64,
    received: u64,
    returned: u64,
}

#[actor("probe.payer", durable, transactional, idle = "5s")]
impl Payer {
    /// `to` is a global name.
    fn transfer(&mut self, Transfer { to, amount }: Transfer, ctx: &mut Context<Self>) {
        self.balance -= amount;
        self.sent += 1;
        ctx.deliver(&ctx.system().reference::<Self>(odeon::Address::named(to, true)), Deposit { amount });
    }

    fn deposit(&mut self, deposit: Deposit) {
        self.balance += deposit.amount;
        self.received += 1;
    }

    fn returned(&mut self, mut back: Returned) {
        self.balance += back.take::<Deposit>().map_or(0, |deposit| deposit.amount);
        self.returned += 1;
    }

    fn totals(&self, _: Totals) -> Self {
        self.clone()
    }
}

mod changed {
    use odeon::prelude::*;

    #[message]
    pub(super) struct Deposit {
        amount: String,
    }

    #[data]
    #[derive(Default)]
    pub(super) struct Payee {
        last: String,
    }

    #[actor("probe.payee", durable)]
    impl Payee {
        fn deposit(&mut self, deposit: Deposit) {
            self.last = deposit.amount;
        }
    }
}

/// Sets an alarm's reminder.
#[message]
#[derive(Debug)]
pub struct SetAlarm {
    /// In milliseconds since 1970.
    at: u64,
    #[serde(default)]
    panics: bool,
}

#[message]
struct Ring(SetAlarm);

/// Asks how often and how late an alarm has rung.
#[message(reply = Alarm)]
#[derive(Debug)]
pub struct Rings;

/// It is dormant while it waits for its reminder.
#[data]
#[derive(Clone, Debug, Default)]
pub struct Alarm {
    rings: u64,
    late_ms: u64,
}

#[actor("probe.alarm", durable, idle = "1s")]
impl Alarm {
    fn set_alarm(&mut self, set: SetAlarm, ctx: &mut Context<Self>) {
        ctx.remind_at("ring", time(set.at), Ring(set));
    }

    fn ring(&mut self, Ring(set): Ring, ctx: &mut Context<Self>) {
        self.rings += 1;
        assert!(!set.panics, "this alarm always panics");
        self.late_ms = ctx.now().duration_since(time(set.at)).map_or(u64::MAX, |late| late.as_millis() as u64);
    }

    fn rings(&self, _: Rings) -> Self {
        self.clone()
    }
}

fn time(millis: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(millis)
}
