//! The invariant checks reject the histories that violate them.

use odeon_node::AgentEnd;
use odeon_testkit::convention::{
    Entry::{Cancelled, Fired, Received, Returned, Sent, Set},
    Holding,
    checks::{agents, former::Former, journals, workers},
};
use std::time::Duration;

#[test]
fn an_unexpected_exit_of_an_agent_is_a_violation() {
    assert!(agents::check_exit(Ok(()), true).is_ok() && agents::check_exit(Ok(()), false).is_err());
    for was_asked in [false, true] {
        assert!(agents::check_exit(Err(AgentEnd::BootOver), was_asked).is_ok());
        for why in [AgentEnd::Failed, AgentEnd::NotMember, AgentEnd::Replaced] {
            assert!(agents::check_exit(Err(why), was_asked).is_err(), "{why:?}");
        }
    }
}

#[test]
fn a_former_holders_messages_are_void_after_a_new_grant() {
    let mut former = Former::default();
    let holding = Holding { name: 3, epoch: 4 };
    former.sends(1, 7, holding);
    former.taken(7, |_| 4);
    former.sends(2, 7, holding);
    former.sends(3, 8, holding);
    former.taken(7, |name| if name == 3 { 5 } else { 0 });
    assert_eq!([1, 2, 3].map(|id| former.accepted(id).is_ok()), [true, false, true]);
    former.taken(8, |_| 5);
    assert!(former.accepted(3).is_err() && former.sent.is_empty());
}

#[test]
fn only_a_recently_frozen_worker_may_be_killed() {
    assert!(workers::killed((1, 2), Duration::from_millis(40)).is_ok());
    assert!(workers::killed((1, 2), Duration::from_secs(3)).is_err());
}

#[test]
fn each_violation_is_reported() {
    let sent = |id| Sent { id, to: 1, is_direct: true };
    let set = |id| Set { id, due: id };
    let fired = |id, at| Fired { id, at };
    for (entries, expected) in [
        (vec![sent(1), sent(7), Received { id: 1 }, Returned { id: 7 }, set(1), fired(1, 1)], ""),
        (vec![sent(1), sent(1)], "order 1 has taken effect twice"),
        (vec![Received { id: 1 }], "has not committed it"),
        (vec![sent(1), Received { id: 1 }, Received { id: 1 }], "delivery 1 has taken effect twice"),
        (vec![sent(7), Received { id: 7 }], "was expected"),
        (vec![sent(1), sent(2), Received { id: 2 }, Received { id: 1 }], "after a later one"),
        (vec![sent(1)], "has no outcome"),
        (vec![set(1), Cancelled { id: 1 }, fired(1, 1)], "after it was cancelled"),
        (vec![set(2), fired(2, 1)], "1 ms early"),
        (vec![set(1), set(2), fired(2, 2)], "before an earlier one"),
        (vec![set(1)], "has not fired"),
    ] {
        let found = journals::check(&[(1, entries)].into()).err().unwrap_or_default();
        assert!(found.ends_with(expected) && found.is_empty() == expected.is_empty(), "{found}");
    }
}
