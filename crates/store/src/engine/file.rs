//! `states.redb`: its tables and checkpoints.
//!
//! | table | key | value |
//! |---|---|---|
//! | `heads` | a name | a [`Head`] and its checksum |
//! | `states` | a name | a large state, as a [`StoredSave`] |
//! | `due`, `due_of_name` | a time and a name; a name | nothing; a time. See [`due`](super::due) |
//! | `meta` | `owner` | the convention |
//! | | `format` | 4 |
//! | | `engine` | [`FileMeta`] |
//! | | `mark` | no bytes. See [`migrate`] |

use super::{
    EngineError, Outcome,
    due::{DueReader, DueWriter},
    record::{Body, Entry, Head},
};
use crate::migrate;
use odeon_cluster::states::{CopyRecord, ReplicaMark, SaveId, StateBytes};
use odeon_protocol::{ConventionId, workflow::due_of};
use odeon_sys::{clock::random, medium::Medium};
use redb::{
    CompactionMode, Database, ReadOnlyTable, ReadableDatabase, ReadableTable, Table, TableDefinition, WriteTransaction,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{
    ops::{Bound, ControlFlow},
    sync::Arc,
};

const FORMAT: u32 = 4;
/// It is small because the kernel caches the file too, and because the comparisons of replicas fill any cache with tombstones.
/// Tests have none, so that they read the damage that they cause.
const CACHE_BYTES: usize = if cfg!(test) { 0 } else { 8 << 20 };

type Bytes = TableDefinition<'static, &'static str, &'static [u8]>;
const HEADS: Bytes = TableDefinition::new("heads");
const STATES: Bytes = TableDefinition::new("states");
const META: Bytes = TableDefinition::new("meta");

/// The save id, the time, the type and the state.
pub(super) type StoredSave = (SaveId, u64, Arc<str>, Option<StateBytes>);

/// The file's description of itself at its last checkpoint.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct FileMeta {
    /// A random number that ties the log to this file.
    pub(super) id: u64,
    /// The last log frame that the file contains.
    pub(super) sequence: u64,
    /// Whether the log may have later frames.
    pub(super) is_open: bool,
    pub(super) mark: ReplicaMark,
}

pub(super) struct StateFile(Database);

impl StateFile {
    pub(super) fn open(medium: &Medium) -> Outcome<Self> {
        Ok(Self(medium.open(CACHE_BYTES)?))
    }

    /// Every commit has two phases. After a commit in one phase, redb would adopt a later transaction whose sync had failed, because
    /// it finds that transaction in the page cache.
    fn begin(&self) -> Outcome<WriteTransaction> {
        let mut transaction = self.0.begin_write()?;
        transaction.set_two_phase_commit(true);
        Ok(transaction)
    }

    pub(super) fn owner(&self) -> Outcome<Option<ConventionId>> {
        get(&self.begin()?.open_table(META)?, "owner")
    }

    /// Checks the owner and the format. The tables that the file lacks are built in one transaction.
    pub(super) fn prepare(&self, owner: ConventionId) -> Outcome<FileMeta> {
        let transaction = self.begin()?;
        let mut table = transaction.open_table(META)?;
        if let Some(other) = get::<ConventionId>(&table, "owner")?.filter(|other| *other != owner) {
            return Err(EngineError::OtherConvention(other));
        }
        let header = || get(&table, "engine")?.ok_or_else(|| EngineError::Damaged("its header is missing".to_owned()));
        let meta = match get(&table, "format")? {
            Some(FORMAT) => return header(),
            Some(migrate::WITHOUT_DUE_INDEX) => header()?,
            Some(later) => return Err(EngineError::LaterFormat(later)),
            None => {
                let condition = migrate::read_condition(table.get("mark")?.as_ref().map(|mark| mark.value()))?;
                build_heads(&transaction)?;
                let mark = ReplicaMark { condition, ..ReplicaMark::default() };
                FileMeta { id: random(), sequence: 0, is_open: false, mark }
            }
        };
        build_due_index(&transaction)?;
        set(&mut table, "owner", &owner)?;
        set(&mut table, "format", &FORMAT)?;
        set(&mut table, "engine", &meta)?;
        set(&mut table, "mark", &())?;
        drop(table);
        transaction.commit()?;
        Ok(meta)
    }

