//! Seeded damage to each file of a state folder. Every actor then has its right state, or refuses.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use odeon::{Table, prelude::*};
use odeon_protocol::damage::{Damage, pick};
use std::{
    collections::BTreeMap,
    fs,
    io::Write as _,
    ops::Range,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};
use tempfile::{TempDir, tempdir};

const ACTORS: usize = 8;

/// Adds rows, and replies with the number of the round.
#[message(reply = u64)]
struct Write;
/// Replies with the number of rounds, or `None` if a row cannot be read.
#[message(reply = Option<u64>)]
struct Check;

#[data]
#[derive(Default)]
struct Ledger {
    rounds: u64,
    rows: Table<u64, String>,
}

fn row(round: u64) -> String {
    round.to_string().repeat(3000)
}

#[actor("damage.ledger", durable)]
impl Ledger {
    fn write(&mut self, _: Write) -> u64 {
        self.rows.insert(self.rounds, row(self.rounds));
        self.rounds += 1;
        self.rounds
    }

    async fn check(&self, _: Check) -> Option<u64> {
        for round in 0..self.rounds {
            assert_eq!(self.rows.get(&round).await.ok()?, Some(row(round)), "a wrong row");
        }
        Some(self.rounds)
    }
}

/// The files of a folder by their relative paths, and the rounds that every actor has acknowledged.
struct Image {
    files: BTreeMap<PathBuf, Vec<u8>>,
    rounds: u64,
}

fn files_in(root: &Path, folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let files_of = |path: PathBuf| match fs::read(&path) {
        Ok(bytes) => BTreeMap::from([(path.strip_prefix(root).unwrap().to_owned(), bytes)]),
        Err(_) => files_in(root, &path),
    };
    paths.flat_map(files_of).collect()
}

impl Image {
    fn unpack(&self) -> TempDir {
        let folder = tempdir().unwrap();
        for (path, bytes) in &self.files {
            let path = folder.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).and_then(|()| fs::write(path, bytes)).unwrap();
        }
        folder
    }
}

fn open(folder: &Path) -> odeon::Result<System> {
    System::local().register::<Ledger>().keep_states_in(folder)
}

/// Returns which actors have acknowledged.
async fn write_all(system: &System) -> Vec<bool> {
    let ledgers = (0..ACTORS).map(|key| system.named::<Ledger>(key.to_string()));
    let asks: Vec<_> = ledgers.map(|ledger| tokio::spawn(async move { ledger.ask(Write).await })).collect();
    let mut acknowledged = Vec::new();
    for ask in asks {
        acknowledged.push(ask.await.unwrap().is_ok());
    }
    acknowledged
}

/// Blocks the folder's thread until the returned pipe is dropped. The saves that arrive meanwhile then share the journal.
async fn block_saves(system: &System, folder: &Path) -> fs::File {
    let path = folder.join("damage.ledger%2fpipe.state");
    assert!(Command::new("mkfifo").arg(&path).status().unwrap().success());
    let reader = system.named::<Ledger>("pipe");
    tokio::spawn(async move { reader.ask(Check).await.unwrap_err() });
    let opened = tokio::task::spawn_blocking(move || {
        let pipe = fs::OpenOptions::new().write(true).open(&path).unwrap();
        fs::remove_file(path).unwrap();
        pipe
    });
    opened.await.unwrap()
}

/// Returns the folder as a crash with a journal leaves it, and after a clean stop.
async fn images() -> [Image; 2] {
    let folder = tempdir().unwrap();
    let files = || files_in(folder.path(), folder.path());
    let system = open(folder.path()).unwrap();
    for rounds in 1..200 {
        let pipe = block_saves(&system, folder.path()).await;
        tokio::spawn(async move {
            tokio::time::sleep(Duration::from_millis(20)).await;
            drop(pipe);
        });
        assert_eq!(write_all(&system).await, [true; ACTORS]);
        let crashed = files();
        if rounds >= 6 && crashed.contains_key(Path::new("journal")) && crashed == files() {
            system.stop().await;
            return [Image { files: crashed, rounds }, Image { files: files(), rounds }];
        }
    }
    panic!("the journal is never used");
}

