//! A state replica on a disk that is full, or that reports an error only at fsync.

use crate::{
    disk::Disk,
    harness::{Agent, odeon, wait_for},
    network::{HOSTS, run},
    world::World,
};
use std::{
    fs::{self, File},
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

fn counter(key: usize) -> String {
    format!("probe.careful/{key}")
}

/// Returns whether the message was acknowledged.
fn try_ask(agent: &Agent, key: usize, message: &str, fields: &str) -> bool {
    agent.odeon(&["ask", &counter(key), message, fields, "--timeout", "2s"]).code == 0
}

fn value(agent: &Agent, key: usize) -> i64 {
    let ran = wait_for("the counter to answer", || {
        Some(agent.odeon(&["ask", &counter(key), "Look", "--timeout", "2s"])).filter(|ran| ran.code == 0)
    });
    ran.json()["value"].as_i64().expect("a number")
}

fn bytes_read(agent: &Agent) -> u64 {
    let io = fs::read_to_string(format!("/proc/{}/io", agent.pid())).expect("the agent runs");
    io.lines().find_map(|line| line.strip_prefix("rchar: ")?.parse().ok()).expect("a number")
}

fn state_file_bytes(agent: &Agent) -> u64 {
    fs::metadata(agent.data.join("states.redb")).expect("it is there").len()
}

#[test]
#[ignore = "needs root and network namespaces: tests/namespaces/run.sh"]
fn a_replica_whose_disk_is_full_is_reported_and_catches_up() {
    let world = World::empty(3);
    let disk = Disk::of(&world.data(HOSTS[0]));
    let mut world = world.form(3);
    let other = &world.agents[1];
    other.ask(&counter(0), "Raise", r#"{"by": 50}"#);
    wait_for("failover", || (other.json(&["status"])["failover"] == true).then_some(()));
    disk.fill();
    for key in 1..20 {
        other.ask(&counter(key), "Fill", r#"{"bytes": 200000}"#);
        other.ask(&counter(key), "Raise", r#"{"by": 50}"#);
    }
    wait_for("another host to report it", || other.odeon(&["doctor"]).out.contains("h1 cannot write").then_some(()));
    assert_eq!(other.json(&["status"])["states"]["may_lose"], 0);

    disk.clear();
    wait_for("failover", || (other.json(&["status"])["failover"] == true).then_some(()));
    world.agents.iter_mut().for_each(Agent::kill);
    let recovered = odeon(&["recover", "--yes", "--data", world.agents[0].data.to_str().expect("UTF-8")]);
    assert_eq!(recovered.code, 0, "{recovered:?}");
    world.restart(0);
    (0..20).for_each(|key| assert_eq!(value(&world.agents[0], key), 50));
}

#[test]
#[ignore = "needs root and network namespaces: tests/namespaces/run.sh"]
fn states_can_be_deleted_on_a_full_disk_and_their_space_is_returned() {
    const STATES: usize = 16;
    let world = World::empty(1);
    let disk = Disk::of(&world.data(HOSTS[0]));
    let mut world = world.start_first();
    (0..STATES).for_each(|key| drop(world.agents[0].ask(&counter(key), "Fill", r#"{"bytes": 400000}"#)));
    (0..STATES).for_each(|key| drop(world.agents[0].json(&["stop", &counter(key)])));
    wait_for("them to be dormant", || {
        world.agents[0].json(&["names"]).as_array()?.iter().all(|name| name["state"] == "dormant").then_some(())
    });
    // The restart moves the states from the log to the file.
    assert!(world.agents[0].stop());
    world.restart(0);
    world.agents[0].ready();
    let agent = &world.agents[0];
    agent.ask(&counter(STATES), "Raise", r#"{"by": 7}"#);
    let size = state_file_bytes(agent);

    disk.fill();
    let before = bytes_read(agent);
    assert!((0..3).all(|_| !try_ask(agent, STATES, "Fill", r#"{"bytes": 900000}"#)));
    assert!(bytes_read(agent) - before < 10 * size, "it read {} bytes", bytes_read(agent) - before);
    (0..STATES).for_each(|key| drop(agent.json(&["state", "forget", &counter(key)])));
    wait_for("the file to shrink", || (state_file_bytes(agent) < size / 2).then_some(()));
    assert_eq!(value(agent, STATES), 7);
}

#[test]
#[ignore = "needs root and network namespaces: tests/namespaces/run.sh"]
fn a_host_whose_disk_is_full_restarts_and_gets_actors_only_when_it_has_room() {
    let world = World::empty(3);
    let disk = Disk::of(&world.data(HOSTS[0]));
    let mut world = world.form(3);
    (0..90).for_each(|key| drop(world.agents[1].ask(&counter(key), "Raise", r#"{"by": 1}"#)));
    for _ in 0..3 {
        assert!(world.agents[0].stop());
        disk.fill();
        world.restart(0);
        world.agents[0].ready();
    }
    let other = &world.agents[1];
    let names = || other.json(&["names"]).as_array().into_iter().flatten().filter(|name| name["host"] == "h1").count();
    wait_for("the problem", || other.odeon(&["status"]).out.contains("h1 is almost full").then_some(()));
    (90..120).for_each(|key| drop(other.ask(&counter(key), "Raise", r#"{"by": 1}"#)));
    other.json(&["rebalance"]);
    assert_eq!(names(), 0);
    assert_eq!(other.json(&["status"])["failover"], false);

    disk.clear();
    wait_for("actors to move there", || {
        other.json(&["rebalance"]);
        (names() > 0).then_some(())
    });
    (0..120).for_each(|key| assert_eq!(value(other, key), 1));
}

/// ext4 on a sparse file of a [`Disk`]. When that disk is full, writes succeed and fsync fails.
struct ThinDisk(PathBuf, Disk);

impl ThinDisk {
    fn of(data: &Path) -> Self {
        let backing = data.with_extension("backing");
        let disk = Self(data.with_extension("mount"), Disk::of(&backing));
        File::create(disk.image()).and_then(|image| image.set_len(256 << 20)).expect("a sparse file");
        // The journal and the other metadata are at the start and are allocated, so that only the data of files fails.
        let image = disk.image().display().to_string();
        run(&format!(
            "mkfs.ext4 -q -b 4096 -N 256 -O ^resize_inode -J size=4 -E nodiscard,packed_meta_blocks=1 {image}"
        ));
        run(&format!("fallocate -l 5M {image}"));
        fs::create_dir(&disk.0).expect("a directory");
        disk.mount();
        fs::create_dir(disk.0.join("data")).expect("a directory");
        symlink(backing.join("agent.log"), disk.0.join("data/agent.log")).expect("a link");
        symlink(disk.0.join("data"), data).expect("a link");
        disk
    }

    fn image(&self) -> PathBuf {
        self.1.root().join("image")
    }

    fn mount(&self) {
        run(&format!("mount -o loop {} {}", self.image().display(), self.0.display()));
    }

    fn unmount(&self) -> bool {
        Command::new("umount").arg(&self.0).output().is_ok_and(|output| output.status.success())
    }
}

impl Drop for ThinDisk {
    fn drop(&mut self) {
        self.unmount();
    }
}

#[test]
#[ignore = "needs root, network namespaces and loop devices: tests/namespaces/run.sh"]
fn data_whose_fsync_failed_is_never_acknowledged() {
    let world = World::empty(1);
    let disk = ThinDisk::of(&world.data(HOSTS[0]));
    let mut world = world.start_first();
    let agent = &world.agents[0];
    (0..2).for_each(|key| drop(agent.ask(&counter(key), "Raise", r#"{"by": 1}"#)));
    run(&format!("sync -f {}", disk.0.display()));

    disk.1.fill();
    let mut acknowledged = [1, 1];
    try_ask(agent, 0, "Fill", r#"{"bytes": 900000}"#);
    for key in [0, 1, 0, 1] {
        acknowledged[key] += i64::from(try_ask(agent, key, "Raise", r#"{"by": 1}"#));
    }
    assert!(agent.log().contains("os error"), "no write has failed: {}", agent.log());

    world.agents[0].kill();
    // Unmounting drops the page cache, as a reboot would.
    wait_for("the worker to exit", || disk.unmount().then_some(()));
    disk.1.clear();
    disk.mount();
    world.restart(0);
    for (key, least) in acknowledged.into_iter().enumerate() {
        assert!(value(&world.agents[0], key) >= least);
    }
}
