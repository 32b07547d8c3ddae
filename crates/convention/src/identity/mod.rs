//! The agent's identity, which is stored in its data directory: key, certificate, convention (cluster), host name and boot counter.
//!
//! ```text
//! DIR/lock            held while an agent runs
//! DIR/identity.json   everything below, 0600, replaced whole
//! DIR/directory.redb  the Raft log and snapshots, with the latest changes in directory-*.wal
//! DIR/states.redb     the state replica, with the latest changes in states-*.wal
//! DIR/reserve         space for a start on a full disk
//! DIR/left-ID.redb    those of a convention that was left for another one
//! ```
//!
//! - **ID-1.** Two agents never share a data directory. The second one is refused.
//! - **ID-2.** `boot` increases with every start, even if the clock has moved backwards.
//! - **ID-3.** The record is replaced atomically: it is written to a temporary file, synced and renamed.
//! - **ID-4.** If the record shows that the host had a Raft log but `directory.redb` is missing or empty, the agent refuses to start. A
//!   voter that forgot its vote could split the cluster.
//! - **ID-5.** A host that has learned that its log predates a recovery of the name directory refuses to start again.
//! - **ID-6.** A log is never reused in another cluster, because its entries would be mistaken for that cluster's entries.
//! - **ID-7.** The record keeps the version with which it was read until [`DataDir::mark_migrated`].
//! - **ID-8.** The record has a checksum. If the record is lost, no new cluster is formed over the other files.

mod error;

pub use error::DataDirError;
pub(crate) use error::REPAIR;

use odeon_cluster::forming::Promise;
use odeon_protocol::{
    Boot, ConventionId, NodeId,
    checked_json::{self, Checked},
};
use odeon_transport::os::{FileLock, create_private_folder};
use parking_lot::Mutex;
use rustix::process::geteuid;
use serde::{Deserialize, Serialize};
use std::{
    fs::{self, File, OpenOptions, TryLockError},
    io::{self, Write},
    os::unix::fs::{MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

/// The file with the identity record.
pub const RECORD: &str = "identity.json";
const LOCK: &str = "lock";
/// The file that explains why an agent has not been admitted yet.
pub(crate) const WAITS: &str = "waits-for";
/// The file with the Raft log and the name directory.
pub const DIRECTORY: &str = "directory.redb";
/// The file with the state replica.
pub const STATES: &str = "states.redb";
/// The format version of the record, which also marks the whole data directory.
const VERSION: u32 = 2;
/// The number of hosts whose notices of a fork are kept.
const FORKS_MAX: usize = 16;

/// The address of another member. It is persisted so that the agent can find its cluster after a restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownPeer {
    /// The member's node id.
    pub node: NodeId,
    /// The member's address, as `host:port`.
    pub address: String,
}

/// The persisted membership of a convention (cluster).
#[derive(Clone, Serialize, Deserialize)]
pub struct Belonging {
    /// The cluster's id.
    pub convention: ConventionId,
    /// Whether this agent joined with a voter's token.
    pub voter: bool,
    /// The trusted root certificates, in DER format.
    #[serde(with = "hex_list")]
    pub roots: Vec<Vec<u8>>,
    /// This agent's certificate, in DER format.
    #[serde(with = "hex")]
    pub certificate: Vec<u8>,
    /// The certificate authority and its private key, in PEM format. Only voters have it.
    pub authority: Option<String>,
    /// Whether this agent formed the convention.
    pub formed: bool,
    /// The members through which to rejoin the cluster.
    pub peers: Vec<KnownPeer>,
    /// Whether this agent's Raft log was ever created.
    pub raft: bool,
    /// The recovery of the name directory that this agent belongs to, or 0 if there was none. The Raft log may record a later one.
    #[serde(default)]
    pub recovery: u64,
    /// The certificate authority's signature of `recovery`.
    #[serde(default, with = "hex")]
    pub recovery_proof: Vec<u8>,
    /// Whether the name directory was recovered without this agent's log.
    #[serde(default)]
    pub superseded: bool,
}

impl std::fmt::Debug for Belonging {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Belonging")
            .field("convention", &self.convention)
            .field("voter", &self.voter)
            .field("peers", &self.peers)
            .field("raft", &self.raft)
            .finish_non_exhaustive()
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct IdentityRecord {
    version: u32,
    host: String,
    boot: Boot,
    key: String,
    belonging: Option<Belonging>,
    /// The cluster that this host left most recently. The Raft log belongs to that cluster.
    #[serde(default)]
    left: Option<ConventionId>,
    /// The incarnations that stopped because the log has forked, latest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    forks: Vec<(NodeId, Boot)>,
    /// The seeds with which this host is forming a cluster. It is removed when all of them have joined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    promise: Option<Promise>,
    /// A member that was running under this host's name while this host tried to join.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    namesake: Option<NodeId>,
}

/// An open data directory. Dropping it releases the lock.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    host: String,
    boot: Boot,
    record: Mutex<IdentityRecord>,
    /// Held while the record is being changed. The value is whether the data directory is closed.
    writing: Mutex<bool>,
    lock: Mutex<Option<FileLock>>,
}

impl std::fmt::Debug for IdentityRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Record").field("host", &self.host).field("boot", &self.boot).finish_non_exhaustive()
    }
}

