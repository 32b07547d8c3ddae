use super::*;
use odeon_cluster::states::SaveId;
use odeon_sys::medium::SimulatedDisk;

#[test]
fn a_file_that_is_removed_from_a_running_replica_is_written_again() {
    let id = SaveId { epoch: 1, number: 1 };
    let save = |size: usize| StateSave {
        name: size.to_string().into(),
        id,
        type_name: "t".into(),
        at: 5,
        state: Some(vec![7; size].into()),
    };
    for (file, stops) in (0..3).flat_map(|file| [(file, false), (file, true)]) {
        let folder = tempfile::tempdir().unwrap();
        let medium = Medium::File(folder.path().join("states.redb"));
        let start = || LocalReplica::new(medium.clone(), NodeId(1), ConventionId(1), Arc::default());
        let mark = ReplicaMark { condition: Condition::Complete, generation: 3, watermark: 4 };
        let mut replica = start();
        for size in [1, 100_000] {
            replica.close();
            replica.open().unwrap();
            replica.with_engine(|engine| engine.commit(|batch| batch.copy(&save(size)))).unwrap();
        }
        replica.with_engine(|engine| engine.set_mark(mark)).unwrap();
        let digest = replica.summary().report.digest;
        let mut names = medium.siblings();
        names.sort();
        medium.sibling(&names[file]).remove().unwrap();

        if stops {
            replica.close();
        } else {
            replica.maintain();
        }
        drop(replica);
        let mut replica = start();
        assert_eq!(replica.open().unwrap(), mark, "{}", names[file]);
        assert_eq!(replica.summary().report.digest, digest);
        let page = replica.with_engine(|engine| engine.snapshot().page(None, false)).unwrap();
        assert!(page.into_iter().filter_map(|(_, record)| record.save).eq([1, 100_000].map(save)));
        assert_eq!(medium.siblings().len(), 3);
    }
}

#[test]
fn a_large_purge_is_spread_over_several_turns() {
    let medium = Medium::Simulated(SimulatedDisk::default());
    let mut replica = LocalReplica::new(medium, NodeId(1), ConventionId(1), Arc::default());
    let id = SaveId { epoch: 1, number: 1 };
    let tombstone =
        |key: usize| StateSave { name: key.to_string().into(), id, type_name: "t".into(), at: 5, state: None };
    let fill = |batch: &mut Batch<'_>| (0..PURGES_PER_COMMIT + 7).try_for_each(|key| batch.copy(&tombstone(key)));
    replica.open().unwrap();
    replica.with_engine(|engine| engine.commit(fill)).unwrap();
    replica.purge(7200, None).unwrap();
    assert_eq!(replica.summary().report.old_tombstones, 7);
    replica.purge.as_mut().unwrap().next_at = now();
    replica.maintain();
    assert!(replica.summary().report.old_tombstones == 0 && replica.purge.is_none());
}

#[test]
fn the_first_load_after_a_pause_begins_no_checkpoint() {
    let disk = SimulatedDisk::default();
    let mut replica = LocalReplica::new(Medium::Simulated(disk.clone()), NodeId(1), ConventionId(1), Arc::default());
    replica.open().unwrap();
    replica.changed_at = Time::from_nanos(0);
    replica.committed_at = Time::from_nanos(0);
    // A checkpoint would need more syncs than this.
    disk.fail_syncs(Some(2));
    let load = StateRequest::Load { name: "t/a".into(), epoch: 1 };
    replica.with_engine(|engine| engine.commit(|batch| batch.answer(&load))).unwrap();
    (0..2).for_each(|_| replica.maintain());
    assert_eq!(replica.summary().report.fault, None);
}
