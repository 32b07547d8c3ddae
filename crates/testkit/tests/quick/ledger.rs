//! The check that every message has exactly one outcome.

use odeon_testkit::convention::checks::ledger::LedgerCheck;

const FLOW: (u64, u64) = (1, 2);

/// Returns a ledger with two accepted tells from a user in process 7.
fn ledger() -> LedgerCheck {
    let mut ledger = LedgerCheck::default();
    for id in [10, 20] {
        ledger.tells(id, 7, (FLOW, false));
        ledger.accepted(id, id + 1);
    }
    ledger
}

fn is_whole(ledger: &LedgerCheck) -> bool {
    ledger.all_have_ended(&[7].into()).is_ok()
}

#[test]
fn a_message_without_an_outcome_is_a_violation() {
    let mut ledger = ledger();
    ledger.handled(10).unwrap();
    assert!(!is_whole(&ledger));
    assert!(ledger.all_have_ended(&[8].into()).is_ok(), "its sender's process has ended");
    ledger.lost((1, 3), (1, 30)).unwrap();
    assert!(!is_whole(&ledger), "another name's");
    ledger.lost(FLOW, (1, 30)).unwrap();
    assert!(is_whole(&ledger));

    let mut ledger = self::ledger();
    ledger.returned(10, &(true, String::new())).unwrap();
    ledger.handled(20).unwrap();
    assert!(is_whole(&ledger));
    ledger.handled(10).expect("it may have run");
}

#[test]
fn a_message_reported_as_lost_must_not_be_handled_later() {
    let mut ledger = ledger();
    ledger.lost(FLOW, (1, 15)).unwrap();
    ledger.handled(20).expect("it was accepted afterwards");
    assert!(ledger.handled(10).unwrap_err().contains("is lost"));
    assert!(ledger.handled(20).unwrap_err().contains("twice"));
}

#[test]
fn a_loss_without_a_fault_is_a_violation() {
    let mut ledger = ledger();
    ledger.lost(FLOW, (2, 30)).unwrap();
    ledger.calm_from(40);
    assert!(is_whole(&ledger));
    ledger.lost(FLOW, (1, 50)).unwrap_err();
    ledger.tells(60, 7, (FLOW, true));
    assert!(is_whole(&ledger), "a holder's may be refused");
    ledger.lost.get_mut(&FLOW).unwrap().count = 3;
    ledger.tells(61, 7, (FLOW, false));
    assert!(!is_whole(&ledger));
}

#[test]
fn a_second_report_of_a_message_is_a_violation() {
    let check = |ledger: &LedgerCheck| ledger.check_reports(&[7].into());
    let why = (true, String::new());
    let mut ledger = ledger();
    ledger.returned(10, &why).unwrap();
    check(&ledger).unwrap();
    ledger.returned(10, &why).unwrap();
    assert!(check(&ledger).unwrap_err().contains("message 10"));

    let mut ledger = self::ledger();
    ledger.lost(FLOW, (1, 15)).unwrap();
    ledger.returned(20, &why).unwrap();
    check(&ledger).expect("it was accepted afterwards");
    ledger.returned(10, &why).unwrap();
    assert!(check(&ledger).unwrap_err().contains("message 10"));
}

#[test]
fn more_losses_than_accepted_messages_are_a_violation() {
    let mut ledger = ledger();
    ledger.lost(FLOW, (2, 30)).unwrap();
    ledger.check_reports(&[7].into()).unwrap();
    ledger.lost(FLOW, (1, 30)).unwrap();
    assert!(ledger.check_reports(&[7].into()).unwrap_err().contains("3 of 2"));
}