impl DataDir {
    /// Opens or creates the data directory for `host`, and begins a new incarnation. `new_key` generates a PEM key if there is none yet.
    ///
    /// # Errors
    /// Returns `InUse` if another agent holds the lock, `OtherHost` if the data directory belongs to another host, and `Damaged` or
    /// `Forgotten` if its files are damaged or missing. Returns `Key` if `new_key` fails, and `Io` for file system errors.
    pub fn open(
        path: &Path,
        host: &str,
        new_key: impl FnOnce() -> Result<String, String>,
    ) -> Result<Self, DataDirError> {
        let io = |doing: &'static str| move |source| DataDirError::Io { path: path.to_owned(), doing, source };
        create_private_folder(path).map_err(io("create"))?;
        let lock = lock(path)?;
        // Without a reserve, the first write reports a full disk.
        drop(odeon_sys::reserve::draw(path));
        // This file exists only if an agent was killed while it was waiting to join.
        let _ = fs::remove_file(path.join(WAITS));
        let mut record = match read(path)? {
            // A host that has never joined a cluster may change its name.
            Some(record) if record.belonging.is_none() && record.left.is_none() => {
                IdentityRecord { host: host.into(), ..record }
            }
            Some(record) if record.host != host => {
                let recorded = record.host;
                let wanted = host.to_owned();
                return Err(DataDirError::OtherHost { path: path.to_owned(), recorded, wanted });
            }
            Some(record) => record,
            None => IdentityRecord {
                version: VERSION,
                host: host.into(),
                boot: Boot(0),
                key: new_key().map_err(DataDirError::Key)?,
                belonging: None,
                left: None,
                forks: Vec::new(),
                promise: None,
                namesake: None,
            },
        };
        let had_raft = record.belonging.as_ref().is_some_and(|belonging| belonging.raft);
        if had_raft && fs::metadata(path.join(DIRECTORY)).map_or(true, |file| file.len() == 0) {
            return Err(DataDirError::Forgotten { path: path.to_owned() });
        }
        let now = odeon_sys::clock::wall().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64);
        record.boot = Boot(now.max(record.boot.0 + 1));
        write(path, &record)?;
        Ok(Self::of(path, record, lock))
    }

    /// Opens the data directory of a stopped agent, without beginning a new incarnation.
    ///
    /// # Errors
    /// Returns `Empty` if there is no identity record, `InUse` if an agent is running, `Damaged` if the record is unusable, and `Io` for
    /// file system errors. Also fails if the data directory belongs to another user.
    pub fn open_stopped(path: &Path) -> Result<Self, DataDirError> {
        if !path.join(RECORD).exists() {
            return Err(DataDirError::Empty(path.to_owned()));
        }
        let lock = lock_stopped(path)?;
        let record = read(path)?.ok_or_else(|| DataDirError::Empty(path.to_owned()))?;
        Ok(Self::of(path, record, lock))
    }

    /// Initializes an empty data directory for `host`, with a PEM key and a cluster membership.
    ///
    /// # Errors
    /// Returns `NotEmpty` if the data directory already has contents, and `Io` for file system errors.
    pub fn prepare(path: &Path, host: &str, key: String, belonging: Belonging) -> Result<Self, DataDirError> {
        Self::create(path, lock_empty(path)?, host, key, belonging)
    }

    /// Writes a new identity record to a locked data directory.
    ///
    /// # Errors
    /// Returns `Io` for file system errors.
    pub fn create(
        path: &Path,
        lock: FileLock,
        host: &str,
        key: String,
        belonging: Belonging,
    ) -> Result<Self, DataDirError> {
        let belonging = Some(belonging);
        let record = IdentityRecord {
            version: VERSION,
            host: host.into(),
            boot: Boot(0),
            key,
            belonging,
            left: None,
            forks: Vec::new(),
            promise: None,
            namesake: None,
        };
        write(path, &record)?;
        Ok(Self::of(path, record, lock))
    }

    fn of(path: &Path, record: IdentityRecord, lock: FileLock) -> Self {
        Self {
            path: path.to_owned(),
            host: record.host.clone(),
            boot: record.boot,
            record: Mutex::new(record),
            writing: Mutex::default(),
            lock: Mutex::new(Some(lock)),
        }
    }

    /// Releases the lock, so that another agent can open the data directory.
    pub fn close(&self) {
        // Wait for a running write before another agent can read the record, and reject later writes.
        *self.writing.lock() = true;
        *self.lock.lock() = None;
    }

    /// Returns whether the data directory has yet to be migrated.
    #[must_use]
    pub fn needs_migration(&self) -> bool {
        self.record.lock().version < VERSION
    }

    /// Gives the record the current version. This has to precede any change to the Raft log or the states.
    ///
    /// # Errors
    /// Returns `Io` for file system errors.
    pub fn mark_migrated(&self) -> Result<(), DataDirError> {
        if self.needs_migration() { self.change(|record| record.version = VERSION) } else { Ok(()) }
    }

    /// Returns the path of the data directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path of the Raft log.
    #[must_use]
    pub fn directory_file(&self) -> PathBuf {
        self.path.join(DIRECTORY)
    }

    /// Returns the path of the file that holds the states of durable actors.
    #[must_use]
    pub fn states_file(&self) -> PathBuf {
        self.path.join(STATES)
    }

    /// Returns the host's name.
    #[must_use]
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns the id of the current incarnation.
    #[must_use]
    pub fn boot(&self) -> Boot {
        self.boot
    }

    /// Returns this agent's key in PEM format.
    #[must_use]
    pub fn key(&self) -> String {
        self.record.lock().key.clone()
    }

    /// Returns this agent's cluster membership, or `None` if it belongs to no cluster.
    #[must_use]
    pub fn belonging(&self) -> Option<Belonging> {
        self.record.lock().belonging.clone()
    }

    /// Returns whether the record names no cluster, although the data directory has the files of one.
    #[must_use]
    pub fn has_lost_identity(&self) -> bool {
        let record = self.record.lock();
        record.belonging.is_none() && record.left.is_none() && has_cluster_files(&self.path)
    }

    /// Records that this host has joined a cluster.
    ///
    /// The Raft log of a cluster that the host left earlier is set aside. It is restored if the host rejoins that cluster, so that the host
    /// remembers its votes.
    ///
    /// # Errors
    /// Returns `Io` for file system errors. The host then still belongs to no cluster.
    pub fn enter(&self, belonging: Belonging) -> Result<(), DataDirError> {
        let left = self.record.lock().left;
        let entered = belonging.convention;
        let aside = |of: ConventionId| self.path.join(format!("left-{of}.redb"));
        let log = self.directory_file();
        if left != Some(entered) {
            self.rename(&log, &aside(left.unwrap_or(ConventionId(0))))?;
            // Record this before another log is in place, so that each log is attributed to the right cluster after a crash.
            self.change(|record| record.left = Some(entered))?;
        }
        if !log.exists() {
            self.rename(&aside(entered), &log)?;
        }
        self.change(|record| (record.belonging, record.left) = (Some(belonging), None))
    }

    /// Durably renames a file in the data directory, if it exists.
    fn rename(&self, from: &Path, to: &Path) -> Result<(), DataDirError> {
        let renamed = match fs::rename(from, to) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            renamed => renamed.and_then(|()| File::open(&self.path)?.sync_all()),
        };
        let doing = "rename the Raft log of a previous cluster in";
        renamed.map_err(|source| DataDirError::Io { path: self.path.clone(), doing, source })
    }

    /// Removes the cluster membership. The agent needs a join token to start again.
    ///
    /// # Errors
    /// Returns `Io` for file system errors. The record in memory is then unchanged.
    pub fn leave(&self) -> Result<(), DataDirError> {
        self.change(|record| record.left = record.belonging.take().map(|left| left.convention))
    }

    /// Applies `change` to the cluster membership and persists the result.
    ///
    /// # Errors
    /// Returns `Io` for file system errors. The record in memory is then unchanged.
    pub fn update(&self, change: impl FnOnce(&mut Option<Belonging>)) -> Result<(), DataDirError> {
        self.change(|record| change(&mut record.belonging))
    }

    /// Returns the seeds with which this host is forming a cluster.
    pub(crate) fn promise(&self) -> Option<Promise> {
        self.record.lock().promise.clone()
    }

    pub(crate) fn set_promise(&self, promise: Option<Promise>) -> Result<(), DataDirError> {
        if self.promise() == promise { Ok(()) } else { self.change(|record| record.promise = promise) }
    }

    /// Returns the member that this host must not replace, although it has the same name.
    pub(crate) fn namesake(&self) -> Option<NodeId> {
        self.record.lock().namesake
    }

    pub(crate) fn set_namesake(&self, member: NodeId) -> Result<(), DataDirError> {
        self.change(|record| record.namesake = Some(member))
    }

    /// Records that an incarnation of another host has stopped because the log has forked.
    pub(crate) fn note_fork(&self, host: NodeId, boot: Boot) -> Result<(), DataDirError> {
        self.change(|record| {
            record.forks.retain(|(other, _)| *other != host);
            record.forks.insert(0, (host, boot));
            record.forks.truncate(FORKS_MAX);
        })
    }

    /// Returns the incarnation that [`Self::note_fork`] has recorded for a host.
    pub(crate) fn fork_of(&self, host: NodeId) -> Option<Boot> {
        self.record.lock().forks.iter().find(|(other, _)| *other == host).map(|(_, boot)| *boot)
    }

    fn change(&self, change: impl FnOnce(&mut IdentityRecord)) -> Result<(), DataDirError> {
        // Use a separate lock, so that readers of the record do not wait for the disk.
        let closed = self.writing.lock();
        if *closed {
            return Err(DataDirError::InUse(self.path.clone()));
        }
        let mut changed = self.record.lock().clone();
        change(&mut changed);
        write(&self.path, &changed)?;
        *self.record.lock() = changed;
        Ok(())
    }
}

