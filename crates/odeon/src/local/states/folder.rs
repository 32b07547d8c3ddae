//! A folder of state files, and the thread that reads and writes them.
//!
//! Reads go through the same queue as writes, so an actor never starts from a state that is still being written. The file `.lock`
//! is locked while a program uses the folder.

use super::{
    creations::StoredCreation,
    file::{CREATION, FileError, StateFile, path_of},
    page_files::PageFolders,
    scan::{RenamedFiles, Scan},
};
use crate::{
    core::saves::SaveReceipt,
    error::{Error, Result},
};
use odeon_protocol::{
    Reason,
    control::Refusal,
    state::StateBytes,
    table::{PageReply, PageRequest},
};
use rustix::fs::{FlockOperation, flock};
use std::{
    collections::HashMap,
    fmt::Display,
    fs::{self, File, OpenOptions},
    io, iter, mem,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::{Arc, mpsc},
    thread,
};
use tokio::sync::oneshot;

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
    pub(super) path: PathBuf,
    requests: mpsc::Sender<Request>,
    thread: thread::JoinHandle<()>,
}

impl StateFolder {
    /// Locks the folder and scans it. `found` is called for each intact state.
    pub(super) fn open(folder: &Path, found: impl FnMut(&StateFile)) -> Result<(Self, Scan)> {
        let at = |path: &Path, error: &dyn Display| {
            Error::other(format!("cannot store states at {}: {error}", path.display()))
        };
        fs::create_dir_all(folder).map_err(|error| at(folder, &error))?;
        let path = folder.join(".lock");
        let lock = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(&path);
        let lock = lock.map_err(|error| at(&path, &error))?;
        flock(&lock, FlockOperation::NonBlockingLockExclusive)
            .map_err(|_| at(folder, &"the folder is in use by another program. Give each program its own folder"))?;
        // The program may change its working directory later.
        let path = std::path::absolute(folder).map_err(|error| at(folder, &error))?;
        let mut scan = Scan::of(&path, found).map_err(|error| at(folder, &error))?;
        let (renamed, tables) = (mem::take(&mut scan.renamed), mem::take(&mut scan.tables));
        let ((requests, queue), served) = (mpsc::channel(), path.clone());
        let thread = thread::Builder::new()
            .name("odeon-states".to_owned())
            .spawn(move || serve(&served, &renamed, tables, &queue, &lock))?;
        Ok((Self { path, requests, thread }, scan))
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
    fn apply(&self, folder: &Path, name: &Arc<str>) -> io::Result<()> {
        let path = path_of(folder, name);
        if let Some(state) = &self.state {
            state.as_ref().map_or_else(|| remove(&path), |file| file.write(&path))?;
        }
        let Some(creation) = &self.creation else { return Ok(()) };
        let path = path.with_extension(CREATION);
        let Some(creation) = creation else { return remove(&path) };
        let file = creation.to_file(name.clone()).map_err(io::Error::other)?;
        if StateFile::read(&path).is_ok_and(|stored| stored == file) { Ok(()) } else { file.write(&path) }
    }
}

fn serve(
    folder: &Path,
    renamed: &RenamedFiles,
    mut tables: PageFolders,
    queue: &mpsc::Receiver<Request>,
    _lock: &File,
) {
    while let Ok(first) = queue.recv() {
        let (mut changes, mut reads, mut pages) = (HashMap::<_, Change>::new(), Vec::new(), Vec::new());
        for request in iter::once(first).chain(queue.try_iter()) {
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
                    (change.state, change.creation) = (Some(None), Some(None));
                    change.receipts.push(receipt);
                }
                Request::Read(name, reply) => reads.push((name, reply)),
                Request::Pages(request, reply) => pages.push((request, reply)),
            }
        }
        for (request, reply) in pages {
            if let Err(Err(refusal)) = reply.send(tables.answer(folder, request)) {
                tracing::error!(error = refusal.text, "the pages of a table could not be read or written");
            }
        }
        if !changes.is_empty() {
            commit(folder, changes, &mut tables);
        }
        for (name, reply) in reads {
            // The actor may have been killed in the meantime.
            drop(reply.send(read(&path_of(folder, &name), renamed.get(&name))));
        }
    }
}

pub(super) fn refusal(folder: &Path, error: &io::Error) -> Refusal {
    Refusal::new(
        Reason::Unreachable,
        format!("{}: {error}. Check the folder's free space and permissions", folder.display()),
    )
}

/// Applies the changes, syncs the folder once, and answers the receipts.
fn commit(folder: &Path, changes: HashMap<Arc<str>, Change>, tables: &mut PageFolders) {
    let refusal = |error| refusal(folder, &error);
    let apply = |(name, change): (Arc<str>, Change)| {
        let result = change.apply(folder, &name);
        (name, result.map_err(refusal), change)
    };
    let applied: Vec<_> = changes.into_iter().map(apply).collect();
    let synced = File::open(folder).and_then(|folder| folder.sync_all()).map_err(refusal);
    for (name, result, Change { state, receipts, .. }) in applied {
        let result = result.and_then(|()| synced.clone());
        if let (Ok(()), Some(state)) = (&result, state)
            && let Err(error) = tables.sweep(folder, &name, state.as_ref())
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

fn read(path: &Path, renamed: Option<&PathBuf>) -> Loaded {
    match StateFile::read(path) {
        Ok(file) => Ok(Some(file.state)),
        // Without the folder, a missing file does not show that the actor is new.
        Err(error) if error.is_missing() && path.with_file_name(".lock").exists() => {
            match renamed.map(|other| (other, StateFile::read(other))) {
                Some((other, Err(error @ FileError::Renamed { .. }))) => Err(error.at(other)),
                _ => Ok(None),
            }
        }
        Err(error) => Err(error.at(path)),
    }
}
