//! The upgrade from an earlier protocol version, for which the whole cluster stops.

mod builds;
mod deployments;
mod releases;
mod voters;

use crate::harness::{Agent, wait_for};
use std::fs;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Waits until every host is ready, although it cannot run the deployment.
#[track_caller]
fn until_needs_rebuilding(agents: &[Agent], name: &str) {
    wait_for(&format!("{name} to need rebuilding"), || {
        let ran = agents[0].odeon(&["--json", "deployments", name]);
        let deployments = (ran.code == 0).then(|| ran.json())?;
        let outdated = deployments[0]["hosts"].as_array()?.iter().filter(|host| host["state"] == "needs rebuilding");
        (outdated.count() == agents.len()).then_some(())
    });
    for agent in agents {
        wait_for(&format!("{} to be ready", agent.name), || (agent.odeon(&["health"]).code == 0).then_some(()));
    }
}

/// Waits until the agent reports that it does not migrate its data yet, with `cause` among its reasons.
#[track_caller]
fn until_it_awaits_voters(agent: &Agent, cause: &str) {
    wait_for(&format!("{} to wait for the voters", agent.name), || {
        let health = agent.odeon(&["health"]);
        (health.code != 0 && health.err.contains("a majority of the voters") && health.err.contains(cause))
            .then_some(())
    });
    assert!(!is_marked(agent));
}

/// Returns whether releases up to 0.1.3 refuse the agent's data directory.
fn is_marked(agent: &Agent) -> bool {
    let record = fs::read(agent.data.join("identity.json")).expect("it is there");
    serde_json::from_slice::<serde_json::Value>(&record).expect("JSON")["version"] != 1
}