/// Returns the name of the host that owns the data directory, or `None` if `path` is not a data directory.
#[must_use]
pub fn host_of(path: &Path) -> Option<String> {
    read(path).ok()?.map(|record| record.host)
}

/// Returns whether the data directory belongs to a member of a cluster.
#[must_use]
pub fn is_member(path: &Path) -> bool {
    read(path).ok().flatten().is_some_and(|record| record.belonging.is_some())
}

/// Returns what the data directory's agent is waiting for, if it is running but has not been admitted yet.
#[must_use]
pub fn waits_for(path: &Path) -> Option<String> {
    let text = fs::read_to_string(path.join(WAITS)).ok()?;
    matches!(lock(path), Err(DataDirError::InUse(_))).then_some(text)
}

/// Returns whether the data directory has a Raft log or a replica.
#[must_use]
pub fn has_cluster_files(path: &Path) -> bool {
    [DIRECTORY, STATES].iter().any(|name| path.join(name).exists())
}

/// Locks the data directory of a stopped agent, without reading it.
pub fn lock_stopped(path: &Path) -> Result<FileLock, DataDirError> {
    check_owner(path)?;
    lock(path)
}

/// Creates and locks a data directory that belongs to no host yet.
pub fn lock_empty(path: &Path) -> Result<FileLock, DataDirError> {
    let io = |source| DataDirError::Io { path: path.to_owned(), doing: "create", source };
    create_private_folder(path).map_err(io)?;
    let lock = lock_stopped(path)?;
    match [RECORD, DIRECTORY].into_iter().find(|found| path.join(found).exists()) {
        Some(found) => Err(DataDirError::NotEmpty { path: path.to_owned(), found }),
        None => Ok(lock),
    }
}

