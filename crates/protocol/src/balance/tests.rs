use super::{CountedProcess, Life, balance};
use crate::{Counts, Reason};

fn sender(life: Life, accepted: u64, settled: u64, returned: u64, unsettled: u64) -> CountedProcess {
    let outstanding = accepted - settled - returned - unsettled;
    let returned = vec![(Reason::Full, returned)];
    let counts = Counts { accepted, settled, returned, unsettled, outstanding, ..Counts::default() };
    CountedProcess { name: "h1 w1 pid 7".to_owned(), life, counts }
}

fn receiver(life: Life, taken: u64, handled: u64) -> CountedProcess {
    let counts = Counts { taken, handled, waiting: taken - handled, ..Counts::default() };
    CountedProcess { name: "h2 w1 pid 8".to_owned(), life, counts }
}

fn fault(processes: &[CountedProcess], client_messages: u64) -> String {
    balance(processes, client_messages).expect_err("they do not add up")[0].clone()
}

#[test]
fn the_sums_are_equal_without_losses() {
    let sent = sender(Life::Running, 10, 8, 2, 0);
    let found = balance(&[sent.clone(), receiver(Life::Running, 8, 8)], 0).expect("they add up");
    assert_eq!((found.sum.accepted, found.silent.len()), (10, 0));
    let missing = fault(&[sent.clone(), receiver(Life::Running, 7, 7)], 0);
    assert_eq!(missing, "BA-2: 8 settled, 7 handled");
    let doubled = fault(&[sent.clone(), receiver(Life::Running, 9, 9)], 0);
    assert!(doubled.starts_with("BA-3: 9 handled, and at most 8 settled"), "{doubled}");
    assert!(balance(&[sent, receiver(Life::Running, 9, 9)], 1).is_ok(), "one was of a client");
}

#[test]
fn messages_with_an_unknown_outcome_may_have_been_handled() {
    for handled in 8..=10 {
        assert!(balance(&[sender(Life::Running, 10, 8, 0, 2), receiver(Life::Running, handled, handled)], 0).is_ok());
        assert!(balance(&[sender(Life::Ended, 10, 8, 0, 0), receiver(Life::Running, handled, handled)], 0).is_ok());
    }
    assert!(fault(&[sender(Life::Ended, 10, 8, 0, 0), receiver(Life::Running, 11, 11)], 0).starts_with("BA-3"));
    assert!(balance(&[sender(Life::Running, 8, 8, 0, 0), receiver(Life::Ended, 9, 8)], 0).is_ok());
}

#[test]
fn an_unbalanced_or_busy_process_is_reported() {
    let mut wrong = sender(Life::Silent, 10, 8, 2, 0);
    wrong.counts.accepted += 1;
    let violated = fault(&[wrong], 0);
    assert!(violated.starts_with("BA-1: h1 w1 pid 7: invariant CO-1 is violated: 11 accepted = 8 settled"));
    assert!(fault(&[sender(Life::Running, 3, 2, 0, 0)], 0).starts_with("BA-1: h1 w1 pid 7: not at rest: 3 accepted"));
    assert!(fault(&[receiver(Life::Running, 3, 2)], 0).contains("not at rest"));
}

#[test]
fn a_process_without_final_counters_is_listed() {
    let found = balance(&[sender(Life::Running, 9, 8, 0, 1), receiver(Life::Silent, 2, 2)], 0).expect("what is known");
    assert_eq!(found.silent, ["h2 w1 pid 8"]);
}
