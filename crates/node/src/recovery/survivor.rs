//! Converts the data directory of a stopped voter or standby, so that it becomes the only voter of a new Raft group.
//!
//! - **SV-1.** The new file replaces the old one in a single atomic step, and the old file is kept next to it. Nothing changes before that
//!   step.
//! - **SV-2.** All leases of the old group have expired when the file is replaced, because this voter has confirmed none since its agent
//!   stopped and leases expire on their own.

use super::{HostFiles, StoredReplica, later_than};
use odeon_cluster::{
    directory::{Denied, DirectoryRecovery, Joiner, Standing},
    lease::TIMING,
};
use odeon_convention::{
    FinishRecoveryError, adopt_recovered_log, authority, finish_recovery,
    identity::{Belonging, DataDir, DataDirError},
    offline::{Beginning, VoterFile},
    probe,
};
use odeon_protocol::{NodeId, Time, migrate::Revision};
use odeon_store::offline;
use odeon_sys::{clock::now, medium::Medium};
use odeon_transport::tls::{NodeKey, TlsError};
use std::{
    fs, io,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};
use tokio::time::sleep;

/// The reason why a new Raft group cannot be created from a data directory.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecoverError {
    /// The data directory cannot be used, for example because it is empty or damaged.
    #[error(transparent)]
    Data(#[from] DataDirError),
    /// The host's agent is running.
    #[error("the data directory {} is in use by another agent. Stop the agent first", .0.display())]
    Running(PathBuf),
    /// The host has no name directory, or was neither a voter nor a standby when its log ended.
    #[error(
        "cannot recover from the data directory {}: host {host} is not a voter or a standby, so it has no name \
         directory to recover. Use the data directory of a host that `odeon status` lists under `voters` or \
         `standbys`, or restore a backup with `odeon restore`",
        path.display()
    )]
    NoVoter {
        /// The data directory.
        path: PathBuf,
        /// The host's name.
        host: String,
    },
    /// The log predates an earlier recovery.
    #[error(
        "cannot recover from the data directory {}: {}. Use `--force` only if the host that was recovered is lost too",
        .0.display(),
        odeon_convention::SUPERSEDED
    )]
    Superseded(PathBuf),
    /// Enough other voters are reachable to form a quorum with this one.
    #[error(
        "the cluster is still running: this host can reach {}, and together they are a majority of the {of} voters. \
         Start this host's agent again to resume normal operation, or use `--force` to recover anyway and evict the \
         other voters",
        living.join(" and ")
    )]
    Alive {
        /// The reachable voters.
        living: Vec<String>,
        /// The total number of voters.
        of: usize,
    },
    /// This host's files are damaged, and another agent of its cluster is running.
    #[error(
        "the files of this host are damaged, but another host is running at {0}. Move the data directory aside, evict this \
         host and join again. If the cluster has no quorum, recover the other host, or use `--force` to continue with this one"
    )]
    OtherHostRuns(String),
    /// No file has the host's name.
    #[error("the data directory {} no longer has the name of its host. Specify it with --name", .0.display())]
    NoName(PathBuf),
    /// No file has the cluster's id.
    #[error("no file in the data directory {} can be read. Keep it, and restore a backup into another one", .0.display())]
    NothingLeft(PathBuf),
    /// A key or a certificate cannot be created.
    #[error("cannot create this host's certificate: {0}")]
    Certificate(#[from] TlsError),
    /// The log file is damaged or has an unsupported version.
    #[error("{0}")]
    Log(String),
    /// The stored name directory refuses a recovery by this host.
    #[error("cannot recover from the log in the data directory {}: {why}", path.display())]
    Denied {
        /// The data directory.
        path: PathBuf,
        /// The reason for the refusal.
        why: Denied,
    },
    /// A file system operation failed.
    #[error("{doing} in the data directory {}: {source}. Nothing was changed", path.display())]
    Io {
        /// The data directory.
        path: PathBuf,
        /// The operation that failed.
        doing: &'static str,
        /// Why it failed.
        source: io::Error,
    },
}

/// The locked data directory of a stopped voter or standby, from which a new Raft group can be created.
#[derive(Debug)]
pub struct Survivor {
    data: DataDir,
    kept: VoterFile,
    belonging: Belonging,
    key: NodeKey,
    opened: Time,
    written: Option<SystemTime>,
    files: HostFiles,
    replica: Option<StoredReplica>,
}