/// Rejects root in another user's data directory, because that user could not access the files that root creates.
fn check_owner(path: &Path) -> Result<(), DataDirError> {
    let io = |source| DataDirError::Io { path: path.to_owned(), doing: "determine the owner of", source };
    let owner = fs::metadata(path).map_err(io)?.uid();
    let me = geteuid().as_raw();
    if me != 0 || owner == me { Ok(()) } else { Err(DataDirError::OtherOwner { path: path.to_owned(), owner, me }) }
}

fn lock(path: &Path) -> Result<FileLock, DataDirError> {
    FileLock::acquire(&path.join(LOCK)).map_err(|error| match error {
        TryLockError::WouldBlock => DataDirError::InUse(path.to_owned()),
        TryLockError::Error(source) => DataDirError::Io { path: path.to_owned(), doing: "lock", source },
    })
}

fn read(path: &Path) -> Result<Option<IdentityRecord>, DataDirError> {
    let damaged = |why: String| DataDirError::Damaged { path: path.to_owned(), why };
    let text = match fs::read(path.join(RECORD)) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => {
            return Err(DataDirError::Io { path: path.to_owned(), doing: "read identity.json in", source });
        }
    };
    let Checked::<IdentityRecord> { value: record, has_checksum } =
        checked_json::from_slice(&text).map_err(|error| damaged(error.to_string()))?;
    match record.version {
        // The checksum is optional only in a record that has yet to be migrated.
        version if version != 1 && !has_checksum => Err(damaged("its checksum is missing".to_owned())),
        version if version > VERSION => Err(DataDirError::LaterVersion { path: path.to_owned(), version }),
        _ => Ok(Some(record)),
    }
}

