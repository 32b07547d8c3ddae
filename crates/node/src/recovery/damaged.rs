//! Rebuilds a data directory whose identity record or Raft log is damaged or missing. The result is a new host with its own key, which
//! is the only voter of a new Raft group and has the states of the old host.
//!
//! The identity record is moved aside first and written last. So no agent starts from a partial result, and the command can be repeated.

use super::{
    Backup, HostFiles, RecoverError, Recovered, StoredReplica, later_than,
    restore::{beginning, belong, joiner},
};
use odeon_cluster::{
    directory::{Command, Convention, Directory, DirectoryRecovery, Joiner, Secret},
    lease::TIMING,
    states::ReplicaCommand,
};
use odeon_convention::{
    authority,
    identity::{self, Belonging, DataDir, DataDirError, RECORD},
    offline::VoterFile,
    probe,
};
use odeon_protocol::ConventionId;
use odeon_store::offline;
use odeon_sys::clock::{unix_now, wall};
use odeon_transport::{
    os::FileLock,
    tls::{Authority, NodeKey},
};
use std::{
    fs, io,
    path::{Path, PathBuf},
};
use tokio::time::sleep;

/// What a damaged data directory still has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remains {
    /// The host's name.
    pub host: String,
    /// The cluster's id.
    pub convention: ConventionId,
    /// Whether the Raft log is intact. Otherwise the names, deployments, tokens and other hosts are lost.
    pub has_log: bool,
    /// The addresses of the other hosts.
    pub others: Vec<String>,
    /// This host's replica, if it has one.
    pub replica: Option<StoredReplica>,
}

/// The locked data directory of a stopped host whose identity record or Raft log cannot be used.
#[derive(Debug)]
pub struct DamagedHost {
    path: PathBuf,
    lock: FileLock,
    log: Option<VoterFile>,
    /// What the new host begins with.
    pub remains: Remains,
}

/// The usable part of an identity record.
#[derive(Default)]
struct Record {
    host: Option<String>,
    belonging: Option<Belonging>,
    is_lost: bool,
}

impl Record {
    fn read(path: &Path) -> Result<Self, RecoverError> {
        match DataDir::open_stopped(path) {
            Ok(data) => Ok(Self {
                host: Some(data.host().to_owned()),
                belonging: data.belonging(),
                is_lost: data.has_lost_identity(),
            }),
            Err(DataDirError::Damaged { .. } | DataDirError::Empty(_)) => {
                Ok(Self { is_lost: identity::has_cluster_files(path), ..Self::default() })
            }
            Err(error) => Err(error.into()),
        }
    }
}

impl DamagedHost {
    /// Returns `None` unless the identity record or the Raft log is damaged. Refuses if another host is running, unless `force` is set.
    ///
    /// # Errors
    /// See [`RecoverError`].
    pub async fn open(path: &Path, name: Option<String>, force: bool) -> Result<Option<Self>, RecoverError> {
        let record = Record::read(path)?;
        if !record.is_lost && !record.belonging.as_ref().is_some_and(|belonging| belonging.raft) {
            return Ok(None);
        }
        let lock = identity::lock_stopped(path)?;
        let files = HostFiles::of(path);
        let log = match VoterFile::read(&files.log) {
            Ok(_) if !record.is_lost => return Ok(None),
            Ok(log) => Some(log).filter(|log| log.directory.convention().is_some()),
            Err(error) if error.is_damage() => None,
            Err(error) => return Err(RecoverError::Log(error.to_string())),
        };
        let directory = log.as_ref().map(|log| &log.directory);
        let convention = (record.belonging.as_ref().map(|belonging| belonging.convention))
            .or_else(|| Some(directory?.convention()?.id))
            .or_else(|| offline::owner_of(&files.states))
            .ok_or_else(|| RecoverError::NothingLeft(path.to_owned()))?;
        let hosts: Vec<_> = directory.into_iter().flat_map(Directory::hosts).collect();
        let only_host = hosts.first().filter(|_| hosts.len() == 1).map(|host| host.name.clone());
        let host = name.or(record.host).or(only_host).ok_or_else(|| RecoverError::NoName(path.to_owned()))?;
        let mut others: Vec<_> =
            hosts.iter().filter(|other| other.name != host).map(|other| other.address.clone()).collect();
        others.extend(record.belonging.into_iter().flat_map(|belonging| belonging.peers).map(|peer| peer.address));
        if !force && let Some((_, address)) = probe::convention_at(&others).await? {
            return Err(RecoverError::OtherHostRuns(address));
        }
        let replica = offline::inspect(&files.states, convention);
        let remains = Remains { host, convention, has_log: log.is_some(), others, replica };
        Ok(Some(Self { path: path.to_owned(), lock, log, remains }))
    }

