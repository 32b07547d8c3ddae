//! SV-1 to SV-4, checked without an actor, a store or a clock.

use super::{
    machine::{RETRY, Save, SaveMachine, Step, Verdict},
    owed::OwedQueue,
};
use crate::{error::Error, runtime::state::StatePolicy};
use odeon_protocol::Reason;
use proptest::prelude::*;
use std::time::Duration;

const WITHIN: Duration = Duration::from_secs(1);

fn machine(always: bool) -> SaveMachine {
    SaveMachine::new(StatePolicy {
        expire: None,
        keep_keys: None,
        always,
        within: WITHIN,
        idle: None,
        transactional: None,
        has_unsaved_fields: false,
        has_tables: false,
        has_opaque_fields: false,
    })
}

/// Changes the actor and begins a save of the result.
fn change_and_save(machine: &mut SaveMachine, hash: u64) -> Save {
    machine.change();
    machine.begin(machine.version(), hash).unwrap()
}

fn error(reason: Reason) -> Error {
    Error::new(reason, "test")
}

/// Takes and sends a batch. Returns each reply with the reason of its failure.
fn sent(owed: &mut OwedQueue<u8, char>, machine: &SaveMachine) -> Vec<(u8, Option<Reason>)> {
    let batch = owed.take_batch(machine);
    if !batch.is_empty() {
        owed.batch_sent();
    }
    assert!(batch.iter().flat_map(|(_, error)| error).all(Error::may_have_run));
    batch.into_iter().map(|(reply, error)| (reply, error.map(|error| error.reason()))).collect()
}

#[test]
fn sv1_changes_share_one_timer_and_are_saved_when_it_expires() {
    let mut machine = machine(false);
    assert_eq!(machine.next_step(), Step::Nothing);
    machine.change();
    assert_eq!(machine.next_step(), Step::SetTimer(WITHIN));
    machine.change();
    assert_eq!(machine.next_step(), Step::Nothing);
    machine.timer_expired(WITHIN);
    assert_eq!(machine.next_step(), Step::Save);
    let save = machine.begin(machine.version(), 1).unwrap();
    machine.answered(save, Ok(()));
    assert!(machine.is_clean());
}

#[test]
fn sv1_a_save_in_the_middle_of_a_handler_does_not_cover_the_rest_of_it() {
    let mut machine = machine(true);
    let save = change_and_save(&mut machine, 1);
    machine.change();
    machine.answered(save, Ok(()));
    assert!(matches!(machine.verdict(machine.version()), Verdict::Wait));
    assert_eq!(machine.next_step(), Step::Save);
}

#[test]
fn sv1_an_unchanged_state_is_not_sent_again_unless_a_save_failed() {
    let mut machine = machine(true);
    machine.loaded(7);
    machine.change();
    assert_eq!(machine.begin(machine.version(), 7), None);
    assert!(machine.is_clean());
    let save = change_and_save(&mut machine, 8);
    machine.answered(save, Err(&error(Reason::NoQuorum)));
    for hash in [8, 7] {
        let save = change_and_save(&mut machine, hash);
        machine.answered(save, Err(&error(Reason::NoQuorum)));
    }
}

#[test]
fn sv1_a_postponed_save_is_due_again_after_the_timer() {
    let mut machine = machine(true);
    machine.change();
    let Step::SetTimer(delay) = machine.postpone() else { panic!("no timer is set") };
    assert_eq!(machine.next_step(), Step::Nothing);
    machine.timer_expired(delay);
    assert_eq!(machine.next_step(), Step::Save);
}

#[test]
fn sv1_an_urgent_save_that_is_postponed_or_refused_does_not_wait_for_the_lazy_timer() {
    let mut machine = machine(false);
    machine.change();
    assert_eq!(machine.next_step(), Step::SetTimer(WITHIN));
    machine.make_save_due();
    let Step::SetTimer(delay) = machine.postpone() else { panic!("no timer is set") };
    machine.timer_expired(delay);
    assert_eq!(machine.next_step(), Step::Save);
    let save = machine.begin(machine.version(), 1).unwrap();
    machine.answered(save, Err(&error(Reason::NoQuorum)));
    assert_eq!(machine.next_step(), Step::SetTimer(RETRY));
}

