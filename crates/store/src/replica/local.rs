//! Applies requests and directory changes to the engine, and handles its failures. Every method may block on the disk.

use super::{error::ReplicaError, tombstone_cutoff};
use crate::{
    StoreMetrics,
    engine::{self, Batch, Engine, EngineError, Snapshot, StatePage},
};
use odeon_cluster::states::{
    Cleanup, Condition, Duty, Opening, ReplicaCommand, ReplicaMark, ReplicaReport, ReplicaView, StateAnswers,
    StateReply, StateRequest, StateSave, StateTable,
};
use odeon_protocol::{ConventionId, NodeId, Time, limits::STATE_REQUEST_BYTES};
use odeon_sys::{clock::now, medium::Medium, reserve};
use std::{
    collections::BTreeMap,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

/// Opening reads the whole file, so the delay after a failed attempt doubles up to the maximum.
const REOPEN_DELAY: Duration = Duration::from_millis(500);
const REOPEN_DELAY_MAX: Duration = Duration::from_secs(16);
/// The interval at which a disk is tested after a failed write.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// The replica checks at most this often that its files still exist.
const FILE_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A replica is idle after this long without a commit.
const IDLE_AFTER: Duration = Duration::from_secs(1);
const SNAPSHOTS_MAX: usize = 4;
/// A snapshot keeps the file from reusing space, so it expires if it is not read.
const SNAPSHOT_EXPIRES: Duration = Duration::from_secs(60);
const PURGES_PER_COMMIT: usize = 10_000;
const PURGE_INTERVAL: Duration = Duration::from_millis(200);

/// The reply to a load while the store waits for an operator.
pub(crate) const AWAITS_IMPORT: &str = "the cluster was restored without the states of its durable actors. \
    Import them with `odeon state import FILE`, or accept the store as it is with `odeon state adopt HOST`";

/// One client's batch.
pub(super) struct Requests {
    pub(super) number: u64,
    pub(super) requests: Vec<StateRequest>,
}

impl Requests {
    pub(super) fn bytes(&self) -> usize {
        self.requests.iter().map(|request| if let StateRequest::Save(save) = request { save.bytes() } else { 64 }).sum()
    }
}

/// The replica as of its last piece of work.
#[derive(Clone, Default)]
pub(super) struct Summary {
    /// The fields that depend on the time or on catching up are not filled in.
    pub(super) report: ReplicaReport,
    pub(super) changed_at: Time,
    pub(super) failed_writes: u64,
    /// When the newest state was saved, in seconds since 1970.
    pub(super) last_saved: u64,
}

/// Identifies the files and the number that a merge is for. Its results are refused if either has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MergeTarget {
    pub(super) number: u64,
    openings: u64,
}

pub(super) struct LocalReplica {
    medium: Medium,
    me: NodeId,
    convention: ConventionId,
    metrics: Arc<StoreMetrics>,
    engine: Option<Engine>,
    view: ReplicaView,
    /// Whether the mark has followed `view`.
    is_current: bool,
    opening: Option<Opening>,
    openings: u64,
    fault: Option<Fault>,
    failed_writes: u64,
    changed_at: Time,
    /// The commit of a load changes no state, but a save usually follows it.
    committed_at: Time,
    next_file_check: Time,
    snapshots: BTreeMap<u64, (Snapshot, Time)>,
    purge: Option<Purge>,
}

/// A purge in progress. If it is interrupted, the next one removes its remaining tombstones.
struct Purge {
    before: u64,
    after: Arc<str>,
    next_at: Time,
}

struct Fault {
    why: ReplicaError,
    retry_at: Time,
    reopen_delay: Duration,
    /// Whether the files are closed and the disk was full. The delay then ends as soon as it has room.
    awaits_space: bool,
}

/// redb may panic on a damaged page.
fn guarded<T>(work: impl FnOnce() -> Result<T, EngineError>) -> Result<T, EngineError> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| Err(EngineError::Damaged("reading it panicked".to_owned())))
}

impl LocalReplica {
    pub(super) fn new(medium: Medium, me: NodeId, convention: ConventionId, metrics: Arc<StoreMetrics>) -> Self {
        Self {
            medium,
            me,
            convention,
            metrics,
            engine: None,
            view: ReplicaView::default(),
            is_current: false,
            opening: None,
            openings: 0,
            fault: None,
            failed_writes: 0,
            changed_at: now(),
            committed_at: now(),
            next_file_check: now(),
            snapshots: BTreeMap::new(),
            purge: None,
        }
    }

