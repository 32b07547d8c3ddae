//! Records the events of every message and checks that they are consistent.
//!
//! - **K-1 (once).** No message is handled twice.
//! - **K-2 (order).** The messages of a flow are handled in sequence order, across all instances of a name.
//! - **K-3 (one end).** A message that was returned as not run was not handled, and is returned only once.
//! - **K-4 (ledger).** Every accepted message is handled, returned, or reported as lost. Nothing is reported as lost unless a process or
//!   host that ran the receiver was lost.

use odeon_protocol::{Reason, hash::fnv1a};
use std::collections::{BTreeMap, BTreeSet};

/// A sender and a receiver.
pub(super) type SeenPair = (u32, u32);

#[derive(Debug, Default)]
struct SeenMessage {
    next: u64,
    accepted: BTreeSet<u64>,
    handled: Vec<u64>,
    back: BTreeMap<u64, bool>,
    /// The failed asks, and whether each may have run.
    failed: BTreeMap<u64, bool>,
    lost: u64,
    /// The messages that were accepted before a loss was reported. None of them may be handled afterwards.
    written_off: BTreeSet<u64>,
    /// The number of the sender's unfinished tasks.
    tasks: u64,
    /// Whether the sender was lost.
    over: bool,
}

/// See the module documentation.
#[derive(Debug, Default)]
pub(super) struct LinksLog {
    flows: BTreeMap<SeenPair, SeenMessage>,
    /// Receivers by their addresses.
    pub(super) receivers: BTreeMap<String, u32>,
    /// The receivers whose process or host was lost.
    lost_receivers: BTreeSet<u32>,
    sum: u64,
    /// Large messages that were handled.
    pub(super) large: u64,
    pub(super) faults: Vec<String>,
}

impl LinksLog {
    fn flow(&mut self, flow: SeenPair) -> &mut SeenMessage {
        self.flows.entry(flow).or_default()
    }

    /// Adds an event to the checksum by which runs are compared.
    fn note(&mut self, what: &str, flow: SeenPair, number: u64) {
        let text = format!("{}{what}{flow:?}{number}", self.sum);
        self.sum = fnv1a(&text);
    }

    pub(super) fn sum(&self) -> u64 {
        self.sum
    }

    pub(super) fn begin(&mut self, flow: SeenPair) {
        self.flow(flow).tasks += 1;
    }

    pub(super) fn next(&mut self, flow: SeenPair) -> u64 {
        let seen = self.flow(flow);
        seen.next += 1;
        seen.next
    }

    /// Returns the number of messages that were given a sequence number.
    pub(super) fn sent(&mut self, flow: SeenPair) -> u64 {
        self.flow(flow).next
    }

    pub(super) fn told(&mut self, flow: SeenPair, number: u64, accepted: bool) {
        self.note("told", flow, number);
        if accepted {
            self.flow(flow).accepted.insert(number);
        }
    }

    /// Records the reply to an ask, or its failure and whether it may have run.
    pub(super) fn answered(&mut self, flow: SeenPair, number: u64, failed: Option<bool>) {
        self.note("answered", flow, number);
        let seen = self.flow(flow);
        let handled = seen.handled.contains(&number);
        let fault = match failed {
            Some(may_have_run) => {
                seen.failed.insert(number, may_have_run);
                handled && !may_have_run
            }
            None => !handled,
        };
        if fault {
            self.faults.push(format!("K-3: {flow:?}: question {number}: failed {failed:?}, handled {handled}"));
        }
    }

    pub(super) fn finished(&mut self, flow: SeenPair) {
        self.flow(flow).tasks -= 1;
    }

    pub(super) fn handled(&mut self, flow: SeenPair, number: u64) {
        self.note("handled", flow, number);
        let seen = self.flow(flow);
        let last = seen.handled.last().copied().unwrap_or(0);
        let fault = if seen.handled.contains(&number) {
            Some(format!("K-1: {flow:?}: {number} was handled twice"))
        } else if number < last {
            Some(format!("K-2: {flow:?}: {number} was handled after {last}"))
        } else if seen.back.get(&number) == Some(&false) {
            Some(format!("K-3: {flow:?}: {number} came back as not run and was handled later"))
        } else if seen.written_off.contains(&number) {
            Some(format!("K-4: {flow:?}: {number} was told lost and was handled later"))
        } else if seen.failed.get(&number) == Some(&false) {
            Some(format!("K-3: {flow:?}: question {number} failed as not run and was handled later"))
        } else {
            None
        };
        seen.handled.push(number);
        self.faults.extend(fault);
    }

