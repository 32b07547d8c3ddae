//! Checks the guarantees of durable actors.
//!
//! - **CS-1.** If an actor that saves `always` has replied to a message, the effect of that message is never lost.
//! - **CS-2.** An instance starts with the state that its predecessor started with, or with a later one. A state of an older epoch never
//!   reappears.
//! - **CS-3.** Without faults, no ask fails and each instance resumes exactly where the previous one stopped, however often actors are
//!   retired, deactivated or moved.
//! - **CS-4.** An actor that saves lazily loses at most one save interval in a crash.
//! - **CS-5.** Each instance has a higher epoch than the earlier ones. Only the newest one handles messages, and no message is handled
//!   twice.
//! - **CS-6.** A restored backup contains every message that was acknowledged before the backup began. If it contains a message, it also
//!   contains every message that was acknowledged before that one.
//! - **CS-7.** A change that another actor has learned of, by a tell or a topic, is never lost or undone.

use crate::convention::savers::{SaverEvent, WITHIN, is_lazy};
use odeon_protocol::{Address, Time};
use std::{collections::BTreeMap, iter, time::Duration};

/// The time allowed for a save to reach the disks and for timers to fire.
const SAVING: Duration = Duration::from_millis(100);

/// The faults that are being injected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::convention) enum Trouble {
    #[default]
    None,
    /// One host or process crashed at this time.
    Crash(Time),
    Any,
}

/// See the module documentation.
#[derive(Debug, Default)]
pub(in crate::convention) struct SavedCheck {
    pub(in crate::convention) trouble: Trouble,
    pub(in crate::convention) answered: u64,
    pub(in crate::convention) observed: u64,
    /// The witness that has started last.
    pub(in crate::convention) witness: Option<Address>,
    /// For each handled message, the previous message and the time.
    taken: BTreeMap<u64, (u64, Time)>,
    savers: BTreeMap<u64, SaverHistory>,
    /// The answers of actors that save `always`, since the last backup began: key, message and time.
    answers: Vec<(u64, u64, Time)>,
    /// The state with which each actor began after a restore, while that is being checked.
    restored: Option<BTreeMap<u64, u64>>,
}

/// The messages that every later state of each actor has to include.
pub(in crate::convention) type Promises = BTreeMap<u64, Vec<u64>>;

#[derive(Debug, Default)]
struct SaverHistory {
    epoch: u64,
    last: u64,
    /// The messages that every later state has to include.
    promised: Vec<u64>,
}

impl SavedCheck {
    /// A backup begins.
    pub(in crate::convention) fn promises(&mut self) -> Promises {
        self.answers.clear();
        self.savers.iter().map(|(key, saver)| (*key, saver.promised.clone())).collect()
    }

    /// That backup is restored, so later promises are void.
    pub(in crate::convention) fn rewind(&mut self, mut promises: Promises) {
        self.savers.iter_mut().for_each(|(key, saver)| saver.promised = promises.remove(key).unwrap_or_default());
        self.restored = Some(BTreeMap::new());
    }

    /// Checks CS-6, after every actor has started from the backup.
    pub(in crate::convention) fn check_cut(&mut self) -> Result<(), String> {
        let restored = self.restored.take().unwrap_or_default();
        let Some(newest) = restored.values().filter_map(|id| self.taken.get(id)).map(|(_, time)| *time).max() else {
            return Ok(());
        };
        let chain = |last: Option<u64>| iter::successors(last, |id| self.taken.get(id).map(|(before, _)| *before));
        let is_missing = |(key, id, time): &&(u64, u64, Time)| {
            *time < newest && !chain(restored.get(key).copied()).any(|held| held == *id)
        };
        match self.answers.iter().find(is_missing) {
            Some((key, id, _)) => {
                Err(format!("the backup lacks {id} of saver {key}, but has a message from after its answer"))
            }
            None => Ok(()),
        }
    }

    pub(super) fn saw(&mut self, key: u64, event: &SaverEvent, now: Time) -> Result<(), String> {
        if let SaverEvent::Witness(witness) = event {
            self.witness = Some(witness.clone());
            return Ok(());
        }
        let saver = self.savers.entry(key).or_default();
        let taken = &self.taken;
        let chain = |last: u64| iter::successors(Some(last), |id| taken.get(id).map(|(before, _)| *before));
        match *event {
            SaverEvent::Begins { epoch, .. } | SaverEvent::Takes { epoch, .. } if epoch < saver.epoch => {
                return Err(format!("is at work under epoch {epoch} after {}", saver.epoch));
            }
            SaverEvent::Begins { epoch, .. } if epoch == saver.epoch => {
                return Err(format!("has a second instance under epoch {epoch}"));
            }
            SaverEvent::Begins { epoch, with } => {
                if let Some(undone) = saver.promised.iter().find(|id| !chain(with).any(|held| held == **id)) {
                    return Err(format!(
                        "begins under epoch {epoch} without {undone}, which was answered, observed or loaded"
                    ));
                }
                let oldest_lost = chain(saver.last).take_while(|id| *id != with).last();
                match (self.trouble, oldest_lost.and_then(|id| taken.get(&id))) {
                    (_, None) | (Trouble::Any, _) => {}
                    (Trouble::Crash(at), Some((_, taken))) if at.since(*taken) <= WITHIN + SAVING => {}
                    (trouble, Some((_, taken))) => {
                        return Err(format!("has lost what it took at {taken:?}; trouble: {trouble:?}"));
                    }
                }
                self.restored.iter_mut().for_each(|restored| _ = restored.entry(key).or_insert(with));
                *saver = SaverHistory { epoch, last: with, promised: vec![with] };
            }
            SaverEvent::Takes { id, .. } => {
                if self.taken.insert(id, (std::mem::replace(&mut saver.last, id), now)).is_some() {
                    return Err(format!("takes {id} twice"));
                }
            }
            SaverEvent::Answered(id) if !is_lazy(key) && !chain(saver.last).any(|held| held == id) => {
                return Err(format!("has answered {id}, and its newest instance does not have it"));
            }
            SaverEvent::Answered(id) => {
                self.answered += 1;
                saver.promised.extend((!is_lazy(key)).then_some(id));
                self.answers.extend((!is_lazy(key)).then_some((key, id, now)));
            }
            SaverEvent::Observed(id) if !chain(saver.last).any(|held| held == id) => {
                return Err(format!("has let a witness observe {id}, and its newest instance does not have it"));
            }
            SaverEvent::Observed(id) => {
                self.observed += 1;
                saver.promised.push(id);
            }
            SaverEvent::Failed(ref why) if self.trouble == Trouble::None => return Err(format!("fails an ask: {why}")),
            SaverEvent::Witness(_) | SaverEvent::Asked | SaverEvent::Failed(_) => {}
        }
        Ok(())
    }
}
