//! Counters of the messages that a process exchanges with other processes, by outcome.
//!
//! Messages between actors of the same process are not counted, because the mailbox accounts for them. Barriers (fence frames) are not
//! counted either, because they are not messages.
//!
//! - **CO-1 (sent).** `accepted = settled + returned + unsettled + outstanding` holds in every process at all times.
//! - **CO-2 (received).** `taken = handled + given_back + waiting` holds in every process at all times.

use crate::reason::Reason;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The message counters of a process (see the module documentation). It reports them to its agent with [`crate::control::ToAgent::Counts`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Messages that this process sent to other processes, by numbering them in a flow and queueing them for the agent.
    pub accepted: u64,
    /// Accepted messages that their receivers reported as finished, or whose ask got a reply or an error.
    pub settled: u64,
    /// Accepted messages that were returned, by reason. Each reason appears at most once.
    pub returned: Vec<(Reason, u64)>,
    /// Accepted messages whose outcome will never be reported, because their receiver's process or host was lost, or because this process
    /// has lost its agent.
    pub unsettled: u64,
    /// Accepted messages that have no outcome yet.
    pub outstanding: u64,
    /// The part of [`Counts::returned`] that may have arrived nevertheless, because an agent returned them after their host had been
    /// unreachable for too long. That host may also count them as handled.
    pub doubtful: u64,
    /// Messages that were sent outside the flows, because they could not wait and every window was full. Their outcome is not reported, so
    /// no other counter includes them.
    pub beside: u64,
    /// Messages of flows that this process received for an existing actor.
    pub taken: u64,
    /// Taken messages whose handler has finished, or whose ask got a reply.
    pub handled: u64,
    /// Taken messages that were returned, because they were not handled or were tells that failed. Some were then sent to another actor.
    pub given_back: u64,
    /// Taken messages that have no outcome yet.
    pub waiting: u64,
}

impl Counts {
    /// Returns the number of returned messages.
    #[must_use]
    pub fn all_returned(&self) -> u64 {
        self.returned.iter().fold(0, |sum, (_, count)| sum.saturating_add(*count))
    }

    /// Counts `count` messages that were returned for this reason.
    pub fn add_returned(&mut self, reason: Reason, count: u64) {
        match self.returned.iter_mut().find(|(known, _)| *known == reason) {
            Some((_, all)) => *all = all.saturating_add(count),
            None => self.returned.push((reason, count)),
        }
    }

    /// Adds the counters of another process, or of another part of this one.
    pub fn add(&mut self, other: &Self) {
        let Self { accepted, settled, returned, unsettled, outstanding, doubtful, beside, .. } = other;
        for (sum, count) in [
            (&mut self.accepted, accepted),
            (&mut self.settled, settled),
            (&mut self.unsettled, unsettled),
            (&mut self.outstanding, outstanding),
            (&mut self.doubtful, doubtful),
            (&mut self.beside, beside),
            (&mut self.taken, &other.taken),
            (&mut self.handled, &other.handled),
            (&mut self.given_back, &other.given_back),
            (&mut self.waiting, &other.waiting),
        ] {
            *sum = sum.saturating_add(*count);
        }
        returned.iter().for_each(|(reason, count)| self.add_returned(*reason, *count));
    }

    /// Checks that the counters add up.
    ///
    /// # Errors
    /// Fails if CO-1 or CO-2 does not hold.
    pub fn check(&self) -> Result<(), Unbalanced> {
        let Self { accepted, settled, unsettled, outstanding, taken, handled, given_back, waiting, .. } = *self;
        let sums = [
            ("CO-1", accepted, [settled, self.all_returned(), unsettled, outstanding]),
            ("CO-2", taken, [handled, given_back, waiting, 0]),
        ];
        let sum = |parts: [u64; 4]| parts.into_iter().fold(0, u64::saturating_add);
        match sums.into_iter().find(|(_, all, parts)| *all != sum(*parts)) {
            Some((rule, ..)) => Err(Unbalanced { rule, counts: Box::new(self.clone()) }),
            None => Ok(()),
        }
    }
}

/// The human-readable form.
impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { accepted, settled, unsettled, outstanding, taken, handled, given_back, waiting, .. } = self;
        write!(
            f,
            "{accepted} accepted = {settled} settled + {} returned + {unsettled} unsettled + {outstanding} outstanding; \
             {taken} taken = {handled} handled + {given_back} given back + {waiting} waiting",
            self.all_returned()
        )
    }
}

/// The counters of a process that do not add up.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invariant {rule} is violated: {counts}")]
pub struct Unbalanced {
    /// The invariant that is violated.
    pub rule: &'static str,
    /// The counters.
    pub counts: Box<Counts>,
}

#[cfg(test)]
mod tests {
    use super::*;

    type Field = fn(&mut Counts) -> &mut u64;

    fn balanced() -> Counts {
        Counts {
            accepted: 10,
            settled: 4,
            returned: vec![(Reason::Full, 1), (Reason::Failed, 2)],
            unsettled: 2,
            outstanding: 1,
            taken: 6,
            handled: 3,
            given_back: 2,
            waiting: 1,
            ..Counts::default()
        }
    }

    #[test]
    fn each_number_counts_in_one_of_the_sums() {
        assert_eq!(balanced().check(), Ok(()));
        let fields: [(Field, &str); 8] = [
            (|counts| &mut counts.accepted, "CO-1"),
            (|counts| &mut counts.settled, "CO-1"),
            (|counts| &mut counts.unsettled, "CO-1"),
            (|counts| &mut counts.outstanding, "CO-1"),
            (|counts| &mut counts.taken, "CO-2"),
            (|counts| &mut counts.handled, "CO-2"),
            (|counts| &mut counts.given_back, "CO-2"),
            (|counts| &mut counts.waiting, "CO-2"),
        ];
        for (field, rule) in fields {
            let mut counts = balanced();
            *field(&mut counts) += 1;
            assert_eq!(counts.check().unwrap_err().rule, rule, "{counts}");
        }
        let mut counts = balanced();
        counts.add_returned(Reason::Full, 1);
        assert!(
            counts
                .check()
                .unwrap_err()
                .to_string()
                .starts_with("invariant CO-1 is violated: 10 accepted = 4 settled + 4")
        );
    }

    #[test]
    fn sums_of_balanced_numbers_balance() {
        let mut sum = balanced();
        sum.add(&Counts {
            accepted: 1,
            returned: vec![(Reason::Failed, 1)],
            beside: 5,
            doubtful: 6,
            ..Counts::default()
        });
        assert_eq!(sum.check(), Ok(()));
        assert_eq!((sum.accepted, sum.beside, sum.doubtful), (11, 5, 6));
        assert_eq!(sum.returned, [(Reason::Full, 1), (Reason::Failed, 3)]);
    }

    #[test]
    fn huge_counters_saturate() {
        let mut sum = Counts { accepted: u64::MAX, returned: vec![(Reason::Full, u64::MAX)], ..Counts::default() };
        sum.add(&sum.clone());
        assert_eq!((sum.accepted, sum.all_returned()), (u64::MAX, u64::MAX));
    }
}