    pub(super) const fn medium(&self) -> &Medium {
        &self.medium
    }

    /// Takes a view of a directory that lists this boot. From now on, requests under earlier numbers are refused.
    pub(super) fn follow(&mut self, view: ReplicaView) -> Result<(), ReplicaError> {
        self.view = view;
        self.is_current = false;
        self.prepare().map(drop)
    }

    /// Returns what the replica has to do next.
    pub(super) fn duty(&mut self) -> Result<(Duty, MergeTarget), ReplicaError> {
        let (mark, opening) = self.prepare()?;
        Ok((mark.duty(&self.view, self.me, opening), self.merge_target()))
    }

    const fn merge_target(&self) -> MergeTarget {
        MergeTarget { number: self.view.copies.number, openings: self.openings }
    }

    /// Raises the watermark on disk, and returns the command that records it.
    pub(super) fn raise_watermark(&mut self) -> Result<ReplicaCommand, ReplicaError> {
        let (mark, _) = self.prepare()?;
        let watermark = mark.watermark + 1;
        self.with_engine(|engine| engine.set_mark(ReplicaMark { watermark, ..mark }))?;
        Ok(ReplicaCommand::Watermark { node: self.me, generation: mark.generation, watermark })
    }

    /// Commits the results of a merge.
    pub(super) fn merge<T>(
        &mut self,
        target: MergeTarget,
        change: impl FnOnce(&mut Batch<'_>, ReplicaMark) -> Result<T, EngineError>,
    ) -> Result<T, ReplicaError> {
        let (mark, _) = self.prepare()?;
        if target != self.merge_target() {
            return Err(ReplicaError::SetChanged);
        }
        self.with_engine(|engine| engine.commit(|batch| change(batch, mark)))
    }

    /// Answers several clients' batches with one commit.
    pub(super) fn answer(&mut self, batches: &[Requests]) -> Vec<StateAnswers> {
        let answered = self.try_answer(batches, None).or_else(|why| {
            self.failed_writes += 1;
            // Reads and deletions may still succeed, so that an operator can make room on a full disk.
            self.try_answer(batches, Some(&why.to_string())).map_err(|_| why)
        });
        answered.unwrap_or_else(|why| {
            let failed = |batch: &Requests| vec![StateReply::Failed(why.to_string()); batch.requests.len()];
            batches.iter().map(|batch| StateAnswers::Replies { is_whole: false, replies: failed(batch) }).collect()
        })
    }

    fn try_answer(&mut self, batches: &[Requests], fault: Option<&str>) -> Result<Vec<StateAnswers>, ReplicaError> {
        let (mark, opening) = self.prepare()?;
        let number = self.view.copies.number;
        let serves = mark.serves(&self.view, self.me, opening);
        let is_whole = mark.counts(&self.view, self.me);
        let awaits_import = self.view.record.awaits_import;
        let answer = |batch: &mut Batch<'_>, asked: &Requests| {
            if !serves || asked.number != number {
                return Ok(StateAnswers::Elsewhere { number });
            }
            batch.reserve(asked.requests.len());
            let mut replies = Vec::with_capacity(asked.requests.len());
            let mut bytes = 0;
            for request in &asked.requests {
                let refusal = match request {
                    StateRequest::Save(StateSave { state: None, id, .. }) if id.number > 0 => None,
                    StateRequest::Save(_) => fault,
                    _ if bytes >= STATE_REQUEST_BYTES => Some("the reply is full"),
                    StateRequest::Load { .. } if awaits_import => Some(AWAITS_IMPORT),
                    StateRequest::Load { .. } => fault,
                    _ => None,
                };
                let reply = refusal.map_or_else(|| batch.answer(request), |why| Ok(StateReply::Failed(why.into())))?;
                bytes += if let StateReply::Loaded(Some(save)) = &reply { save.bytes() } else { 0 };
                replies.push(reply);
            }
            Ok(StateAnswers::Replies { is_whole, replies })
        };
        self.with_engine(|engine| engine.commit(|batch| batches.iter().map(|asked| answer(batch, asked)).collect()))
    }

