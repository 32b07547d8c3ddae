//! The engine on the files of other releases.

use super::*;
use redb::TableDefinition;

const OLD_META: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("meta");

/// Writes a file as format 2 did.
fn write_format_2(medium: &Medium, numbers: &Numbers) {
    let database = medium.open(1 << 20).unwrap();
    let mut transaction = database.begin_write().unwrap();
    transaction.set_two_phase_commit(true);
    {
        let mut states = transaction.open_table(TableDefinition::<&str, &[u8]>::new("states")).unwrap();
        for (name, number) in numbers {
            let save = (SaveId { epoch: 1, number: *number }, 5_u64, "t", Some(state_of(*number)));
            states.insert(name.as_str(), postcard::to_stdvec(&save).unwrap().as_slice()).unwrap();
        }
        transaction.open_table(TableDefinition::<&str, u64>::new("promises")).unwrap().insert("n3", 9).unwrap();
        let mut meta = transaction.open_table(OLD_META).unwrap();
        meta.insert("owner", postcard::to_stdvec(&OWNER).unwrap().as_slice()).unwrap();
        meta.insert("mark", postcard::to_stdvec(&(3_u64, true)).unwrap().as_slice()).unwrap();
    }
    transaction.commit().unwrap();
}

#[test]
fn the_migration_from_format_2_survives_a_loss_of_power_at_any_write() {
    let numbers: Numbers = (1..10).map(|number| (format!("n{number}"), number)).collect();
    for writes in 0.. {
        let disk = SimulatedDisk::default();
        let medium = Medium::Simulated(disk.clone());
        let mut random = StdRng::seed_from_u64(writes.into());
        write_format_2(&medium, &numbers);
        disk.cut_power(writes);
        let opened = Engine::open(&medium, OWNER).ok();
        let is_done = opened.is_some();
        crash(&disk, opened, || random.random());
        assert_has(&medium, &numbers, &format!("after {writes} writes"));
        if is_done {
            let mut engine = Engine::open(&medium, OWNER).unwrap();
            assert_eq!(engine.commit(|batch| batch.record("n3")).unwrap().promised, 9);
            return;
        }
    }
}

/// A new worker can have saved reminders before its agent was upgraded.
#[test]
fn the_migration_from_format_3_indexes_the_states_in_the_file_and_in_the_log() {
    let (disk, medium, mut engine) = create();
    let save = |engine: &mut Engine, name, bytes, due| {
        let state = crate::engine::due::tests::state(bytes, due).into();
        engine.commit(|batch| batch.save(&save_of(name, 1, Some(state)))).unwrap();
    };
    for (name, bytes, due) in [("small", 1, Some(3)), ("large", 3000, Some(2)), ("plain", 1, None)] {
        save(&mut engine, name, bytes, due);
    }
    engine.flush().unwrap();
    save(&mut engine, "logged", 1, Some(1));
    crash(&disk, Some(engine), || false);
    let database = medium.open(1 << 20).unwrap();
    let transaction = database.begin_write().unwrap();
    transaction.open_table(OLD_META).unwrap().insert("format", &[3][..]).unwrap();
    for table in ["due", "due_of_name"] {
        assert!(transaction.delete_table(TableDefinition::<(), ()>::new(table)).unwrap());
    }
    transaction.commit().unwrap();
    drop(database);
    let listed = Engine::open(&medium, OWNER).unwrap().snapshot().due_page(None, 9).unwrap();
    assert_eq!(listed, [(1, "logged".into()), (2, "large".into()), (3, "small".into())]);
}

#[test]
fn agents_refuse_formats_that_they_do_not_know() {
    let (_disk, medium, engine) = create();
    engine.close().unwrap();
    let database = medium.open(1 << 20).unwrap();
    let transaction = database.begin_write().unwrap();
    let mut meta = transaction.open_table(OLD_META).unwrap();
    let old_mark = meta.remove("mark").unwrap().map(|mark| postcard::from_bytes::<(u64, bool)>(mark.value()));
    assert!(old_mark.unwrap().is_err(), "an agent of format 2 stops here");
    meta.insert("format", &[5][..]).unwrap();
    drop(meta);
    transaction.commit().unwrap();
    drop(database);
    assert_eq!(Engine::open(&medium, OWNER).err(), Some(EngineError::LaterFormat(5)));
    assert_eq!(Engine::open(&medium, ConventionId(8)).err(), Some(EngineError::OtherConvention(OWNER)));
}