    pub(super) fn returned(&mut self, flow: SeenPair, number: u64, reason: Reason, may_have_run: bool) {
        self.note("returned", flow, number);
        let seen = self.flow(flow);
        if seen.back.insert(number, may_have_run).is_some() {
            self.faults.push(format!("K-3: {flow:?}: {number} came back twice"));
        } else if !may_have_run && seen.handled.contains(&number) {
            self.faults.push(format!("K-3: {flow:?}: {number} was handled and came back as not run: {reason}"));
        } else if seen.written_off.contains(&number) {
            self.faults.push(format!("K-4: {flow:?}: {number} was told lost and came back later: {reason}"));
        }
    }

    /// Records a report that `count` messages from a sender to this address are lost.
    pub(super) fn lost(&mut self, from: u32, address: &str, count: u32) {
        let Some(to) = self.receivers.get(address).copied() else {
            return self.faults.push(format!("K-4: {count} messages of {from} to {address} are told lost"));
        };
        self.note("lost", (from, to), u64::from(count));
        let seen = self.flow((from, to));
        seen.lost += u64::from(count);
        // The sender has at most one message in progress, which may have been accepted after the loss.
        let last = seen.accepted.last().copied().unwrap_or(0);
        let back = &seen.back;
        seen.written_off.extend(seen.accepted.iter().filter(|number| **number < last && !back.contains_key(number)));
    }

    /// Records that these senders were lost.
    pub(super) fn over(&mut self, from: &[u32]) {
        for (_, seen) in self.flows.iter_mut().filter(|((sender, _), _)| from.contains(sender)) {
            seen.over = true;
        }
    }

    /// Records that a process or a host with this receiver was lost.
    pub(super) fn receiver_lost(&mut self, to: u32) {
        self.lost_receivers.insert(to);
    }

    pub(super) fn is_finished(&self) -> bool {
        self.flows.values().all(|seen| seen.tasks == 0 || seen.over)
    }

    /// Checks the invariants that must hold once the simulation is quiescent.
    pub(super) fn check(&mut self) {
        for (flow, seen) in &self.flows {
            if seen.over {
                continue;
            }
            if seen.tasks > 0 {
                self.faults.push(format!("{flow:?}: its sender still waits, after {} messages", seen.next));
                continue;
            }
            let handled: BTreeSet<_> = seen.handled.iter().copied().collect();
            let unaccounted: Vec<_> = seen
                .accepted
                .iter()
                .filter(|number| !handled.contains(number) && !seen.back.contains_key(number))
                .collect();
            if unaccounted.len() as u64 > seen.lost {
                let text = format!(
                    "K-4: {flow:?}: {} accepted messages had no end ({unaccounted:?}), {} were told lost",
                    unaccounted.len(),
                    seen.lost
                );
                self.faults.push(text);
            }
            if seen.lost > 0 && !self.lost_receivers.contains(&flow.1) {
                self.faults.push(format!("K-4: {flow:?}: {} were told lost, and nothing was", seen.lost));
            }
            let most = seen.accepted.iter().filter(|number| !seen.back.contains_key(number)).count() as u64;
            if seen.lost > most {
                self.faults.push(format!("K-4: {flow:?}: {} were told lost of {most}", seen.lost));
            }
        }
    }

    /// Returns the total number of messages that were given a sequence number.
    pub(super) fn messages(&self) -> u64 {
        self.flows.values().map(|seen| seen.next).sum()
    }

    /// Returns the numbers of handled, returned and lost messages.
    pub(super) fn ends(&self) -> (u64, u64, u64) {
        let handled = self.flows.values().map(|seen| seen.handled.len() as u64).sum();
        let back = self.flows.values().map(|seen| seen.back.len() as u64).sum();
        (handled, back, self.flows.values().map(|seen| seen.lost).sum())
    }
}