    /// Returns a page of the records. Only a complete replica returns them with their states.
    pub(super) fn page(
        &mut self,
        number: u64,
        after: Option<&str>,
        before: Option<&str>,
        is_list: bool,
    ) -> Result<StatePage, ReplicaError> {
        let (mark, _) = self.prepare()?;
        if !is_list && (number != self.view.copies.number || !mark.counts(&self.view, self.me)) {
            return Err(ReplicaError::Incomplete);
        }
        self.with_engine(|engine| engine.snapshot().page_before(after, before, is_list))
    }

    /// Reads the committed records.
    pub(super) fn read<T>(
        &mut self,
        read: impl FnOnce(&Snapshot) -> Result<T, EngineError>,
    ) -> Result<T, ReplicaError> {
        self.prepare()?;
        self.with_engine(|engine| read(engine.snapshot()))
    }

    /// Returns the first of the named records, up to the size of one reply.
    pub(super) fn records(&mut self, number: u64, names: &[Arc<str>]) -> Result<StatePage, ReplicaError> {
        if number != self.view.copies.number {
            return Err(ReplicaError::SetChanged);
        }
        self.read(|states| {
            let mut page = StatePage::new();
            let mut bytes = 0;
            for name in names.chunks(1) {
                if bytes >= STATE_REQUEST_BYTES as u64 {
                    break;
                }
                let found = states.records(name)?;
                bytes += found.iter().map(|(_, record)| record.bytes).sum::<u64>();
                page.extend(found);
            }
            Ok(page)
        })
    }

    /// Works without a quorum too, because that is when a backup is needed most.
    pub(super) fn take_snapshot(&mut self, id: u64) -> Result<ReplicaReport, ReplicaError> {
        if self.snapshots.len() >= SNAPSHOTS_MAX {
            return Err(ReplicaError::TooManySnapshots(SNAPSHOTS_MAX));
        }
        self.open()?;
        let snapshot = self.with_engine(|engine| Ok(engine.snapshot().clone()))?;
        self.snapshots.insert(id, (snapshot, now()));
        Ok(self.summary().report)
    }

    pub(super) fn read_snapshot(
        &mut self,
        id: u64,
        read: impl FnOnce(&Snapshot) -> Result<StatePage, EngineError>,
    ) -> Result<StatePage, ReplicaError> {
        let (snapshot, used) = self.snapshots.get_mut(&id).ok_or(ReplicaError::SnapshotExpired)?;
        *used = now();
        guarded(|| read(snapshot)).map_err(|error| self.fail(&error))
    }

    #[expect(clippy::unnecessary_wraps, reason = "the writer's jobs return a `Result`")]
    pub(super) fn drop_snapshot(&mut self, id: u64) -> Result<(), ReplicaError> {
        self.snapshots.remove(&id);
        Ok(())
    }

    /// Opens the files if needed, and lets the mark follow the directory.
    fn prepare(&mut self) -> Result<(ReplicaMark, Opening), ReplicaError> {
        let before = self.open()?;
        if let (true, Some(opening)) = (self.is_current, self.opening) {
            return Ok((before, opening));
        }
        let (mark, cleanup) = before.follow(&self.view, self.me);
        match cleanup {
            Cleanup::None => {}
            Cleanup::Purge(before) => self.purge(before.min(tombstone_cutoff()), None)?,
            Cleanup::SetAside => {
                self.close();
                self.set_aside("outdated", "it predates a purge, an adoption or a recovery")?;
                self.open()?;
            }
        }
        if mark != before || cleanup == Cleanup::SetAside {
            self.with_engine(|engine| engine.set_mark(mark))?;
        }
        if mark.condition == Condition::Lost
            && before.condition != Condition::Lost
            && self.view.copies.now.contains(&self.me)
        {
            let cause = if before.condition == Condition::Blank {
                "its files are missing"
            } else {
                "its files are an old copy"
            };
            tracing::warn!("this host's state replica has lost data, because {cause}. {}", self.remedy());
        }
        self.is_current = true;
        let opening = Opening { number: self.view.copies.number, watermark: mark.watermark };
        Ok((mark, *self.opening.get_or_insert(opening)))
    }

    /// Purges one batch of tombstones. Maintenance continues with the others, because millions of them would block the saves for minutes.
    fn purge(&mut self, before: u64, after: Option<&str>) -> Result<(), ReplicaError> {
        let next = self.with_engine(|engine| engine.commit(|batch| batch.purge(before, after, PURGES_PER_COMMIT)))?;
        self.purge = next.map(|after| Purge { before, after, next_at: now() + PURGE_INTERVAL });
        Ok(())
    }

