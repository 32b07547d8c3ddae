//! Seeded damage to each file of a replica. It ends with the right values or with a refusal, after which the rest can be adopted.

use super::*;
use odeon_protocol::damage::{Damage, pick};
use std::{
    ops::Range,
    panic::{AssertUnwindSafe, catch_unwind},
};

const NAMES: u64 = 300;
/// The most records that one block of the file or one frame of this test holds.
const RECORDS_PER_BLOCK: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Moment {
    AfterShutdown,
    AfterCrash,
    WhileRunning,
}

fn bytes_of(medium: &Medium) -> Vec<u8> {
    let mut bytes = vec![0; medium.size().unwrap() as usize];
    medium.open_raw().unwrap().read(0, &mut bytes).unwrap();
    bytes
}

fn inflict(medium: &Medium, damage: Damage) {
    let Some(bytes) = damage.apply(bytes_of(medium)) else { return medium.remove().unwrap() };
    let file = medium.open_raw().unwrap();
    file.set_len(bytes.len() as u64).unwrap();
    if let Damage::FlippedBit(offset, _) | Damage::ZeroedBlock(offset) = damage {
        file.write(offset as u64, &bytes[offset..bytes.len().min(offset + 4096)]).unwrap();
    }
    file.sync_data().unwrap();
}

fn save_all(engine: &mut Engine, numbers: Range<u64>, acknowledged: &mut Numbers) -> Outcome {
    // Only one in thirty states is large, because the blocks of the file would otherwise hold little else.
    let numbers = numbers.filter(|number| number % 3 != 0 || number % 30 == 0);
    let saves: Vec<_> =
        numbers.map(|number| save_of(&format!("n{}", number % NAMES), number, Some(state_of(number)))).collect();
    engine.commit(|batch| saves.iter().try_for_each(|save| batch.save(save)))?;
    acknowledged.extend(saves.iter().map(|save| (save.name.to_string(), save.id.number)));
    Ok(())
}

/// Reads each name by itself, as a load does.
fn load_all(engine: &Engine, acknowledged: &Numbers) -> Outcome<Numbers> {
    let names: Vec<Arc<str>> = acknowledged.keys().map(|name| name.as_str().into()).collect();
    let saves = engine.snapshot().records(&names)?.into_iter().filter_map(|(_, record)| record.save);
    Ok(saves.map(|save| (save.name.to_string(), save.id.number)).collect())
}

/// Reads, saves and checkpoints after the damage. Returns whether the engine has reported it.
fn continue_running(engine: &mut Engine, acknowledged: &mut Numbers, case: &str) -> bool {
    let worked = load_all(engine, acknowledged).and_then(|found| {
        assert!(found == *acknowledged, "{case}: a wrong value");
        save_all(engine, 2000..2010, acknowledged)?;
        engine.flush()
    });
    matches!(worked, Err(EngineError::Damaged(_)))
}

/// Returns whether the replica has refused.
fn run_trial(seed: u64, filled: &SimulatedDisk, mut acknowledged: Numbers) -> bool {
    let disk = filled.duplicate();
    let medium = Medium::Simulated(disk.clone());
    let mut engine = Engine::open(&medium, OWNER).unwrap();
    for turn in 0..12 {
        save_all(&mut engine, 1000 + turn * 20..1020 + turn * 20, &mut acknowledged).unwrap();
        if turn == pick(seed, "checkpoint", 16) as u64 {
            engine.flush().unwrap();
        }
    }
    let moment = [Moment::AfterShutdown, Moment::AfterCrash, Moment::WhileRunning][pick(seed, "moment", 3)];
    let running = match moment {
        Moment::AfterShutdown => engine.close().map(|()| None).unwrap(),
        Moment::AfterCrash => {
            crash(&disk, Some(engine), || false);
            None
        }
        Moment::WhileRunning => Some(engine),
    };
    let names = medium.siblings();
    let file = medium.sibling(&names[pick(seed, "file", names.len())]);
    let damage = Damage::choose(seed, &bytes_of(&file));
    let case = format!("seed {seed}: {damage:?} in {:?}, {moment:?}", file.name());
    inflict(&file, damage);
    let mut is_reported = false;
    if let Some(mut engine) = running {
        is_reported = continue_running(&mut engine, &mut acknowledged, &case);
        // redb may panic when it closes a damaged file.
        _ = catch_unwind(AssertUnwindSafe(|| crash(&disk, Some(engine), || false)));
        disk.restore_power(|| false);
    }
    let engine = match (!is_reported).then(|| Engine::open(&medium, OWNER)) {
        None | Some(Err(EngineError::Damaged(_))) => {
            salvage(&medium, OWNER, 0).and_then(|_| Engine::open(&medium, OWNER))
        }
        Some(opened) => opened,
    };
    let engine = engine.unwrap_or_else(|error| panic!("{case}: {error}"));
    let found = contents(engine.snapshot());
    if engine.mark().condition == Condition::Complete {
        assert!(found == acknowledged, "{case}: a wrong value");
        return false;
    }
    if matches!(damage, Damage::FlippedBit(..) | Damage::ZeroedBlock(_)) {
        let lost = acknowledged.iter().filter(|(name, number)| found.get(*name) < Some(number)).count();
        assert!(lost <= RECORDS_PER_BLOCK, "{case}: {lost} states were not kept");
    }
    true
}

