//! Actors that reach the limits of deliveries, states and mailboxes. They run in a worker of their own, `probe pressure`.

use crate::workflow::{Alarm, Payer};
use odeon::{Address, prelude::*};
use std::{path::Path, time::UNIX_EPOCH};

/// Returns the worker.
pub fn worker() -> odeon::Worker {
    odeon::worker![Hub, Numbered, Single, Pool, Crew, Saver, LazySaver, Payer, Alarm]
}

/// Makes a hub deliver copies of a load.
#[message]
struct Fan {
    count: u32,
    /// The global names of the hubs that each load passes through.
    route: Vec<String>,
    #[serde(default)]
    bytes: usize,
    /// The last hub panics while this file exists. If the file contains `abort`, the hub ends its process instead.
    #[serde(default)]
    poison: String,
    /// The same for the sender's `returned` hook.
    #[serde(default)]
    hook_poison: String,
    /// Whether the sender deletes itself.
    #[serde(default)]
    leaves: bool,
}

#[message]
struct Load {
    route: Vec<String>,
    padding: String,
    poison: String,
}

/// Sets a reminder.
#[message]
struct Plan {
    /// In milliseconds since 1970.
    at: u64,
    /// How long its handler takes.
    #[serde(default)]
    millis: u64,
    /// The hub fails to start while this file exists.
    #[serde(default)]
    blocker: String,
    /// The same as for a load.
    #[serde(default)]
    poison: String,
}

/// Takes a while.
#[message]
struct Toil {
    millis: u64,
    #[serde(default)]
    poison: String,
}

/// Sets the size of the state.
#[message]
struct Pad {
    bytes: usize,
}

#[message(reply = Tallies)]
struct Tally;

#[data]
#[derive(Clone, Default)]
struct Tallies {
    arrived: u64,
    /// The `may_have_run` of each returned load.
    returned: Vec<bool>,
    toiled: u64,
}

#[data]
#[derive(Default)]
struct Hub {
    tallies: Tallies,
    blocker: String,
    hook_poison: String,
}

fn pass_on(mut load: Load, ctx: &mut Context<Hub>) {
    let next = ctx.system().reference::<Hub>(Address::named(load.route.remove(0), true));
    ctx.deliver(&next, load);
}

fn fail_if_poisoned(file: &str) {
    let Some(poison) = Some(file).filter(|file| !file.is_empty()).and_then(|file| std::fs::read(file).ok()) else {
        return;
    };
    assert!(poison == b"abort", "the load is poisoned");
    std::process::exit(134);
}

async fn toil(Toil { millis, poison }: Toil) {
    fail_if_poisoned(&poison);
    tokio::time::sleep(Duration::from_millis(millis)).await;
}

#[actor("probe.hub", durable, idle = "1s")]
impl Hub {
    fn started(&mut self) -> odeon::Result {
        if Path::new(&self.blocker).exists() { Err(Error::other("the hub is blocked")) } else { Ok(()) }
    }

    fn fan(&mut self, Fan { count, route, bytes, poison, hook_poison, leaves }: Fan, ctx: &mut Context<Self>) {
        self.hook_poison = hook_poison;
        for _ in 0..count {
            pass_on(Load { route: route.clone(), padding: "x".repeat(bytes), poison: poison.clone() }, ctx);
        }
        if leaves {
            ctx.delete();
        }
    }

    fn load(&mut self, load: Load, ctx: &mut Context<Self>) {
        if !load.route.is_empty() {
            return pass_on(load, ctx);
        }
        fail_if_poisoned(&load.poison);
        self.tallies.arrived += 1;
    }

    fn returned(&mut self, back: Returned) {
        self.tallies.returned.push(back.may_have_run());
        fail_if_poisoned(&self.hook_poison);
    }

    fn plan(&mut self, Plan { at, millis, blocker, poison }: Plan, ctx: &mut Context<Self>) {
        self.blocker = blocker;
        ctx.remind_at("toil", UNIX_EPOCH + Duration::from_millis(at), Toil { millis, poison });
    }

    async fn toil(&mut self, work: Toil) {
        toil(work).await;
        self.tallies.toiled += 1;
    }

    fn tally(&self, _: Tally) -> Tallies {
        self.tallies.clone()
    }
}

/// Its key has to be a number.
#[data]
#[derive(Default)]
struct Numbered {}

#[actor("probe.numbered", durable)]
impl Numbered {
    fn start(_: u64) -> Self {
        Self {}
    }

    fn load(&mut self, _: Load) {}
}

#[derive(Default)]
struct Single;

#[actor("probe.single")]
impl Single {
    async fn toil(&mut self, work: Toil) {
        toil(work).await;
    }
}

#[derive(Default)]
struct Pool;

#[actor("probe.pool", troupe(max = 4, idle = 4))]
impl Pool {
    async fn toil(&mut self, work: Toil) {
        toil(work).await;
    }
}

/// Replies with the number of such asks that the member has received.
#[message(reply = u64)]
struct Roll;

#[derive(Default)]
struct Crew(u64);

#[actor("probe.crew", troupe(max = 8, idle = 1))]
impl Crew {
    fn roll(&mut self, _: Roll) -> u64 {
        self.0 += 1;
        self.0
    }
}

#[data]
#[derive(Default)]
struct Saver {
    tallies: Tallies,
    padding: String,
}

#[actor("probe.saver", durable)]
impl Saver {
    async fn toil(&mut self, work: Toil) {
        toil(work).await;
        self.tallies.toiled += 1;
    }

    fn pad(&mut self, Pad { bytes }: Pad) {
        self.padding = "x".repeat(bytes);
        self.tallies.arrived += 1;
    }

    fn tally(&self, _: Tally) -> Tallies {
        self.tallies.clone()
    }
}

/// Its changes are acknowledged before they are saved, so it keeps a state that is too large.
#[data]
#[derive(Default)]
struct LazySaver {
    padding: String,
}

#[actor("probe.lazy_saver", durable, within = "1s")]
impl LazySaver {
    fn pad(&mut self, Pad { bytes }: Pad) {
        self.padding = "x".repeat(bytes);
    }
}