    fn open(&mut self) -> Result<ReplicaMark, ReplicaError> {
        if let Some(engine) = &self.engine {
            return Ok(engine.mark());
        }
        if let Some(fault) = self.fault.as_ref().filter(|fault| now() < fault.retry_at) {
            return Err(fault.why.clone());
        }
        let medium = self.medium.clone();
        let convention = self.convention;
        let open = || guarded(|| Engine::open(&medium, convention));
        let opened = match open() {
            Err(EngineError::OtherConvention(other)) => {
                self.set_aside(&format!("left-{other}"), "it belongs to another cluster").map(|()| open())?
            }
            Err(error @ EngineError::Damaged(_)) => self.replace_damaged(&error).map(|()| open())?,
            opened => opened,
        };
        let engine = opened.map_err(|error| self.note_fault(&error))?;
        if let Some(loss) = engine.loss() {
            tracing::error!("this host's state replica has lost data, because {loss}. {}", self.remedy());
        }
        *self.metrics.states.lock() = engine.totals().by_type.clone();
        self.fault = None;
        self.is_current = false;
        self.opening = None;
        self.openings += 1;
        self.purge = None;
        Ok(self.engine.insert(engine).mark())
    }

    fn is_only_replica(&self) -> bool {
        self.view.copies.now == [self.me]
    }

