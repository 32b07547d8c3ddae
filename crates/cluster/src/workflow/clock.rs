//! Chooses the time that a host uses for reminders and expiry.
//!
//! A clock is described by its *offset*: the time of day minus this host's `CLOCK_BOOTTIME`, in milliseconds. A worker adds the chosen offset
//! to `CLOCK_BOOTTIME`, so it never sees a jump of the time of day before its agent has compared the new time with the voters' clocks.

use super::millis;
use odeon_protocol::limits::CLOCK_SKEW_MAX;

/// Returns the host's own offset if it is close to the median of the voters' offsets, and otherwise that median.
///
/// Of two middle values, the median is the one that is closer to the `previous` choice, because the other clock may have jumped. Returns
/// `None` without any voter's offset.
#[must_use]
pub fn choose_offset(own: i64, previous: Option<i64>, mut voters: Vec<i64>) -> Option<i64> {
    voters.sort_unstable();
    let middle = [*voters.get(voters.len().checked_sub(1)? / 2)?, voters[voters.len() / 2]];
    // Without a previous choice the earlier time is the safer one, because expiry deletes data.
    let median = middle.into_iter().min_by_key(|offset| previous.map_or(0, |previous| offset.abs_diff(previous)))?;
    Some(if own.abs_diff(median) <= millis(CLOCK_SKEW_MAX) { own } else { median })
}

/// Returns whether a majority of all voters has a clock close to this one, given the offsets of those that have responded.
#[must_use]
pub fn is_confirmed(offset: i64, responses: &[i64], voters: usize) -> bool {
    2 * responses.iter().filter(|other| other.abs_diff(offset) <= millis(CLOCK_SKEW_MAX)).count() > voters
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;

    #[test]
    fn only_a_majority_of_all_voters_confirms_a_clock() {
        assert!(is_confirmed(0, &[0, 59_000], 3));
        assert!(!is_confirmed(0, &[0, DAY], 3) && !is_confirmed(0, &[0, 0], 4));
    }

    #[test]
    fn a_host_follows_the_voters_only_if_its_own_clock_is_far_off() {
        for (own, previous, voters, expected) in [
            (59_000, None, vec![0, 1, 2], Some(59_000)),
            (DAY, Some(0), vec![DAY, 1, 2], Some(2)),
            (-DAY, Some(0), vec![-DAY, 1, 2], Some(1)),
            // Another voter's clock has jumped.
            (0, Some(0), vec![0, DAY, 2], Some(0)),
            // One voter is down, and one of the others has jumped.
            (DAY, Some(0), vec![DAY, 1], Some(1)),
            (-DAY, Some(0), vec![-DAY, 1], Some(1)),
            (DAY, None, vec![DAY, 1], Some(1)),
            // Most clocks were corrected.
            (DAY, Some(0), vec![DAY, DAY, 0], Some(DAY)),
            (DAY, Some(0), vec![], None),
        ] {
            assert_eq!(choose_offset(own, previous, voters.clone()), expected, "{own} among {voters:?}");
        }
    }
}
