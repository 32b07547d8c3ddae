mod crashes;
pub(crate) mod snapshots;

use super::*;
use odeon_cluster::directory::{Claim, Convention, Joiner, RequestId, Role, Secret, Token, TokenId};
use odeon_protocol::{
    Boot, ConventionId, Direct, NodeId,
    control::{Policy, WireCodec},
    limits::LOG_BYTES,
    migrate::Revision,
};
use odeon_sys::medium::SimulatedDisk;
use openraft::{
    EntryPayload, RaftLogReader, RaftSnapshotBuilder, StorageError,
    storage::{RaftLogStorage, RaftLogStorageExt, RaftStateMachine},
    testing::log::{StoreBuilder, Suite},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    path::Path,
    time::Duration,
};
use tempfile::TempDir;
use tokio::sync::watch;

fn open_in(dir: &Path) -> (RaftLog, SharedMachine) {
    open(&Medium::File(dir.join("directory.redb")), Arc::new(watch::Sender::new(0))).unwrap()
}

struct Builder;

impl StoreBuilder<TypeConfig, RaftLog, SharedMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, RaftLog, SharedMachine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        let (log, machine) = open_in(dir.path());
        // The suite purges entries that no snapshot covers, and then appends. The writer would wait for that snapshot (PE-2).
        for part in writer::SnapshotPart::all(&snapshots::about(u64::MAX), &Directory::default()) {
            log.store.written(|done| writer::Write::Part { part, done }).await.unwrap();
        }
        Ok((dir, log, machine))
    }
}

#[tokio::test]
async fn the_storage_passes_openrafts_test_suite() {
    Suite::test_all(Builder).await.unwrap();
}

fn founding() -> Command {
    let founder = Joiner {
        node: NodeId(1),
        key_hash: [1; 32],
        name: "one".into(),
        address: "one:7400".into(),
        boot: Boot(1),
        role: Role::Voter,
        witness: false,
        revision: Revision::CURRENT,
    };
    let convention = Convention { id: ConventionId(1), ca_cert: vec![1] };
    Command::Found { convention, ca_key: Secret(b"hush".to_vec()), founder }
}

fn claim_with(args: usize) -> Command {
    let declaration = Declaration {
        type_name: "t".into(),
        args: vec![7; args],
        codec: WireCodec::Postcard,
        policy: Policy::default(),
        on: None,
        parent: Direct::NONE,
    };
    Command::Claim(Claim {
        request: RequestId::default(),
        name: "n".into(),
        declaration: declaration.into(),
        holder: Direct::NONE,
        generation: 1,
        epoch_seen: 0,
    })
}

pub(crate) fn entry(index: u64, commands: Vec<Command>) -> LogEntry {
    let log_id = LogId::new(LeaderId { term: 1, node_id: 1 }, index);
    LogEntry { log_id, payload: EntryPayload::Normal(CommandBatch(Arc::new(commands))) }
}

#[tokio::test]
async fn writes_survive_reopening_the_file() {
    let dir = tempfile::tempdir().unwrap();
    let vote = Vote::new(3, 1);
    {
        let (mut log, mut machine) = open_in(dir.path());
        assert!(log.is_pristine());
        log.save_vote(&vote).await.unwrap();
        log.blocking_append([entry(1, vec![founding()]), entry(2, Vec::new()), entry(3, Vec::new())]).await.unwrap();
        machine.apply_entry(entry(1, vec![founding()]));
        machine.get_snapshot_builder().await.build_snapshot().await.unwrap();
        log.purge(LogId::new(LeaderId { term: 1, node_id: 1 }, 1)).await.unwrap();
        log.truncate_after(Some(LogId::new(LeaderId { term: 1, node_id: 1 }, 2))).await.unwrap();
        log.close().await;
    }
    let (mut log, mut machine) = open_in(dir.path());
    assert!(!log.is_pristine());
    assert_eq!(log.read_vote().await.unwrap(), Some(vote));
    let kept: Vec<u64> = log.try_get_log_entries(..).await.unwrap().iter().map(|entry| entry.log_id.index).collect();
    assert_eq!(kept, [2]);
    let state = log.get_log_state().await.unwrap();
    assert_eq!(state.last_purged_log_id.map(|id| id.index), Some(1));
    let (applied, _) = machine.applied_state().await.unwrap();
    assert_eq!(applied.map(|id| id.index), Some(1));
    let directory = &machine.read().directory;
    assert!(directory.convention().is_some() && directory.ca_key().is_some(), "the snapshot has the secrets");
}