/// A summary of a surviving data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SurvivingData {
    /// The host's name.
    pub host: String,
    /// The cluster's id, in hexadecimal.
    pub convention: String,
    /// The number of global names.
    pub names: usize,
    /// The number of member hosts and external clients, including this host.
    pub members: usize,
    /// The number of join tokens.
    pub tokens: usize,
    /// The last grant's epoch.
    pub epoch: u64,
    /// The term of the last log entry. Among several survivors, the one with the highest term is the most current. If the terms are equal,
    /// the higher `last` decides.
    pub term: u64,
    /// The index of the last log entry.
    pub last: u64,
    /// The index of the last entry that is known to be committed. Recovery also applies the later entries.
    pub committed: u64,
    /// When the file was last modified, if the file system reports it.
    pub written: Option<SystemTime>,
    /// The hosts that recovery evicts, because they may hold an older or newer log. A host whose name is unknown is listed by node id.
    pub lost: Vec<String>,
    /// The store of the durable actors' states, according to this host's log.
    pub store: StoreAtRecovery,
    /// This host's replica, if the built-in store is in use and the host has one.
    pub replica: Option<StoredReplica>,
}

/// Where a recovered convention had its states.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreAtRecovery {
    /// No durable actor had run.
    Unused,
    /// In this database, which a recovery does not touch.
    Database(String),
    /// In the built-in store.
    BuiltIn {
        /// The hosts of the replica set.
        hosts: Vec<String>,
        /// Whether this host was one of them.
        is_member: bool,
    },
}

/// The result of a recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovered {
    /// The recovery number of the new Raft group.
    pub recovery: u64,
    /// All future epochs are larger than this one.
    pub epoch: u64,
    /// The path at which the old log file is kept.
    pub before: PathBuf,
}

impl Survivor {
    /// Opens a voter's data directory without changing it. Its agent cannot start until this value is dropped.
    ///
    /// Unless `force` is set, this checks whether the other voters are reachable, which takes up to three seconds, and refuses a log that
    /// predates an earlier recovery.
    ///
    /// # Errors
    /// See [`RecoverError`].
    pub async fn open(path: &Path, force: bool) -> Result<Self, RecoverError> {
        let survivor = Self::read(path, force, None)?;
        if !force {
            survivor.check_majority().await?;
        }
        Ok(survivor)
    }

    /// Refuses to recover if the other voters still form a quorum with this host, or if another host has already been recovered.
    async fn check_majority(&self) -> Result<(), RecoverError> {
        let Some(authority) = authority(&self.kept.directory) else { return Ok(()) };
        let asker = probe::asker(self.key.clone(), &authority);
        let asker =
            asker.map_err(|error| RecoverError::Log(format!("the certificate authority is unusable: {error}")))?;
        let voters: Vec<NodeId> = self.kept.voters.iter().copied().collect();
        let living = probe::living(&asker, &self.kept.directory, &voters, &[]).await;
        if living.iter().any(|host| host.recovery.is_some_and(|recovery| recovery > self.newest_recovery())) {
            return Err(RecoverError::Superseded(self.data.path().to_owned()));
        }
        let living: Vec<String> =
            living.iter().filter(|host| voters.contains(&host.node)).map(ToString::to_string).collect();
        let of = voters.len();
        let with_this_host = living.len() + usize::from(voters.contains(&self.me()));
        if !living.is_empty() && with_this_host > of / 2 { Err(RecoverError::Alive { living, of }) } else { Ok(()) }
    }