#[test]
fn sv2_an_automatic_save_waits_for_the_latest_save() {
    let mut machine = machine(true);
    let first = change_and_save(&mut machine, 1);
    let second = change_and_save(&mut machine, 2);
    assert_eq!((first.number, second.number), (1, 2));
    machine.change();
    machine.answered(first, Ok(()));
    assert_eq!(machine.next_step(), Step::Nothing);
    machine.answered(second, Ok(()));
    assert_eq!(machine.next_step(), Step::Save);
}

#[test]
fn sv2_a_later_save_makes_up_for_an_earlier_one() {
    let mut machine = machine(true);
    let first = change_and_save(&mut machine, 1);
    let second = change_and_save(&mut machine, 2);
    machine.answered(second, Ok(()));
    machine.answered(first, Err(&error(Reason::NoQuorum)));
    assert!(machine.is_clean() && !machine.is_failing());
}

#[test]
fn sv3_replies_wait_through_a_failed_save_for_the_retry() {
    let mut machine = machine(true);
    let mut owed = OwedQueue::new();
    let save = change_and_save(&mut machine, 1);
    owed.push(machine.version(), 1);
    machine.answered(save, Err(&error(Reason::NoQuorum)));
    assert_eq!(sent(&mut owed, &machine), []);
    assert_eq!(machine.next_step(), Step::SetTimer(RETRY));
    machine.timer_expired(RETRY);
    let retry = machine.begin(machine.version(), 1).unwrap();
    assert!(machine.is_refused(), "the actor takes no messages during the retry");
    machine.change();
    owed.push(machine.version(), 2);
    machine.answered(retry, Ok(()));
    assert_eq!(sent(&mut owed, &machine), [(1, None)]);
    assert!(!machine.is_refused());
}

#[test]
fn sv3_an_unsavable_state_fails_the_replies_that_no_save_covers() {
    let mut machine = machine(true);
    let mut owed = OwedQueue::new();
    let save = change_and_save(&mut machine, 1);
    owed.push(machine.version(), 1);
    machine.change();
    owed.push(machine.version(), 2);
    machine.cannot_save(machine.version(), error(Reason::TooBig));
    assert_eq!(sent(&mut owed, &machine), [(2, Some(Reason::TooBig))]);
    machine.answered(save, Ok(()));
    assert_eq!(sent(&mut owed, &machine), [(1, None)]);
    assert!(machine.is_failing() && machine.next_step() == Step::Nothing);
    let save = change_and_save(&mut machine, 2);
    machine.answered(save, Ok(()));
    assert!(machine.is_clean() && !machine.is_failing());
}

/// Only a message can make the state smaller again.
#[test]
fn sv3_an_actor_whose_retry_is_too_large_takes_messages_again() {
    let mut machine = machine(true);
    let save = change_and_save(&mut machine, 1);
    machine.change();
    machine.answered(save, Err(&error(Reason::NoQuorum)));
    machine.cannot_save(machine.version(), error(Reason::TooBig));
    assert!(machine.is_failing() && !machine.is_refused());
}

#[test]
fn sv3_after_the_end_only_the_save_in_flight_can_release_replies() {
    for (result, expected) in [(Ok(()), None), (Err(&error(Reason::NoQuorum)), Some(Reason::ActorStopped))] {
        let mut machine = machine(true);
        let mut owed = OwedQueue::new();
        let save = change_and_save(&mut machine, 1);
        let covered = machine.version();
        owed.push(covered, 1);
        machine.change();
        owed.push(machine.version(), 2);
        machine.end(error(Reason::ActorStopped));
        assert_eq!(sent(&mut owed, &machine), [(2, Some(Reason::ActorStopped))]);
        machine.answered(save, result);
        owed.push(covered, 3);
        assert_eq!(sent(&mut owed, &machine), [(1, expected), (3, expected)]);
        assert_eq!(machine.next_step(), Step::Nothing);
    }
}

