//! Creates a data directory from a backup. The result is a new host with its own key, which is the only voter of a new Raft group.

use super::{
    Backup, BackupContents, BackupError, HostFiles,
    archive::ArchiveReader,
    later_than,
    unpack::{StateTarget, unpack, verify},
};
use crate::builds::BuildStore;
use odeon_cluster::directory::{Denied, DirectoryRecovery, Joiner, Role};
use odeon_convention::{
    identity::{Belonging, DataDir, DataDirError, STATES, lock_empty},
    offline::Beginning,
    probe,
};
use odeon_protocol::{Boot, migrate::Revision};
use odeon_store::{PostgresUrl, StoreError};
use odeon_sys::{clock::wall, medium::Medium};
use odeon_transport::tls::{Authority, NodeKey, TlsError};
use std::path::PathBuf;

/// Other hosts learn the address when the agent starts.
const UNKNOWN_ADDRESS: &str = "0.0.0.0:0";

/// The reason why a backup could not be restored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The backup could not be read.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The data directory cannot be used.
    #[error(transparent)]
    Data(#[from] DataDirError),
    /// The name directory in the backup refuses this host.
    #[error("cannot restore the backup: {0}")]
    Denied(#[from] Denied),
    /// The cluster is still running. A host responds that was a voter when the backup was taken, or that has joined or been recovered since.
    #[error(
        "a host of the cluster is still running (reached {}), and a restore would replace its cluster. If a majority of the \
         voters is up, nothing needs to be restored. If the majority is permanently lost, `odeon recover` on a \
         surviving voter preserves more data. Use `--force` to restore anyway",
        .0.join(", ")
    )]
    Alive(Vec<String>),
    /// The CA key in the backup is unusable.
    #[error("the backup's certificate authority is unusable: {0}. Use another backup")]
    Authority(String),
    /// The states or the builds cannot be written. The data directory is not an agent's yet, so the command can be repeated.
    #[error("failed to restore the backup: {0}. Fix that, and run the command again")]
    Write(String),
    /// The states cannot be written.
    #[error("failed to restore the backup: {0}. Fix that, and run the command again")]
    Store(#[from] StoreError),
    /// The new log cannot be written.
    #[error("failed to restore the backup: {why}. Remove the contents of {} and try again", path.display())]
    Log {
        /// The data directory.
        path: PathBuf,
        /// The underlying error.
        why: String,
    },
}

/// What to restore, and where.
#[derive(Clone, Debug, Default)]
pub struct RestoreRequest {
    /// The backup.
    pub file: PathBuf,
    /// The data directory, which must belong to no host.
    pub data: PathBuf,
    /// The new host's name.
    pub name: String,
    /// Whether to restore despite [`RestoreError::Alive`].
    pub force: bool,
    /// The addresses at which the cluster may still run, besides those in the backup.
    pub join: Vec<String>,
    /// Whether to skip the backup's states.
    pub without_states: bool,
    /// The database that the states go into, if the cluster used one and it has no states.
    pub database: Option<PostgresUrl>,
}

/// Where the restored cluster finds its states.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoredStates {
    /// No durable actor had run.
    Unused,
    /// The backup's states are in the built-in store.
    BuiltIn,
    /// The cluster used the built-in store, and its states were not restored.
    Missing,
    /// The backup's states were written to this database.
    Database(String),
    /// The cluster used this database, and nothing was written to it.
    DatabaseUntouched(String),
}

/// The result of a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restored {
    /// The cluster's id, in hexadecimal.
    pub convention: String,
    /// The recovery number of the new Raft group.
    pub recovery: u64,
    /// The number of global names.
    pub names: usize,
    /// All future epochs are larger than this one.
    pub epoch: u64,
    /// When the backup was taken, in seconds since the Unix epoch.
    pub taken: u64,
    /// The host that wrote it.
    pub by: String,
    /// The backup's contents besides the name directory.
    pub contents: BackupContents,
    /// Where the states are now.
    pub states: RestoredStates,
}

/// Creates the data directory of a new host, which is the only voter of the backup's convention (cluster).
///
/// Unless `force` is set, it first checks whether that convention is still running, which takes up to three seconds. `progress`
/// gets the current step and the bytes of the file that this step has read.
///
/// # Errors
/// See [`RestoreError`]. If the backup is damaged or the convention is running, nothing has been written.
pub async fn restore(request: &RestoreRequest, progress: &mut dyn FnMut(&str, u64)) -> Result<Restored, RestoreError> {
    let (backup, reader) = ArchiveReader::open(&request.file)?;
    let authority = authority_of(&backup)?;
    let key = NodeKey::create().map_err(|error| unusable(&error))?;
    if !request.force {
        let asker = probe::asker(key.clone(), &authority).map_err(|error| unusable(&error))?;
        let mut living = probe::living(&asker, &backup.directory, &backup.nodes, &request.join).await;
        living.retain(|host| {
            let may_vote = backup.nodes.contains(&host.node) || backup.directory.member(host.node).is_none();
            may_vote || host.recovery.is_some_and(|recovery| recovery > backup.recovery)
        });
        if !living.is_empty() {
            return Err(RestoreError::Alive(living.iter().map(ToString::to_string).collect()));
        }
    }
    write_data_directory(request, backup, reader, &authority, &key, &HostFiles::of(&request.data), progress).await
}