fn inflict(seed: u64, folder: &Path) -> String {
    let files = files_in(folder, folder);
    // Pages and markers would otherwise get most of the damage.
    let is_chosen = |path: &PathBuf| pick(seed, "depth", 3) == 0 || path.components().count() == 1;
    let files: Vec<_> = files.into_iter().filter(|(path, _)| is_chosen(path)).collect();
    let (path, bytes) = &files[pick(seed, "file", files.len())];
    let damage = Damage::choose(seed, bytes);
    // A checkpoint may have removed the file just now.
    _ = match damage.apply(bytes.clone()) {
        Some(left) => fs::OpenOptions::new()
            .write(true)
            .truncate(true)
            .open(folder.join(path))
            .and_then(|mut file| file.write_all(&left)),
        None => fs::remove_file(folder.join(path)),
    };
    format!("seed {seed}: {damage:?} in {}", path.display())
}

/// Returns whether an actor has refused.
async fn check_all(system: &System, allowed: &[Range<u64>], case: &str) -> bool {
    let mut has_refused = false;
    for (key, allowed) in allowed.iter().enumerate() {
        match system.named::<Ledger>(key.to_string()).ask(Check).await {
            Ok(Some(rounds)) => assert!(allowed.contains(&rounds), "{case}: actor {key} has {rounds} rounds"),
            Ok(None) => has_refused = true,
            Err(error) => {
                assert!(!error.to_string().contains("a wrong row"), "{case}: {error}");
                has_refused = true;
            }
        }
    }
    has_refused
}

/// Returns whether the folder or an actor has refused.
async fn run_trial(seed: u64, image: &Image) -> bool {
    let folder = image.unpack();
    let mut allowed = vec![image.rounds..image.rounds + 1; ACTORS];
    let running = (pick(seed, "moment", 2) == 0).then(|| open(folder.path()).unwrap());
    let case = inflict(seed, folder.path());
    if let Some(system) = running {
        check_all(&system, &allowed, &case).await;
        for (allowed, is_acknowledged) in allowed.iter_mut().zip(write_all(&system).await) {
            *allowed = image.rounds + u64::from(is_acknowledged)..image.rounds + 2;
        }
        system.stop().await;
    }
    let Ok(system) = open(folder.path()) else { return true };
    let has_refused = check_all(&system, &allowed, &case).await;
    system.stop().await;
    has_refused
}

async fn run_trials(count: u64) {
    let images = images().await;
    let mut refused = 0;
    for seed in 0..count {
        refused += u64::from(run_trial(seed, &images[pick(seed, "image", 2)]).await);
    }
    assert!(refused > 0 && refused < count, "{refused} trials have ended with a refusal");
}

#[tokio::test]
async fn damage_gives_the_right_values_or_a_refusal() {
    run_trials(30).await;
}

#[tokio::test]
#[ignore = "slow: .ci/long damage"]
async fn damage_gives_the_right_values_or_a_refusal_in_2000_trials() {
    run_trials(2000).await;
}

#[tokio::test]
async fn an_actor_whose_file_was_removed_starts_only_after_its_marker_was_removed_too() {
    let [_, stopped] = images().await;
    let folder = stopped.unpack();
    let check = async || {
        let system = open(folder.path()).unwrap();
        let rounds = system.named::<Ledger>("0").ask(Check).await;
        system.stop().await;
        rounds
    };
    fs::remove_file(folder.path().join("damage.ledger%2f0.state")).unwrap();
    let error = check().await.unwrap_err().to_string();
    assert!(error.contains("the file was removed") && error.contains("the same name in `expected`"), "{error}");
    fs::remove_file(folder.path().join("expected/damage.ledger%2f0.state")).unwrap();
    assert_eq!(check().await.unwrap(), Some(0));
}