    /// Commits entries, and the description that covers them if there is one.
    pub(super) fn checkpoint<'a>(
        &self,
        entries: impl IntoIterator<Item = (&'a Arc<str>, &'a Entry)>,
        meta: Option<&FileMeta>,
    ) -> Outcome {
        let transaction = self.begin()?;
        {
            let mut heads = transaction.open_table(HEADS)?;
            let mut states = transaction.open_table(STATES)?;
            let mut index = DueWriter::open(&transaction)?;
            for (name, entry @ Entry { head, large }) in entries {
                entry.due().map(|due| index.set(name, due)).transpose()?;
                let before = match head {
                    Some(head) => heads.insert(&**name, head.encode(name)?.as_slice())?,
                    None => heads.remove(&**name)?,
                };
                let was_large = before.map(|before| Head::decode(name, before.value())).transpose()?;
                match (head, large) {
                    (Some(head), Some(_)) => set(&mut states, name, &(head.id, head.at, &head.type_name, large))?,
                    (Some(head), None) if head.is_large() => {}
                    _ if was_large.is_some_and(|before| before.is_large()) => drop(states.remove(&**name)?),
                    _ => {}
                }
            }
        }
        if let Some(meta) = meta {
            set(&mut transaction.open_table(META)?, "engine", meta)?;
        }
        Ok(transaction.commit()?)
    }

    /// Returns the contents as of the last checkpoint.
    pub(super) fn read(&self) -> Outcome<FileContents> {
        let transaction = self.0.begin_read()?;
        let heads = transaction.open_table(HEADS)?;
        let states = transaction.open_table(STATES)?;
        Ok(FileContents { heads, states, due: DueReader::open(&transaction)? })
    }

    /// Returns unused space to the file system. No [`FileContents`] may exist.
    pub(super) fn compact(&mut self) -> Outcome {
        self.0.compact(CompactionMode::Balanced)?;
        Ok(())
    }
}

/// Builds the heads of a file that has none. Large states stay where they are, so this needs little space.
fn build_heads(transaction: &WriteTransaction) -> Outcome {
    let mut heads = transaction.open_table(HEADS)?;
    let mut states = transaction.open_table(STATES)?;
    for row in states.iter()? {
        let (name, stored) = row?;
        let save = migrate::read_save(name.value(), stored.value())?;
        let entry = Entry::of_save(&save, save.type_name.clone(), 0);
        heads.insert(name.value(), entry.head.unwrap_or_default().encode(name.value())?.as_slice())?;
    }
    for row in transaction.open_table(migrate::PROMISES)?.iter()? {
        let (name, promised) = row?;
        let head = heads.get(name.value())?.map(|head| Head::decode(name.value(), head.value())).transpose()?;
        let head = Head { promised: promised.value(), ..head.unwrap_or_default() };
        heads.insert(name.value(), head.encode(name.value())?.as_slice())?;
    }
    transaction.delete_table(migrate::PROMISES)?;
    for row in heads.iter()? {
        let (name, head) = row?;
        if !Head::decode(name.value(), head.value())?.is_large() {
            states.remove(name.value())?;
        }
    }
    Ok(())
}

fn build_due_index(transaction: &WriteTransaction) -> Outcome {
    let heads = transaction.open_table(HEADS)?;
    let states = transaction.open_table(STATES)?;
    let mut index = DueWriter::open(transaction)?;
    for row in heads.iter()? {
        let (name, head) = row?;
        let state = match Head::decode(name.value(), head.value())?.body {
            Body::Inline(state) => Some(state),
            Body::Large { .. } => get::<StoredSave>(&states, name.value())?.and_then(|(.., state)| state),
            Body::Unsaved | Body::Deleted => None,
        };
        index.set(name.value(), state.and_then(|state| due_of(&state.0)))?;
    }
    Ok(())
}

fn get<T: DeserializeOwned>(table: &impl ReadableTable<&'static str, &'static [u8]>, key: &str) -> Outcome<Option<T>> {
    Ok(table.get(key)?.map(|bytes| postcard::from_bytes(bytes.value())).transpose()?)
}

fn set(table: &mut Table<'_, &'static str, &'static [u8]>, key: &str, value: &impl Serialize) -> Outcome {
    table.insert(key, postcard::to_stdvec(value)?.as_slice())?;
    Ok(())
}

/// A snapshot of the file.
pub(super) struct FileContents {
    heads: ReadOnlyTable<&'static str, &'static [u8]>,
    states: ReadOnlyTable<&'static str, &'static [u8]>,
    pub(super) due: DueReader,
}

impl FileContents {
    pub(super) fn head(&self, name: &str) -> Outcome<Option<Head>> {
        self.heads.get(name)?.map(|head| Head::decode(name, head.value())).transpose()
    }

    pub(super) fn large_state(&self, name: &str) -> Outcome<Option<StateBytes>> {
        Ok(get::<StoredSave>(&self.states, name)?.and_then(|(.., state)| state))
    }

    /// Visits the promises and save ids in order, until the visitor breaks. This is several times faster than [`Self::heads`].
    pub(super) fn scan_records(
        &self,
        from: Bound<&str>,
        mut visit: impl FnMut(&str, CopyRecord) -> ControlFlow<()>,
    ) -> Outcome {
        for row in self.heads.range((from, Bound::Unbounded))? {
            let (name, head) = row?;
            if visit(name.value(), Head::decode_record(head.value())?).is_break() {
                break;
            }
        }
        Ok(())
    }

    pub(super) fn heads(
        &self,
        from: Bound<&str>,
    ) -> Outcome<impl Iterator<Item = Outcome<(Arc<str>, Head)>> + use<'_>> {
        Ok(self.heads.range((from, Bound::Unbounded))?.map(|row| {
            let (name, head) = row?;
            Ok((name.value().into(), Head::decode(name.value(), head.value())?))
        }))
    }
}
