//! Orders that pay through a mock service, under faults and in the operators' tools.

pub(crate) use super::payments::Payments;
use super::{
    clients::{Asks, Repeat, Request, read_all},
    *,
};
use crate::{
    deploying::says,
    harness::{Ran, wait_within},
};
use std::time::{Duration, Instant};

pub(super) const ORDER: &str = "probe.order";

pub(crate) fn deploy_orders(agent: &Agent, payments: &Payments, version: &str, options: &[&str]) -> Ran {
    let probe = executable("probe");
    let address = format!("PROBE_PAYMENTS={}", payments.address);
    agent.odeon(&[&["deploy", "orders", text(&probe), "--env", &address], options, &["--", "orders", version]].concat())
}

pub(crate) fn start_orders(hosts: u8, payments: &Payments, agent_args: &[&str]) -> Convention {
    let convention = Convention::start(hosts, agent_args);
    says(&deploy_orders(&convention.agents[0], payments, "v1", &[]), true, "");
    convention
}

pub(super) fn pay(order: usize, number: usize) -> Request {
    Request {
        name: format!("{ORDER}/{order}"),
        message: "Pay",
        fields: json!({ "number": number }),
        repeat: Repeat::Always,
    }
}

/// Waits until no task is left. That wakes no actor.
#[track_caller]
pub(crate) fn until_no_task_is_left(agent: &Agent) {
    wait_within(Duration::from_secs(300), "all tasks to finish", || {
        let listed = agent.odeon(&["tasks", "--limit", "1", "--json"]);
        (listed.code == 0 && listed.json() == json!([])).then_some(())
    });
}

/// The key of a first message that has failed outlives a crash and an export, and no list shows an actor for it.
pub(crate) fn a_failed_first_message_leaves_only_its_key(agent_args: &[&str]) {
    let payments = Payments::start(1, 0);
    let mut convention = start_orders(1, &payments, agent_args);
    let agent = &mut convention.agents[0];
    let keyed = |agent: &Agent, message| agent.odeon(&["ask", "probe.order/a", message, "--idempotency-key", "k"]);
    let assert_no_actor = |agent: &Agent| {
        assert_eq!(agent.json(&["state", "list"]), json!([]));
        wait_for("the name to be free", || (agent.json(&["names"]) == json!([])).then_some(()));
        assert_eq!(agent.odeon(&["ask", "probe.order/a", "Outcomes", "--existing"]).code, 4);
        assert_eq!(agent.odeon(&["state", "show", "probe.order/a"]).code, 4);
    };
    says(&keyed(agent, "PayAndFail"), false, "the order is invalid");
    assert_no_actor(agent);
    crash(agent, 2, agent_args);
    let file = agent.data.join("states.jsonl");
    wait_for("an export", || (agent.odeon(&["state", "export", text(&file)]).code == 0).then_some(()));
    agent.json(&["delete", "probe.order/a"]);
    agent.json(&["state", "import", text(&file)]);
    wait_for("the stored key", || keyed(agent, "Outcomes").err.contains("already used").then_some(()));
    assert_no_actor(agent);
    assert_eq!(read(agent, "probe.order/a", "Outcomes"), json!([]));
    assert_eq!(agent.json(&["state", "list"])[0]["name"], "probe.order/a");
    says(&keyed(agent, "Outcomes"), false, "already used");
}

#[test]
fn a_failed_first_message_leaves_only_its_key_in_the_built_in_store() {
    a_failed_first_message_leaves_only_its_key(&[]);
}

