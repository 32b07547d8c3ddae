//! This host's replica of the built-in store.
//!
//! | module | job |
//! |---|---|
//! | `local` | applies requests and directory changes to the engine. It blocks |
//! | `writer` | the thread that runs `local`, with one commit for all requests that are waiting |
//! | `duties` | follows the directory, registers watermarks, and decides when to merge other replicas |
//! | `merge` | fetches what another replica has and this one lacks |
//! | `pause` | delays acknowledgements while a backup takes its snapshots |
//!
//! There is no file and no thread until the directory lists this host as a replica.

mod duties;
mod error;
mod local;
mod merge;
mod pause;
mod writer;

use crate::StoreMetrics;
use duties::CatchUp;
use error::ReplicaError;
pub(super) use local::AWAITS_IMPORT;
use local::LocalReplica;
use odeon_cluster::states::{
    Condition, ReplicaReply, ReplicaReport, ReplicaRequest, ReplicaView, StateAnswers, StateRequest, TOMBSTONE_SECONDS,
};
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    Reason,
    control::Refusal,
    peer::{PeerReply, PeerRequest},
};
use odeon_sys::{
    clock::{now, unix_now},
    task::boxed,
};
use parking_lot::Mutex;
use pause::Pause;
use std::{sync::Arc, time::Duration};
use tokio::{
    runtime,
    sync::{Notify, oneshot, watch},
};
pub(crate) use writer::AnswersTo;
use writer::Writer;

/// A disk that takes longer than this for one piece of work is reported as faulty.
const STALLED_AFTER: Duration = Duration::from_secs(2);

/// See the module documentation.
pub(super) struct Replica {
    convention: ConventionHandle,
    writer: Writer,
    /// The directory's view that the writer has been given.
    view: watch::Sender<ReplicaView>,
    catch_up: Mutex<CatchUp>,
    /// Signals that saves were missed.
    missed: Notify,
    pause: Pause,
    runtime: runtime::Handle,
}

impl Replica {
    /// Starts the replica's tasks. They end with [`Self::stop`].
    pub(super) fn start(convention: &ConventionHandle, metrics: Arc<StoreMetrics>) -> Arc<Self> {
        let local = LocalReplica::new(convention.states_medium(), convention.me(), convention.id(), metrics);
        let replica = Arc::new(Self {
            convention: convention.clone(),
            writer: Writer::new(local),
            view: watch::Sender::default(),
            catch_up: Mutex::default(),
            missed: Notify::new(),
            pause: Pause::default(),
            runtime: runtime::Handle::current(),
        });
        let running = replica.clone();
        tokio::spawn(boxed(
            async move { _ = running.writer.closed().run_until_cancelled(duties::run(&running)).await },
        ));
        replica
    }

    /// Commits what is waiting, and closes the files.
    pub(super) async fn stop(&self) {
        self.writer.close().await;
    }

    fn is_member(&self) -> bool {
        self.view.borrow().has(self.convention.me())
    }

    /// Answers another agent, or this one.
    pub(super) async fn serve(self: &Arc<Self>, request: PeerRequest) -> PeerReply {
        match request {
            PeerRequest::States { number, requests } => {
                let (reply, answers) = oneshot::channel();
                self.answer(number, requests, Box::new(|answers| drop(reply.send(answers))));
                let stopping = |_| Refusal::new(Reason::Unreachable, ReplicaError::Stopping.to_string());
                answers.await.map_err(stopping).map_or_else(PeerReply::Refused, PeerReply::States)
            }
            PeerRequest::StatePage { number, after, before, is_list } if self.is_member() => {
                let page = self
                    .writer
                    .run(move |local| local.page(number, after.as_deref(), before.as_deref(), is_list))
                    .await;
                PeerReply::StatePage(page.ok())
            }
            PeerRequest::Replica(request) => match self.serve_own(request).await {
                Ok(reply) => PeerReply::Replica(reply),
                Err(error) => PeerReply::Refused(Refusal::new(Reason::Unreachable, error.to_string())),
            },
            _ => PeerReply::StatePage(None),
        }
    }

    /// Answers a batch of saves and loads.
    pub(super) fn answer(self: &Arc<Self>, number: u64, requests: Vec<StateRequest>, then: AnswersTo) {
        if !self.is_member() {
            let number = self.view.borrow().copies.number;
            return then(StateAnswers::Elsewhere { number });
        }
        let replica = self.clone();
        self.writer.answer(number, requests, Box::new(move |answers| replica.after_pause(move || then(answers))));
    }

