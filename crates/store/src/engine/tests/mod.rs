//! The engine on a disk that loses power, fails syncs, fills up and is damaged.

mod damage;
mod migrate;

use super::*;
use odeon_cluster::states::{SaveId, StateBytes, StateSave, StateTable};
use odeon_sys::medium::SimulatedDisk;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::collections::BTreeMap;

const OWNER: ConventionId = ConventionId(7);
const COMPLETE: ReplicaMark = ReplicaMark { condition: Condition::Complete, generation: 0, watermark: 0 };

/// The number of the last save of each name.
type Numbers = BTreeMap<String, u64>;

/// Every third state is large.
fn state_of(number: u64) -> StateBytes {
    vec![number as u8; if number.is_multiple_of(3) { 3000 } else { 20 }].into()
}

fn save_of(name: &str, number: u64, state: Option<StateBytes>) -> StateSave {
    StateSave { name: name.into(), id: SaveId { epoch: 1, number }, type_name: "t".into(), at: 5, state }
}

fn put(engine: &mut Engine, name: &str, number: u64) -> Outcome {
    engine.commit(|batch| batch.save(&save_of(name, number, Some(state_of(number)))))
}

fn create() -> (SimulatedDisk, Medium, Engine) {
    let disk = SimulatedDisk::default();
    let medium = Medium::Simulated(disk.clone());
    let mut engine = Engine::open(&medium, OWNER).unwrap();
    engine.set_mark(COMPLETE).unwrap();
    (disk, medium, engine)
}

/// Ends the process. Nothing that it does while it is dropped reaches the disk.
fn crash(disk: &SimulatedDisk, engine: Option<Engine>, lost: impl FnMut() -> bool) {
    disk.cut_power(0);
    drop(engine);
    disk.restore_power(lost);
}

fn contents(snapshot: &Snapshot) -> Numbers {
    let mut numbers = Numbers::new();
    let mut after = None;
    loop {
        let page = snapshot.page(after.as_deref(), false).unwrap();
        let Some((last, _)) = page.last() else { return numbers };
        after = Some(last.clone());
        for save in page.into_iter().filter_map(|(_, record)| record.save).filter(|save| save.state.is_some()) {
            assert_eq!(save.state, Some(state_of(save.id.number)), "{}", save.name);
            numbers.insert(save.name.to_string(), save.id.number);
        }
    }
}

/// Saves, promises and checkpoints until something fails. Returns the acknowledged saves.
fn work(engine: &mut Engine, numbers: std::ops::Range<u64>, acknowledged: &mut Numbers) -> Outcome {
    for number in numbers {
        let name = format!("n{}", number % 4);
        put(engine, &name, number)?;
        acknowledged.insert(name.clone(), number);
        if number % 2 == 1 {
            engine.commit(|batch| batch.promise(&name, 1))?;
        }
        engine.maintain(number % 5 == 0)?;
    }
    Ok(())
}

#[track_caller]
fn assert_has(medium: &Medium, acknowledged: &Numbers, case: &str) {
    let engine = Engine::open(medium, OWNER).unwrap_or_else(|error| panic!("{case}: {error}"));
    assert_eq!((engine.loss(), engine.mark()), (None, COMPLETE), "{case}");
    let found = contents(engine.snapshot());
    assert!(acknowledged.iter().all(|(name, number)| found.get(name) >= Some(number)), "{case}: {found:?}");
}

#[test]
fn a_loss_of_power_at_any_write_loses_nothing_that_was_acknowledged() {
    for writes in 0.. {
        let (disk, medium, mut engine) = create();
        let mut acknowledged = Numbers::new();
        let mut random = StdRng::seed_from_u64(writes.into());
        disk.cut_power(writes);
        let worked = work(&mut engine, 1..12, &mut acknowledged).and_then(|()| engine.close());
        crash(&disk, None, || random.random());
        // The recovery is interrupted too.
        disk.cut_power(random.random_range(0..30));
        crash(&disk, Engine::open(&medium, OWNER).ok(), || random.random());
        assert_has(&medium, &acknowledged, &format!("after {writes} writes"));
        if worked.is_ok() {
            assert!(writes > 50);
            return;
        }
    }
}

#[test]
fn data_whose_sync_failed_is_written_again_before_it_is_acknowledged() {
    for (syncs, restarts) in (0..22).flat_map(|syncs| [(syncs, false), (syncs, true)]) {
        let (disk, medium, mut engine) = create();
        let mut acknowledged = Numbers::new();
        disk.fail_syncs(Some(syncs));
        assert!(work(&mut engine, 1..20, &mut acknowledged).is_err());
        assert!(put(&mut engine, "n0", 20).is_err(), "it fails again");
        if restarts {
            // The page cache survives, with the data that never reached the disk.
            drop(engine);
            disk.fail_syncs(None);
            engine = Engine::open(&medium, OWNER).unwrap();
            // A repeated save is acknowledged without a write if the replica has it.
            acknowledged = contents(engine.snapshot());
        }
        disk.fail_syncs(None);
        if put(&mut engine, "n1", 21).is_ok() {
            acknowledged.insert("n1".to_owned(), 21);
        }
        crash(&disk, Some(engine), || true);
        assert_has(&medium, &acknowledged, &format!("after {syncs} syncs, restart: {restarts}"));
    }
}

fn flip(medium: &Medium, offset: u64) {
    let file = medium.open_raw().unwrap();
    let mut byte = [0];
    file.read(offset, &mut byte).unwrap();
    file.write(offset, &[byte[0] ^ 1]).unwrap();
    file.sync_data().unwrap();
}