fn write(path: &Path, record: &IdentityRecord) -> Result<(), DataDirError> {
    let text = checked_json::to_vec(record)
        .map_err(|error| DataDirError::Damaged { path: path.to_owned(), why: error.to_string() })?;
    replace(&path.join(RECORD), &text).map_err(|source| DataDirError::Io {
        path: path.to_owned(),
        doing: "write identity.json in",
        source,
    })
}

/// Replaces a private file atomically. Writes a temporary file with mode 0600, syncs and renames it, and then syncs the parent directory.
///
/// # Errors
/// Returns any file system error.
pub fn replace(path: &Path, contents: &[u8]) -> io::Result<()> {
    let aside = aside(path)?;
    let mut file = OpenOptions::new().create_new(true).write(true).mode(0o600).open(&aside)?;
    file.write_all(contents)?;
    file.sync_all()?;
    put(&aside, path)
}

/// Returns the temporary path for replacing `path`, and removes any file that an earlier attempt left there.
pub fn aside(path: &Path) -> io::Result<PathBuf> {
    let mut aside = path.as_os_str().to_owned();
    aside.push(".new");
    match fs::remove_file(&aside) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(aside.into()),
    }
}

/// Durably renames the synced temporary file `aside` to `path`.
pub fn put(aside: &Path, path: &Path) -> io::Result<()> {
    fs::rename(aside, path)?;
    if let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        File::open(parent)?.sync_all()?;
    }
    Ok(())
}

mod hex {
    use odeon_protocol::state::{hex, unhex};
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(super) fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&hex(bytes))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
        unhex(&String::deserialize(deserializer)?).ok_or_else(|| D::Error::custom("invalid hexadecimal string"))
    }
}

mod hex_list {
    use odeon_protocol::state::{hex, unhex};
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(super) fn serialize<S: Serializer>(list: &[Vec<u8>], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(list.iter().map(|bytes| hex(bytes)))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Vec<u8>>, D::Error> {
        let texts = Vec::<String>::deserialize(deserializer)?;
        let list: Option<_> = texts.iter().map(|text| unhex(text)).collect();
        list.ok_or_else(|| D::Error::custom("invalid hexadecimal string"))
    }
}

#[cfg(test)]
mod tests;
