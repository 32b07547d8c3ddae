//! Lets durable actors deliver to each other, set reminders and run tasks while they move and while faults are injected.

use super::{AGREEMENT_TIMEOUT, ConventionWorld};
use crate::convention::{
    journals::{self, JOURNALS, Order, name_of},
    stage,
};
use odeon_protocol::{operator::OperatorCommand, planted};
use std::time::Duration;

/// It covers an attempt that times out, and the longest delay between two attempts.
const FINISHES: Duration = Duration::from_secs(60);

impl ConventionWorld {
    pub(in crate::convention) fn workflows(&mut self) -> Result<(), String> {
        self.quiet = true;
        // In half of the runs, the clock of one of the three hosts is wrong by ten minutes.
        let wrong = self.random.below(6) as usize;
        // In half of the runs, the records are so large that they need a table.
        planted::divide_limits(if wrong.is_multiple_of(2) { 1 } else { 16 });
        let error = if self.random.chance(50) { 600 } else { -600 };
        for (index, machine) in self.machines.iter_mut().enumerate() {
            machine.set_time_of_day(if index == wrong { error } else { 0 });
        }
        self.form()?;
        self.idle_for(1200)?;
        self.order_for(800)?;
        for _ in 0..4 {
            self.inject();
            self.order_for(1500)?;
        }
        while let Some(active) = self.active.pop() {
            self.heal(&active)?;
        }
        self.until_newcomer_is_admitted()?;
        self.until_agreed(AGREEMENT_TIMEOUT)?;
        self.order_for(500)?;
        // Afterwards, only the due index knows about the work that is left.
        if self.random.chance(50) {
            self.tell("all hosts are killed".into());
            (0..3).for_each(|host| self.kill(host));
            (0..3).try_for_each(|host| self.start(host, false))?;
            self.until_agreed(AGREEMENT_TIMEOUT)?;
        }
        self.check_journals()
    }

    fn order_for(&mut self, millis: u64) -> Result<(), String> {
        let until = self.now + Duration::from_millis(millis);
        while self.now < until {
            let key = self.some_journal();
            let to = self.some_journal();
            let target = name_of(self.some_journal());
            let host = format!("h{}", 1 + self.random.below(3));
            match self.random.below(25) {
                0 => self.operate(OperatorCommand::Move { target, host, discard_unsaved: false }),
                1 => self.operate(OperatorCommand::Stop { target, discard_unsaved: false }),
                _ => {}
            }
            // A burst puts several deliveries to one receiver in flight.
            for _ in 0..=self.random.below(3) {
                let earlier = self.checks.journals.accepted.iter().rfind(|(of, _)| *of == key).map(|(_, id)| *id);
                let order = Order {
                    id: stage::number(),
                    to,
                    is_direct: self.random.chance(90),
                    remind_after_ms: self.random.below(4000),
                    cancels: earlier.filter(|_| self.random.chance(20)),
                };
                self.in_some_worker(|system| journals::order(system, key, order));
            }
            let pause = 20 + self.random.below(160);
            self.idle_for(pause)?;
        }
        Ok(())
    }

    fn some_journal(&mut self) -> u64 {
        JOURNALS.start + self.random.below(JOURNALS.end - JOURNALS.start)
    }

    pub(super) fn in_some_worker<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        task: impl FnOnce(odeon::System) -> F,
    ) {
        let machine = &self.machines[self.random.below(3) as usize];
        machine.within(|_| machine.programs.lock().first_mut().map(|program| program.spawn(task)));
    }

    /// Waits for the actors to finish by themselves, and then reads and checks their journals.
    fn check_journals(&mut self) -> Result<(), String> {
        let until = self.now + FINISHES;
        let mut added = u64::MAX;
        // The journals are finished if they look so and nothing is added for longer than an ask is retried.
        while self.now < until && (added != self.checks.journals.added || !self.checks.journals.seems_finished()) {
            added = self.checks.journals.added;
            self.idle_for(5500)?;
        }
        while !self.checks.journals.are_all_read() {
            if self.now > until + AGREEMENT_TIMEOUT {
                return Err("some journal cannot be read".to_owned());
            }
            JOURNALS.for_each(|key| self.in_some_worker(|system| journals::read(system, key)));
            self.idle_for(300)?;
        }
        self.checks.journals.check_read()?;
        match self.checks.journals.added - added {
            0 => Ok(()),
            late => Err(format!("{late} entries were added only after a message had woken their actor")),
        }
    }
}
