//! Checks that every message has exactly one outcome: it is handled, returned, or reported as lost.
//!
//! - **CA-1.** A message is handled at most once, and never after it was returned as unhandled or reported as lost.
//! - **CA-2.** Every reply belongs to a message that was handled.
//! - **CA-3.** Every user completes its tells and asks, unless its process has exited.
//! - **CA-4.** Once nothing is in flight, the missing tells from a live user to a name do not exceed the number reported as lost.
//! - **CA-5.** Without faults, every tell from a sender that holds no name is handled, and nothing is lost.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default)]
struct LedgerMessage {
    process: u32,
    /// Of a tell: its sender, and the name.
    flow: Option<(u64, u64)>,
    /// Its sender bears a name, and may be refused.
    of_bearer: bool,
    /// It was accepted before whatever has a higher number.
    accepted: Option<u64>,
    handled: bool,
    returned: bool,
    /// Its sender was told that it had not been handled, and why.
    refused: Option<String>,
}

impl LedgerMessage {
    /// Its sender is told that it was not handled.
    fn refuse(&mut self, id: u64, why: &str) -> Result<(), String> {
        self.refused = Some(why.to_owned());
        match self.handled {
            true => Err(format!("message {id} is said not to have been handled, and was: {why}")),
            false => Ok(()),
        }
    }
}

/// What a user was told of the messages that a name has lost.
#[derive(Clone, Copy, Debug, Default)]
pub struct LedgerLoss {
    /// The number of messages.
    pub count: u64,
    /// Of those that were accepted before, none is on its way.
    since: u64,
}

/// See the module documentation.
#[derive(Debug, Default)]
pub struct LedgerCheck {
    all: BTreeMap<u64, LedgerMessage>,
    /// What users are to do, and have not done: in which process.
    wanted: BTreeMap<u64, u32>,
    /// The reported losses, by sender and name.
    pub lost: BTreeMap<(u64, u64), LedgerLoss>,
    calm_from: Option<u64>,
    pub(in crate::convention) answered: u64,
    pub(in crate::convention) failed: u64,
}

impl LedgerCheck {
    /// A user in that process is to do something.
    pub(super) fn wanted(&mut self, number: u64, process: u32) {
        self.wanted.insert(number, process);
    }

    /// It has done it.
    pub(super) fn done(&mut self, number: u64) {
        self.wanted.remove(&number);
    }

    /// Somebody in that process asks.
    pub(super) fn asks(&mut self, id: u64, process: u32) {
        self.all.insert(id, LedgerMessage { process, ..LedgerMessage::default() });
    }

    /// Somebody in that process tells a name something.
    pub fn tells(&mut self, id: u64, process: u32, (flow, of_bearer): ((u64, u64), bool)) {
        self.all.insert(id, LedgerMessage { process, flow: Some(flow), of_bearer, ..LedgerMessage::default() });
    }

    /// The process that sent a message.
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
        let since = message.flow.and_then(|flow| self.lost.get(&flow)).map_or(0, |lost| lost.since);
        if !message.returned && message.accepted.is_some_and(|at| at < since) {
            return Err(format!("message {id} is handled, and its sender was told that it is lost"));
        }
        Ok(())
    }

    /// A tell came back.
    pub fn returned(&mut self, id: u64, (may_have_run, why): &(bool, String)) -> Result<(), String> {
        let message = self.all.entry(id).or_default();
        message.returned = true;
        if *may_have_run { Ok(()) } else { message.refuse(id, why) }
    }

    /// A user is told that so many messages of a flow are lost; they were accepted before whatever has that number.
    pub fn lost(&mut self, flow: (u64, u64), (count, since): (u32, u64)) -> Result<(), String> {
        if self.calm_from.is_some() {
            return Err(format!("all was well, and {count} messages from user {} to name {} are lost", flow.0, flow.1));
        }
        let lost = self.lost.entry(flow).or_default();
        *lost = LedgerLoss { count: lost.count + u64::from(count), since };
        Ok(())
    }

    /// An ask has ended: with an answer, or it failed.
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

    /// What a user of these processes is to do and has not done.
    pub(in crate::convention) fn open(&self, processes: &BTreeSet<u32>) -> Option<u64> {
        self.wanted.iter().find(|(_, process)| processes.contains(process)).map(|(number, _)| *number)
    }

    /// Nothing is broken any more, and nothing on its way; what is sent now has this number or a higher one.
    pub fn calm_from(&mut self, first: u64) {
        self.calm_from = Some(first);
    }

    /// Whether every tell has had its end, now that nothing is on its way, of those in these processes.
    pub fn all_have_ended(&self, processes: &BTreeSet<u32>) -> Result<(), String> {
        let mut missing = BTreeMap::<(u64, u64), Vec<u64>>::new();
        let of_users =
            self.all.iter().filter(|(_, message)| !message.of_bearer && processes.contains(&message.process));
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