    /// Writes a new identity record and Raft log, and keeps the old files beside them. This first waits for one lease duration.
    ///
    /// # Errors
    /// See [`RecoverError`].
    pub async fn recover(mut self) -> Result<Recovered, RecoverError> {
        sleep(TIMING.regrant).await;
        let key = NodeKey::create()?;
        let keeper = joiner(&key, &self.remains.host);
        let backup = match self.log.take() {
            Some(log) => self.backup_of(log),
            None => self.backup_of_new_cluster(&keeper)?,
        };
        let no_authority = || RecoverError::NothingLeft(self.path.clone());
        let belonging = belong(&backup, &authority(&backup.directory).ok_or_else(no_authority)?, &key)?;
        // The clock may be behind the one of an earlier recovery.
        let last_epoch = self.remains.replica.as_ref().filter(|_| !self.remains.has_log).map(|of| of.last_epoch);
        let number = later_than(backup.recovery.max(DirectoryRecovery::number_above(last_epoch.unwrap_or(0))));
        let denied = |why| RecoverError::Denied { path: self.path.clone(), why };
        let beginning = beginning(&backup, keeper, number).map_err(denied)?;

        let log = HostFiles::of(&self.path).log;
        let new = log.sibling("directory.redb.new");
        // An earlier attempt may have left the file.
        _ = new.remove();
        beginning.write(&new).map_err(|error| RecoverError::Log(error.to_string()))?;
        let before = self.path.join(format!("directory.redb.before-{number}"));
        let old_record = self.path.join(format!("{RECORD}.before-{number}"));
        let replaced = if_present(fs::hard_link(log.path(), &before))
            .and_then(|()| if_present(fs::rename(self.path.join(RECORD), old_record)))
            .and_then(|()| new.replace(&log));
        let doing = "failed to replace directory.redb";
        replaced.map_err(|source| RecoverError::Io { path: self.path.clone(), doing, source })?;
        DataDir::create(&self.path, self.lock, &self.remains.host, key.to_pem(), belonging)?;
        Ok(Recovered { recovery: number, epoch: beginning.directory.epoch(), before })
    }

    fn backup_of(&self, log: VoterFile) -> Backup {
        Backup {
            recovery: log.recovery,
            term: log.term,
            index: log.last.unwrap_or(0),
            nodes: log.nodes.into_iter().collect(),
            ..self.first_backup(log.directory)
        }
    }

    /// The key of the certificate authority was only in the log, so the cluster keeps just its id.
    fn backup_of_new_cluster(&self, founder: &Joiner) -> Result<Backup, RecoverError> {
        let authority = Authority::create(self.remains.convention, wall())?;
        let convention = Convention { id: self.remains.convention, ca_cert: authority.certificate().to_vec() };
        let ca_key = Secret(authority.to_pem().into_bytes());
        let mut directory = Directory::default();
        directory.apply(&Command::Found { convention, ca_key, founder: founder.clone() });
        directory.apply(&Command::Replicas(ReplicaCommand::UseTables));
        if self.remains.replica.is_some() {
            directory.apply(&Command::KeepStates { number: 0, on: Vec::new() });
        }
        // States without a name are then listed, and wake for their reminders.
        directory.apply(&Command::Replicas(ReplicaCommand::OpenArchive));
        Ok(self.first_backup(directory))
    }

    /// Describes a name directory that no Raft group has used.
    fn first_backup(&self, directory: Directory) -> Backup {
        Backup {
            convention: self.remains.convention,
            taken: unix_now(),
            host: self.remains.host.clone(),
            recovery: 0,
            term: 0,
            index: 0,
            nodes: Vec::new(),
            roots: directory.convention().iter().map(|convention| convention.ca_cert.clone()).collect(),
            directory,
        }
    }
}

fn if_present(outcome: io::Result<()>) -> io::Result<()> {
    outcome.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
