//! The files of a table, and what happens if they are lost or cannot be written.

use super::*;
use crate::common::eventually;
use std::{
    fs,
    path::{Path, PathBuf},
};
use tempfile::tempdir;

fn open(folder: &Path) -> (System, ActorRef<Log>, PathBuf) {
    let system = System::local().keep_states_in(folder).unwrap();
    let log = system.named("a");
    (system, log, folder.join("tables.log%2fa.tables"))
}

#[tokio::test]
async fn rows_survive_a_restart_until_a_clear_or_a_deletion_removes_their_files() {
    let folder = tempdir().unwrap();
    let system = System::local().in_memory();
    fill(&system.named("a")).await;
    let system = system.keep_states_in(folder.path()).unwrap();
    fill(&system.named("a")).await;
    system.stop().await;

    let (system, log, tables) = open(folder.path());
    assert_eq!(log.ask(Scan).await.unwrap(), 6000);
    log.ask(Clear).await.unwrap();
    assert!(!tables.exists());
    let later = system.named::<Log>("later");
    fill(&later).await;
    system.delete(&later).await.unwrap();
    fill(&log).await;
    assert!(tables.exists(), "the deletion of a later actor does not fence this one");
    system.delete(&log).await.unwrap();
    assert!(!tables.exists());
}

#[tokio::test]
async fn a_lost_page_is_an_error_that_names_its_keys_and_the_table_can_be_cleared() {
    let folder = tempdir().unwrap();
    let (system, log, tables) = open(folder.path());
    fill(&log).await;
    system.stop().await;
    let table = fs::read_dir(tables).unwrap().next().unwrap().unwrap().path();
    fs::write(table.join("0.0"), "damaged").unwrap();

    let (system, log, _) = open(folder.path());
    assert_fails(log.ask(Line(0)).await, "the keys below");
    assert_fails(log.ask(Scan).await, "page 0.0 is outdated or damaged");
    assert!(log.ask(Line(2999)).await.unwrap().is_some());
    system.stop().await;
    fs::remove_dir_all(table).unwrap();

    let (_system, log, _) = open(folder.path());
    fill(&log).await;
    assert_fails(log.ask(Append(1, 1)).await, "the whole table cannot be read");
    log.ask(Clear).await.unwrap();
    assert_eq!((fill(&log).await, log.ask(Scan).await.unwrap()), (3000, 3000));
}

#[tokio::test]
async fn changes_are_refused_while_pages_cannot_be_written_and_then_continue() {
    let folder = tempdir().unwrap();
    let (_system, log, tables) = open(folder.path());
    fs::write(&tables, "a file in place of the folder").unwrap();
    log.ask(Append(3000, 100)).await.unwrap();
    let refused = log.ask(Append(1, 1)).await;
    assert!(matches!(refused, Err(odeon::Error::Full(_))));
    assert_fails(refused, "free space and permissions");
    assert_eq!(log.ask(Scan).await.unwrap(), 3000);
    fs::remove_file(tables).unwrap();
    eventually("the flush succeeds", async || log.ask(Append(1, 1)).await.is_ok()).await;
    assert_eq!(log.ask(Scan).await.unwrap(), 3001);
}
