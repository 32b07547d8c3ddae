//! The shortest path through deployments and durable state. The scenarios `storage` and `deploying` cover the failures.

use crate::harness::{Convention, executable};

#[test]
fn a_deployed_durable_actor_keeps_its_state_when_its_agent_is_killed() {
    let mut convention = Convention::one(&[]);
    let deployed = convention.agents[0].odeon(&["deploy", "probe", executable("probe").to_str().expect("UTF-8")]);
    assert_eq!(deployed.code, 0, "{deployed:?}");
    convention.agents[0].ask("probe.careful/a", "Raise", r#"{"by": 5}"#);

    convention.agents[0].kill();
    convention.restart(0, &[]);
    assert_eq!(convention.agents[0].ask("probe.careful/a", "Look", "")["value"], 5);
}
