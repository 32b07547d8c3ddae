//! The operator's questions during an incident, and the interfaces for other monitoring tools.

mod counters;
mod ecosystem;
mod interface;
mod questions;

use crate::harness::{Agent, Convention, executable, free_address, http, wait_for};
use serde_json::Value;

/// Hosts that run `probe incidents`. The first one serves HTTP.
struct Office {
    convention: Convention,
    address: String,
}

impl Office {
    fn start(hosts: usize, args: &[&str]) -> Self {
        let address = free_address("127.0.0.1");
        let worker = worker();
        let args = [args, &["--worker", &worker]].concat();
        let mut convention = Convention::one(&[&args[..], &["--http", &address]].concat());
        let token = convention.token("voter");
        (1..hosts).for_each(|_| convention.spawn(&token, &args).ready());
        let office = Self { convention, address };
        wait_for("all voters", || {
            (office.h1().json(&["status"])["voters"].as_array()?.len() + 1 >= hosts).then_some(())
        });
        office
    }

    fn h1(&self) -> &Agent {
        &self.convention.agents[0]
    }

    /// Starts the desk with this key on a host.
    fn seat(&self, key: &str, host: &str) {
        self.h1().json(&["create", "probe.desk", "--name", &format!("probe.desk/{key}"), "--on", host]);
    }

    #[track_caller]
    fn get(&self, path: &str) -> Value {
        let (status, body) = http(&self.address, &format!("GET {path}"), "");
        assert_eq!(status, 200, "{path}: {body}");
        serde_json::from_str(&body).unwrap_or_else(|error| panic!("{path}: {error}: {body}"))
    }
}

fn worker() -> String {
    format!("{} incidents", executable("probe").display())
}

/// Returns one field of each entry of a list.
fn column<'a>(list: &'a Value, field: &str) -> Vec<&'a str> {
    list.as_array().into_iter().flatten().map(|entry| entry[field].as_str().unwrap_or_default()).collect()
}
