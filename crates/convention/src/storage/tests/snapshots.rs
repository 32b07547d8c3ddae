//! Tests that the log accepts writes while a snapshot is written in parts.

use super::*;
use odeon_cluster::directory::{Claim, Declaration, RequestId};
use odeon_protocol::{
    Direct, Serial,
    control::{Policy, WireCodec},
};
use tokio::time::Instant;

pub(crate) fn on(disk: &SimulatedDisk) -> (RaftLog, SharedMachine) {
    open(&Medium::Simulated(disk.clone()), Arc::new(watch::Sender::new(0))).unwrap()
}

fn id(index: u64) -> LogId {
    entry(index, Vec::new()).log_id
}

pub(crate) fn about(index: u64) -> SnapshotMeta {
    SnapshotMeta { last_log_id: Some(id(index)), ..SnapshotMeta::default() }
}

/// Returns a name directory with this many names.
pub(crate) fn directory(names: u64) -> Directory {
    let mut directory = Directory::default();
    directory.apply(&founding());
    for number in 0..names {
        let claim = Claim {
            request: RequestId { node: NodeId(1), boot: Boot(1), number },
            name: format!("name-{number}").into(),
            declaration: Declaration {
                type_name: "type".into(),
                args: vec![7; 100],
                codec: WireCodec::Key,
                policy: Policy::default(),
                on: None,
                parent: Direct::NONE,
            }
            .into(),
            holder: Direct { node: NodeId(1), boot: Boot(1), serial: Serial(number) },
            generation: 1,
            epoch_seen: 0,
        };
        assert!(matches!(directory.apply(&Command::Claim(claim)).answer, Answer::Granted { .. }));
    }
    directory
}

async fn kept(log: &mut RaftLog) -> Vec<u64> {
    log.try_get_log_entries(..).await.unwrap().iter().map(|entry| entry.log_id.index).collect()
}

#[tokio::test(start_paused = true)]
async fn the_log_does_not_wait_for_a_large_snapshot() {
    const SYNC: Duration = Duration::from_millis(100);
    let disk = SimulatedDisk::default();
    let (mut log, mut machine) = on(&disk);
    let large = directory(20_000);
    machine.install_snapshot(&about(5), large.clone()).await.unwrap();
    disk.set_sync(SYNC);
    let began = Instant::now();
    let mut builder = machine.get_snapshot_builder().await;
    let build = tokio::spawn(async move { builder.build_snapshot().await.unwrap() });
    for index in 6..9 {
        log.blocking_append([entry(index, Vec::new())]).await.unwrap();
    }
    assert!(began.elapsed() <= SYNC * 6 && !build.is_finished(), "{:?}", began.elapsed());
    build.await.unwrap();
    assert!(began.elapsed() > SYNC * 10, "the snapshot has many parts");
    log.close().await;
    let (mut log, machine) = on(&disk);
    assert_eq!(kept(&mut log).await, [6, 7, 8]);
    assert_eq!(machine.read().directory, large);
}

/// Raft purges the log and appends to it while the snapshot is still being written.
#[tokio::test(start_paused = true)]
async fn the_log_is_purged_only_once_the_snapshot_is_on_disk() {
    for loses_power in [true, false] {
        let disk = SimulatedDisk::default();
        let (mut log, mut machine) = on(&disk);
        log.blocking_append([entry(0, vec![founding()]), entry(1, Vec::new())]).await.unwrap();
        log.purge(id(10)).await.unwrap();
        log.save_committed(Some(id(11))).await.unwrap();
        let mut other = log.clone();
        let append = tokio::spawn(async move { other.blocking_append([entry(11, Vec::new())]).await });
        // Writes that do not depend on the snapshot proceed.
        log.save_vote(&Vote::new(2, 1)).await.unwrap();
        assert_eq!(kept(&mut log).await, [11]);
        assert!(!append.is_finished(), "the append waits until the gap is filled");
        let whole = directory(3);
        if loses_power {
            disk.cut_power(0);
            machine.install_snapshot(&about(10), whole).await.unwrap_err();
            assert!(append.await.unwrap().is_err());
            log.close().await;
            disk.restore_power(|| true);
        } else {
            machine.install_snapshot(&about(10), whole).await.unwrap();
            append.await.unwrap().unwrap();
            log.close().await;
        }
        let (mut log, mut machine) = on(&disk);
        let state = log.get_log_state().await.unwrap();
        let purged = state.last_purged_log_id.map(|id| id.index);
        let applied = machine.applied_state().await.unwrap().0.map(|id| id.index);
        let committed = log.read_committed().await.unwrap().map(|id| id.index);
        let found = (kept(&mut log).await, purged, applied, committed);
        let expected =
            if loses_power { (vec![0, 1], None, None, None) } else { (vec![11], Some(10), Some(10), Some(11)) };
        assert_eq!(found, expected);
        assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new(2, 1)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_never_replaces_a_newer_one() {
    let disk = SimulatedDisk::default();
    let (log, mut machine) = on(&disk);
    let later = directory(9);
    machine.install_snapshot(&about(10), later.clone()).await.unwrap();
    // An older snapshot, which was started earlier, finishes last.
    machine.keep(&about(4), &directory(2), 1).await.unwrap();
    let current = machine.get_current_snapshot().await.unwrap().unwrap();
    assert_eq!((current.meta.last_log_id, current.snapshot), (Some(id(10)), later.clone()));
    log.close().await;
    let (_log, machine) = on(&disk);
    assert_eq!(machine.read().directory, later);
}

#[tokio::test]
async fn a_snapshot_that_lacks_a_part_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (log, mut machine) = open_in(dir.path());
    machine.install_snapshot(&about(10), directory(9)).await.unwrap();
    log.close().await;
    let path = dir.path().join("directory.redb");
    let write = redb::Database::open(&path).unwrap().begin_write().unwrap();
    let parts = redb::TableDefinition::<(u64, u32), &[u8]>::new("snapshot");
    write.open_table(parts).unwrap().remove((10, 1)).unwrap();
    write.commit().unwrap();
    let error_text = refused(&path);
    assert!(error_text.contains("is missing part 1 of 2") && error_text.contains("`odeon recover`"), "{error_text}");
}
