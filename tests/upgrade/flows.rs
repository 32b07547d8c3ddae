//! Makes transfers and sets reminders throughout an upgrade, and then checks that each one took effect exactly once.

use crate::{
    harness::{Convention, wait_for},
    workflows::{
        clients::{Asks, Repeat, Request, read_all},
        transfers, unix_millis, until_no_reminder_is_left,
    },
};
use serde_json::json;

const ACCOUNTS: usize = 8;
/// A reminder is pending for about as long as a host needs to restart.
const REMINDER_MS: u64 = 3000;

pub(super) struct Flows {
    transfers: Vec<(&'static str, Asks)>,
    alarms: Asks,
}

impl Flows {
    pub(super) fn start(convention: &Convention, payers: &[&'static str]) -> Self {
        let pay = |kind: &'static str| {
            let request = move |index| {
                transfers::request_of(kind, transfers::transfer(index, ACCOUNTS), Repeat::WithKey(index.to_string()))
            };
            (kind, Asks::steady(convention, request))
        };
        let alarms = Asks::steady(convention, |index| Request {
            name: format!("probe.alarm/{index}"),
            message: "SetAlarm",
            fields: json!({ "at": unix_millis() + REMINDER_MS }),
            repeat: Repeat::WithKey("set".to_owned()),
        });
        Self { transfers: payers.iter().copied().map(pay).collect(), alarms }
    }

    /// Waits until more asks of each kind have been acknowledged.
    pub(super) fn continues(&self) {
        for asks in self.transfers.iter().map(|(_, asks)| asks).chain([&self.alarms]) {
            let before = asks.begun();
            wait_for("more transfers and reminders", || (asks.begun() > before + ACCOUNTS).then_some(()));
        }
    }

    pub(super) fn finish(self, convention: &Convention) {
        let alarms = self.alarms.stop();
        let made: Vec<_> = self.transfers.into_iter().map(|(kind, asks)| (kind, asks.stop())).collect();
        until_no_reminder_is_left(&convention.agents[0]);
        for (key, alarm) in read_all(convention, "probe.alarm", alarms, "Rings").iter().enumerate() {
            assert!(alarm["rings"] == 1 && alarm["late_ms"] != u64::MAX, "{key}: {alarm}");
        }
        made.into_iter().for_each(|(kind, count)| transfers::assert_exact(convention, kind, ACCOUNTS, count));
    }
}
