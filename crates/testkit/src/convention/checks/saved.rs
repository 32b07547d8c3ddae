//! - **CS-1.** Who has an answer of an actor that is saved `always` never finds it undone.
//! - **CS-2.** An instance begins with what the one before began with, or with more: no state of an older epoch comes back.
//! - **CS-3.** While nothing breaks, no ask fails and each instance goes on exactly where the last one ended, however often actors
//!   retire, rest and move.
//! - **CS-4.** A crash costs an actor that is saved lazily its interval at most.
//! - **CS-5.** Only the newest instance takes messages, and none is taken twice.

use crate::convention::savers::{SaverEvent, WITHIN, is_lazy};
use odeon_protocol::Time;
use std::{collections::BTreeMap, iter, time::Duration};

/// For a save to reach the disks, and timers to ring.
const SAVING: Duration = Duration::from_millis(100);

/// How much is broken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::convention) enum Trouble {
    #[default]
    None,
    /// One host or process has ended at that time.
    Crash(Time),
    Any,
}

/// See the module's head.
#[derive(Debug, Default)]
pub(in crate::convention) struct SavedCheck {
    pub(in crate::convention) trouble: Trouble,
    pub(in crate::convention) answered: u64,
    /// For each message that was taken: the one before it, and when.
    taken: BTreeMap<u64, (u64, Time)>,
    savers: BTreeMap<u64, SaverHistory>,
}

#[derive(Debug, Default)]
struct SaverHistory {
    epoch: u64,
    last: u64,
    /// What every later state has to hold.
    promised: Vec<u64>,
}

impl SavedCheck {
    pub(super) fn saw(&mut self, key: u64, event: &SaverEvent, now: Time) -> Result<(), String> {
        let (saver, taken) = (self.savers.entry(key).or_default(), &self.taken);
        let chain = |last: u64| iter::successors(Some(last), |id| taken.get(id).map(|(before, _)| *before));
        match *event {
            SaverEvent::Begins { epoch, .. } | SaverEvent::Takes { epoch, .. } if epoch < saver.epoch => {
                return Err(format!("is at work under epoch {epoch} after {}", saver.epoch));
            }
            SaverEvent::Begins { epoch, with } => {
                if let Some(undone) = saver.promised.iter().find(|id| !chain(with).any(|held| held == **id)) {
                    return Err(format!("begins under epoch {epoch} without {undone}, which was answered or loaded"));
                }
                let oldest_lost = chain(saver.last).take_while(|id| *id != with).last();
                match (self.trouble, oldest_lost.and_then(|id| taken.get(&id))) {
                    (_, None) | (Trouble::Any, _) => {}
                    (Trouble::Crash(at), Some((_, taken))) if at.since(*taken) <= WITHIN + SAVING => {}
                    (trouble, Some((_, taken))) => {
                        return Err(format!("has lost what it took at {taken:?}; trouble: {trouble:?}"));
                    }
                }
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
            }
            SaverEvent::Failed(ref why) if self.trouble == Trouble::None => return Err(format!("fails an ask: {why}")),
            SaverEvent::Asked | SaverEvent::Failed(_) => {}
        }
        Ok(())
    }
}
