use super::*;
use odeon_protocol::damage::Damage;

fn open(path: &Path, host: &str) -> Result<DataDir, DataDirError> {
    DataDir::open(path, host, || Ok("key".into()))
}

fn belonging() -> Belonging {
    Belonging {
        convention: ConventionId(7),
        voter: true,
        roots: vec![vec![9; 4], vec![]],
        certificate: vec![8],
        authority: None,
        formed: false,
        peers: vec![KnownPeer { node: NodeId(3), address: "127.0.0.1:7400".into() }],
        raft: false,
        recovery: 0,
        recovery_proof: Vec::new(),
        superseded: false,
    }
}

#[test]
fn the_record_is_read_back_and_the_boot_increases() {
    let dir = tempfile::tempdir().unwrap();
    let first = open(dir.path(), "one").unwrap();
    first.update(|kept| *kept = Some(belonging())).unwrap();
    let boot = first.boot();
    drop(first);
    let second = DataDir::open(dir.path(), "one", || unreachable!("the key is kept")).unwrap();
    assert!(second.boot() > boot);
    assert_eq!(second.key(), "key");
    let kept = second.belonging().unwrap();
    assert_eq!(kept.convention, ConventionId(7));
    assert_eq!(kept.roots, belonging().roots);
    assert_eq!(kept.peers, belonging().peers);
}

#[test]
fn the_boot_increases_after_the_clock_moves_backwards() {
    let dir = tempfile::tempdir().unwrap();
    let far = Boot(u64::MAX / 2);
    let record = IdentityRecord {
        version: VERSION,
        host: "one".into(),
        boot: far,
        key: "key".into(),
        belonging: None,
        left: None,
        forks: Vec::new(),
        promise: None,
        namesake: None,
    };
    write(dir.path(), &record).unwrap();
    assert_eq!(open(dir.path(), "one").unwrap().boot(), Boot(far.0 + 1));
}

#[test]
fn two_agents_cannot_share_a_data_directory() {
    let dir = tempfile::tempdir().unwrap();
    let first = open(dir.path(), "one").unwrap();
    assert!(matches!(open(dir.path(), "one"), Err(DataDirError::InUse(_))));
    drop(first);
    open(dir.path(), "one").unwrap();
}

#[test]
fn another_hosts_directory_and_a_lost_vote_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let first = open(dir.path(), "one").unwrap();
    first.update(|kept| *kept = Some(Belonging { raft: true, ..belonging() })).unwrap();
    drop(first);
    let refused = open(dir.path(), "two").unwrap_err().to_string();
    assert!(refused.contains("belongs to host one, not two"), "{refused}");
    assert!(matches!(open(dir.path(), "one"), Err(DataDirError::Forgotten { .. })));
    fs::write(dir.path().join(DIRECTORY), []).unwrap();
    assert!(matches!(open(dir.path(), "one"), Err(DataDirError::Forgotten { .. })), "a copy that was broken off");
}

#[test]
fn each_convention_finds_its_own_log() {
    let dir = tempfile::tempdir().unwrap();
    let host = open(dir.path(), "one").unwrap();
    let enter = |number| host.enter(Belonging { convention: ConventionId(number), ..belonging() }).unwrap();
    let log = || fs::read_to_string(host.directory_file()).ok();
    // The record does not say which cluster this log belongs to (ID-6).
    fs::write(host.directory_file(), "of a stranger").unwrap();
    enter(1);
    assert_eq!(log(), None);
    fs::write(host.directory_file(), "of the first").unwrap();
    host.leave().unwrap();
    assert!(host.belonging().is_none() && log().is_some(), "the agent may still be writing the log");
    enter(2);
    assert_eq!(log(), None);
    fs::write(host.directory_file(), "of the second").unwrap();
    for (number, of) in [(1, "of the first"), (1, "of the first"), (2, "of the second")] {
        host.leave().unwrap();
        enter(number);
        assert_eq!(log().as_deref(), Some(of));
    }
    // Rejoining the first cluster was interrupted before the membership was recorded.
    host.leave().unwrap();
    fs::rename(host.directory_file(), dir.path().join("left-2.redb")).unwrap();
    host.change(|record| record.left = Some(ConventionId(1))).unwrap();
    fs::rename(dir.path().join("left-1.redb"), host.directory_file()).unwrap();
    enter(2);
    assert_eq!(log().as_deref(), Some("of the second"));
    host.leave().unwrap();
    enter(1);
    assert_eq!(log().as_deref(), Some("of the first"));
}

#[test]
fn a_record_without_a_checksum_and_recovery_fields_is_read() {
    let dir = tempfile::tempdir().unwrap();
    open(dir.path(), "one").unwrap().update(|kept| *kept = Some(belonging())).unwrap();
    let text = fs::read(dir.path().join(RECORD)).unwrap();
    let mut record = checked_json::from_slice::<serde_json::Value>(&text).unwrap().value;
    record["version"] = 1.into();
    for field in ["recovery", "recovery_proof", "superseded"] {
        record["belonging"].as_object_mut().unwrap().remove(field).unwrap();
    }
    fs::write(dir.path().join(RECORD), record.to_string()).unwrap();
    let kept = open(dir.path(), "one").unwrap().belonging().unwrap();
    assert_eq!((kept.recovery, kept.superseded), (0, false));
}

#[test]
fn opening_a_stopped_hosts_directory_begins_no_incarnation() {
    let dir = tempfile::tempdir().unwrap();
    assert!(matches!(DataDir::open_stopped(dir.path()), Err(DataDirError::Empty(_))));
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0, "nothing is left behind");
    let running = open(dir.path(), "one").unwrap();
    assert!(matches!(DataDir::open_stopped(dir.path()), Err(DataDirError::InUse(_))));
    let boot = running.boot();
    drop(running);
    assert_eq!(DataDir::open_stopped(dir.path()).unwrap().boot(), boot);
}

#[test]
fn only_an_empty_directory_is_prepared() {
    let dir = tempfile::tempdir().unwrap();
    let prepare = |host| DataDir::prepare(dir.path(), host, "other".into(), belonging());
    drop(prepare("one").unwrap());
    let refused = prepare("two").unwrap_err().to_string();
    assert!(refused.contains("already contains identity.json"), "{refused}");
    assert_eq!(open(dir.path(), "one").unwrap().key(), "other");
}

#[test]
fn every_flipped_bit_and_every_cut_of_the_record_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    open(dir.path(), "one").unwrap().enter(belonging()).unwrap();
    let bytes = fs::read(dir.path().join(RECORD)).unwrap();
    let flips = (0..bytes.len() * 8).map(|bit| Damage::FlippedBit(bit / 8, bit as u8 % 8));
    for damage in flips.chain((0..bytes.len()).map(Damage::Cut)) {
        fs::write(dir.path().join(RECORD), damage.apply(bytes.clone()).unwrap()).unwrap();
        assert!(matches!(read(dir.path()), Err(DataDirError::Damaged { .. })), "{damage:?}");
    }
}

#[test]
fn a_lost_record_is_noticed_unless_the_host_has_left_its_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let host = open(dir.path(), "one").unwrap();
    assert!(!host.has_lost_identity());
    host.enter(belonging()).unwrap();
    fs::write(host.states_file(), "states").unwrap();
    host.leave().unwrap();
    assert!(!host.has_lost_identity());
    drop(host);
    fs::remove_file(dir.path().join(RECORD)).unwrap();
    for _ in 0..2 {
        assert!(open(dir.path(), "one").unwrap().has_lost_identity());
    }
}