#[test]
fn sv3_a_fenced_save_fails_every_uncommitted_reply() {
    let mut machine = machine(true);
    let mut owed = OwedQueue::new();
    let save = change_and_save(&mut machine, 1);
    machine.change();
    owed.push(machine.version(), 1);
    machine.answered(save, Err(&error(Reason::Fenced)));
    assert_eq!(sent(&mut owed, &machine), [(1, Some(Reason::Fenced))]);
}

#[test]
fn sv4_a_fence_completes_after_the_replies_before_it_have_been_sent() {
    let mut machine = machine(true);
    let mut owed = OwedQueue::new();
    assert_eq!(owed.push_fence('a'), Some('a'));
    let first = change_and_save(&mut machine, 1);
    owed.push(machine.version(), 1);
    assert_eq!(owed.push_fence('b'), None);
    let second = change_and_save(&mut machine, 2);
    owed.push(machine.version(), 2);
    assert_eq!(owed.push_fence('c'), None);
    machine.answered(first, Ok(()));
    assert_eq!(owed.take_batch(&machine).len(), 1);
    assert_eq!(owed.batch_sent(), ['b']);
    machine.answered(second, Ok(()));
    assert_eq!(owed.take_batch(&machine).len(), 1);
    assert_eq!(owed.push_fence('d'), None, "a reply is still being sent");
    assert_eq!(owed.batch_sent(), ['c', 'd']);
}

#[test]
fn sv4_a_fence_waits_for_a_batch_that_another_thread_is_sending() {
    let mut machine = machine(true);
    let mut owed = OwedQueue::new();
    for reply in [1, 2] {
        let save = change_and_save(&mut machine, reply);
        owed.push(machine.version(), reply);
        assert_eq!(owed.push_fence(reply), None);
        machine.answered(save, Ok(()));
        assert_eq!(owed.take_batch(&machine).len(), 1);
    }
    assert!(owed.batch_sent().is_empty());
    assert_eq!(owed.batch_sent(), [1, 2]);
}

proptest! {
    /// The model's state is a counter, and each reply reveals its value.
    #[test]
    fn no_reply_reveals_an_uncommitted_change_and_none_waits_for_ever(events in prop::collection::vec(0..7_u8, 0..60)) {
        let mut machine = machine(true);
        let mut owed = OwedQueue::<u64, ()>::new();
        let mut value = 0;
        let mut stored = 0;
        let mut in_flight = Vec::new();
        // At the end the store accepts everything.
        for event in events.into_iter().chain([3, 6, 1].repeat(64)) {
            match event {
                0 => {
                    machine.change();
                    value += 1;
                    owed.push(machine.version(), value);
                }
                1 if machine.next_step() == Step::Save => {
                    in_flight.extend(machine.begin(machine.version(), value).map(|save| (save, value)));
                }
                2 => {
                    in_flight.extend(machine.begin(machine.version(), value).map(|save| (save, value)));
                    machine.change();
                }
                3..=5 if !in_flight.is_empty() => {
                    let (save, saved) = in_flight.remove(if event == 4 { in_flight.len() - 1 } else { 0 });
                    if event == 5 {
                        machine.answered(save, Err(&error(Reason::NoQuorum)));
                    } else {
                        stored = saved.max(stored);
                        machine.answered(save, Ok(()));
                    }
                }
                6 => [WITHIN, RETRY].into_iter().for_each(|delay| machine.timer_expired(delay)),
                _ => {}
            }
            for (revealed, error) in owed.take_batch(&machine) {
                prop_assert!(error.is_none() && revealed <= stored);
            }
        }
        prop_assert!(machine.is_clean() && owed.len() == 0 && stored == value);
    }
}
