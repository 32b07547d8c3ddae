//! A cluster of the release that wrote format 2 is upgraded host by host, under load and with its deployed workers.

use super::{load::Load, *};
use std::path::PathBuf;

#[test]
#[ignore = "needs the programs of the previous release: .ci/long upgrade"]
fn a_running_cluster_of_the_previous_release_is_upgraded_host_by_host() {
    let previous = PathBuf::from(std::env::var_os("ODEON_PREVIOUS").expect("ODEON_PREVIOUS names a folder"));
    let mut convention = Convention::of(&previous.join("odeon"), 3, &[]);
    convention.agents[0].json(&["deploy", "probe", text(&previous.join("probe"))]);
    let (large, load) = (load::fill(&convention.agents[0], 5), Load::start(&convention.agents[0]));
    until_replicated(&convention.agents[0], 3);

    for index in 0..3 {
        load.fall_back_to(&convention.agents[(index + 1) % 3]);
        assert!(convention.agents[index].stop());
        load.continues();
        if index == 1 {
            // This replica is refilled from one of each release.
            std::fs::remove_file(convention.agents[index].data.join("states.redb")).expect("it is there");
        }
        convention.agents[index].again_as(&executable("odeon"), &[]);
        convention.agents[index].ready();
        load.continues();
    }
    until_replicated(&convention.agents[0], 3);
    let agent = &convention.agents[0];
    let refused = agent.odeon(&["ask", &counter("old"), "Raise", "--idempotency-key", "k"]);
    assert!(refused.code != 0 && refused.err.contains("earlier version"), "{refused:?}");
    assert_eq!(value(agent, "old"), 0, "a worker of the previous release must not ignore the key");
    load.fall_back_to(&convention.agents[2]);
    for index in [0, 1] {
        convention.agents[index].json(&["leave"]);
    }
    load.continues();
    load::assert_at_least(&convention.agents[2], load.acknowledged());
    load::assert_filled(&convention.agents[2], large);
}