    pub(super) fn read(path: &Path, force: bool, files: Option<HostFiles>) -> Result<Self, RecoverError> {
        let data = DataDir::open_stopped(path).map_err(|error| match error {
            DataDirError::InUse(path) => RecoverError::Running(path),
            error => error.into(),
        })?;
        let files = files.unwrap_or_else(|| HostFiles::of(path));
        let opened = now();
        // Opening the file writes to it.
        let written = last_write(&data);
        finish_recovery(&data).map_err(|error| match error {
            FinishRecoveryError::Log(error) => RecoverError::Log(error.to_string()),
            FinishRecoveryError::Data(error) => RecoverError::Data(error),
        })?;
        let no_voter = || RecoverError::NoVoter { path: path.to_owned(), host: data.host().to_owned() };
        let belonging = data.belonging().filter(|belonging| belonging.voter).ok_or_else(no_voter)?;
        if belonging.superseded && !force {
            return Err(RecoverError::Superseded(path.to_owned()));
        }
        if !data.directory_file().exists() {
            return Err(match belonging.raft {
                true => DataDirError::Forgotten { path: path.to_owned() }.into(),
                false => no_voter(),
            });
        }
        let damaged = |why: String| DataDirError::Damaged { path: path.to_owned(), why };
        let key = NodeKey::from_pem(&data.key()).map_err(|error| damaged(error.to_string()))?;
        let kept = read_log(&files.log)?;
        if let Some(written) = written {
            // Operators look at several survivors before they choose one. A failure only affects the time that they see next.
            _ = fs::File::open(data.directory_file()).and_then(|file| file.set_modified(written));
        }
        if !kept.members.contains(&key.node()) || kept.directory.convention().is_none() {
            return Err(no_voter());
        }
        let has_replicas = kept.directory.state_copies().number != 0 && kept.directory.state_database().is_none();
        let replica = has_replicas.then(|| offline::inspect(&files.states, belonging.convention)).flatten();
        Ok(Self { data, kept, belonging, key, opened, written, files, replica })
    }

    /// Returns the newest recovery that the host knows of.
    fn newest_recovery(&self) -> u64 {
        self.kept.recovery.max(self.belonging.recovery)
    }

    fn me(&self) -> NodeId {
        self.key.node()
    }

    /// Returns a summary of the data directory. Changes that only the lost voters had are not included.
    #[must_use]
    pub fn kept(&self) -> SurvivingData {
        let directory = &self.kept.directory;
        let name = |node: &NodeId| {
            directory.member(*node).map_or_else(|| format!("node {node}"), |member| member.name.clone())
        };
        // A former member is already gone, and its name may now belong to another host, even to this one.
        let is_current = |node: &&NodeId| directory.member(**node).is_none_or(|member| member.standing == Standing::In);
        let mut lost: Vec<String> = self.lost().iter().filter(is_current).map(name).collect();
        lost.sort_unstable();
        let copies = directory.state_copies();
        let store = match directory.state_database() {
            Some(database) => StoreAtRecovery::Database(database.label.clone()),
            None if copies.number == 0 => StoreAtRecovery::Unused,
            None => StoreAtRecovery::BuiltIn {
                hosts: copies.now.iter().map(name).collect(),
                is_member: copies.now.contains(&self.me()),
            },
        };
        SurvivingData {
            host: self.data.host().to_owned(),
            convention: self.belonging.convention.to_string(),
            names: directory.names().len(),
            members: directory.members().filter(|member| member.standing == Standing::In).count(),
            tokens: directory.tokens().count(),
            epoch: directory.epoch(),
            term: self.kept.last_term,
            last: self.kept.last.unwrap_or(0),
            committed: self.kept.committed.unwrap_or(0),
            written: self.written,
            lost,
            store,
            replica: self.replica.clone(),
        }
    }

    /// Returns every other host that was a voter or a standby, as far back as the log goes. Standbys are included because an entry that
    /// this log lacks may have made them voters.
    fn lost(&self) -> Vec<NodeId> {
        self.kept.nodes.iter().copied().filter(|node| *node != self.me()).collect()
    }

    /// Creates the new Raft group. This waits for at most one lease duration, counted from [`Survivor::open`], plus the time for disk
    /// writes.
    ///
    /// # Errors
    /// See [`RecoverError`]. Nothing has been changed in that case.
    pub async fn recover(self) -> Result<Recovered, RecoverError> {
        self.await_leases().await;
        self.replace()
    }

