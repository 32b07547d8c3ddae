//! Compares two replicas by the digests of short ranges of names, so that only the ranges that differ have to be listed.

use super::{Outcome, Snapshot, layers::record_of};
use odeon_protocol::replica::{Differences, RangeDigest};
use std::{ops::ControlFlow, sync::Arc};

/// The number of names in a range. It is small, because busy replicas always differ in the saves that are in flight.
const RANGE_NAMES: usize = 64;
/// The number of ranges in one request. Commits wait while the digests are computed, which takes about a millisecond.
const RANGES_MAX: usize = 128;
/// The number of records in one reply. With names of the maximum length, they take about as much room as a page.
const RECORDS_MAX: usize = 2048;

impl Snapshot {
    /// Divides the next names into ranges. The result is empty if there is no name after `after`.
    pub(crate) fn range_digests(&self, after: Option<&str>) -> Outcome<Vec<RangeDigest>> {
        let mut ranges = Vec::new();
        let mut last = String::new();
        let mut digest = 0_u64;
        let mut count = 0;
        self.scan_records(after, |name, record| {
            digest = digest.wrapping_add(record.digest(name));
            count += 1;
            name.clone_into(&mut last);
            if count == RANGE_NAMES {
                ranges.push(RangeDigest { last: name.into(), digest });
                digest = 0;
                count = 0;
            }
            if ranges.len() == RANGES_MAX { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        if count > 0 {
            ranges.push(RangeDigest { last: last.into(), digest });
        }
        Ok(ranges)
    }

    /// Lists the records of the ranges for which another replica has a different digest, until the list is full.
    pub(crate) fn differences(&self, mut after: Option<Arc<str>>, ranges: &[RangeDigest]) -> Outcome<Differences> {
        let mut found = Differences::default();
        for range in ranges.iter().take(RANGES_MAX) {
            if self.digest_of_range(after.as_deref(), &range.last)? != Some(range.digest) {
                self.scan(after.as_deref(), |name, head| {
                    if *name > range.last || found.records.len() == RECORDS_MAX {
                        return Ok(ControlFlow::Break(()));
                    }
                    found.records.push((name.clone(), record_of(name, head, None)));
                    Ok(ControlFlow::Continue(()))
                })?;
            }
            if found.records.len() == RECORDS_MAX {
                found.last = found.records.last().map(|(name, _)| name.clone());
                break;
            }
            after = Some(range.last.clone());
            found.last.clone_from(&after);
        }
        Ok(found)
    }

    /// Returns `None` if the range has more names than the other replica can have had in it.
    fn digest_of_range(&self, after: Option<&str>, last: &str) -> Outcome<Option<u64>> {
        let mut digest = 0_u64;
        let mut count = 0;
        self.scan_records(after, |name, record| {
            if name > last || count > RANGE_NAMES {
                return ControlFlow::Break(());
            }
            digest = digest.wrapping_add(record.digest(name));
            count += 1;
            ControlFlow::Continue(())
        })?;
        Ok((count <= RANGE_NAMES).then_some(digest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Engine;
    use odeon_cluster::states::{CopyRecord, SaveId, StateSave, StateTable};
    use odeon_protocol::ConventionId;
    use odeon_sys::medium::{Medium, SimulatedDisk};
    use rand::{RngExt, SeedableRng, rngs::StdRng};
    use std::collections::BTreeMap;

    type Records = BTreeMap<Arc<str>, CopyRecord>;

    fn create() -> Engine {
        Engine::open(&Medium::Simulated(SimulatedDisk::default()), ConventionId(7)).unwrap()
    }

    /// Saves a state under each key, or a tombstone if the number is a multiple of 5.
    fn save(engine: &mut Engine, keys: impl IntoIterator<Item = u32>, number: u64) {
        let save_of = |key| StateSave {
            name: format!("t/{key}").into(),
            id: SaveId { epoch: 1, number },
            type_name: "t".into(),
            at: 5,
            state: (!number.is_multiple_of(5)).then(|| vec![1].into()),
        };
        engine.commit(|batch| keys.into_iter().try_for_each(|key| batch.copy(&save_of(key)))).unwrap();
    }

    fn records(engine: &Engine, after: Option<&str>) -> Records {
        let mut records = Records::new();
        let collect = |name: &Arc<str>, head: &crate::engine::record::Head| {
            records.insert(name.clone(), head.record());
            Ok(ControlFlow::Continue(()))
        };
        engine.snapshot().scan(after, collect).unwrap();
        records
    }

    /// Returns the records that `own` learns from `source`, in the way that a merge does.
    fn listed(own: &Engine, source: &Engine) -> Records {
        let mut listed = Records::new();
        let mut after = None::<Arc<str>>;
        loop {
            let ranges = own.snapshot().range_digests(after.as_deref()).unwrap();
            if ranges.is_empty() {
                listed.append(&mut records(source, after.as_deref()));
                return listed;
            }
            let found = source.snapshot().differences(after.clone(), &ranges).unwrap();
            assert!(found.last > after && found.records.len() <= RECORDS_MAX);
            listed.extend(found.records.iter().map(|(name, record)| (name.clone(), record.into())));
            after = found.last;
        }
    }

    #[test]
    fn one_difference_among_many_states_lists_one_range() {
        let mut own = create();
        let mut source = create();
        [&mut own, &mut source].into_iter().for_each(|engine| save(engine, 0..10_000, 1));
        own.flush().unwrap();
        source.commit(|batch| batch.promise("t/9", 1)).unwrap();
        assert_eq!(listed(&own, &source), Records::new(), "neither the layer nor a past promise matters");
        source.commit(|batch| batch.promise("t/9", 2)).unwrap();
        let listed = listed(&own, &source);
        assert_eq!((listed.len(), listed["t/9"].promised), (RANGE_NAMES, 2));
    }

    #[test]
    fn a_range_that_does_not_fit_into_one_reply_is_continued() {
        let mut own = create();
        let mut source = create();
        save(&mut own, [0, 999], 1);
        save(&mut source, 0..3 * RECORDS_MAX as u32, 2);
        assert_eq!(listed(&own, &source), records(&source, None));
    }

    #[test]
    fn every_record_that_differs_is_listed_wherever_it_is_stored() {
        for seed in 0..40 {
            let mut random = StdRng::seed_from_u64(seed);
            let mut engines = [create(), create()];
            for number in 1..=12 {
                let count = if number < 3 { 600 } else { random.random_range(0..6) };
                let keys: Vec<u32> = (0..count).map(|_| random.random_range(0..1000)).collect();
                for engine in &mut engines {
                    if random.random_bool(0.9) {
                        save(engine, keys.clone(), number);
                    }
                    match random.random_range(0..12) {
                        0 | 1 => engine.flush().unwrap(),
                        2 if engine.layers.frozen().is_none() => engine.rotate(),
                        3 => engine.commit(|batch| batch.promise(&format!("t/{}", number * 80), 2)).unwrap(),
                        4 => drop(engine.commit(|batch| batch.purge(u64::MAX, None, 1000)).unwrap()),
                        _ => {}
                    }
                }
            }
            let [own, source] = &engines;
            let has = records(own, None);
            let listed = listed(own, source);
            for (name, record) in records(source, None) {
                assert!(has.get(&name) == Some(&record) || listed.get(&name) == Some(&record), "seed {seed}: {name}");
            }
        }
    }
}