fn run_trials(seeds: Range<u64>) {
    let (disk, _, mut engine) = create();
    let mut acknowledged = Numbers::new();
    for numbers in [1..NAMES, NAMES..NAMES + 100] {
        save_all(&mut engine, numbers, &mut acknowledged).unwrap();
        engine.flush().unwrap();
    }
    engine.close().unwrap();
    let refused = seeds.clone().filter(|seed| run_trial(*seed, &disk, acknowledged.clone())).count();
    assert!(refused > 0 && refused < seeds.count(), "{refused} trials have ended with a refusal");
}

#[test]
fn damage_gives_the_right_values_or_a_refusal() {
    run_trials(0..60);
}

#[test]
#[ignore = "slow: .ci/long damage"]
fn damage_gives_the_right_values_or_a_refusal_in_2000_trials() {
    run_trials(0..2000);
}

#[test]
fn a_log_that_was_cut_anywhere_is_a_loss() {
    let (disk, _, mut engine) = create();
    (1..=20).for_each(|number| put(&mut engine, "a", number).unwrap());
    crash(&disk, Some(engine), || false);
    for length in [0, 4096, 10 * 4096, 10 * 4096 + 40, 21 * 4096, 22 * 4096] {
        let medium = Medium::Simulated(disk.duplicate());
        inflict(&log_of(&medium), Damage::Cut(length));
        assert_eq!(Engine::open(&medium, OWNER).unwrap().loss(), Some(LogLoss::Files), "cut at {length}");
    }
}

#[test]
fn zeroing_any_block_of_the_log_loses_at_most_one_commit_and_never_silently() {
    let (disk, _, mut engine) = create();
    let mut acknowledged = Numbers::new();
    (1..=20).for_each(|number| save_all(&mut engine, number..number + 1, &mut acknowledged).unwrap());
    crash(&disk, Some(engine), || false);
    for block in (0..22).chain([30, 31]) {
        let medium = Medium::Simulated(disk.duplicate());
        inflict(&log_of(&medium), Damage::ZeroedBlock(block * 4096));
        let engine = Engine::open(&medium, OWNER).unwrap();
        let lost = acknowledged.len() - contents(engine.snapshot()).len();
        assert!(lost == 0 || lost == 1 && engine.loss().is_some(), "block {block}: {lost} saves are lost");
    }
}

#[test]
fn a_salvage_that_is_interrupted_at_any_write_is_repeated_or_finished() {
    let (filled, _, mut engine) = create();
    let mut acknowledged = Numbers::new();
    save_all(&mut engine, 1..40, &mut acknowledged).unwrap();
    engine.flush().unwrap();
    save_all(&mut engine, 40..70, &mut acknowledged).unwrap();
    crash(&filled, Some(engine), || false);
    inflict(&Medium::Simulated(filled.clone()), Damage::ZeroedBlock(0));
    for writes in 0.. {
        let disk = filled.duplicate();
        let medium = Medium::Simulated(disk.clone());
        disk.cut_power(writes);
        let is_done = salvage(&medium, OWNER, 0).is_ok();
        disk.restore_power(|| true);
        let open = || Engine::open(&medium, OWNER);
        let engine = open().or_else(|_| salvage(&medium, OWNER, 0).and_then(|_| open())).unwrap();
        assert_eq!(engine.mark().condition, Condition::Lost, "after {writes} writes");
        assert_eq!(contents(engine.snapshot()), acknowledged, "after {writes} writes");
        if is_done {
            return;
        }
    }
}

#[test]
fn a_log_of_several_checkpoints_is_replayed_in_parts() {
    let (disk, medium, mut engine) = create();
    let state = StateBytes::from(vec![7; 1 << 20]);
    for number in 1..=10 {
        let save = save_of(&format!("n{}", number % 9), number, Some(state.clone()));
        engine.commit(|batch| batch.save(&save)).unwrap();
        engine.commit(|batch| batch.promise("n1", number)).unwrap();
    }
    crash(&disk, Some(engine), || false);
    let mut engine = Engine::open(&medium, OWNER).unwrap();
    let record = engine.commit(|batch| batch.record("n1")).unwrap();
    assert_eq!((engine.totals().states().count, record.saved.number, record.promised), (9, 10, 10));
}