    pub(super) fn replace(self) -> Result<Recovered, RecoverError> {
        let path = self.data.path().to_owned();
        let io = |doing: &'static str| {
            let path = path.clone();
            move |source| RecoverError::Io { path, doing, source }
        };
        let beginning = self.beginning()?;
        self.data.mark_migrated()?;
        let new = self.files.log.sibling("directory.redb.new");
        // An earlier attempt may have left the file. After a failure it would be in the way on a full disk.
        _ = new.remove();
        beginning
            .write(&new)
            .inspect_err(|_| _ = new.remove())
            .map_err(|error| RecoverError::Log(error.to_string()))?;
        let before = path.join(format!("directory.redb.before-{}", beginning.recovery));
        fs::hard_link(self.data.directory_file(), &before)
            .map_err(io("failed to keep a copy of the old directory.redb"))?;
        new.replace(&self.files.log).map_err(io("failed to replace directory.redb"))?;
        adopt_recovered_log(&self.data)?;
        Ok(Recovered { recovery: beginning.recovery, epoch: beginning.directory.epoch(), before })
    }

    async fn await_leases(&self) {
        let over = self.opened + TIMING.regrant;
        let left = over.since(now());
        if left > Duration::ZERO {
            sleep(left).await;
        }
    }

    fn beginning(&self) -> Result<Beginning, RecoverError> {
        let denied = |why| RecoverError::Denied { path: self.data.path().to_owned(), why };
        let member = self.kept.directory.member(self.me()).ok_or_else(|| denied(Denied::NotMember(self.me())))?;
        let keeper = Joiner {
            node: member.node,
            key_hash: member.key_hash,
            name: member.name.clone(),
            address: member.address.clone(),
            boot: member.boot,
            role: member.role,
            witness: member.witness,
            revision: Revision::CURRENT,
        };
        // A superseded host's name directory does not reflect the recovery that it missed.
        let before = if self.belonging.superseded { self.kept.recovery } else { self.newest_recovery() };
        let number = later_than(self.newest_recovery());
        let lost = self.lost().into_iter().collect();
        let recovery = DirectoryRecovery { keeper, lost, number, before };
        let directory = self.kept.directory.recovered(&recovery).map_err(denied)?;
        Ok(Beginning {
            directory,
            voter: self.me(),
            term: recovery.raise(self.kept.term),
            index: self.kept.last.unwrap_or(0).saturating_add(1),
            recovery: number,
        })
    }
}

/// Returns when the Raft log or its write-ahead log was last modified.
fn last_write(data: &DataDir) -> Option<SystemTime> {
    let file = data.directory_file();
    let in_folder = fs::read_dir(file.parent()?).ok()?.flatten();
    let logs = in_folder.filter(|entry| entry.file_name().to_string_lossy().starts_with("directory-"));
    let paths = logs.map(|entry| entry.path()).chain([file]);
    paths.filter_map(|path| fs::metadata(path).ok()?.modified().ok()).max()
}

