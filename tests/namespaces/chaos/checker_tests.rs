//! Tests each invariant of the checker with a valid and an invalid history.

use super::*;
use crate::chaos::recorded;

/// Parses a history of the name `n` from logs that are separated by blank lines.
fn history(diaries: &str) -> History {
    let mut history = History::default();
    for diary in diaries.split("\n\n") {
        history.take(&format!("{diary}\n")).expect("it is a diary");
    }
    history
}

/// Checks the numbers of findings, in this order: CH-1 and CH-2 together, CH-3, CH-4, CH-5, and frozen handlers.
#[track_caller]
fn check_broken(diaries: &str, pauses: &[Pause], expected: [usize; 5]) {
    let found = check(&history(diaries), pauses);
    let broken = [&found.overlaps, &found.repeated, &found.claims, &found.unwitnessed].map(Vec::len);
    let [overlaps, repeated, claims, unwitnessed] = broken;
    assert_eq!([overlaps, repeated, claims, unwitnessed, found.frozen as usize], expected, "{found:#?}");
}

/// Returns the logs of two successive instances.
fn successive(first: &str, second: &str) -> String {
    format!("witness h n 7\n{first}\n\nwitness h n 8\n{second}")
}

#[test]
fn a_recorded_history_passes_and_with_one_planted_overlap_it_does_not() {
    let mut history = recorded::history();
    let found = check(&history, &[]);
    assert!(found.handlings > 20 && found.answered > 20, "{found:?}");
    assert_eq!(
        found.overlaps.len() + found.repeated.len() + found.claims.len() + found.unwitnessed.len(),
        0,
        "{found:?}"
    );
    assert!(!history.failovers().is_empty());
    history.plant_overlap().expect("a name had two instances");
    let found = check(&history, &[]);
    assert_eq!((found.overlaps.len(), found.frozen), (1, 0), "{found:?}");
    assert_eq!(found.repeated.len() + found.claims.len() + found.unwitnessed.len(), 0, "{found:?}");
}

#[test]
fn an_older_epoch_ends_before_a_newer_one_begins() {
    check_broken(&successive("begin 3 1 10\nend 3 1 12 1", "begin 4 2 13\nend 4 2 15 1"), &[], [0; 5]);
    // These cases are a handler that began too late, whether or not it finished, and one that continued too late.
    check_broken(&successive("begin 3 1 14\nend 3 1 16 1", "begin 4 2 13\nend 4 2 15 1"), &[], [1, 0, 0, 0, 0]);
    check_broken(&successive("begin 3 1 14", "begin 4 2 13"), &[], [1, 0, 0, 0, 0]);
    check_broken(&successive("begin 3 1 10\nend 3 1 14 1", "begin 4 2 13"), &[], [1, 0, 0, 0, 0]);
    // This handler began earlier, and never continued past its `await`.
    check_broken(&successive("begin 3 1 10", "begin 4 2 13\nend 4 2 15 1"), &[], [0; 5]);
    // A later instance begins first, so its predecessor is late.
    check_broken(&successive("begin 5 1 10", "begin 4 2 13\nend 4 2 15 1"), &[], [1, 0, 0, 0, 0]);
    // Different names are independent.
    check_broken("witness h n 7\nbegin 3 1 14\n\nwitness h m 8\nbegin 4 2 13", &[], [0; 5]);
}

#[test]
fn an_epoch_has_one_instance() {
    check_broken(&successive("begin 3 1 10\nend 3 1 12 1", "begin 3 2 13\nend 3 2 15 1"), &[], [1, 0, 0, 0, 0]);
}

#[test]
fn a_frozen_handler_may_only_continue_to_its_next_await() {
    let frozen = [0, 0, 0, 0, 1];
    let overlap = [1, 0, 0, 0, 0];
    let from = 10 * HANDLING;
    let pause = Pause { pid: 7, from, until: from + LEASE + 1 };
    let next = from + 1;
    let late = pause.until + 10;
    let successor = format!("begin 4 2 {next}");
    let late_begin = |sent: Time| {
        successive(&format!("begin 3 1 {late}"), &successor) + &format!("\n\nclaimant h1 9\ninvoke 1 {sent} n")
    };
    let late_end = |began: Time| successive(&format!("begin 3 1 {began}\nend 3 1 {late} 1"), &successor);
    check_broken(&late_begin(from), &[pause], frozen);
    check_broken(&late_end(from - HANDLING), &[pause], frozen);
    // These handlers can only have been allowed to run after their process resumed.
    check_broken(&late_begin(from + 1), &[pause], overlap);
    check_broken(&late_end(from - HANDLING + 1), &[pause], overlap);
    // This handler also continued past its `await`.
    let both = successive(&format!("begin 3 1 {late}\nend 3 1 {} 1", late + 1), &successor);
    check_broken(&both, &[pause], overlap);
    for other in [
        Pause { pid: 8, ..pause },
        // These pauses are no longer than a lease, begin after the successor, or ended long before.
        Pause { from: from + 1, ..pause },
        Pause { from: next + 1, until: pause.until + 2, ..pause },
        Pause { from: from - THAW, until: pause.until - THAW, ..pause },
    ] {
        check_broken(&late_begin(0), &[other], overlap);
        check_broken(&late_end(0), &[other], overlap);
    }
}

