//! A folder of state files, and the thread that reads and writes them.
//!
//! Reads go through the same queue as writes, so an actor never starts from a state that is still being written. The file `.lock`
//! is locked while a program uses the folder.

use super::file::{StateFile, path_of};
use crate::{
    core::saves::SaveReceipt,
    error::{Error, Result},
};
use odeon_protocol::{Reason, control::Refusal, state::StateBytes};
use rustix::fs::{FlockOperation, flock};
use std::{
    collections::HashMap,
    fmt::Display,
    fs::{self, File, OpenOptions},
    io, iter,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::{Arc, mpsc},
    thread,
};
use tokio::sync::oneshot;

pub(super) type Loaded = Result<Option<StateBytes>, Refusal>;

pub(super) enum Request {
    Write(StateFile, Option<SaveReceipt>),
    Remove(Arc<str>, Option<SaveReceipt>),
    Read(Arc<str>, oneshot::Sender<Loaded>),
}

pub(super) struct StateFolder {
    pub(super) path: PathBuf,
    /// The largest epoch in the files when the folder was opened.
    pub(super) latest_epoch: u64,
    requests: mpsc::Sender<Request>,
    thread: thread::JoinHandle<()>,
}

impl StateFolder {
    /// Locks the folder and verifies every file in it, one at a time. `found` is called for each.
    pub(super) fn open(folder: &Path, mut found: impl FnMut(&StateFile)) -> Result<Self> {
        let at = |path: &Path, error: &dyn Display| {
            Error::other(format!("cannot store states at {}: {error}", path.display()))
        };
        fs::create_dir_all(folder).map_err(|error| at(folder, &error))?;
        let path = folder.join(".lock");
        let lock = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(&path);
        let lock = lock.map_err(|error| at(&path, &error))?;
        flock(&lock, FlockOperation::NonBlockingLockExclusive)
            .map_err(|_| at(folder, &"the folder is in use by another program. Give each program its own folder"))?;
        let mut latest_epoch = 0;
        for entry in fs::read_dir(folder).map_err(|error| at(folder, &error))? {
            let path = entry.map_err(|error| at(folder, &error))?.path();
            if path.extension().is_some_and(|extension| extension == "state") {
                let file = StateFile::read(&path).map_err(|error| at(&path, &error))?;
                latest_epoch = latest_epoch.max(file.id.epoch);
                found(&file);
            }
        }
        // The program may change its working directory later.
        let path = std::path::absolute(folder).map_err(|error| at(folder, &error))?;
        let ((requests, queue), served) = (mpsc::channel(), path.clone());
        let thread =
            thread::Builder::new().name("odeon-states".to_owned()).spawn(move || serve(&served, &queue, &lock))?;
        Ok(Self { path, latest_epoch, requests, thread })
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
    /// `None` removes the file.
    file: Option<StateFile>,
    receipts: Vec<SaveReceipt>,
}

fn serve(folder: &Path, queue: &mpsc::Receiver<Request>, _lock: &File) {
    while let Ok(first) = queue.recv() {
        let (mut changes, mut reads) = (HashMap::<_, Change>::new(), Vec::new());
        for request in iter::once(first).chain(queue.try_iter()) {
            match request {
                Request::Write(file, receipt) => {
                    let change = changes.entry(file.name.clone()).or_default();
                    change.file = Some(file);
                    change.receipts.extend(receipt);
                }
                Request::Remove(name, receipt) => {
                    let change = changes.entry(name).or_default();
                    change.file = None;
                    change.receipts.extend(receipt);
                }
                Request::Read(name, reply) => reads.push((name, reply)),
            }
        }
        if !changes.is_empty() {
            commit(folder, changes);
        }
        for (name, reply) in reads {
            // The actor may have been killed in the meantime.
            drop(reply.send(read(&path_of(folder, &name))));
        }
    }
}

/// Applies the changes, syncs the folder once, and answers the receipts.
fn commit(folder: &Path, changes: HashMap<Arc<str>, Change>) {
    let refusal = |error: io::Error| Refusal {
        reason: Reason::Unreachable,
        text: format!("{}: {error}. Check the folder's free space and permissions", folder.display()),
    };
    let apply = |(name, change): (Arc<str>, Change)| {
        let result = change.file.map_or_else(|| remove(&path_of(folder, &name)), |file| file.write(folder));
        (name, result.map_err(refusal), change.receipts)
    };
    let applied: Vec<_> = changes.into_iter().map(apply).collect();
    let synced = File::open(folder).and_then(|folder| folder.sync_all()).map_err(refusal);
    for (name, result, receipts) in applied {
        let result = result.and_then(|()| synced.clone());
        if let (Err(refusal), true) = (&result, receipts.is_empty()) {
            tracing::error!(actor = &*name, error = refusal.text, "a state file could not be written or removed");
        }
        receipts.into_iter().for_each(|receipt| receipt.answer(result.clone()));
    }
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

fn read(path: &Path) -> Loaded {
    match StateFile::read(path) {
        Ok(file) => Ok(Some(file.state)),
        // Without the folder, a missing file does not show that the actor is new.
        Err(error) if error.kind() == io::ErrorKind::NotFound && path.with_file_name(".lock").exists() => Ok(None),
        Err(error) => Err(Refusal { reason: Reason::StartFailed, text: format!("{}: {error}", path.display()) }),
    }
}