fn log_of(medium: &Medium) -> Medium {
    medium.sibling(medium.siblings().iter().find(|name| name.ends_with("-a.wal")).unwrap())
}

#[test]
fn damage_to_any_committed_frame_is_reported_and_the_others_are_kept() {
    // Frame 0 is the mark, and each of these saves takes one block.
    for (frame, byte) in (1..=3).flat_map(|frame| [3, 17, 25, 40].map(|byte| (frame, byte))) {
        let (disk, medium, mut engine) = create();
        ["a", "b", "c"].iter().for_each(|name| put(&mut engine, name, 1).unwrap());
        crash(&disk, Some(engine), || false);
        flip(&log_of(&medium), frame * 4096 + byte);
        let engine = Engine::open(&medium, OWNER).unwrap();
        assert_eq!(engine.loss(), Some(LogLoss::Commits(1)), "frame {frame}, byte {byte}");
        assert_eq!((engine.mark().condition, contents(engine.snapshot()).len()), (Condition::Lost, 2));
        crash(&disk, Some(engine), || false);
        assert_eq!(Engine::open(&medium, OWNER).unwrap().mark().condition, Condition::Lost, "the loss is persisted");
    }
}

#[test]
fn a_missing_log_is_a_loss_after_a_crash_but_not_after_a_clean_shutdown() {
    let (disk, medium, mut engine) = create();
    put(&mut engine, "a", 1).unwrap();
    engine.close().unwrap();
    assert_eq!(medium.siblings().len(), 1);
    let engine = Engine::open(&medium, OWNER).unwrap();
    assert_eq!(engine.mark(), COMPLETE);
    crash(&disk, Some(engine), || false);
    log_of(&medium).remove().unwrap();
    let engine = Engine::open(&medium, OWNER).unwrap();
    assert_eq!((engine.mark().condition, contents(engine.snapshot()).len()), (Condition::Lost, 1));
}

#[test]
fn damage_in_the_middle_of_the_file_is_an_error() {
    let (_disk, medium, mut engine) = create();
    put(&mut engine, "a", 0xab).unwrap();
    engine.close().unwrap();
    let mut bytes = vec![0; medium.size().unwrap() as usize];
    medium.open_raw().unwrap().read(0, &mut bytes).unwrap();
    flip(&medium, bytes.windows(100).position(|window| window == [0xab; 100]).unwrap() as u64 + 1500);
    assert!(matches!(Engine::open(&medium, OWNER).err(), Some(EngineError::Damaged(_))));
}

#[test]
fn a_snapshot_does_not_change_with_commits_and_checkpoints() {
    let (_disk, _medium, mut engine) = create();
    let mut then = Numbers::new();
    work(&mut engine, 1..13, &mut then).unwrap();
    let snapshot = engine.snapshot().clone();
    let mut now = then.clone();
    work(&mut engine, 13..30, &mut now).unwrap();
    assert_eq!((contents(&snapshot), contents(engine.snapshot())), (then, now));
    assert_eq!(engine.totals(), &Totals::count(engine.snapshot()).unwrap());
}

#[test]
fn a_failing_checkpoint_is_retried_after_a_delay_and_reads_continue() {
    let (disk, medium, mut engine) = create();
    put(&mut engine, "a", 1).unwrap();
    disk.fail_syncs(Some(0));
    engine.maintain(true).unwrap();
    disk.fail_syncs(None);
    for _ in 0..100 {
        engine.maintain(true).unwrap();
    }
    assert!(engine.checkpoint_fault().is_some(), "the retry is not due yet");
    put(&mut engine, "b", 2).unwrap();
    let acknowledged = contents(engine.snapshot());
    assert_eq!(acknowledged.len(), 2);
    crash(&disk, Some(engine), || true);
    assert_has(&medium, &acknowledged, "after a failed checkpoint");
}

#[test]
fn the_space_of_deleted_states_is_returned() {
    let folder = tempfile::tempdir().unwrap();
    let medium = Medium::File(folder.path().join("states.redb"));
    let used = || medium.siblings().iter().filter_map(|name| medium.sibling(name).size()).sum::<u64>();
    let mut engine = Engine::open(&medium, OWNER).unwrap();
    for (number, state) in [(1, Some(StateBytes::from(vec![1; 200_000]))), (2, None)] {
        for name in 0..50 {
            engine.commit(|batch| batch.save(&save_of(&name.to_string(), number, state.clone()))).unwrap();
        }
        engine.flush().unwrap();
        assert!(used() > 10_000_000);
    }
    engine.maintain(true).unwrap();
    assert!(used() < 1_500_000, "{} bytes", used());
}

#[test]
fn a_purge_removes_only_old_tombstones() {
    let (_disk, _medium, mut engine) = create();
    put(&mut engine, "live", 1).unwrap();
    let tombstone = |name, at| StateSave { at, ..save_of(name, 1, None) };
    let saves = [tombstone("a", 10), tombstone("b", 10), tombstone("recent", 7200)];
    engine.commit(|batch| saves.iter().try_for_each(|save| batch.copy(save))).unwrap();
    assert_eq!(engine.totals().tombstones_before(7200), 2);
    assert_eq!(engine.commit(|batch| batch.purge(7200, None, 1)).unwrap().as_deref(), Some("a"));
    assert_eq!(engine.commit(|batch| batch.purge(7200, Some("a"), 2)).unwrap(), None);
    let names: Vec<_> = engine.snapshot().page(None, true).unwrap().into_iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["live".into(), "recent".into()] as [Arc<str>; 2]);
}