#[tokio::test(start_paused = true)]
async fn writes_to_a_full_disk_wait_for_space() {
    let disk = SimulatedDisk::default();
    let reopen = || open(&Medium::Simulated(disk.clone()), Arc::new(watch::Sender::new(0))).unwrap();
    let (mut log, _machine) = reopen();
    log.blocking_append([entry(0, vec![founding()])]).await.unwrap();
    disk.set_full(true);
    let mut other = log.clone();
    let append = tokio::spawn(async move { other.blocking_append([entry(1, Vec::new())]).await });
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(log.is_full() && !append.is_finished());
    disk.set_full(false);
    append.await.unwrap().unwrap();
    assert!(!log.is_full());
    log.save_vote(&Vote::new(2, 1)).await.unwrap();
    log.close().await;
    let (mut log, _machine) = reopen();
    let kept: Vec<u64> = log.try_get_log_entries(..).await.unwrap().iter().map(|entry| entry.log_id.index).collect();
    assert_eq!(kept, [0, 1]);
    // During shutdown, writes do not wait for disk space, and nothing is written after a failed write.
    disk.set_full(true);
    log.await_no_room();
    log.blocking_append([entry(2, Vec::new())]).await.unwrap_err();
    disk.set_full(false);
    log.save_vote(&Vote::new(3, 1)).await.unwrap_err();
    log.close().await;
    assert_eq!(reopen().0.read_vote().await.unwrap(), Some(Vote::new(2, 1)));
}

#[tokio::test]
async fn an_invalid_file_is_named_in_the_error() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("directory.redb");
    std::fs::write(&path, b"this is no database").unwrap();
    let error = open(&Medium::File(path.clone()), Arc::new(watch::Sender::new(0))).err().unwrap().to_string();
    assert!(error.contains("directory.redb") && error.contains("`odeon recover`"), "{error}");
}

/// Corruption anywhere in the files is either reported or harmless.
#[tokio::test]
async fn a_corrupted_file_is_refused_or_has_unchanged_contents() {
    let dir = tempfile::tempdir().unwrap();
    let path = survivor(dir.path()).await;
    let whole = VoterFile::read(&Medium::File(path.to_owned())).unwrap();
    let refusals = count_refused_corruptions(&path, &whole).await;
    // A debug build of redb overwrites unused space.
    assert!(refusals > 20, "{refusals}");
    let killed = dir.path().join("killed");
    let refusals = count_refused_corruptions(&killed.join("directory.redb"), &whole).await;
    assert!(refusals > 2, "{refusals}");
    let log = files_in(&killed).into_keys().find(|name| name.to_string_lossy().ends_with("-a.wal")).unwrap();
    let refusals = count_refused_corruptions(&killed.join(log), &whole).await;
    assert!(refusals > 20, "{refusals}");
}

fn files_in(dir: &Path) -> BTreeMap<OsString, Vec<u8>> {
    let entries = std::fs::read_dir(dir).unwrap().flatten();
    entries.filter_map(|entry| Some((entry.file_name(), std::fs::read(entry.path()).ok()?))).collect()
}

fn write_files(dir: &Path, files: &BTreeMap<OsString, Vec<u8>>) {
    std::fs::create_dir_all(dir).unwrap();
    files.iter().for_each(|(name, bytes)| std::fs::write(dir.join(name), bytes).unwrap());
}

/// Returns how many of about 200 corruptions of a file prevent opening. After all others, the contents must be unchanged.
async fn count_refused_corruptions(file: &Path, whole: &VoterFile) -> u32 {
    let dir = file.parent().unwrap();
    let medium = Medium::File(dir.join("directory.redb"));
    let files = files_in(dir);
    let good = std::fs::read(file).unwrap();
    let used: Vec<usize> = (0..good.len()).filter(|at| good[*at] != 0).collect();
    let all = |kept: &VoterFile| kept.directory.parts().map(|part| part.encode()).collect::<Vec<_>>();
    let mut refusals = 0;
    for at in used.iter().step_by((used.len() / 200).max(1)) {
        let mut bad = good.clone();
        bad[*at] ^= 0x10;
        std::fs::write(file, &bad).unwrap();
        match open(&medium, Arc::new(watch::Sender::new(0))) {
            Err(error) => {
                assert!(error.to_string().contains("directory.redb"), "{error}");
                refusals += 1;
            }
            Ok((mut log, _)) => {
                assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new(4, 2)), "byte {at}");
                log.close().await;
                let kept = VoterFile::read(&medium).unwrap();
                assert_eq!((kept.last, kept.committed), (whole.last, whole.committed), "byte {at}");
                assert_eq!(all(&kept), all(whole), "byte {at}");
            }
        }
        write_files(dir, &files);
    }
    refusals
}

/// Creates a file with an entry that cannot be decoded.
async fn file_with_unknown_entry(dir: &Path) -> std::path::PathBuf {
    let (mut log, _) = open_in(dir);
    log.blocking_append([entry(0, vec![founding()]), entry(1, Vec::new())]).await.unwrap();
    log.close().await;
    let path = dir.join("directory.redb");
    let database = redb::Database::open(&path).unwrap();
    let write = database.begin_write().unwrap();
    write.open_table(redb::TableDefinition::<u64, &[u8]>::new("log")).unwrap().insert(2, &[0xff; 9][..]).unwrap();
    write.commit().unwrap();
    path
}

fn refused(path: &Path) -> String {
    open(&Medium::File(path.to_owned()), Arc::new(watch::Sender::new(0))).err().unwrap().to_string()
}

