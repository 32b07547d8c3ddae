//! The write-ahead log keeps every acknowledged change through crashes and full disks.

use super::*;
use crate::storage::{file::FoundFile, journal::Journal, pending::WriteGroup, writer::Write};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::sync::oneshot;

/// The term of the vote, and the term of each entry.
#[derive(Clone, Debug, Default, PartialEq)]
struct Contents {
    vote: Option<u64>,
    terms: Vec<u64>,
}

impl Contents {
    fn of(found: &FoundFile) -> Self {
        let terms = found.entries.iter().map(|entry| entry.log_id.leader_id.term).collect();
        Self { vote: found.vote.map(|vote| vote.leader_id.term), terms }
    }

    /// Makes a random change, and returns its write.
    fn change(&mut self, term: u64, random: &mut StdRng) -> Write {
        let (done, _) = oneshot::channel();
        match random.random_range(0..5) {
            0 => {
                self.vote = Some(term);
                Write::Vote { vote: Vote::new(term, 1), done }
            }
            1 => {
                self.terms.truncate(random.random_range(0..=self.terms.len()));
                Write::Truncate { from: self.terms.len() as u64, done }
            }
            _ => {
                let log_id = LogId::new(LeaderId { term, node_id: 1 }, self.terms.len() as u64);
                self.terms.push(term);
                // A few large entries lead to a checkpoint.
                let size = if random.random_bool(0.15) { 200_000 } else { 10 };
                Write::Append { entries: vec![LogEntry { log_id, ..entry(0, vec![claim_with(size)]) }], done }
            }
        }
    }
}

fn commit(journal: &mut Journal, write: &Write) -> bool {
    journal.commit(&WriteGroup { writes: std::slice::from_ref(write), purge: None, is_whole: true }, None).is_ok()
}

fn append(index: u64) -> Write {
    Write::Append { entries: vec![entry(index, Vec::new())], done: oneshot::channel().0 }
}

#[test]
fn a_power_cut_loses_no_acknowledged_change_and_leaves_one_log() {
    for seed in 0..30 {
        let mut random = StdRng::seed_from_u64(seed);
        let disk = SimulatedDisk::default();
        let medium = Medium::Simulated(disk.clone());
        drop(Journal::open(&medium).unwrap());
        let mut acknowledged = Contents::default();
        let mut attempted = Contents::default();
        for round in 0..4 {
            disk.cut_power(random.random_range(0..400));
            if let Ok((mut journal, found)) = Journal::open(&medium) {
                let found = Contents::of(&found);
                assert!(found == acknowledged || found == attempted, "seed {seed}: {found:?}, not {acknowledged:?}");
                acknowledged = found.clone();
                attempted = found;
                for term in round * 100..round * 100 + 20 {
                    let write = attempted.change(term, &mut random);
                    disk.set_full(random.random_bool(0.1));
                    let is_committed = commit(&mut journal, &write);
                    disk.set_full(false);
                    if !is_committed && !(disk.has_power() && commit(&mut journal, &write)) {
                        break;
                    }
                    acknowledged = attempted.clone();
                }
                drop(random.random_bool(0.3).then(|| journal.close()));
                disk.cut_power(0);
            }
            disk.restore_power(|| random.random_bool(0.5));
        }
        let (mut journal, found) = Journal::open(&medium).unwrap();
        assert!([acknowledged, attempted].contains(&Contents::of(&found)), "seed {seed}");
        assert_eq!(medium.siblings().len(), 3, "seed {seed}");
        journal.close().unwrap();
        assert_eq!(medium.siblings().len(), 1, "seed {seed}");
    }
}

#[test]
fn an_entry_needs_one_sync() {
    let disk = SimulatedDisk::default();
    let (mut journal, _) = Journal::open(&Medium::Simulated(disk.clone())).unwrap();
    disk.fail_syncs(Some(10));
    assert_eq!((0..20).take_while(|index| commit(&mut journal, &append(*index))).count(), 10);
}

#[test]
fn a_file_without_its_log_is_refused_after_a_crash() {
    let medium = Medium::Simulated(SimulatedDisk::default());
    let (mut journal, _) = Journal::open(&medium).unwrap();
    assert!(commit(&mut journal, &append(0)));
    drop(journal);
    medium.sibling(medium.siblings().iter().find(|name| name.ends_with("-a.wal")).unwrap()).remove().unwrap();
    for _ in 0..2 {
        let error = Journal::open(&medium).err().unwrap();
        assert!(error.is_damage() && error.to_string().contains("write-ahead log is missing"), "{error}");
    }
}
