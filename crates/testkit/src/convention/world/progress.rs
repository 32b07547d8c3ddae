//! Checks that accepted work finishes soon after the faults have ended, with limits so small that they are reached.

use super::{AGREEMENT_TIMEOUT, ConventionWorld};
use crate::convention::{
    programs::WorkerProgram,
    relays::{self, Depart, Package, Relay, SINK},
    stage,
};
use odeon_protocol::{Time, planted};
use std::{ops::Range, time::Duration};

/// An outbox is then full with 8 deliveries, and overflows at 16 KiB. An actor has room for about 250 receipts, which overflow at about 5.
const LIMIT_DIVISOR: usize = 64;
/// The keys of the relays that only deliver to the sink, of those that feed the graph, and of those in the graph.
const FAN_IN: Range<u64> = 801..817;
const SOURCES: Range<u64> = 817..825;
const GRAPH: Range<u64> = 825..830;
/// It covers an attempt that times out, and the longest delay between two attempts.
const FINISHES: Duration = Duration::from_secs(45);
const DELETIONS_FINISH: Duration = Duration::from_secs(15);

impl ConventionWorld {
    pub(in crate::convention) fn progress(&mut self) -> Result<(), String> {
        planted::divide_limits(LIMIT_DIVISOR);
        self.quiet = true;
        self.machines.iter_mut().for_each(|machine| machine.set_time_of_day(0));
        self.form()?;
        self.idle_for(1200)?;
        FAN_IN.for_each(|key| self.dispatch(key, 40, |_| (vec![SINK.to_string()], 0)));
        let size = 1 + self.random.below(GRAPH.end - GRAPH.start);
        let is_ring = self.random.chance(50);
        let has_slow_disks = self.random.chance(30);
        for key in SOURCES {
            // The outboxes of two sources overflow just before a fault.
            let padding = if key % 4 == 0 { 900 } else { 0 };
            self.dispatch(key, 20, |world| world.route(size, is_ring, padding));
            if key % 4 == 0 {
                self.idle_for(150)?;
                has_slow_disks.then(|| self.slow_down_disks());
                self.inject();
                self.idle_for(2000)?;
            }
        }
        while let Some(active) = self.active.pop() {
            self.heal(&active)?;
        }
        self.set_disks(Duration::from_millis(1));
        self.tell("all workers are killed".into());
        self.machines.iter().for_each(|machine| machine.programs.lock().iter_mut().for_each(WorkerProgram::kill));
        stage::calm();
        self.until_newcomer_is_admitted()?;
        self.until_agreed(AGREEMENT_TIMEOUT)?;
        self.until_packages_finish()?;
        self.delete_in_a_ring()
    }

    /// Returns a route with cycles and the size of its package. A few routes end at a key that is not valid.
    fn route(&mut self, size: u64, is_ring: bool, padding: u64) -> (Vec<String>, u64) {
        let first = self.random.below(size);
        let hops = 2 + self.random.below(3);
        let keys = (0..hops).map(|hop| if is_ring { (first + hop) % size } else { self.random.below(size) });
        let mut route = Vec::from_iter(keys.map(|key| (GRAPH.start + key).to_string()));
        if self.random.chance(3) {
            route[0] = if self.random.chance(50) { "99\n".into() } else { "9".repeat(600) };
        }
        (route, if self.random.chance(2) { 5000 } else { padding })
    }

    fn dispatch(&mut self, key: u64, count: usize, mut route: impl FnMut(&mut Self) -> (Vec<String>, u64)) {
        let package = |(route, bytes)| {
            let id = stage::number();
            Package { id, route, padding: vec![id as u8; bytes as usize] }
        };
        let packages = (0..count).map(|_| package(route(self))).collect();
        self.checks.allow_repeated_asks(count);
        self.in_some_worker(|system| relays::dispatch(system, key, packages));
    }

    /// The relays get no message until they seem to have finished by themselves.
    fn until_packages_finish(&mut self) -> Result<(), String> {
        let until = self.now + FINISHES;
        loop {
            let mut left = self.checks.relays.unfinished();
            if left == 0 {
                self.read_relays(SINK..GRAPH.end, until)?;
                left = self.checks.relays.uncommitted()?;
            }
            match left {
                0 => return Ok(()),
                _ if self.now > until => return Err(format!("{left} packages have stalled")),
                _ => self.idle_for(500)?,
            }
        }
    }

    /// A relay replies again once its deletion has finished or was cancelled.
    fn delete_in_a_ring(&mut self) -> Result<(), String> {
        let ring = GRAPH.end..GRAPH.end + 1 + self.random.below(3);
        self.read_relays(ring.clone(), self.now + AGREEMENT_TIMEOUT)?;
        // Every relay begins its deletion before the first goodbye is committed.
        self.set_disks(Duration::from_millis(40));
        for (key, next) in ring.clone().zip(ring.clone().cycle().skip(1)) {
            self.in_some_worker(async move |system| {
                drop(system.named::<Relay>(key.to_string()).ask(Depart(next)).await)
            });
        }
        self.idle_for(500)?;
        self.read_relays(ring, self.now + DELETIONS_FINISH)
    }

    fn read_relays(&mut self, keys: Range<u64>, until: Time) -> Result<(), String> {
        self.checks.relays.read.clear();
        loop {
            let unread = Vec::from_iter(keys.clone().filter(|key| !self.checks.relays.read.contains_key(key)));
            if unread.is_empty() {
                return Ok(());
            }
            if self.now > until {
                return Err(format!("the relays {unread:?} have stalled"));
            }
            unread.into_iter().for_each(|key| self.in_some_worker(|system| relays::read(system, key)));
            self.idle_for(300)?;
        }
    }
}
