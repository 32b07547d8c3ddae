//! Lets durable actors fall idle again and again, so that they pass through all tiers.

use super::{AGREEMENT_TIMEOUT, ConventionWorld};
use crate::convention::{checks::Trouble, savers::name_of};
use odeon_cluster::directory::Directory;
use odeon_protocol::operator::OperatorCommand;

/// The keys of savers that save `always` and are deactivated after a second.
const SLEEPERS: [u64; 6] = [600, 603, 606, 609, 612, 615];

impl ConventionWorld {
    pub(in crate::convention) fn tiers(&mut self) -> Result<(), String> {
        self.quiet = true;
        self.form()?;
        self.idle_for(300)?;
        let mut reactivations = 0;
        for _ in 0..4 {
            let granted = self.checks.granted;
            let answered = self.checks.saved.answered;
            self.wake_all()?;
            reactivations += (self.checks.saved.answered - answered).saturating_sub(self.checks.granted - granted);
        }
        let has_archive = self.machines[0].within(|handle| handle.directory(Directory::has_archive));
        if reactivations == 0 && has_archive != Some(true) {
            return Err("no actor was reactivated or archived".to_owned());
        }
        // A reactivation on this host must notice that its replica has missed saves.
        let behind = self.random.below(3) as usize;
        self.tell(format!("the state replica of h{} cannot be written", behind + 1));
        self.machines[behind].states.fail_syncs(Some(0));
        (0..2).try_for_each(|_| self.wake_all())?;
        self.machines[behind].states.fail_syncs(None);
        self.checks.saved.trouble = Trouble::Any;
        for _ in 0..3 {
            self.inject();
            self.wake_all()?;
        }
        while let Some(active) = self.active.pop() {
            self.heal(&active)?;
        }
        self.until_newcomer_is_admitted()?;
        self.until_agreed(AGREEMENT_TIMEOUT)?;
        self.until_these_answer(&SLEEPERS)
    }

    /// Asks every actor once, moves or stops one of them, and waits until they are about to be deactivated or have been for a while.
    fn wake_all(&mut self) -> Result<(), String> {
        for key in SLEEPERS {
            let asker = self.random.below(3) as usize;
            let pause = self.random.below(30);
            self.put(asker, key);
            self.idle_for(pause)?;
        }
        let before = self.random.below(1400);
        let after = 900 + self.random.below(600);
        self.idle_for(before)?;
        let target = name_of(self.random.one(&SLEEPERS).unwrap_or_default());
        let host = format!("h{}", 1 + self.random.below(3));
        match self.random.chance(70) {
            true => self.operate(OperatorCommand::Move { target, host, discard_unsaved: false }),
            false => self.operate(OperatorCommand::Stop { target, discard_unsaved: false }),
        }
        self.idle_for(after)
    }
}
