//! A folder of state files, and the thread that reads and writes them.
//!
//! Reads go through the same queue as writes, so an actor never starts from a state that is still being written. A few
//! saves go directly to their files, and more share a [`GroupCommit`].

use super::{
    allows_data_loss,
    creations::StoredCreation,
    expected::{self, EXPECTED},
    file::{CREATION, FileError, StateFile, path_of},
    group_commit::{GroupCommit, StateReader},
    journal::{self, Record},
    lock::{FORMAT_FILE, FolderLock},
    page_files::PageFolders,
    scan::{RenamedFiles, Scan},
};
use crate::{
    error::{Error, Result},
    runtime::core::saves::SaveReceipt,
};
use odeon_protocol::{
    Reason,
    control::Refusal,
    state::StateBytes,
    table::{PageAction, PageReply, PageRequest},
};
use odeon_transport::os::create_private_folder;
use std::{
    collections::{HashMap, HashSet},
    fmt::Display,
    fs::{self, File},
    io, mem,
    path::{Path, PathBuf},
    sync::{
        Arc,
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::Instant,
};
use tokio::sync::oneshot;

/// The number of simultaneous saves from which they go to the journal.
const GROUP_SAVES_MIN: usize = 4;

pub(super) type Loaded = Result<Option<StateBytes>, Refusal>;

/// Receives the result of a change once the change is on disk.
pub(super) enum Receipt {
    Save(SaveReceipt),
    Caller(oneshot::Sender<Result<(), Refusal>>),
}

pub(super) enum Request {
    Write(StateFile, Option<Receipt>),
    /// Writes or removes a name's creation.
    SetCreation(Arc<str>, Option<StoredCreation>, Option<Receipt>),
    /// Removes a name's state and its creation.
    Remove(Arc<str>, Receipt),
    Read(Arc<str>, oneshot::Sender<Loaded>),
    Pages(PageRequest, oneshot::Sender<PageReply>),
}

pub(super) struct StateFolder {
    pub(super) states: StateReader,
    requests: mpsc::Sender<Request>,
    thread: thread::JoinHandle<()>,
}

impl StateFolder {
    /// Locks the folder and scans it. `found` is called for each intact state.
    pub(super) fn open(folder: &Path, found: impl FnMut(&StateFile)) -> Result<(Self, Scan)> {
        let at = |path: &Path, error: &dyn Display| {
            Error::other(format!("cannot store states at {}: {error}", path.display()))
        };
        create_private_folder(folder).map_err(|error| at(folder, &error))?;
        let lock = FolderLock::acquire(folder).map_err(|error| at(folder, &error))?;
        // The program may change its working directory later.
        let path = std::path::absolute(folder).map_err(|error| at(folder, &error))?;
        // A marker may only be added for a file that is on disk, and a killed program may not have synced the folder.
        create_private_folder(&path.join(EXPECTED))
            .and_then(|()| sync_folder(&path))
            .map_err(|error| at(folder, &error))?;
        if allows_data_loss() {
            journal::salvage(&path).map_err(|error| at(folder, &error))?;
        }
        let group = GroupCommit::open(&path).map_err(|error| at(folder, &error))?;
        let mut scan = Scan::of(&group.states, found).map_err(|error| at(folder, &error))?;
        let renamed = mem::take(&mut scan.renamed);
        let tables = mem::take(&mut scan.tables);
        let (requests, queue) = mpsc::channel();
        let states = group.states.clone();
        let thread = thread::Builder::new()
            .name("odeon-states".to_owned())
            .spawn(move || serve(group, &renamed, tables, &queue, &lock))?;
        Ok((Self { states, requests, thread }, scan))
    }

    /// Queues a request. Returns it if the thread has ended. Dropping it then fails it.
    pub(super) fn send(&self, request: Request) -> Option<Request> {
        self.requests.send(request).err().map(|mpsc::SendError(request)| request)
    }

    /// Returns once everything is written and the folder is unlocked.
    pub(super) fn close(self) {
        drop(self.requests);
        // The thread itself may drop the last reference to the system.
        if self.thread.thread().id() != thread::current().id() {
            // If it panicked, its requests have failed already.
            let _ = self.thread.join();
        }
    }
}

/// The writes of one name in a batch. Only the last one reaches the disk.
#[derive(Default)]
struct Change {
    /// `Some(None)` removes the file.
    state: Option<Option<StateFile>>,
    creation: Option<Option<StoredCreation>>,
    receipts: Vec<Receipt>,
}

impl Change {
    /// The state comes first, so that an interrupted deletion leaves no state without its creation.
    fn apply(&self, folder: &Path, name: &Arc<str>, has_record: bool) -> io::Result<()> {
        let path = path_of(folder, name);
        match &self.state {
            Some(Some(file)) if !has_record => file.write(&path)?,
            Some(None) => remove(&path)?,
            _ => {}
        }
        let Some(creation) = &self.creation else { return Ok(()) };
        let path = path.with_extension(CREATION);
        let Some(creation) = creation else { return remove(&path) };
        let file = creation.to_file(name.clone()).map_err(io::Error::other)?;
        if StateFile::read(&path).is_ok_and(|stored| stored == file) { Ok(()) } else { file.write(&path) }
    }

    /// Returns the record that the journal needs for this change.
    fn record(&self, name: &Arc<str>, is_journaled: bool, is_in_group: bool) -> Option<Record> {
        match self.state.as_ref()? {
            Some(file) => (is_journaled || is_in_group).then(|| Record::Saved(file.clone())),
            None => is_journaled.then(|| Record::Released(name.clone())),
        }
    }

    /// Returns the files that the change writes or removes, each with whether it exists afterwards.
    fn files(&self, folder: &Path, name: &str, has_record: bool) -> impl Iterator<Item = (PathBuf, bool)> + use<> {
        let state = self.state.as_ref().filter(|state| state.is_none() || !has_record);
        let state = state.map(|state| (path_of(folder, name), state.is_some()));
        let creation = self.creation.as_ref();
        state
            .into_iter()
            .chain(creation.map(|creation| (path_of(folder, name).with_extension(CREATION), creation.is_some())))
    }

    const fn is_save(&self) -> bool {
        matches!(self.state, Some(Some(_)))
    }
}

fn serve(
    mut group: GroupCommit,
    renamed: &RenamedFiles,
    mut tables: PageFolders,
    queue: &mpsc::Receiver<Request>,
    _lock: &FolderLock,
) {
    loop {
        let first = match group.due() {
            Some(due) => queue.recv_timeout(due.saturating_duration_since(Instant::now())),
            None => queue.recv().map_err(Into::into),
        };
        if matches!(first, Err(RecvTimeoutError::Disconnected)) {
            break;
        }
        let mut changes = HashMap::<_, Change>::new();
        let mut reads = Vec::new();
        let mut pages = Vec::new();
        for request in first.into_iter().chain(queue.try_iter()) {
            match request {
                Request::Write(file, receipt) => {
                    let change = changes.entry(file.name.clone()).or_default();
                    change.state = Some(Some(file));
                    change.receipts.extend(receipt);
                }
                Request::SetCreation(name, creation, receipt) => {
                    let change = changes.entry(name).or_default();
                    change.creation = Some(creation);
                    change.receipts.extend(receipt);
                }
                Request::Remove(name, receipt) => {
                    let change = changes.entry(name).or_default();
                    change.state = Some(None);
                    change.creation = Some(None);
                    change.receipts.push(receipt);
                }
                Request::Read(name, reply) => reads.push((name, reply)),
                Request::Pages(request, reply) => pages.push((request, reply)),
            }
        }
        for (request, reply) in pages {
            let prepared = match request.action {
                PageAction::Write { .. } => group.write_file(&request.owner),
                _ => Ok(()),
            };
            let prepared = prepared.map_err(|error| refusal(&group.states.folder, &error));
            if let Err(Err(refusal)) = reply.send(prepared.and_then(|()| tables.answer(&group.states, request))) {
                tracing::error!(error = refusal.text, "the pages of a table could not be read or written");
            }
        }
        if !changes.is_empty() {
            commit(&mut group, changes, &mut tables);
        }
        for (name, reply) in reads {
            // The actor may have been killed in the meantime.
            drop(reply.send(read(&group.states, &name, renamed.get(&name))));
        }
        group.maintain();
    }
    if let Err(error) = group.flush() {
        tracing::warn!(%error, "some states stay in the state folder's journal, from which the next start reads them");
    }
}

pub(super) fn refusal(folder: &Path, error: &io::Error) -> Refusal {
    Refusal::new(
        Reason::Unreachable,
        format!("{}: {error}. Check the folder's free space and permissions", folder.display()),
    )
}

/// Commits the changes with at most one sync of the journal and one of the folder, and answers the receipts.
fn commit(group: &mut GroupCommit, changes: HashMap<Arc<str>, Change>, tables: &mut PageFolders) {
    let folder = &group.states.folder.clone();
    let refusal = |error| refusal(folder, &error);
    let is_in_group = changes.values().filter(|change| change.is_save()).count() >= GROUP_SAVES_MIN;
    let record =
        |(name, change): (&Arc<str>, &Change)| change.record(name, group.states.is_journaled(name), is_in_group);
    let records: Vec<_> = changes.iter().filter_map(record).collect();
    let recorded: HashSet<_> = records.iter().map(|record| record.name().clone()).collect();
    let journaled = if records.is_empty() { Ok(()) } else { group.commit(records).map_err(refusal) };
    let repaired = group.repair().map_err(refusal);
    let files = changes.iter().flat_map(|(name, change)| change.files(folder, name, recorded.contains(name)));
    let unmarked = expected::remove(folder, files.filter(|(_, exists)| !exists).map(|(path, _)| path)).map_err(refusal);
    let mut has_changed_files = false;
    let apply = |(name, change): (Arc<str>, Change)| {
        let has_record = recorded.contains(&name);
        let mut result = if has_record { journaled.clone() } else { repaired.clone() };
        if !(has_record && change.is_save() && change.creation.is_none()) {
            has_changed_files = true;
            result =
                result.and(unmarked.clone()).and_then(|()| change.apply(folder, &name, has_record).map_err(refusal));
        }
        (name, result, change)
    };
    let applied: Vec<_> = changes.into_iter().map(apply).collect();
    let synced = if has_changed_files { sync_folder(folder).map_err(refusal) } else { Ok(()) };
    for (name, result, change) in applied {
        let result = result.and_then(|()| synced.clone());
        let files = change.files(folder, &name, recorded.contains(&name));
        files.filter(|(_, exists)| *exists && result.is_ok()).for_each(|(path, _)| expected::add(&path));
        let Change { state, receipts, .. } = change;
        if let (Ok(()), Some(state)) = (&result, state)
            && let Err(error) = tables.sweep(group, &name, state.as_ref())
        {
            tracing::warn!(actor = &*name, %error, "the files of a cleared table could not be removed");
        }
        if let (Err(refusal), true) = (&result, receipts.is_empty()) {
            tracing::error!(actor = &*name, error = refusal.text, "a state file could not be written or removed");
        }
        for receipt in receipts {
            match receipt {
                Receipt::Save(receipt) => receipt.answer(result.clone()),
                Receipt::Caller(caller) => drop(caller.send(result.clone())),
            }
        }
    }
}

pub(super) fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

pub(super) fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

fn read(states: &StateReader, name: &str, renamed: Option<&PathBuf>) -> Loaded {
    let path = &path_of(&states.folder, name);
    match states.read(name) {
        Ok(file) => Ok(Some(file.state)),
        Err(error) => match renamed.map(|other| (other, StateFile::read(other))) {
            Some((other, Err(error @ FileError::Renamed { .. }))) if !path.exists() => Err(error.at(other)),
            // Without the folder, a missing file does not show that the actor is new.
            _ if error.is_missing() && path.with_file_name(FORMAT_FILE).exists() => Ok(None),
            _ => Err(error.at(path)),
        },
    }
}
