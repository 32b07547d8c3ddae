//! Holds snapshots of the store open, so that an export of an actor's rows and its other fields is consistent.

use crate::StateCut;
use odeon_cluster::table::PageReply;
use odeon_protocol::{Reason, control::Refusal};
use odeon_sys::{clock::random, task::boxed};
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};
use tokio_util::sync::CancellationToken;

/// A replica keeps four snapshots, and one is left for backups.
const CUTS_MAX: usize = 3;
const EXPIRES: Duration = Duration::from_secs(50);

type Read = (Vec<Arc<str>>, oneshot::Sender<PageReply>);

/// The open cuts of one agent, by their ids. Clones share them.
#[derive(Clone, Default)]
pub struct OpenCuts(Arc<Mutex<BTreeMap<u64, mpsc::Sender<Read>>>>);

impl OpenCuts {
    /// Keeps a cut until it is closed, its client is gone or it is no longer read. Returns its id.
    pub fn open(&self, mut cut: StateCut, client_gone: CancellationToken) -> Result<u64, Refusal> {
        let mut open = self.0.lock();
        let id = random();
        let (sender, mut reads) = mpsc::channel::<Read>(1);
        open.retain(|_, sender| !sender.is_closed());
        if !cut.is_consistent() {
            return Err(Refusal::new(Reason::NoQuorum, "no quorum of the state replicas is reachable"));
        }
        if open.len() >= CUTS_MAX {
            let text = format!("{CUTS_MAX} exports are running. Try again when one has finished");
            return Err(Refusal::new(Reason::Full, text));
        }
        open.insert(id, sender);
        tokio::spawn(boxed(async move {
            while let Some(Ok(Some((names, reply)))) =
                client_gone.run_until_cancelled(timeout(EXPIRES, reads.recv())).await
            {
                drop(reply.send(cut.read(&names).await.map_err(Refusal::from)));
            }
        }));
        Ok(id)
    }

    /// Releases a cut, and returns whether it was known.
    pub fn close(&self, id: u64) -> bool {
        self.0.lock().remove(&id).is_some()
    }

    pub(super) async fn read(&self, id: u64, names: Vec<Arc<str>>) -> PageReply {
        let expired =
            || Refusal::new(Reason::Deadline, format!("the export was not read for {EXPIRES:?}. Run it again"));
        let sender = self.0.lock().get(&id).cloned().ok_or_else(expired)?;
        let (reply, read) = oneshot::channel();
        sender.send((names, reply)).await.map_err(|_| expired())?;
        read.await.map_err(|_| expired())?
    }
}
