//! The state files of a program that runs without an agent.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use odeon::prelude::*;
use std::{
    fs,
    path::{Path, PathBuf},
};
use tempfile::{TempDir, tempdir};

#[message(reply = u64)]
struct Add(u64);
#[message(reply = u64)]
struct Epoch;

#[data]
#[derive(Default)]
struct Total {
    value: u64,
}

#[actor("folder.total", durable = "always")]
impl Total {
    fn add(&mut self, add: Add) -> u64 {
        self.value += add.0;
        self.value
    }

    fn epoch(&self, _: Epoch, ctx: &mut Context<Self>) -> u64 {
        ctx.epoch()
    }
}

const NAME: &str = "folder.total/a";

fn open(folder: &Path) -> odeon::Result<System> {
    System::local().keep_states_in(folder)
}

/// Returns a folder in which the actor `a` has the value 5, and the path of that file.
async fn folder_with_state() -> (TempDir, PathBuf) {
    let folder = tempdir().unwrap();
    let system = open(folder.path()).unwrap();
    system.named::<Total>("a").ask(Add(5)).await.unwrap();
    system.stop().await;
    let file = folder.path().join("folder.total%2fa.state");
    (folder, file)
}

/// Returns the offset of the state in a file. It follows the name.
fn state_offset(file: &[u8]) -> usize {
    file.windows(NAME.len()).position(|window| window == NAME.as_bytes()).unwrap() + NAME.len()
}

/// Rewrites a file in format 1, which has no checksum.
fn rewrite_in_format_1(file: &Path, epoch: u64) {
    let bytes = fs::read(file).unwrap();
    let length = (NAME.len() as u32).to_le_bytes();
    let state = &bytes[state_offset(&bytes)..];
    let parts = [b"odeon state 1\n", &epoch.to_le_bytes()[..], &1_u64.to_le_bytes(), &length, NAME.as_bytes(), state];
    fs::write(file, parts.concat()).unwrap();
}

#[tokio::test]
async fn a_truncated_or_altered_file_stops_only_its_own_actor() {
    let (folder, file) = folder_with_state().await;
    let whole = fs::read(&file).unwrap();
    let without_fields = whole[..=state_offset(&whole)].to_vec();
    let mut other_value = whole.clone();
    *other_value.last_mut().unwrap() ^= 1;
    for (round, damaged) in (1..).zip([without_fields, other_value, Vec::new()]) {
        fs::write(&file, &damaged).unwrap();
        let system = open(folder.path()).unwrap();
        for total in [system.existing::<Total>("a"), system.named::<Total>("a")] {
            let error = total.ask(Add(1)).await.unwrap_err();
            assert!(error.to_string().contains("folder.total%2fa.state: the file is damaged"), "{error}");
        }
        assert_eq!(system.named::<Total>("b").ask(Add(1)).await.unwrap(), round);
        assert_eq!(system.keys::<Total>().all().await.unwrap(), ["a", "b"]);
        system.stop().await;
        assert_eq!(fs::read(&file).unwrap(), damaged);
    }
}

#[tokio::test]
async fn the_file_of_a_dormant_actor_is_gone_when_its_deletion_returns() {
    for round in 0..20 {
        let (folder, file) = folder_with_state().await;
        let system = open(folder.path()).unwrap();
        let deleted = match round % 2 {
            0 => system.delete(&system.named::<Total>("a")).await,
            _ => system.forget_name(NAME).await,
        };
        assert!(deleted.unwrap() && !file.exists(), "round {round}");
        system.stop().await;
    }
}

#[tokio::test]
async fn a_removal_that_fails_is_reported_and_the_actor_stays() {
    let (folder, file) = folder_with_state().await;
    let system = open(folder.path()).unwrap();
    let aside = folder.path().join("aside");
    fs::rename(&file, &aside).and_then(|()| fs::create_dir(&file)).unwrap();
    system.forget_name(NAME).await.unwrap_err();
    fs::remove_dir(&file).and_then(|()| fs::rename(&aside, &file)).unwrap();
    assert_eq!(system.existing::<Total>("a").ask(Add(1)).await.unwrap(), 6);
    system.stop().await;
    system.forget_name(NAME).await.unwrap_err();
}

#[tokio::test]
async fn the_empty_key_is_listed() {
    let (folder, _) = folder_with_state().await;
    for is_running in [true, false] {
        let system = open(folder.path()).unwrap();
        if is_running {
            system.named::<Total>("").ask(Add(1)).await.unwrap();
        }
        assert_eq!(system.keys::<Total>().all().await.unwrap(), ["", "a"]);
        system.stop().await;
    }
}

#[tokio::test]
async fn a_key_that_a_cluster_refuses_creates_no_actor() {
    let (folder, _) = folder_with_state().await;
    let system = open(folder.path()).unwrap();
    for (key, cause) in [("x".repeat(600), "longer than 512 bytes"), ("a\nb".to_owned(), "control character")] {
        let error = system.named::<Total>(key).ask(Add(1)).await.unwrap_err();
        assert!(error.to_string().contains(cause) && !error.may_have_run(), "{error}");
    }
    assert_eq!(system.keys::<Total>().all().await.unwrap(), ["a"]);
    system.stop().await;
}

