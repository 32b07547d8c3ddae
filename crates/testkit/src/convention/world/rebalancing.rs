//! Leaves one host without actors, and checks that rebalancing refills it without failing an ask or losing a state.

use super::{AGREEMENT_TIMEOUT, ConventionWorld};
use crate::convention::checks::Trouble;
use odeon_node::convention::ConventionHandle;
use odeon_protocol::operator::OperatorCommand;

/// The number of savers. A host's share has to be above the smallest deficit that causes moves.
const ACTORS: u64 = 21;

/// Returns the keys of savers that save `always`.
fn keys() -> Vec<u64> {
    (0..ACTORS).map(|index| 900 + 3 * index).collect()
}

impl ConventionWorld {
    pub(in crate::convention) fn rebalancing(&mut self) -> Result<(), String> {
        self.quiet = true;
        self.form()?;
        self.idle_for(300)?;
        let empty = self.random.below(3) as usize;
        self.empty_host(empty)?;
        self.ask_all(18)?;
        let held = self.names_held_by(empty);
        let granted = self.checks.granted;
        if !(4..=ACTORS as usize / 3).contains(&held) {
            return Err(format!("h{} holds {held} of {ACTORS} names after rebalancing", empty + 1));
        }
        self.ask_all(3)?;
        if self.checks.granted != granted {
            return Err("actors keep moving although the hosts are even".to_owned());
        }
        self.empty_host(empty)?;
        // In some seeds, the actors are deactivated by the time that they move.
        let quiet = self.random.below(1500);
        self.idle_for(quiet)?;
        self.operate(OperatorCommand::Rebalance { dry_run: false });
        self.checks.saved.trouble = Trouble::Any;
        for _ in 0..2 {
            let pause = self.random.below(600);
            self.idle_for(pause)?;
            self.inject();
            self.ask_all(2)?;
        }
        while let Some(active) = self.active.pop() {
            self.heal(&active)?;
        }
        self.until_newcomer_is_admitted()?;
        self.until_agreed(AGREEMENT_TIMEOUT)?;
        self.until_these_answer(&keys())
    }

    /// Drains a host while all actors are in use, and lets it accept actors again.
    fn empty_host(&mut self, index: usize) -> Result<(), String> {
        let host = self.machines[index].name();
        self.operate(OperatorCommand::Drain {
            host: host.clone(),
            timeout_ms: None,
            dry_run: false,
            discard_unsaved: false,
        });
        self.ask_all(2)?;
        self.operate(OperatorCommand::Undrain { host });
        self.ask_all(1)
    }

    /// Asks every actor this often, at an interval that is too short for it to be deactivated.
    fn ask_all(&mut self, times: usize) -> Result<(), String> {
        for key in keys().repeat(times) {
            let asker = self.random.below(3) as usize;
            self.put(asker, key);
            self.idle_for(22)?;
        }
        Ok(())
    }

    fn names_held_by(&self, index: usize) -> usize {
        let held = |handle: &ConventionHandle| handle.directory(|directory| directory.names_held(handle.me()));
        self.machines[index].within(held).unwrap_or_default()
    }
}
