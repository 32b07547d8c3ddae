//! A cluster grows, shrinks and replaces every host under load, and is then restored from a backup.

use super::{load::Load, *};

/// Starts a host that joins through another one, and waits until it is ready.
fn join(convention: &mut Convention, through: usize) {
    let token = convention.agents[through].json(&["token", "create"])["token"].as_str().expect("a token").to_owned();
    let (name, ip, data) = convention.next_place();
    let peer = convention.agents[through].quic.clone();
    let mut agent =
        Agent::spawn_at(&name, &crate::harness::free_address(&ip), &data, &["--join", &peer, "--token", &token]);
    agent.ready();
    convention.agents.push(agent);
}

/// The operator waits only for each command to return.
fn grow_shrink_and_restore(megabytes: usize) {
    let mut convention = Convention::one(&[]);
    convention.agents[0].json(&["deploy", "probe", &PROBE]);
    let large = load::fill(&convention.agents[0], megabytes);
    let load = Load::start(&convention.agents[0]);
    (0..4).for_each(|_| join(&mut convention, 0));
    load.fall_back_to(&convention.agents[4]);

    let backup = convention.agents[0].data.with_extension("backup");
    let when_backup_began = load.acknowledged();
    let taken = convention.agents[0].json(&["backup", text(&backup)]);
    assert_eq!((&taken["consistent"], &taken["builds"]), (&json!(true), &json!(1)), "{taken}");

    for leaving in 0..4 {
        match leaving {
            1 => convention.agents[4].json(&["evict", "h2"]),
            _ => convention.agents[leaving].json(&["leave"]),
        };
    }
    join(&mut convention, 4);
    load.fall_back_to(&convention.agents[5]);
    convention.agents[4].json(&["leave"]);
    load.continues();
    let acknowledged = load.acknowledged();
    drop(load);
    assert_eq!(states(&convention.agents[5])["hosts"], json!(["h6"]));
    load::assert_at_least(&convention.agents[5], acknowledged);
    load::assert_filled(&convention.agents[5], large);

    backups::restore(&mut convention, &backup, &[], &[]);
    load::assert_at_least(&convention.agents[6], when_backup_began);
    load::assert_filled(&convention.agents[6], large);
}

#[test]
fn every_host_is_replaced_under_load_and_a_backup_is_restored() {
    grow_shrink_and_restore(5);
}

#[test]
#[ignore = "takes minutes: .ci/long states"]
fn the_same_with_100_megabytes_of_states() {
    grow_shrink_and_restore(100);
}
