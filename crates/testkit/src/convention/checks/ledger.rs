//! Checks that every message has exactly one outcome: it is handled, returned, or reported as lost.
//!
//! - **CA-1.** A message is handled at most once, and never after it was returned as unhandled or reported as lost.
//! - **CA-2.** Every reply belongs to a message that was handled.
//! - **CA-3.** Every user completes its tells and asks, unless its process has exited.
//! - **CA-4.** Once nothing is in flight, the missing tells from a live user to a name do not exceed the number reported as lost.
//! - **CA-5.** Without faults, every tell from a sender that holds no name is handled, and nothing is lost.
//!
//! The message scenario also checks the reports themselves, with [`LedgerCheck::check_reports`]:
//!
//! - **CA-6.** A tell is returned at most once, and never after it was reported as lost.
//! - **CA-7.** The number reported as lost does not exceed the tells that were accepted and not returned.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default)]
struct LedgerMessage {
    process: u32,
    /// For a tell, its sender and the receiving name.
    flow: Option<(u64, u64)>,
    /// Whether the sender holds a name, in which case the message may be rejected.
    of_holder: bool,
    /// The position of its acceptance in the order of all events.
    accepted: Option<u64>,
    handled: bool,
    returned: bool,
    /// The reason, if the sender was notified that the message was not handled.
    refused: Option<String>,
}

impl LedgerMessage {
    /// Returns whether one of these loss reports covers the message.
    fn is_reported_lost(&self, lost: &BTreeMap<(u64, u64), LedgerLoss>) -> bool {
        let since = self.flow.and_then(|flow| lost.get(&flow)).map_or(0, |lost| lost.since);
        !self.returned && self.accepted.is_some_and(|at| at < since)
    }

    /// Records that the sender was notified that the message was not handled.
    fn refuse(&mut self, id: u64, why: &str) -> Result<(), String> {
        self.refused = Some(why.to_owned());
        match self.handled {
            true => Err(format!("message {id} is said not to have been handled, and was: {why}")),
            false => Ok(()),
        }
    }
}

/// The losses that were reported to one user for one name.
#[derive(Clone, Copy, Debug, Default)]
pub struct LedgerLoss {
    /// The number of messages.
    pub count: u64,
    /// No message that was accepted before this position is still in flight.
    since: u64,
}

/// See the module documentation.
#[derive(Debug, Default)]
pub struct LedgerCheck {
    all: BTreeMap<u64, LedgerMessage>,
    /// The process of each unfinished attempt, by the attempt's number.
    wanted: BTreeMap<u64, u32>,
    /// The reported losses, by sender and name.
    pub lost: BTreeMap<(u64, u64), LedgerLoss>,
    calm_from: Option<u64>,
    /// The first tell that was returned although it already had an outcome.
    returned_again: Option<u64>,
    pub(in crate::convention) answered: u64,
    pub(in crate::convention) failed: u64,
}

impl LedgerCheck {
    /// Records that a user in this process was given an attempt.
    pub(super) fn wanted(&mut self, number: u64, process: u32) {
        self.wanted.insert(number, process);
    }

    /// Records that an attempt has finished.
    pub(super) fn done(&mut self, number: u64) {
        self.wanted.remove(&number);
    }

    /// Records an ask from this process.
    pub(super) fn asks(&mut self, id: u64, process: u32) {
        self.all.insert(id, LedgerMessage { process, ..LedgerMessage::default() });
    }

    /// Records a tell from this process to a name.
    pub fn tells(&mut self, id: u64, process: u32, (flow, of_holder): ((u64, u64), bool)) {
        self.all.insert(id, LedgerMessage { process, flow: Some(flow), of_holder, ..LedgerMessage::default() });
    }

    /// Returns the process that sent a message.
    pub(super) fn sent_by(&self, id: u64) -> Option<u32> {
        self.all.get(&id).map(|message| message.process)
    }

    /// Records that a tell was accepted. `at` orders this event among all others.
    pub fn accepted(&mut self, id: u64, at: u64) {
        self.all.entry(id).or_default().accepted = Some(at);
    }

    /// Records that a message was handled.
    pub fn handled(&mut self, id: u64) -> Result<(), String> {
        let message = self.all.entry(id).or_default();
        if std::mem::replace(&mut message.handled, true) {
            return Err(format!("message {id} is handled twice"));
        }
        if let Some(why) = &message.refused {
            return Err(format!("message {id} is handled, and its sender was told otherwise: {why}"));
        }
        if message.is_reported_lost(&self.lost) {
            return Err(format!("message {id} is handled, and its sender was told that it is lost"));
        }
        Ok(())
    }

