//! Checks that the message counters of all processes in a convention (cluster) add up.
//!
//! The check runs when no messages are in flight, so every message has an outcome:
//!
//! - **BA-1.** CO-1 and CO-2 hold in every process ([`Counts::check`]), and no live process has outstanding or waiting messages.
//! - **BA-2.** Every settled message was handled: `settled ≤ handled`, summed over all processes.
//! - **BA-3.** Every handled message was sent: `handled ≤ settled + unsettled + doubtful + unknown + client messages`. *Unknown* messages
//!   were outstanding in processes that have exited. *Client messages* are tells from the command line or HTTP, which no process counts as
//!   sent.
//!
//! Without losses, unreachable hosts or client messages, this reduces to exactly `accepted = handled + returned`.
//!
//! BA-2 and BA-3 need the counters of every process, but a killed process's activity after its last report to the agent is unknown. If any
//! process was killed, only BA-1 is checked, and the killed processes are listed.

#[cfg(test)]
mod tests;

use crate::Counts;
use std::fmt;

/// The state of a process when its counters are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Life {
    /// The process is running, and the counters are current.
    Running,
    /// The process has exited, and the counters are final.
    Ended,
    /// The process has exited, and the counters are those of its last report.
    Silent,
}

/// A process and its counters.
#[derive(Clone, Debug)]
pub struct CountedProcess {
    /// The host, the worker and the process id.
    pub name: String,
    /// Whether it is running.
    pub life: Life,
    /// Its message counters.
    pub counts: Counts,
}

impl fmt::Display for CountedProcess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({:?}): {}", self.name, self.life, self.counts)
    }
}

/// The result of a successful check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Balance {
    /// The sum over all processes.
    pub sum: Counts,
    /// The processes whose final counters are unknown. The sums are checked only if there are none.
    pub silent: Vec<String>,
}

/// Checks the invariants in the module documentation.
///
/// # Errors
/// Returns the violations, each with its process and the counters involved.
pub fn balance(processes: &[CountedProcess], client_messages: u64) -> Result<Balance, Vec<String>> {
    let mut faults: Vec<String> = processes.iter().filter_map(fault_of).collect();
    let mut sum = Counts::default();
    processes.iter().for_each(|process| sum.add(&process.counts));
    let silent = processes.iter().filter(|process| process.life == Life::Silent);
    let silent: Vec<_> = silent.map(|process| process.name.clone()).collect();
    if faults.is_empty() && silent.is_empty() {
        // Running processes have no outstanding messages at this point.
        let unknown = sum.outstanding;
        let most = sum.settled + sum.unsettled + sum.doubtful + unknown + client_messages;
        if sum.handled < sum.settled {
            faults.push(format!("BA-2: {} settled, {} handled", sum.settled, sum.handled));
        } else if sum.handled > most {
            faults.push(format!(
                "BA-3: {} handled, and at most {} settled + {} unsettled + {} doubtful + {unknown} unknown + \
                 {client_messages} of clients",
                sum.handled, sum.settled, sum.unsettled, sum.doubtful
            ));
        }
        if !faults.is_empty() {
            faults.extend(processes.iter().map(CountedProcess::to_string));
        }
    }
    if faults.is_empty() { Ok(Balance { sum, silent }) } else { Err(faults) }
}

/// Checks BA-1 for one process.
fn fault_of(process: &CountedProcess) -> Option<String> {
    let CountedProcess { name, life, counts } = process;
    match counts.check() {
        Err(why) => Some(format!("BA-1: {name}: {why}")),
        Ok(()) if *life == Life::Running && counts.outstanding + counts.waiting > 0 => {
            Some(format!("BA-1: {name}: not at rest: {counts}"))
        }
        Ok(()) => None,
    }
}