#[test]
fn a_message_is_handled_at_most_once_and_never_if_reported_as_not_run() {
    let twice = "witness h n 7\nbegin 3 1 10\nend 3 1 12 1\nbegin 3 1 13\nend 3 1 15 2";
    check_broken(twice, &[], [0, 1, 0, 0, 0]);
    let failed = |may_have_run: bool| {
        let asked = format!("claimant h1 9\ninvoke 1 5 n\nfailed 1 20 {may_have_run} deadline");
        format!("witness h n 7\nbegin 3 1 10\nend 3 1 12 1\n\n{asked}")
    };
    check_broken(&failed(true), &[], [0; 5]);
    check_broken(&failed(false), &[], [0, 1, 0, 0, 0]);
}

#[test]
fn a_reply_matches_its_instances_log_during_the_ask() {
    let asked = |answer: &str| {
        format!("witness h n 7\nbegin 3 1 10\nend 3 1 12 1\n\nclaimant h1 9\ninvoke 1 9 n\nreturn 1 {answer}")
    };
    check_broken(&asked("13 3 1"), &[], [0; 5]);
    check_broken(&asked("11 3 1"), &[], [0, 0, 0, 1, 0]);
    check_broken(&asked("13 4 1"), &[], [0, 0, 0, 1, 0]);
    check_broken("claimant h1 9\ninvoke 1 9 n\nreturn 1 13 3 1", &[], [0, 0, 0, 1, 0]);
}

/// The start of an ask, and the time, epoch and value of its reply. An open ask has no reply.
type Claimed = (Time, Option<(Time, u64, u64)>);

/// Checks whether claims are a valid history of a counter.
#[track_caller]
fn check_claims(claims: &[Claimed], expected: bool) {
    let asks = claims.iter().zip(1..).map(|(&(invoked, answer), id)| {
        let end = answer.map_or(End::Open, |(at, epoch, value)| End::Answered { at, epoch, value });
        Ask { id, invoked, end }
    });
    let known = Name { asks: asks.collect(), ..Name::default() };
    let broken = order(&known).or_else(|| gap(&known));
    assert_eq!(broken.is_none(), expected, "{claims:?}: {broken:?}");
}

#[test]
fn epochs_and_values_never_decrease() {
    let two = |first: (u64, u64), second: (u64, u64), apart: Time| {
        vec![(0, Some((5, first.0, first.1))), (5 + apart, Some((20, second.0, second.1))), (0, None), (0, None)]
    };
    check_claims(&two((3, 1), (3, 2), 1), true);
    check_claims(&two((3, 2), (4, 1), 1), true);
    check_claims(&two((3, 2), (3, 1), 1), false);
    check_claims(&two((4, 1), (3, 2), 1), false);
    check_claims(&two((3, 1), (3, 1), 1), false);
    // The asks overlap, so either may have been first, but their replies must differ.
    check_claims(&two((4, 1), (3, 2), 0), true);
    check_claims(&two((3, 1), (3, 1), 0), false);
}

#[test]
fn a_missing_value_must_belong_to_an_open_ask() {
    check_claims(&[(0, Some((5, 3, 2)))], false);
    check_claims(&[(0, Some((5, 3, 2))), (4, None)], true);
    check_claims(&[(0, Some((5, 3, 2))), (6, None)], false);
    check_claims(&[(0, Some((5, 3, 3))), (4, None)], false);
    check_claims(&[(0, Some((5, 3, 2))), (6, Some((9, 4, 2))), (1, None), (8, None)], true);
    // Both open asks began after the first reply, which needs one of them to have run.
    check_claims(&[(0, Some((5, 3, 2))), (6, Some((9, 4, 2))), (7, None), (8, None)], false);
    // An ask that cannot have run does not explain a missing value.
    let answered = Ask { id: 1, invoked: 0, end: End::Answered { at: 5, epoch: 3, value: 2 } };
    let denied = Ask { id: 2, invoked: 4, end: End::Failed { may_have_run: false } };
    assert!(gap(&Name { asks: vec![answered, denied], ..Name::default() }).is_some());
    // The reply under the higher epoch arrived first, so the asks for earlier missing values must have been sent before
    // it arrived.
    check_claims(&[(0, Some((9, 3, 2))), (0, Some((5, 4, 1))), (6, None)], false);
    check_claims(&[(0, Some((9, 3, 2))), (0, Some((5, 4, 1))), (4, None)], true);
}
