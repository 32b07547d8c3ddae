//! Fills the leader's disk. Another voter takes over, the host's actors keep running, and it votes again once space is available.

use crate::{
    figures,
    harness::{Agent, Convention, executable, odeon, wait_for, wait_within},
    network::{HOSTS, run},
    world::{World, worker},
};
use serde_json::json;
use std::{
    fs::{self, File},
    io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};
use tempfile::TempDir;

/// Number of names to create per batch, until the name directory's file has used up its spare space and must grow.
const NAMES: u64 = 2000;
/// Time limit for the agent to notice the full disk.
const NOTICED: Duration = Duration::from_secs(120);

/// A small disk for a host's data directory. It is removed when this is dropped.
#[derive(Debug)]
pub(crate) struct Disk(TempDir);

impl Disk {
    /// Creates the disk. Call this before the host's agent starts. The agent's log is elsewhere, so that it can report
    /// the full disk.
    pub(crate) fn of(data: &Path) -> Self {
        let disk = Self(tempfile::tempdir().expect("a place"));
        let root = disk.root();
        fs::create_dir(&root).expect("a directory");
        run(&format!("mount -t tmpfs -o size=32m,mode=700 none {}", root.display()));
        symlink(disk.0.path().join("agent.log"), root.join("agent.log")).expect("a link");
        symlink(&root, data).expect("a link");
        disk
    }

    pub(crate) fn root(&self) -> PathBuf {
        self.0.path().join("disk")
    }

    /// Fills all space that is free.
    pub(crate) fn fill(&self) {
        let mut ballast = File::options().create(true).append(true).open(self.root().join("ballast")).expect("a file");
        let full = io::copy(&mut io::repeat(0), &mut ballast).expect_err("it has an end");
        assert_eq!(full.kind(), io::ErrorKind::StorageFull);
    }

    /// Frees the space again.
    pub(crate) fn clear(&self) {
        fs::remove_file(self.root().join("ballast")).expect("it is there");
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        drop(Command::new("umount").arg(self.root()).output());
    }
}

#[test]
#[ignore = "needs root and network namespaces: tests/namespaces/run.sh"]
fn a_leader_whose_disk_is_full_lets_another_lead_and_votes_again_once_there_is_room() {
    let world = World::empty(3);
    let disk = Disk::of(&world.data(HOSTS[2]));
    let mut world = world.form(3);
    let [one, _, full] = &world.agents[..] else { panic!("three agents") };
    let namer = world.create(one, "probe.namer", None);
    let named = world.create(full, "probe.counter", Some("probe.counter/kept"));
    let before = (worker(full), full.ask(&named, "Get", ""));

    disk.fill();
    let mut begun = 0;
    wait_within(NOTICED, "the full disk to be noticed", || {
        let names = json!({ "from": begun, "until": begun + NAMES, "on": one.name });
        begun += NAMES;
        // It does not matter here whether all names are granted.
        one.odeon(&["ask", &namer, "Name", &names.to_string(), "--timeout", "60s"]);
        says(full, "the disk is full; this host stops voting")
    });
    wait_for("another host to lead", || {
        let leader = one.json(&["status"])["leader"].take();
        (leader.is_string() && leader != full.name).then_some(())
    });
    world.create(one, "probe.counter", Some("probe.counter/meanwhile"));
    assert_eq!((worker(full), full.ask(&named, "Get", "")), before, "its actors go on");

    disk.clear();
    let cleared = Instant::now();
    wait_for("it to find room", || says(full, "disk space is available again; this host resumes voting"));
    figures(&format!(
        "a full disk: {begun} names until it was noticed; room was found after {:.2?}",
        cleared.elapsed()
    ));
    // With one of three voters killed, a majority needs this host's vote.
    world.agents[1].kill();
    world.create(&world.agents[0], "probe.counter", Some("probe.counter/afterwards"));
}

#[test]
#[ignore = "needs root and network namespaces: tests/namespaces/run.sh"]
fn the_only_voter_keeps_committing_when_its_disk_is_full() {
    let world = World::empty(1);
    let disk = Disk::of(&world.data(HOSTS[0]));
    let world = world.start_first();
    let agent = &world.agents[0];
    let reserved = || Some(fs::metadata(agent.data.join("reserve-directory")).ok()?.len()).filter(|bytes| *bytes > 0);
    let before = wait_for("the reserve", reserved);
    let mut names = 0;
    wait_within(NOTICED, "the name directory to grow by 64 KiB", || {
        disk.fill();
        names += 1;
        world.create(agent, "probe.counter", Some(&format!("probe.counter/{names:0200}")));
        (before - reserved()? >= 64 << 10).then_some(())
    });
    assert_eq!(says(agent, "stops voting"), None);
}

#[test]
#[ignore = "needs root and network namespaces: tests/namespaces/run.sh"]
fn a_deployment_to_a_noexec_disk_names_the_mount_option() {
    let world = World::empty(1);
    let disk = Disk::of(&world.data(HOSTS[0]));
    run(&format!("mount -o remount,noexec,size=256m {}", disk.root().display()));
    let world = world.start_first();
    let ran = world.agents[0].odeon(&["deploy", "boards", executable("probe").to_str().unwrap(), "--", "board-v1"]);
    assert!(ran.code != 0 && ran.err.contains("mounted with `noexec`"), "{ran:?}");
}

fn says(agent: &Agent, what: &str) -> Option<()> {
    agent.log().contains(what).then_some(())
}

#[test]
#[ignore = "needs root and network namespaces: tests/namespaces/run.sh"]
fn no_backup_is_removed_while_their_disk_is_full() {
    run("ip link set lo up");
    let place = tempfile::tempdir().expect("a folder");
    let disk = Disk::of(&place.path().join("link"));
    let folder = disk.root().join("backups");
    let convention =
        Convention::one(&["--backup-every", "1s", "--backup-keep", "1", "--backup-to", &folder.display().to_string()]);
    let backups = || {
        let files = fs::read_dir(&folder).into_iter().flatten().flatten().map(|file| file.path());
        Vec::from_iter(files.filter(|file| file.extension().is_some_and(|extension| extension == "backup")))
    };
    let agent = &convention.agents[0];
    let is_reported = || agent.json(&["status"])["problems"].to_string().contains("No space left");
    wait_for("a backup", || backups().pop());
    // A rotation that was in progress frees some space again.
    let mut ballast = File::create(disk.root().join("ballast")).expect("a file");
    wait_for("the problem", || (io::copy(&mut io::repeat(0), &mut ballast).is_err() && is_reported()).then_some(()));
    let [kept] = &backups()[..] else { panic!("expected one backup: {:?}", backups()) };
    wait_for("more attempts", || (agent.log().matches("scheduled backup has failed").count() >= 3).then_some(()));
    let [file, data] = [kept, &place.path().join("restored")].map(|path| path.display().to_string());
    assert_eq!(odeon(&["restore", &file, "--data", &data, "--name", "h2", "--force"]).code, 0);
    ballast.set_len(0).expect("it can be truncated");
    wait_for("the backups to resume", || (!is_reported() && !kept.exists()).then_some(()));
}
