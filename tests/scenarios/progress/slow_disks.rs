//! Runs a cluster whose disks take 400 ms for each sync.

use super::*;
use crate::workflows::clients::{Asks, Repeat, Request};
use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// Returns a script that runs `odeon` with syncs that are slow while the file `slow` exists in the folder.
fn with_slow_syncs(folder: &Path) -> PathBuf {
    crate::harness::odeon_with_library(
        "scenarios/progress/slow_sync.c",
        &format!("SLOW_SYNC={}/slow", folder.display()),
        folder,
    )
}

#[test]
#[ignore = "long: .ci/long progress"]
fn slow_disks_cost_neither_the_leader_nor_an_actor() {
    let folder = tempfile::tempdir().unwrap();
    let convention = Convention::of(&with_slow_syncs(folder.path()), 3, &[]);
    let h1 = &convention.agents[0];
    deploy(h1);
    let names = Vec::from_iter((0..9).map(|key| format!("probe.saver/{key}")));
    names.iter().for_each(|name| drop(read(h1, name, "Tally")));
    let epochs = || Vec::from_iter(names.iter().map(|name| h1.json(&["inspect", name])["epoch"].clone()));
    let leader = h1.json(&["status"])["leader"].clone();
    let before = epochs();
    fs::write(folder.path().join("slow"), "").unwrap();
    // Every second ask creates an actor, so the name directory is written all the time.
    let asks = Asks::paced(&convention, 12, |index| Request {
        name: format!("probe.saver/{}", if index % 2 == 0 { index % 9 } else { 100 + index }),
        message: "Pad",
        fields: json!({ "bytes": 1 }),
        // A creation waits for several commits in a row, which can take longer than the timeout of one ask.
        repeat: if index % 2 == 0 { Repeat::IfNotRun } else { Repeat::Always },
    });
    let began = Instant::now();
    let mut reported = None;
    while began.elapsed() < Duration::from_secs(120) {
        convention.agents.iter().for_each(|agent| assert_eq!(agent.json(&["status"])["leader"], leader));
        reported =
            reported.or_else(|| problems(h1).iter().any(|it| it["kind"] == "slow_disk").then(|| began.elapsed()));
        std::thread::park_timeout(Duration::from_millis(300));
    }
    println!("{} asks have succeeded, and the disks were reported after {reported:?}", asks.stop());
    assert!(reported.is_some_and(|after| after < Duration::from_secs(30)));
    assert_eq!(epochs(), before);
}

#[test]
#[ignore = "long: .ci/long progress"]
fn the_first_change_of_a_new_actor_takes_three_syncs() {
    let folder = tempfile::tempdir().unwrap();
    let convention = Convention::of(&with_slow_syncs(folder.path()), 1, &[]);
    let h1 = &convention.agents[0];
    deploy(h1);
    h1.ask("probe.saver/earlier", "Pad", r#"{"bytes": 1}"#);
    let slow = folder.path().join("slow");
    fs::write(&slow, "").unwrap();
    let syncs = || fs::metadata(&slow).unwrap().len();
    let mut last_change = (0, Instant::now());
    let before = wait_for("the checkpoints of the earlier changes", || {
        if syncs() != last_change.0 {
            last_change = (syncs(), Instant::now());
        }
        (last_change.1.elapsed() > Duration::from_secs(5)).then_some(last_change.0)
    });
    let began = Instant::now();
    h1.ask("probe.saver/new", "Pad", r#"{"bytes": 1}"#);
    println!("the reply took {:?}", began.elapsed());
    assert_eq!(syncs() - before, 3, "the claim, the report of the start, and the save");
}