#[tokio::test]
async fn a_log_with_an_unknown_entry_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let error_text = refused(&file_with_unknown_entry(dir.path()).await);
    assert!(error_text.contains("cannot decode a log entry"), "{error_text}");
}

/// Creates a file whose log has entries that are not known to be committed.
async fn survivor(dir: &Path) -> std::path::PathBuf {
    let (mut log, _) = open_in(dir);
    // A fourth host is a standby.
    let voters = openraft::Membership::new_with_defaults(vec![BTreeSet::from([1, 2, 3])], [4]);
    let first =
        LogEntry { log_id: LogId::new(LeaderId { term: 1, node_id: 1 }, 0), payload: EntryPayload::Membership(voters) };
    let token = |id| Token { id: TokenId(id), role: Role::Voter, admin: false, expires: 9, uses: None };
    let create = |id| Command::CreateToken { token: token(id), secret: Secret(vec![7; 32]), now: 0 };
    log.save_vote(&Vote::new(4, 2)).await.unwrap();
    let entries = [first, entry(1, vec![founding()]), entry(2, vec![create(1)]), entry(3, vec![create(2)])];
    log.save_committed(Some(entries[2].log_id)).await.unwrap();
    log.blocking_append(entries).await.unwrap();
    // Copy the files as they would be if the agent were killed now.
    write_files(&dir.join("killed"), &files_in(dir));
    log.close().await;
    dir.join("directory.redb")
}

#[tokio::test]
async fn a_survivors_committed_and_uncommitted_entries_are_read() {
    let dir = tempfile::tempdir().unwrap();
    let kept = VoterFile::read(&Medium::File(survivor(dir.path()).await)).unwrap();
    assert_eq!(kept.directory.tokens().count(), 2);
    assert_eq!((kept.last, kept.committed, kept.term, kept.recovery), (Some(3), Some(2), 4, 0));
    assert_eq!(kept.voters, [1, 2, 3].map(NodeId).into());
    assert_eq!(kept.nodes, [1, 2, 3, 4].map(NodeId).into());
}

/// A message that takes longer than a heartbeat interval to reach another voter would be resent forever.
#[tokio::test]
async fn reads_for_replication_are_limited_to_one_message() {
    let dir = tempfile::tempdir().unwrap();
    let (mut log, _) = open_in(dir.path());
    let large = |index| entry(index, vec![claim_with(LOG_BYTES / 3)]);
    log.blocking_append((0..9).map(large)).await.unwrap();
    let mut read = Vec::new();
    while read.len() < 9 {
        let some = log.limited_get_log_entries(read.len() as u64, 9).await.unwrap();
        assert!((1..=2).contains(&some.len()));
        read.extend(some.iter().map(|entry| entry.log_id.index));
    }
    assert!(read.into_iter().eq(0..9));
}

#[tokio::test]
async fn a_log_with_a_gap_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (mut log, _) = open_in(dir.path());
    log.blocking_append([entry(0, vec![founding()]), entry(2, Vec::new())]).await.unwrap();
    log.close().await;
    let refused = VoterFile::read(&Medium::File(dir.path().join("directory.redb"))).unwrap_err().to_string();
    assert!(refused.contains("gap before entry 2"), "{refused}");
}

#[tokio::test]
async fn a_rebuilt_group_has_one_voter_and_later_terms() {
    let dir = tempfile::tempdir().unwrap();
    let kept = VoterFile::read(&Medium::File(survivor(dir.path()).await)).unwrap();
    let new = dir.path().join("rebuilt");
    std::fs::create_dir(&new).unwrap();
    let beginning =
        Beginning { directory: kept.directory.clone(), voter: NodeId(1), term: 1 << 32, index: 4, recovery: 9 };
    let path = new.join("directory.redb");
    beginning.write(&Medium::File(path.clone())).unwrap();
    assert!(beginning.write(&Medium::File(path.clone())).is_err(), "nothing is overwritten");
    let (mut log, mut machine) = open_in(&new);
    assert_eq!((log.recovery(), log.is_pristine()), (9, false));
    assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new(1 << 32, 1)));
    let (applied, membership) = machine.applied_state().await.unwrap();
    assert_eq!(applied.map(|id| (id.leader_id.term, id.index)), Some((1 << 32, 4)));
    assert_eq!(membership.voter_ids().collect::<Vec<_>>(), [1]);
    assert_eq!(machine.read().directory, kept.directory);
    log.close().await;
    let again = VoterFile::read(&Medium::File(path.to_owned())).unwrap();
    assert_eq!((again.last, again.term, again.recovery), (Some(4), 1 << 32, 9));
}

#[test]
fn only_the_owner_can_access_the_files() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempfile::tempdir().unwrap();
    drop(open_in(dir.path()));
    let files = std::fs::read_dir(dir.path()).unwrap().flatten();
    let modes = Vec::from_iter(files.map(|file| file.metadata().unwrap().permissions().mode() & 0o777));
    assert_eq!(modes, [0o600; 3]);
}