fn read_log(log: &Medium) -> Result<VoterFile, RecoverError> {
    VoterFile::read(log).map_err(|error| RecoverError::Log(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_cluster::directory::{Command, Convention, Directory, Role, Secret};
    use odeon_protocol::{Boot, ConventionId};
    use tempfile::TempDir;

    fn belonging(voter: bool) -> Belonging {
        Belonging {
            convention: ConventionId(7),
            voter,
            roots: Vec::new(),
            certificate: Vec::new(),
            authority: None,
            formed: true,
            peers: vec![odeon_convention::identity::KnownPeer { node: NodeId(9), address: "lost:7400".into() }],
            raft: voter,
            recovery: 0,
            recovery_proof: Vec::new(),
            superseded: false,
        }
    }

    /// Creates the data directory of a cluster's only voter.
    fn voter() -> TempDir {
        let dir = tempfile::tempdir().unwrap();
        let key = NodeKey::create().unwrap();
        let founder = Joiner {
            node: key.node(),
            key_hash: key.public().hash(),
            name: "one".into(),
            address: "one:7400".into(),
            boot: Boot(1),
            role: Role::Voter,
            witness: false,
            revision: Revision::CURRENT,
        };
        let convention = Convention { id: ConventionId(7), ca_cert: vec![1] };
        let mut directory = Directory::default();
        directory.apply(&Command::Found { convention, ca_key: Secret(vec![1]), founder });
        drop(DataDir::prepare(dir.path(), "one", key.to_pem(), belonging(true)).unwrap());
        let beginning = Beginning { directory, voter: key.node(), term: 3, index: 9, recovery: 0 };
        beginning.write(&HostFiles::of(dir.path()).log).unwrap();
        dir
    }

    fn refused(dir: &TempDir) -> String {
        Survivor::read(dir.path(), false, None).unwrap_err().to_string()
    }

    #[test]
    fn a_voter_can_be_recovered_repeatedly() {
        let dir = voter();
        let mut last = (0, 0, 0);
        for _ in 1..=2 {
            let survivor = Survivor::read(dir.path(), false, None).unwrap();
            assert!(refused(&dir).contains("is in use by another agent"), "the survivor holds the lock");
            assert_eq!((survivor.kept().members, survivor.kept().host.as_str()), (1, "one"));
            let done = survivor.replace().unwrap();
            assert!(done.before.exists());
            let kept = VoterFile::read(&HostFiles::of(dir.path()).log).unwrap();
            assert_eq!((kept.recovery, kept.directory.epoch()), (done.recovery, done.epoch));
            let (recovery, term, epoch) = last;
            assert!(kept.recovery > recovery && kept.term >= term + 4_000_000, "{} after {term}", kept.term);
            assert!(done.epoch >= epoch + 4_000_000, "{} after {epoch}", done.epoch);
            last = (kept.recovery, kept.term, done.epoch);
        }
        let belonging = DataDir::open_stopped(dir.path()).unwrap().belonging().unwrap();
        assert_eq!((belonging.raft, belonging.peers), (true, Vec::new()));
    }

    #[test]
    fn looking_at_a_survivor_keeps_the_time_of_its_last_write() {
        let dir = voter();
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(1000);
        fs::File::open(dir.path().join("directory.redb")).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        fs::File::create(dir.path().join("directory-1-a.wal")).unwrap().set_modified(time).unwrap();
        for _ in 0..2 {
            assert_eq!(Survivor::read(dir.path(), false, None).unwrap().kept().written, Some(time));
        }
    }

    #[test]
    fn a_host_that_is_not_a_voter_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        assert!(refused(&dir).contains("has no identity.json"));
        drop(DataDir::prepare(dir.path(), "two", NodeKey::create().unwrap().to_pem(), belonging(false)).unwrap());
        assert!(refused(&dir).contains("host two is not a voter"));
        let dir = voter();
        // In this log, only other hosts are voters.
        let other = tempfile::tempdir().unwrap();
        let prepared = DataDir::prepare(other.path(), "two", NodeKey::create().unwrap().to_pem(), belonging(true));
        drop(prepared.unwrap());
        fs::copy(dir.path().join("directory.redb"), other.path().join("directory.redb")).unwrap();
        assert!(refused(&other).contains("host two is not a voter"));
    }

    #[test]
    fn damaged_or_missing_files_are_reported() {
        let dir = voter();
        let file = dir.path().join("directory.redb");
        fs::write(&file, b"this is no database").unwrap();
        let error_text = refused(&dir);
        assert!(error_text.contains("directory.redb") && error_text.contains("`odeon recover`"), "{error_text}");
        fs::remove_file(&file).unwrap();
        let missing = format!("directory.redb in the data directory {} is missing", dir.path().display());
        assert!(refused(&dir).contains(&missing));
        fs::write(dir.path().join("identity.json"), b"{").unwrap();
        let unparsable = format!("identity.json in the data directory {} cannot be parsed", dir.path().display());
        assert!(refused(&dir).contains(&unparsable));
    }

    #[test]
    fn a_log_from_before_a_recovery_elsewhere_is_refused() {
        let dir = voter();
        let data = DataDir::open_stopped(dir.path()).unwrap();
        let recovery = later_than(0);
        data.update(|kept| *kept = Some(Belonging { superseded: true, recovery, ..self::belonging(true) })).unwrap();
        drop(data);
        assert!(refused(&dir).contains("recovered without this host"));
        // The host that the cluster was recovered from may be lost too.
        let done = Survivor::read(dir.path(), true, None).unwrap().replace().unwrap();
        assert!(done.epoch > recovery << 12, "the earlier recovery's group may have issued epoch {}", done.epoch);
        let superseded = || DataDir::open_stopped(dir.path()).unwrap().belonging().unwrap().superseded;
        assert!(!superseded());

        // Simulate a power cut after the new log was installed, but before the identity record was written.
        let data = DataDir::open_stopped(dir.path()).unwrap();
        data.update(|kept| kept.as_mut().unwrap().superseded = true).unwrap();
        finish_recovery(&data).unwrap();
        drop(data);
        assert!(!superseded(), "this host has the only current log");
        // After another recovery on a different host, this log is outdated again.
        let data = DataDir::open_stopped(dir.path()).unwrap();
        let recovery = done.recovery + 1;
        data.update(|kept| *kept = Some(Belonging { superseded: true, recovery, ..self::belonging(true) })).unwrap();
        finish_recovery(&data).unwrap();
        drop(data);
        assert!(superseded() && refused(&dir).contains("recovered without this host"));
    }
}