    /// Records that a tell was returned.
    pub fn returned(&mut self, id: u64, (may_have_run, why): &(bool, String)) -> Result<(), String> {
        let message = self.all.entry(id).or_default();
        if message.returned || message.is_reported_lost(&self.lost) {
            self.returned_again.get_or_insert(id);
        }
        message.returned = true;
        if *may_have_run { Ok(()) } else { message.refuse(id, why) }
    }

    /// Records a report that `count` messages of a flow are lost. They were accepted before the position `since`.
    pub fn lost(&mut self, flow: (u64, u64), (count, since): (u32, u64)) -> Result<(), String> {
        if self.calm_from.is_some() {
            return Err(format!("all was well, and {count} messages from user {} to name {} are lost", flow.0, flow.1));
        }
        let lost = self.lost.entry(flow).or_default();
        *lost = LedgerLoss { count: lost.count + u64::from(count), since };
        Ok(())
    }

    /// Records the reply to an ask, or its failure.
    pub(super) fn ended(&mut self, id: u64, failed: Option<&(bool, String)>) -> Result<(), String> {
        let ask = self.all.entry(id).or_default();
        match failed {
            None if !ask.handled => Err(format!("message {id} is answered, and nobody has handled it")),
            None => {
                self.answered += 1;
                Ok(())
            }
            Some((may_have_run, why)) => {
                tracing::info!(id, why, "an ask failed");
                self.failed += 1;
                if *may_have_run { Ok(()) } else { ask.refuse(id, why) }
            }
        }
    }

    /// Finds an unfinished attempt of a user in these processes.
    pub(in crate::convention) fn open(&self, processes: &BTreeSet<u32>) -> Option<u64> {
        self.wanted.iter().find(|(_, process)| processes.contains(process)).map(|(number, _)| *number)
    }

    /// Records that all faults have healed and nothing is in flight. Later messages have ids from `first` upwards.
    pub fn calm_from(&mut self, first: u64) {
        self.calm_from = Some(first);
    }

    /// Checks that no tell was reported twice, and that these processes were not told of more losses than are possible.
    pub fn check_reports(&self, processes: &BTreeSet<u32>) -> Result<(), String> {
        if let Some(id) = self.returned_again {
            return Err(format!("message {id} is returned after it was returned or reported as lost"));
        }
        for (flow, lost) in &self.lost {
            let tells = Vec::from_iter(self.all.values().filter(|message| message.flow == Some(*flow)));
            let is_running = tells.iter().all(|tell| processes.contains(&tell.process));
            let possible = tells.iter().filter(|tell| tell.accepted.is_some() && !tell.returned).count() as u64;
            if is_running && lost.count > possible {
                let (by, to) = flow;
                return Err(format!("{} of {possible} messages from {by} to {to} are reported as lost", lost.count));
            }
        }
        Ok(())
    }

    /// Returns the number of tells and asks.
    pub(in crate::convention) fn count_sent(&self) -> u64 {
        self.all.len() as u64
    }

    /// Returns the number of tells that were returned.
    pub(in crate::convention) fn count_returned(&self) -> u64 {
        self.all.values().filter(|message| message.returned).count() as u64
    }

    /// Checks that every tell from these processes has an outcome. Nothing may be in flight.
    pub fn all_have_ended(&self, processes: &BTreeSet<u32>) -> Result<(), String> {
        let mut missing = BTreeMap::<(u64, u64), Vec<u64>>::new();
        let of_users =
            self.all.iter().filter(|(_, message)| !message.of_holder && processes.contains(&message.process));
        for (id, message) in of_users.filter(|(_, message)| !message.handled && !message.returned) {
            if let Some(flow) = message.flow {
                missing.entry(flow).or_default().push(*id);
            }
        }
        for ((by, to), ids) in missing {
            let lost = self.lost.get(&(by, to)).map_or(0, |lost| lost.count);
            if ids.len() as u64 > lost {
                return Err(format!(
                    "messages {ids:?} from user {by} to name {to} have had no end, and {lost} are told lost"
                ));
            }
            if let Some(id) = ids.last().filter(|id| self.calm_from.is_some_and(|first| **id >= first)) {
                return Err(format!("all was well, and message {id} from user {by} to name {to} was not handled"));
            }
        }
        Ok(())
    }
}
