use super::*;
use crate::local::states::folder::remove;
use odeon_protocol::{hash::fnv1a, state::SaveId};
use std::{collections::BTreeMap, fs};

fn state(name: &str, number: u64) -> StateFile {
    StateFile { name: name.into(), id: SaveId { epoch: 1, number }, state: number.to_le_bytes().to_vec().into() }
}

fn save(group: &mut GroupCommit, names: &[&str], number: u64) -> io::Result<()> {
    group.commit(names.iter().map(|name| Record::Saved(state(name, number))).collect())
}

fn number_of(group: &GroupCommit, name: &str) -> Option<u64> {
    group.states.read(name).inspect_err(|error| assert!(error.is_missing(), "{error}")).ok().map(|file| file.id.number)
}

fn has_journal(folder: &Path) -> bool {
    ["journal", "journal.old"].iter().any(|name| folder.join(name).exists())
}

/// Dropping the value without a flush is a crash.
#[test]
fn every_commit_survives_a_crash_at_any_step_of_a_checkpoint() {
    let names: Vec<_> = (0..2 * FILES_PER_STEP).map(|key| format!("t/{key}")).collect();
    for seed in 0..4 {
        let folder = tempfile::tempdir().unwrap();
        let mut group = GroupCommit::open(folder.path()).unwrap();
        let mut expected = BTreeMap::new();
        for turn in 1..40 {
            let random = |what: &str, below: usize| (fnv1a(&format!("{what} {seed} {turn}.")) >> 20) as usize % below;
            let some: Vec<&str> =
                names.iter().skip(random("first", 8)).step_by(1 + random("gap", 2)).map(|name| &**name).collect();
            match random("action", 6) {
                0 | 1 => {
                    save(&mut group, &some, turn).unwrap();
                    expected.extend(some.iter().map(|name| (*name, turn)));
                }
                2 => {
                    if group.states.is_journaled(some[0]) {
                        group.commit(vec![Record::Released(some[0].into())]).unwrap();
                    }
                    remove(&path_of(folder.path(), some[0])).unwrap();
                    expected.remove(some[0]);
                }
                3 => group = GroupCommit::open(folder.path()).unwrap(),
                _ => group.step().unwrap(),
            }
            let reopened = GroupCommit::open(folder.path()).unwrap();
            for name in &names {
                let found = [&group, &reopened].map(|group| number_of(group, name));
                assert_eq!(found, [expected.get(&**name).copied(); 2], "{name} in turn {turn} of seed {seed}");
            }
        }
        group.flush().unwrap();
        assert!(!has_journal(folder.path()) && group.due().is_none() && group.states.all_journaled().is_empty());
        assert!(names.iter().all(|name| number_of(&group, name) == expected.get(&**name).copied()));
    }
}

#[test]
fn a_file_that_cannot_be_written_keeps_only_its_own_state_in_the_journal() {
    let folder = tempfile::tempdir().unwrap();
    let mut group = GroupCommit::open(folder.path()).unwrap();
    let blocked = path_of(folder.path(), "a");
    fs::create_dir(&blocked).unwrap();
    save(&mut group, &["a", "b"], 1).unwrap();
    assert!(group.flush().unwrap_err().to_string().contains("a.state"));
    group.commit(vec![Record::Released("a".into())]).unwrap_err();

    let mut group = GroupCommit::open(folder.path()).unwrap();
    assert_eq!((group.states.all_journaled(), number_of(&group, "b")), (vec![state("a", 1)], Some(1)));
    fs::remove_dir(&blocked).unwrap();
    group.flush().unwrap();
    assert_eq!((StateFile::read(&blocked).unwrap(), has_journal(folder.path())), (state("a", 1), false));
}

#[test]
fn a_removed_journal_fails_saves_until_the_next_checkpoint_and_loses_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let mut group = GroupCommit::open(folder.path()).unwrap();
    save(&mut group, &["a", "b"], 1).unwrap();
    fs::remove_file(folder.path().join("journal")).unwrap();
    save(&mut group, &["a"], 2).unwrap_err();
    group.flush().unwrap();
    save(&mut group, &["a"], 3).unwrap();
    let group = GroupCommit::open(folder.path()).unwrap();
    assert_eq!(["a", "b"].map(|name| number_of(&group, name)), [Some(3), Some(1)]);
}

#[test]
fn a_later_save_of_a_release_without_a_journal_is_kept() {
    let folder = tempfile::tempdir().unwrap();
    save(&mut GroupCommit::open(folder.path()).unwrap(), &["a", "b"], 1).unwrap();
    state("a", 2).write(&path_of(folder.path(), "a")).unwrap();
    let mut group = GroupCommit::open(folder.path()).unwrap();
    group.flush().unwrap();
    assert_eq!(["a", "b"].map(|name| number_of(&group, name)), [Some(2), Some(1)]);
}