    fn remedy(&self) -> &'static str {
        match self.is_only_replica() {
            true => "It is the only replica, so durable actors wait. Run `odeon doctor`",
            false => "It will be refilled from the others",
        }
    }

    /// Continues with an empty file, or with the readable states if no other replica has them.
    fn replace_damaged(&mut self, damage: &EngineError) -> Result<(), ReplicaError> {
        // Without a directory, it is not known whether this is the last copy.
        if self.view.copies.number == 0 {
            return Err(self.note_fault(damage));
        }
        if !self.is_only_replica() {
            return self.set_aside("damaged", &damage.to_string());
        }
        let salvaged = guarded(|| engine::salvage(&self.medium, self.convention, self.view.record.generation.number));
        let file = salvaged.map_err(|error| self.note_fault(&error))?;
        tracing::error!(file, %damage, "the damaged file was set aside, and its readable states were kept. {}", self.remedy());
        Ok(())
    }

    fn set_aside(&mut self, label: &str, why: &str) -> Result<(), ReplicaError> {
        let file = engine::set_aside(&self.medium, label).map_err(|error| self.note_fault(&error))?;
        tracing::warn!(file, why, "the state replica's file was set aside");
        Ok(())
    }

    fn with_engine<T>(&mut self, work: impl FnOnce(&mut Engine) -> Result<T, EngineError>) -> Result<T, ReplicaError> {
        let engine = self.engine.as_mut().ok_or(ReplicaError::NotOpen)?;
        let digest = engine.totals().digest;
        let commits = engine.commits();
        let outcome = guarded(|| work(engine));
        if engine.commits() != commits {
            self.committed_at = now();
        }
        if engine.totals().digest != digest {
            self.changed_at = now();
            *self.metrics.states.lock() = engine.totals().by_type.clone();
        }
        outcome.map_err(|error| self.fail(&error))
    }

    fn fail(&mut self, error: &EngineError) -> ReplicaError {
        let is_damaged = matches!(error, EngineError::Damaged(_));
        if is_damaged || self.engine.as_ref().is_some_and(Engine::is_broken) {
            self.snapshots.clear();
            let engine = self.engine.take();
            _ = catch_unwind(AssertUnwindSafe(|| drop(engine)));
        }
        if is_damaged && let Err(why) = self.replace_damaged(error) {
            return why;
        }
        self.note_fault(error)
    }

    fn note_fault(&mut self, error: &EngineError) -> ReplicaError {
        let why = ReplicaError::Files { file: self.medium.path().to_owned(), error: error.clone() };
        if self.fault.as_ref().is_none_or(|fault| fault.why != why) {
            tracing::error!(%why, "failed to write this host's state replica; retrying");
        }
        let delay = self.fault.as_ref().map_or(REOPEN_DELAY, |fault| fault.reopen_delay);
        let (retry_at, reopen_delay) = match (&self.engine, &self.fault) {
            (Some(_), Some(fault)) if now() < fault.retry_at => (fault.retry_at, delay),
            (Some(_), _) => (now() + PROBE_INTERVAL, delay),
            (None, _) => (now() + delay, (delay * 2).min(REOPEN_DELAY_MAX)),
        };
        let awaits_space = self.engine.is_none() && self.medium.free_bytes().is_some_and(reserve::is_full);
        self.fault = Some(Fault { why: why.clone(), retry_at, reopen_delay, awaits_space });
        why
    }

    pub(super) fn needs_maintenance(&self) -> bool {
        self.fault.is_some()
            || self.purge.is_some()
            || !self.snapshots.is_empty()
            || self.engine.as_ref().is_some_and(Engine::needs_maintenance)
    }

    /// Runs checkpoints and purges, expires snapshots, and tests a disk that has failed. Failures end up in the summary.
    pub(super) fn maintain(&mut self) {
        self.snapshots.retain(|_, (_, used)| now().since(*used) < SNAPSHOT_EXPIRES);
        if let Some(fault) = self.fault.as_mut().filter(|fault| fault.awaits_space)
            && !self.medium.free_bytes().is_some_and(reserve::is_full)
        {
            fault.retry_at = now();
            fault.awaits_space = false;
        }
        if self.fault.is_none() && now() >= self.next_file_check {
            self.next_file_check = now() + FILE_CHECK_INTERVAL;
            _ = self.replace_removed_files();
        }
        if self.fault.as_ref().is_some_and(|fault| now() >= fault.retry_at)
            && self.replace_removed_files().is_ok()
            && self.open().is_ok()
            && self.with_engine(Engine::probe).is_ok()
        {
            self.fault = None;
            tracing::info!("this host's state replica can be written again");
        }
        if let Some(Purge { before, after, .. }) = self.purge.take_if(|purge| now() >= purge.next_at) {
            _ = self.purge(before, Some(&after));
        }
        if self.engine.is_some() {
            let is_idle = now().since(self.committed_at) >= IDLE_AFTER;
            _ = self.with_engine(|engine| engine.maintain(is_idle));
        }
    }

    /// Writes the files again if one of them was removed (EN-6).
    fn replace_removed_files(&mut self) -> Result<(), ReplicaError> {
        if !self.engine.as_ref().is_some_and(Engine::lacks_a_file) {
            return Ok(());
        }
        let owner = self.convention;
        self.with_engine(|engine| engine.rewrite(owner))?;
        self.snapshots.clear();
        self.engine = None;
        self.fault = None;
        tracing::warn!("a file of this host's state replica was removed, and has been written again without loss");
        self.open().map(drop)
    }

    pub(super) fn summary(&self) -> Summary {
        let mut report =
            ReplicaReport { fault: self.fault.as_ref().map(|fault| fault.why.to_string()), ..ReplicaReport::default() };
        if let Some(engine) = &self.engine {
            let mark = engine.mark();
            let totals = engine.totals();
            let serves =
                self.is_current && self.opening.is_some_and(|opening| mark.serves(&self.view, self.me, opening));
            let saves_continue = self.fault.is_none() && engine.checkpoint_fault().is_some() && engine.log_has_room();
            let outlook =
                if saves_continue { ". Only checkpoints fail, so saves continue until its log is full" } else { "" };
            let checkpoint_fault =
                || engine.checkpoint_fault().map(|why| format!("{}: {why}{outlook}", self.medium.path().display()));
            report = ReplicaReport {
                number: if serves { self.view.copies.number } else { 0 },
                condition: mark.condition,
                fault: report.fault.take().or_else(checkpoint_fault),
                saves_continue,
                digest: Some(totals.digest),
                states: totals.states().count,
                bytes: totals.states().bytes,
                old_tombstones: totals.tombstones_before(tombstone_cutoff()),
                ..report
            };
        }
        let last_saved = self.engine.as_ref().map_or(0, |engine| engine.totals().last_saved);
        Summary { report, changed_at: self.changed_at, failed_writes: self.failed_writes, last_saved }
    }

    pub(super) fn close(&mut self) {
        _ = self.replace_removed_files();
        self.snapshots.clear();
        if let Some(Err(error)) = self.engine.take().map(|engine| guarded(|| engine.close())) {
            tracing::warn!(%error, "the state replica keeps its write-ahead log, which the next start will replay");
        }
    }
}

#[cfg(test)]
mod tests;
