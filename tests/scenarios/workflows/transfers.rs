//! Random transfers between accounts while workers and hosts are killed and a new version is deployed.

use super::{
    clients::{Asks, Repeat, Request, read_all},
    *,
};
use crate::harness::wait_within;
use fastrand::Rng;
use std::time::{Duration, Instant};

#[derive(Clone, Copy)]
pub(crate) struct Size {
    accounts: usize,
    transfers: usize,
    kills: usize,
}

const PAYER: &str = "probe.payer";

pub(crate) const SHORT: Size = Size { accounts: 50, transfers: 4000, kills: 2 };
pub(crate) const FULL: Size = Size { accounts: 1000, transfers: 100_000, kills: 20 };

/// Returns the payer, the payee and the amount. The amounts are so large that two faults do not cancel each other out.
pub(crate) fn transfer(index: usize, accounts: usize) -> (usize, usize, i64) {
    let mut random = Rng::with_seed(index as u64);
    let mut account = || random.usize(..accounts);
    (account(), account(), random.i64(0..1 << 40))
}

pub(crate) fn request(transfer: (usize, usize, i64), repeat: Repeat) -> Request {
    request_of(PAYER, transfer, repeat)
}

pub(crate) fn request_of(kind: &str, (from, to, amount): (usize, usize, i64), repeat: Repeat) -> Request {
    let fields = json!({ "to": format!("{kind}/{to}"), "amount": amount });
    Request { name: format!("{kind}/{from}"), message: "Transfer", fields, repeat }
}

/// Waits until this many deposits have arrived, and returns the totals of each account.
pub(crate) fn until_received(
    convention: &Convention,
    kind: &'static str,
    accounts: usize,
    deposits: usize,
) -> Vec<Value> {
    wait_within(Duration::from_secs(120), "all deposits to arrive", || {
        let totals = read_all(convention, kind, accounts, "Totals");
        let received: u64 = totals.iter().filter_map(|totals| totals["received"].as_u64()).sum();
        (received >= deposits as u64).then_some(totals)
    })
}

pub(crate) fn under_faults(Size { accounts, transfers, kills }: Size, agent_args: &[&str]) {
    let mut convention = start(3, agent_args);
    let began = Instant::now();
    // One part of the transfers runs during each fault, and one during the deployment.
    let part = transfers.div_ceil(kills + 1);
    for (round, first) in (0..transfers).step_by(part).enumerate() {
        let keyed = move |index: usize| {
            request(transfer(first + index, accounts), Repeat::WithKey((first + index).to_string()))
        };
        let asks = Asks::begin(&convention, part.min(transfers - first), keyed);
        wait_for("the transfers to be in flight", || (asks.begun() > part / 3).then_some(()));
        let agent = &mut convention.agents[round % 3];
        if round == kills / 2 {
            deploy(agent, "flows", "v2");
        } else {
            crash(agent, round, agent_args);
        }
        asks.replies();
    }
    assert_exact(&convention, PAYER, accounts, transfers);
    println!("{transfers} transfers between {accounts} accounts with {kills} kills: exact, in {:.0?}", began.elapsed());
}

/// Waits until this many transfers between actors of the type `kind` have finished, and checks every account.
pub(crate) fn assert_exact(convention: &Convention, kind: &'static str, accounts: usize, transfers: usize) {
    let mut expected = vec![(0, 0, 0); accounts];
    for (from, to, amount) in (0..transfers).map(|index| transfer(index, accounts)) {
        (expected[from].0, expected[from].1) = (expected[from].0 - amount, expected[from].1 + 1);
        (expected[to].0, expected[to].2) = (expected[to].0 + amount, expected[to].2 + 1);
    }
    until_received(convention, kind, accounts, transfers);
    // A repeat could still arrive while an outbox has an entry.
    wait_within(Duration::from_secs(120), "all outboxes to be empty", || {
        let is_empty = |key| {
            let detail = convention.agents[0].odeon(&["inspect", &format!("{kind}/{key}"), "--json"]);
            detail.code == 0 && detail.json()["workflow"]["delivery_count"] == 0
        };
        (0..accounts).all(is_empty).then_some(())
    });
    let found = read_all(convention, kind, accounts, "Totals");
    for (key, (found, (balance, sent, received))) in found.iter().zip(expected).enumerate() {
        assert_eq!(*found, json!({ "balance": balance, "sent": sent, "received": received, "returned": 0 }), "{key}");
    }
}
