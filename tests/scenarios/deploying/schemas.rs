//! What a deployment does to stored values and messages when their types change.

use super::{balance, bank, deploy_account, pay, probe, says};

#[test]
fn an_undeclared_rename_is_refused_until_the_operator_accepts_the_loss() {
    let convention = bank("first", &[]);
    let h1 = &convention.agents[0];
    says(&deploy_account(h1, "--dry-run renamed"), false, "field `cents` is removed and `balance` is added");
    says(&h1.odeon(&["deployments"]), true, "the last dry run did not pass");
    let events = h1.odeon(&["events"]).out;
    assert!(events.contains("rollout of version 1") && !events.contains("rollout of version 2"), "{events}");
    says(&deploy_account(h1, "amount"), false, "field `cents` is removed and `amount` is added");
    says(&h1.odeon(&["deployments"]), true, "the last rollout failed");
    assert_eq!(pay(h1, "ann", 1), 501);
    says(&deploy_account(h1, "--allow-data-loss renamed"), true, "DATA LOSS: the state of probe.account");
    assert_eq!(balance(h1, "ann"), 0);
}

#[test]
fn a_field_that_is_renamed_twice_keeps_its_value() {
    let convention = bank("first", &[]);
    let h1 = &convention.agents[0];
    pay(h1, "dormant", 7);
    h1.json(&["stop", "probe.account/dormant"]);
    says(&deploy_account(h1, "declared"), true, "version 2 is running");
    assert_eq!(pay(h1, "ann", 1), 501);
    // This version does not list the name under which the dormant actor was saved.
    says(&deploy_account(h1, "twice"), false, "This affects probe.account/dormant");
    assert_eq!(pay(h1, "dormant", 1), 8);
    says(&deploy_account(h1, "twice"), true, "version 3 is running");
    assert_eq!([balance(h1, "ann"), balance(h1, "dormant")], [501, 8]);
}

#[test]
fn a_renamed_type_and_message_answer_to_both_names() {
    let convention = bank("first", &[]);
    let h1 = &convention.agents[0];
    says(&deploy_account(h1, "wallet"), true, "it is renamed to probe.wallet");
    assert_eq!(h1.ask("probe.wallet/ann", "Deposit", r#"{"cents": 1}"#), 501);
    assert_eq!(pay(h1, "ann", 1), 502);
    says(&h1.odeon(&["rollback", "bank"]), true, "version 3 is running");
    assert_eq!(pay(h1, "ann", 1), 503);
}

#[test]
fn an_upgrade_is_never_reverted_to_a_default_value() {
    let convention = bank("first", &[]);
    let h1 = &convention.agents[0];
    says(&deploy_account(h1, "euros"), false, "--no-way-back");
    let (_command, lines) =
        h1.follow(&["deploy", "bank", &probe(), "--no-way-back", "--trial", "5m", "--", "account", "euros"]);
    assert!(lines.iter().any(|line| line.contains("monitoring version 2")));
    assert_eq!(pay(h1, "ann", 1), 6);
    let rollback = h1.odeon(&["rollback", "bank"]);
    says(&rollback, false, "The stopped version stays on h1");
    assert_eq!((rollback.code, balance(h1, "ann")), (6, 6.into()));
    says(&deploy_account(h1, "euros"), true, "version 2 is running");
    says(&h1.odeon(&["rollback", "bank"]), false, "field `euros` is removed and `cents` is added");
    says(&h1.odeon(&["rollback", "bank", "--force"]), true, "version 3 is running");
    says(&h1.odeon(&["ask", "probe.account/ann", "Balance"]), false, "has converted it from this type");
    says(&deploy_account(h1, "--no-way-back euros"), true, "version 4 is running");
    assert_eq!(balance(h1, "ann"), 6);
}

#[test]
fn a_narrower_type_is_refused_only_while_a_stored_value_does_not_fit() {
    let convention = bank("first", &[]);
    let h1 = &convention.agents[0];
    says(&deploy_account(h1, "wide"), true, "version 2 is running");
    pay(h1, "rich", 1 << 40);
    h1.json(&["stop", "probe.account/rich"]);
    says(&h1.odeon(&["rollback", "bank"]), false, "This affects probe.account/rich");
    h1.json(&["state", "forget", "probe.account/rich"]);
    says(&h1.odeon(&["rollback", "bank"]), true, "version 3 is running");
    assert_eq!(balance(h1, "ann"), 500);
}

#[test]
fn a_variant_that_no_state_holds_can_be_added_and_rolled_back() {
    let convention = bank("kind", &[]);
    let h1 = &convention.agents[0];
    says(&deploy_account(h1, "more_kinds"), true, "a rollback is possible until an actor stores the variant");
    assert_eq!(pay(h1, "ann", 1), 501);
    says(&h1.odeon(&["rollback", "bank"]), true, "version 3 is running");
    assert_eq!(balance(h1, "ann"), 501);
}