#[tokio::test]
async fn a_file_of_format_1_is_read() {
    let (folder, file) = folder_with_state().await;
    rewrite_in_format_1(&file, 1);
    for expected in [6, 7] {
        let system = open(folder.path()).unwrap();
        assert_eq!(system.named::<Total>("a").ask(Add(1)).await.unwrap(), expected);
        system.stop().await;
    }
}

#[tokio::test]
async fn epochs_exceed_a_stored_one_from_a_clock_that_was_ahead() {
    let (folder, file) = folder_with_state().await;
    let mut latest = 1 << 60;
    rewrite_in_format_1(&file, latest);
    for expected in [6, 7] {
        let system = open(folder.path()).unwrap();
        let total = system.named::<Total>("a");
        assert_eq!(total.ask(Add(1)).await.unwrap(), expected);
        let epoch = total.ask(Epoch).await.unwrap();
        assert!(epoch > latest);
        latest = epoch;
        system.stop().await;
    }
}

/// The damage shows only if the state comes from the file and not from memory.
#[tokio::test]
async fn a_state_is_read_from_its_file_when_the_actor_starts() {
    let (folder, file) = folder_with_state().await;
    let system = open(folder.path()).unwrap();
    let total = system.named::<Total>("a");
    for expected in [6, 7] {
        let whole = fs::read(&file).unwrap();
        fs::write(&file, &whole[..whole.len() - 1]).unwrap();
        let error = total.ask(Add(1)).await.unwrap_err();
        assert!(error.to_string().contains("the file is damaged"), "{error}");
        fs::write(&file, whole).unwrap();
        assert_eq!(total.ask(Add(1)).await.unwrap(), expected);
        total.stop();
        crate::common::eventually("the actor has stopped", async || system.stats().actors == 0).await;
    }
    system.stop().await;
}

/// It would not be found by its actor's name, and the actor would start empty.
#[tokio::test]
async fn a_renamed_file_is_refused() {
    let (folder, file) = folder_with_state().await;
    let copy = folder.path().join("copy.state");
    fs::rename(&file, &copy).unwrap();
    let system = open(folder.path()).unwrap();
    let error = system.named::<Total>("a").ask(Add(1)).await.unwrap_err();
    assert!(error.to_string().contains("Rename it to folder.total%2fa.state"), "{error}");
    fs::rename(copy, file).unwrap();
    assert_eq!(system.named::<Total>("a").ask(Add(1)).await.unwrap(), 6);
    system.stop().await;
}

#[tokio::test]
async fn a_state_from_before_the_folder_was_set_is_written_to_it() {
    let folder = tempdir().unwrap();
    let system = System::local().in_memory();
    system.named::<Total>("a").ask(Add(5)).await.unwrap();
    system.keep_states_in(folder.path()).unwrap().stop().await;
    let system = open(folder.path()).unwrap();
    assert_eq!(system.named::<Total>("a").ask(Add(1)).await.unwrap(), 6);
    system.stop().await;
}

/// A copy of the folder of a running program is what a crash would leave.
#[tokio::test]
async fn simultaneous_saves_share_the_journal_and_survive_a_crash() {
    let folder = tempdir().unwrap();
    let crashed = tempdir().unwrap();
    let system = open(folder.path()).unwrap();
    let add_to_all = async |system: &System, amount| {
        let totals = (0..50).map(|key| system.named::<Total>(key.to_string()));
        let asks: Vec<_> = totals.map(|total| tokio::spawn(async move { total.ask(Add(amount)).await })).collect();
        let mut values = Vec::new();
        for ask in asks {
            values.push(ask.await.unwrap().unwrap());
        }
        values
    };
    let journal = folder.path().join("journal");
    let mut rounds = 0;
    // A checkpoint that begins during the copy renames the journal, and the round is then repeated.
    loop {
        rounds += 1;
        assert!(rounds < 100, "the journal is never used");
        assert_eq!(add_to_all(&system, 1).await, [rounds; 50]);
        fs::remove_dir_all(&crashed).and_then(|()| fs::create_dir(&crashed)).unwrap();
        let mut files = fs::read_dir(&folder).unwrap().map(Result::unwrap).filter(|file| !file.path().is_dir());
        let is_copied = files.all(|file| fs::copy(file.path(), crashed.path().join(file.file_name())).is_ok());
        if is_copied && journal.exists() && !journal.with_extension("old").exists() {
            break;
        }
    }
    assert!(system.delete(&system.named::<Total>("7")).await.unwrap());
    assert!(!folder.path().join("folder.total%2f7.state").exists());
    system.stop().await;

    for (folder, deleted) in [(&crashed, None), (&folder, Some(7))] {
        let system = open(folder.path()).unwrap();
        assert_eq!(system.keys::<Total>().all().await.unwrap().len(), 50 - deleted.iter().count());
        let expected: Vec<_> = (0..50).map(|key| if deleted == Some(key) { 0 } else { rounds }).collect();
        assert_eq!(add_to_all(&system, 0).await, expected);
        system.stop().await;
        assert!(!folder.path().join("journal").exists() && !folder.path().join("journal.old").exists());
    }
}