/// The identity record is written second to last, so an interrupted restore can be repeated in the same place. The log is written last, and
/// an agent refuses to start without it.
pub(super) async fn write_data_directory(
    request: &RestoreRequest,
    backup: Backup,
    reader: ArchiveReader,
    authority: &Authority,
    key: &NodeKey,
    files: &HostFiles,
    progress: &mut dyn FnMut(&str, u64),
) -> Result<Restored, RestoreError> {
    let data = &request.data;
    let contents = verify(reader, &mut |bytes| progress("checking", bytes))?;
    let belonging = belong(&backup, authority, key).map_err(|error| unusable(&error))?;
    let beginning = beginning(&backup, joiner(key, &request.name), later_than(backup.recovery))?;
    let lock = lock_empty(data)?;
    let staged = files.states.sibling("states.redb.new");
    let (target, states) = state_target(request, &backup, contents, files, &staged).await?;
    let has_replica = matches!(target, StateTarget::Replica(_));
    let builds = BuildStore::new(data, matches!(files.log, Medium::Simulated(_)));
    unpack(&request.file, target, &builds, &mut |bytes| progress("writing", bytes)).await?;
    drop(lock);
    let _made = DataDir::prepare(data, &request.name, key.to_pem(), belonging)?;
    let failed = |why: &dyn std::fmt::Display| RestoreError::Log { path: data.clone(), why: why.to_string() };
    if has_replica {
        staged.replace(&files.states).map_err(|error| failed(&error))?;
    }
    let log = files.log.sibling("directory.redb.new");
    // An interrupted restore may have left the file.
    _ = log.remove();
    beginning.write(&log).map_err(|error| failed(&error))?;
    log.replace(&files.log).map_err(|error| failed(&error))?;
    Ok(Restored {
        convention: backup.convention.to_string(),
        recovery: beginning.recovery,
        names: beginning.directory.names().len(),
        epoch: beginning.directory.epoch(),
        taken: backup.taken,
        by: backup.host,
        contents,
        states,
    })
}

async fn state_target(
    request: &RestoreRequest,
    backup: &Backup,
    contents: BackupContents,
    files: &HostFiles,
    staged: &Medium,
) -> Result<(StateTarget, RestoredStates), RestoreError> {
    let has_states = contents.states.is_some() && !request.without_states;
    let replica = || match files.states.size() {
        Some(_) => Err(DataDirError::NotEmpty { path: request.data.clone(), found: STATES }.into()),
        None => StateTarget::replica(staged, backup.convention).map_err(RestoreError::Store),
    };
    let Some(database) = backup.directory.state_database() else {
        return Ok(match (has_states, backup.directory.state_copies().number) {
            (true, _) => (replica()?, RestoredStates::BuiltIn),
            (false, 0) => (StateTarget::Nowhere, RestoredStates::Unused),
            (false, _) => (StateTarget::Nowhere, RestoredStates::Missing),
        });
    };
    let untouched = RestoredStates::DatabaseUntouched(database.label.clone());
    match (has_states, &request.database) {
        (false, _) => Ok((StateTarget::Nowhere, untouched)),
        // The built-in store uses them if the operator switches to it.
        (true, None) => Ok((replica()?, untouched)),
        (true, Some(url)) => Ok(match url.begin_restore(backup.convention, database).await? {
            Some(restore) => (StateTarget::Database(Box::new(restore)), RestoredStates::Database(url.to_string())),
            None => (StateTarget::Nowhere, RestoredStates::DatabaseUntouched(url.to_string())),
        }),
    }
}

fn unusable(error: &TlsError) -> RestoreError {
    RestoreError::Authority(error.to_string())
}

pub(super) fn authority_of(backup: &Backup) -> Result<Authority, RestoreError> {
    let key = backup.directory.ca_key().ok_or_else(|| RestoreError::Authority("its key is missing".to_owned()))?;
    let pem = std::str::from_utf8(&key.0).map_err(|error| RestoreError::Authority(error.to_string()))?;
    let authority = Authority::from_pem(pem).map_err(|error| unusable(&error))?;
    if authority.convention() != backup.convention {
        let other =
            format!("it belongs to cluster {} instead of cluster {}", authority.convention(), backup.convention);
        return Err(RestoreError::Authority(other));
    }
    Ok(authority)
}

pub(super) fn belong(backup: &Backup, authority: &Authority, key: &NodeKey) -> Result<Belonging, TlsError> {
    let certificate = authority.issue(key.public(), Role::Voter, wall())?;
    Ok(Belonging {
        convention: backup.convention,
        voter: true,
        roots: backup.roots.clone(),
        certificate: certificate.to_vec(),
        authority: None,
        // Allow --bootstrap, because the lost agent may have been started with it.
        formed: true,
        peers: Vec::new(),
        raft: true,
        // The log holds the recovery number.
        recovery: 0,
        recovery_proof: Vec::new(),
        superseded: false,
    })
}