pub(crate) fn orders_pay_once(orders: usize, kills: usize, agent_args: &[&str]) {
    let payments = Payments::start(2000, 20);
    let began = Instant::now();
    let mut convention = start_orders(3, &payments, agent_args);
    let part = orders.div_ceil(kills + 1);
    says(&convention.agents[0].odeon(&["ask", "probe.order/undone", "PayAndFail"]), false, "the order is invalid");
    for (round, first) in (0..orders).step_by(part).enumerate() {
        let asks = Asks::begin(&convention, part.min(orders - first), move |index| pay(first + index, 0));
        wait_for("the payments to be in flight", || (payments.state().ids.len() > first + part / 4).then_some(()));
        if round == kills / 2 {
            says(&deploy_orders(&convention.agents[round % 3], &payments, "v2", &[]), true, "");
        } else {
            crash(&mut convention.agents[round % 3], round, agent_args);
        }
        asks.replies();
    }
    payments.state().failing_percent = 0;
    until_no_task_is_left(&convention.agents[0]);
    let outcomes = read_all(&convention, ORDER, orders, "Outcomes");
    let state = payments.state();
    assert_eq!(state.ids.len(), orders, "only committed orders make calls");
    for (key, outcomes) in outcomes.iter().enumerate() {
        let ids = &state.ids[&format!("{ORDER}/{key}")];
        assert!(ids.len() == 1 && *outcomes == json!(ids), "order {key}: {ids:?} at the mock, and {outcomes} recorded");
    }
    println!(
        "{orders} orders with {kills} kills: {} calls, one id and one result each, in {:.0?}",
        state.calls,
        began.elapsed()
    );
}

#[test]
fn orders_pay_once_while_workers_and_hosts_are_killed() {
    orders_pay_once(600, 2, &[]);
}

#[test]
fn a_task_that_was_active_in_an_export_can_be_retried_just_after_the_import() {
    let payments = Payments::start(600_000, 0);
    let convention = start_orders(1, &payments, &[]);
    let h1 = &convention.agents[0];
    h1.ask("probe.order/a", "Pay", "{}");
    wait_for("the first attempt", || (payments.state().calls > 0).then_some(()));
    let file = h1.data.join("states.jsonl");
    h1.json(&["state", "export", text(&file)]);
    h1.json(&["state", "import", text(&file), "--replace"]);
    (0..2).for_each(|_| says(&h1.odeon(&["tasks", "retry", "probe.order/a", "0"]), true, ""));
    wait_for("the second attempt", || (payments.state().calls > 1).then_some(()));
}

#[test]
fn a_failing_task_is_reported_and_can_be_retried_or_cancelled() {
    let payments = Payments::start(0, 100);
    let convention = start_orders(1, &payments, &[]);
    let h1 = &convention.agents[0];
    ["probe.order/a", "probe.order/b"].into_iter().for_each(|name| _ = h1.ask(name, "Pay", "{}"));
    let has_problem = || h1.odeon(&["doctor"]).out.contains("odeon tasks cancel probe.order/a 0");
    wait_within(Duration::from_secs(60), "the problem", || has_problem().then_some(()));
    let row = &h1.json(&["tasks", "--type", ORDER])[0];
    assert!(row["attempts"].as_u64() >= Some(3) && row["error"] == "the payment service is unavailable", "{row}");
    let notes_more = |limit| h1.odeon(&["tasks", "--limit", limit]).err.contains("Omit --limit");
    assert_eq!(["1", "2"].map(notes_more), [true, false]);
    says(&h1.odeon(&["inspect", "probe.order/a"]), true, row["id"].as_str().unwrap());
    says(&deploy_orders(h1, &payments, "without-task", &[]), false, "the tasks that wait would never finish");

    h1.json(&["tasks", "cancel", "probe.order/a", "0"]);
    wait_for("the failure", || {
        (read(h1, "probe.order/a", "Outcomes") == json!(["an operator has cancelled the task"])).then_some(())
    });
    says(&h1.odeon(&["tasks", "cancel", "probe.order/a", "0"]), false, "has no task");
    wait_for("the problem to end", || (!has_problem()).then_some(()));

    let retry = || h1.odeon(&["tasks", "retry", "probe.order/b", "0"]);
    says(&deploy_orders(h1, &payments, "without-task", &["--force"]), true, "");
    wait_for("the task to wait for another build", || {
        (retry().code == 0 && h1.odeon(&["tasks"]).out.contains("had no task for")).then_some(())
    });
    payments.state().failing_percent = 0;
    says(&deploy_orders(h1, &payments, "v2", &[]), true, "");
    wait_for("the task to finish", || retry().err.contains("has no task").then_some(()));
    assert_eq!(read(h1, "probe.order/b", "Outcomes"), json!(payments.state().ids["probe.order/b"]));
}
