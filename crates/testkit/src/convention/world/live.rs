//! Watches and a topic under random faults.

use super::{AGREEMENT_TIMEOUT, ConventionWorld};
use crate::convention::{observers, stage};
use odeon::Address;
use odeon_protocol::operator::OperatorCommand;
use std::time::Duration;

/// The number of global names that are watched.
const NAMES: u64 = 4;

impl ConventionWorld {
    pub(in crate::convention) fn live_messaging(&mut self) -> Result<(), String> {
        self.quiet = true;
        self.form()?;
        self.observe_for(800)?;
        for _ in 0..3 {
            self.inject();
            self.observe_for(1500)?;
        }
        while let Some(active) = self.active.pop() {
            self.heal(&active)?;
        }
        self.until_newcomer_is_admitted()?;
        self.until_agreed(AGREEMENT_TIMEOUT)?;
        if self.random.chance(15) {
            // This is long enough for the host to be declared dead, and for the other watches to be renewed.
            self.observe_for(500)?;
            let host = self.random.below(3) as usize;
            self.tell(format!("h{} is killed for a minute", host + 1));
            self.kill(host);
            self.idle_for(65_000)?;
            self.start(host, false)?;
            self.until_agreed(AGREEMENT_TIMEOUT)?;
        }
        stage::calm();
        self.observe_for(500)?;
        self.until_all_watches_have_ended()?;
        self.idle_for(2500)?;
        let before = self.checks.live.published();
        self.idle_for(1500)?;
        self.checks.live.check_heard_since(&before, &self.pids())
    }

    fn observe_for(&mut self, millis: u64) -> Result<(), String> {
        let until = self.now + Duration::from_millis(millis);
        while self.now < until {
            let lifetime = Duration::from_millis(self.random.below(4000));
            self.in_some_worker(|system| observers::create_mortal(system, lifetime));
            let name = name_of(self.random.below(NAMES));
            let host = format!("h{}", 1 + self.random.below(3));
            match self.random.below(12) {
                0 => self.operate(OperatorCommand::Move { target: name.clone(), host, discard_unsaved: false }),
                1 => self.operate(OperatorCommand::Stop { target: name.clone(), discard_unsaved: false }),
                _ => {}
            }
            for _ in 0..2 {
                let recent = self.checks.live.mortals.iter().rev().nth(self.random.below(8) as usize).cloned();
                let target = recent.filter(|_| self.random.chance(70)).unwrap_or_else(|| Address::named(&*name, true));
                let uses_topic = self.random.chance(8);
                self.in_some_worker(|system| observers::create_observer(system, target, uses_topic));
            }
            let pause = 20 + self.random.below(160);
            self.idle_for(pause)?;
        }
        Ok(())
    }

    /// Stops the named actors repeatedly, because a watch that has not reached its target yet starts the next instance.
    fn until_all_watches_have_ended(&mut self) -> Result<(), String> {
        let until = self.now + AGREEMENT_TIMEOUT;
        while let Some(open) = self.checks.live.open_watch(&self.pids()) {
            if self.now > until {
                return Err(open);
            }
            (0..NAMES)
                .for_each(|key| self.operate(OperatorCommand::Stop { target: name_of(key), discard_unsaved: false }));
            self.idle_for(1000)?;
        }
        Ok(())
    }
}

fn name_of(key: u64) -> String {
    format!("sim.bearer/{key}")
}