/// Describes the new host.
pub(super) fn joiner(key: &NodeKey, name: &str) -> Joiner {
    Joiner {
        node: key.node(),
        key_hash: key.public().hash(),
        name: name.to_owned(),
        address: UNKNOWN_ADDRESS.to_owned(),
        boot: Boot(0),
        role: Role::Voter,
        witness: false,
        revision: Revision::CURRENT,
    }
}

/// Returns the log of the recovery with this number.
pub(super) fn beginning(backup: &Backup, keeper: Joiner, number: u64) -> Result<Beginning, Denied> {
    let voter = keeper.node;
    let recovery =
        DirectoryRecovery { keeper, lost: backup.nodes.iter().copied().collect(), number, before: backup.recovery };
    Ok(Beginning {
        directory: backup.directory.recovered(&recovery)?,
        voter,
        term: recovery.raise(backup.term),
        index: backup.index.saturating_add(1),
        recovery: number,
    })
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::recovery::archive::{ArchiveWriter, Section};
    use odeon_cluster::directory::{Command, Convention, Directory, Secret};
    use odeon_protocol::{ConventionId, NodeId};
    use odeon_sys::clock::unix_now;
    use std::{fs, path::Path};

    /// Returns a backup of a cluster that the host `one` formed.
    pub(in crate::recovery) fn backup() -> Backup {
        let convention = ConventionId(7);
        let authority = Authority::create(convention, wall()).unwrap();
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
        let roots = vec![authority.certificate().to_vec()];
        let mut directory = Directory::default();
        directory.apply(&Command::Found {
            convention: Convention { id: convention, ca_cert: roots[0].clone() },
            ca_key: Secret(authority.to_pem().into_bytes()),
            founder,
        });
        let taken = unix_now();
        let host = "one".to_owned();
        let nodes = vec![NodeId(1)];
        Backup { convention, taken, host, recovery: 3, term: 5, index: 40, nodes, roots, directory }
    }

    fn written(backup: &Backup) -> (tempfile::TempDir, PathBuf) {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("backup");
        let mut writer = ArchiveWriter::create(&file, false).unwrap();
        writer.write(&Section::Directory(Box::new(backup.clone()))).unwrap();
        writer.finish().unwrap();
        (dir, file)
    }

    async fn restore(file: &Path, data: &Path, name: &str, force: bool) -> Result<Restored, RestoreError> {
        let file = file.to_owned();
        let data = data.to_owned();
        let name = name.to_owned();
        super::restore(&RestoreRequest { file, data, name, force, ..RestoreRequest::default() }, &mut |_, _| {}).await
    }

    #[tokio::test]
    async fn a_backup_becomes_a_group_of_one_new_voter() {
        let (dir, file) = written(&backup());
        let data = dir.path().join("data");
        // The lost host's name is free again.
        let restored = restore(&file, &data, "one", false).await.unwrap();
        let kept = odeon_convention::offline::VoterFile::read(&HostFiles::of(&data).log).unwrap();
        assert_eq!((kept.voters.len(), kept.recovery), (1, restored.recovery));
        assert!(restored.recovery > 3 && kept.term > 5);
        let belonging = DataDir::open_stopped(&data).unwrap().belonging().unwrap();
        assert!(belonging.raft && belonging.voter && belonging.authority.is_none());
        let refused = restore(&file, &data, "one", false).await.unwrap_err().to_string();
        assert!(refused.contains("already contains identity.json"), "{refused}");
    }

    #[tokio::test]
    async fn the_later_of_two_restores_issues_higher_numbers() {
        let (dir, file) = written(&backup());
        let mut last = (0, 0);
        for data in ["first", "second"] {
            let restored = restore(&file, &dir.path().join(data), "one", true).await.unwrap();
            assert!(restored.recovery > last.0 && restored.epoch > last.1, "{restored:?} after {last:?}");
            last = (restored.recovery, restored.epoch);
            // Ensure that the next restore happens in a later millisecond.
            tokio::time::sleep(std::time::Duration::from_millis(2)).await;
        }
    }

    #[tokio::test]
    async fn nothing_is_restored_from_a_damaged_backup() {
        let (dir, file) = written(&backup());
        let data = dir.path().join("data");
        let bytes = fs::read(&file).unwrap();
        fs::write(&file, &bytes[..bytes.len() / 2]).unwrap();
        let refused = restore(&file, &data, "one", false).await.unwrap_err().to_string();
        assert!(refused.contains("truncated"), "{refused}");
        assert!(!data.exists());
        let (_other, file) = written(&Backup { convention: ConventionId(8), ..backup() });
        assert!(matches!(restore(&file, &data, "one", false).await, Err(RestoreError::Authority(_))));
        assert!(!data.exists());
    }
}