    fn after_pause(self: Arc<Self>, then: impl FnOnce() + Send + 'static) {
        if !self.pause.is_on() {
            return then();
        }
        self.runtime.clone().spawn(boxed(async move {
            self.pause.wait().await;
            then();
        }));
    }

    async fn serve_own(&self, request: ReplicaRequest) -> Result<ReplicaReply, ReplicaError> {
        match request {
            ReplicaRequest::Report => return Ok(ReplicaReply::Report(self.report())),
            ReplicaRequest::Missed(count) => {
                self.catch_up.lock().note_missed(count);
                self.missed.notify_one();
            }
            ReplicaRequest::Snapshot(id) => {
                // The pause begins first, so that the snapshot has every save that was acknowledged before it.
                self.pause.begin(id)?;
                let taken = self.writer.run(move |local| local.take_snapshot(id)).await;
                return taken.map(ReplicaReply::Report).inspect_err(|_| _ = self.pause.end(id));
            }
            ReplicaRequest::Resume(id) if self.pause.end(id) => {}
            ReplicaRequest::Resume(_) => return Err(ReplicaError::PauseExpired),
            ReplicaRequest::SnapshotPage { id, after } => {
                let page =
                    self.writer.run(move |local| local.read_snapshot(id, |all| all.page(after.as_deref(), false)));
                return page.await.map(ReplicaReply::Page);
            }
            ReplicaRequest::SnapshotRecords { id, names } => {
                let page = self.writer.run(move |local| local.read_snapshot(id, |all| all.records(&names)));
                return page.await.map(ReplicaReply::Page);
            }
            ReplicaRequest::Differences { .. } | ReplicaRequest::Due { .. } | ReplicaRequest::Records { .. }
                if !self.is_member() =>
            {
                return Err(ReplicaError::NoReplica);
            }
            ReplicaRequest::Records { number, names } => {
                return self.writer.run(move |local| local.records(number, &names)).await.map(ReplicaReply::Page);
            }
            ReplicaRequest::MergeRemains(from) => {
                let merged = merge::merge_remains(self, from).await;
                merged.map_err(|why| ReplicaError::Merge { from, error: Box::new(why) })?;
                return Ok(ReplicaReply::Report(self.report()));
            }
            ReplicaRequest::Due { after, until } => {
                let read = move |local: &mut LocalReplica| local.read(|states| states.due_page(after.as_ref(), until));
                return self.writer.run(read).await.map(ReplicaReply::Due);
            }
            ReplicaRequest::Differences { after, ranges } => {
                let compare = move |local: &mut LocalReplica| local.read(|states| states.differences(after, &ranges));
                return self.writer.run(compare).await.map(ReplicaReply::Differences);
            }
            ReplicaRequest::DropSnapshot(id) => {
                self.pause.end(id);
                self.writer.run(move |local| local.drop_snapshot(id)).await?;
            }
        }
        Ok(ReplicaReply::Done)
    }

    /// Describes the replica without waiting for its disk.
    pub(super) fn report(&self) -> ReplicaReport {
        let summary = self.writer.summary();
        let catch_up = self.catch_up.lock();
        let stalled = self.writer.busy_for().filter(|time| *time >= STALLED_AFTER);
        let stalled = stalled.map(|time| format!("the disk has been busy for {} s", time.as_secs()));
        let number = summary.report.number;
        ReplicaReport {
            behind: catch_up.behind(number, summary.failed_writes),
            saves_continue: summary.report.saves_continue && stalled.is_none(),
            fault: stalled.or(summary.report.fault),
            quiet_ms: now().since(summary.changed_at).as_millis() as u64,
            compared_seconds: catch_up.compared_at(number).map(|time| now().since(time).as_secs()),
            ..summary.report
        }
    }

    pub(super) fn last_saved(&self) -> u64 {
        self.writer.summary().last_saved
    }

    /// Returns why this host should not be reported as ready. While it is starting, it also waits to be filled and to catch up.
    pub(super) fn waits_for(&self, is_starting: bool) -> Option<String> {
        if !self.convention.directory(|directory| directory.replicas().has(self.convention.me())) {
            return None;
        }
        let report = self.report();
        match report.condition {
            _ if report.fault.is_some() => report.fault.map(|fault| format!("its state replica has failed: {fault}")),
            Condition::Lost => Some("its state replica has lost data and has not been refilled".to_owned()),
            _ if !is_starting => None,
            Condition::Complete if report.number != 0 && self.catch_up.lock().has_tried() => None,
            _ => Some("its state replica is catching up".to_owned()),
        }
    }
}

/// Returns the time before which tombstones may be purged, by this host's clock.
fn tombstone_cutoff() -> u64 {
    unix_now().saturating_sub(TOMBSTONE_SECONDS)
}
