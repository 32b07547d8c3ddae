//! Operators' commands on states: list, show, delete and adopt.

use super::StateKeeper;
use crate::observe;
use odeon_cluster::{
    directory::{Answer, Command, Declaration, Directory, NameRecord},
    states::{
        ListedState, ReplicaCommand, ReplicaReply, ReplicaReport, ReplicaRequest, SaveId, StateBytes, StateOutcome,
        StateRequest, StateSave,
    },
    workflow::{DueEntry, UnixMillis, wakes::DuePage},
};
use odeon_protocol::{
    NodeId, Reason,
    api::{AdoptReply, EndImportReply, ForgetReply, ShownState, StoredState, StoredStates},
    control::{Refusal, encode},
    peer::{PeerReply, PeerRequest},
    shape::HiddenFields,
    state::hex,
    table::PageName,
};
use odeon_sys::clock::{unix_now, wall};
use std::{
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};
use tokio::{
    sync::oneshot,
    time::{Instant, sleep, timeout},
};

/// How long to wait for a killed actor to release its name, and for an adopted replica to serve.
pub(super) const SETTLE_WAIT: Duration = Duration::from_secs(20);
/// The local view of the name directory rarely lags this far behind.
const CATCH_UP_WAIT: Duration = Duration::from_secs(2);
/// The time for one replica to merge another before an adoption. A repeated command continues with the states that are left.
const MERGE_WAIT: Duration = Duration::from_secs(600);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl StateKeeper {
    /// Sends a request at once, so that several can be in flight.
    pub(super) fn request(&self, request: StateRequest) -> impl Future<Output = Result<StateOutcome, Refusal>> + use<> {
        let (reply, outcome) = oneshot::channel();
        self.ask(request, Box::new(|result| drop(reply.send(result))));
        async { outcome.await.unwrap_or_else(|_| Err(Refusal::new(Reason::Unreachable, "the agent is stopping"))) }
    }

    /// Returns the latest save of a name, which may be a tombstone. It fences no instance.
    pub async fn read(&self, name: Arc<str>) -> Result<Option<StateSave>, Refusal> {
        if self.is_unused() {
            return Ok(None);
        }
        match self.request(StateRequest::Read { name }).await? {
            StateOutcome::Read(save) => Ok(save),
            StateOutcome::Saved | StateOutcome::Loaded(_) => Ok(None),
        }
    }

    /// Returns a page of the states. `whole` includes their bytes, their names' declarations and the placeholders.
    pub async fn list(&self, after: Option<String>, whole: bool) -> Result<StoredStates, Refusal> {
        let (mut states, next) = self.page_with_placeholders(after.map(Into::into), None, whole).await?;
        states.retain(|listed| whole || !listed.is_placeholder);
        let entry = |ListedState { save, bytes, .. }: &ListedState| {
            let declaration = |directory: &Directory| Some(hex(&encode(&directory.name(&save.name)?.declaration)));
            StoredState {
                name: save.name.to_string(),
                type_name: save.type_name.to_string(),
                bytes: *bytes,
                saved: save.at,
                epoch: save.id.epoch,
                state: save.state.as_ref().map(|state| hex(&state.0)),
                declaration: whole.then(|| self.convention.directory(declaration)).flatten(),
            }
        };
        Ok(StoredStates { states: states.iter().map(entry).collect(), next: next.map(|next| next.to_string()) })
    }

    /// Returns the states after a name, and the name after which the next page begins. `whole` includes their bytes.
    pub(super) async fn page(
        &self,
        after: Option<Arc<str>>,
        whole: bool,
    ) -> Result<(Vec<ListedState>, Option<Arc<str>>), Refusal> {
        let (mut states, next) = self.page_with_placeholders(after, None, whole).await?;
        states.retain(|listed| !listed.is_placeholder);
        Ok((states, next))
    }

    /// Does the same as [`Self::page`], but also returns the placeholders, and ends `before` a name.
    pub async fn page_with_placeholders(
        &self,
        after: Option<Arc<str>>,
        before: Option<Arc<str>>,
        whole: bool,
    ) -> Result<(Vec<ListedState>, Option<Arc<str>>), Refusal> {
        self.check_backend()?;
        Ok(self.backend.page(after.max(Some(PageName::END.into())), before, whole).await?)
    }

    /// Returns the entries of the due index that follow `after` and are due at `until`.
    pub async fn due_page(&self, after: Option<DueEntry>, until: UnixMillis) -> Result<DuePage, Refusal> {
        self.check_backend()?;
        if self.is_unused() {
            return Ok(DuePage::default());
        }
        Ok(self.backend.due_page(after, until).await?)
    }

    /// Returns the stored state of an actor, for `odeon state show`.
    pub async fn show(&self, name: &str, hidden: HiddenFields) -> Result<ShownState, Refusal> {
        if let Some(state) = self.read(name.into()).await?.filter(StateSave::has_actor).and_then(|save| save.state) {
            return Ok(ShownState { state: hex(&state.0), hidden });
        }
        Err(Refusal::new(
            Reason::NoSuchActor,
            format!("{name}: no state is stored under this name. See `odeon state list`"),
        ))
    }

    /// Returns an epoch above that of every instance so far.
    pub(super) async fn reserve_epoch(
        &self,
        name: &Arc<str>,
        declaration: Option<Arc<Declaration>>,
    ) -> Result<u64, Refusal> {
        let command = ReplicaCommand::ReserveEpoch { name: name.clone(), declaration };
        match self.convention.propose(Command::Replicas(command)).await? {
            Answer::Granted { epoch, .. } => Ok(epoch),
            other => Err(Refusal::new(Reason::Protocol, format!("{name}: no epoch was reserved: {other:?}"))),
        }
    }

    pub(super) async fn write(
        &self,
        name: &Arc<str>,
        epoch: u64,
        type_name: Arc<str>,
        state: Option<StateBytes>,
    ) -> Result<(), Refusal> {
        /// An operator's save comes after every save of an instance with the same epoch, and after those of earlier operators.
        const OPERATORS: u64 = 1 << 62;
        let number = OPERATORS + wall().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros() as u64);
        let save = StateSave { name: name.clone(), id: SaveId { epoch, number }, type_name, at: unix_now(), state };
        self.request(StateRequest::Save(save)).await.map(drop)
    }

    /// Deletes the state of a name that had no record just now. It is archived, or has lost its record in a recovery.
    pub async fn delete_unrecorded(&self, name: &Arc<str>) -> Result<ForgetReply, Refusal> {
        let epoch = match self.read(name.clone()).await {
            Ok(Some(StateSave { id, state: Some(_), .. })) => id.epoch,
            Ok(_) => return Ok(ForgetReply { free: true, unknown: Some(true) }),
            // A state that cannot be read must still be deleted.
            Err(_) => self.convention.directory(Directory::epoch),
        };
        // Without a record now, every instance up to that epoch has ended. A later instance fences the deletion.
        if self.convention.linear_read_name(name).await?.is_some() {
            return Ok(ForgetReply { free: false, unknown: None });
        }
        match self.delete(name, epoch).await {
            Err(why) if why.reason == Reason::Fenced => {
                // A start that failed after its promise may have left a higher epoch behind.
                let epoch = self.reserve_epoch(name, None).await?;
                if self.convention.linear_read_name(name).await?.is_some() {
                    return Ok(ForgetReply { free: false, unknown: None });
                }
                self.delete(name, epoch).await?;
            }
            deleted => deleted?,
        }
        Ok(ForgetReply { free: true, unknown: Some(false) })
    }

    /// Reads the record under whose epoch [`Self::forget`] can delete a state.
    ///
    /// An import that ends a running actor saves under a later epoch than the record has, so the record is given a new one first.
    pub async fn record_for_deletion(&self, name: &Arc<str>) -> Result<Option<NameRecord>, Refusal> {
        let record = self.record_without_idle_holder(name).await?;
        let Some(NameRecord { holder: None, epoch, .. }) = record else { return Ok(record) };
        // A state that cannot be read must still be deleted.
        let save = self.read(name.clone()).await.ok().flatten();
        if save.is_none_or(|save| save.id.epoch <= epoch) {
            return Ok(record);
        }
        self.reserve_epoch(name, None).await?;
        Ok(self.convention.linear_read_name(name).await?)
    }

    /// Deletes the state of a name that has no holder, and frees the name. Returns `false` if its actor has started meanwhile.
    pub async fn forget(&self, NameRecord { name, epoch, .. }: &NameRecord) -> Result<bool, Refusal> {
        // The state is deleted first, so that a new actor under the freed name does not start with it.
        match self.delete(name, *epoch).await {
            Err(why) if why.reason == Reason::Fenced => return Ok(false),
            deleted => deleted?,
        }
        let is_free =
            self.convention.propose(Command::Forget { name: name.clone(), epoch: *epoch }).await? == Answer::Done;
        if is_free {
            self.until_record_is_gone(name, *epoch).await;
        }
        Ok(is_free)
    }

    /// Waits briefly for the local view of the name directory to catch up. Otherwise the next request could still find the name.
    pub async fn until_record_is_gone(&self, name: &str, epoch: u64) {
        let is_known = |directory: &Directory| directory.name(name).is_some_and(|record| record.epoch <= epoch);
        let mut changes = self.convention.changes();
        let caught_up = async { while self.convention.directory(is_known) && changes.changed().await.is_ok() {} };
        _ = timeout(CATCH_UP_WAIT, caught_up).await;
    }

    /// Deletes the state of a name that no actor holds. `epoch` is at least that of its last instance.
    async fn delete(&self, name: &Arc<str>, epoch: u64) -> Result<(), Refusal> {
        if self.is_unused() {
            return Ok(());
        }
        self.write(name, epoch, "".into(), None).await
    }

    /// Lets durable actors start, if the cluster was waiting for an import.
    pub async fn end_import(&self) -> Result<EndImportReply, Refusal> {
        let was_waiting = self.awaits_import();
        if was_waiting {
            self.convention.propose(Command::Replicas(ReplicaCommand::EndImport)).await?;
            self.until_available().await?;
        }
        Ok(EndImportReply { was_waiting })
    }

    /// Merges the replicas that are up into that of one host, and accepts it as the whole store. An intact store stays as it is.
    pub async fn adopt(&self, node: NodeId) -> Result<AdoptReply, Refusal> {
        let host = self.convention.host_name(node);
        let refuse = |why: String| Err(Refusal::new(Reason::NoHost, why));
        if !self.has_replicas() {
            return refuse("the built-in state store is not in use, so there is no replica to adopt".to_owned());
        }
        let (view, health) = observe::health(&self.convention).await;
        if health.has_sources {
            if !view.has(node) {
                return refuse(format!("{host} has no replica, and the store has lost nothing. See `odeon status`"));
            }
            let was_waiting = self.end_import().await?.was_waiting;
            return Ok(AdoptReply { adopted: host, changed: Some(was_waiting), states: None });
        }
        let Some(mut report) = observe::report_of(&self.convention, node).await else {
            return refuse(format!("{host} is unreachable, so its replica cannot be adopted. Start its agent first"));
        };
        if report.fault.is_some() || !view.has(node) && report.states == 0 {
            let why = report.fault.unwrap_or_else(|| "it is not a member of the replica set".to_owned());
            return refuse(format!("the replica of {host} cannot be adopted: {why}"));
        }
        for other in health.replicas.iter().filter(|other| other.node != node && other.report.is_some()) {
            report = self.merge_remains(node, other.node).await?;
        }
        self.convention.propose(Command::Replicas(ReplicaCommand::Adopt { node, number: view.copies.number })).await?;
        self.until_available().await?;
        Ok(AdoptReply { adopted: host, changed: Some(true), states: Some(report.states) })
    }

    async fn merge_remains(&self, into: NodeId, from: NodeId) -> Result<ReplicaReport, Refusal> {
        let request = PeerRequest::Replica(ReplicaRequest::MergeRemains(from));
        let why = match self.convention.call(into, request, MERGE_WAIT).await {
            Ok(PeerReply::Replica(ReplicaReply::Report(report))) => return Ok(report),
            Ok(_) => "its reply is unexpected".to_owned(),
            Err(error) => error.to_string(),
        };
        let from = self.convention.host_name(from);
        let text = format!(
            "nothing was adopted, because the replica of {from} cannot be merged: {why}. Repeat the command. To give up \
             the saves that only {from} has, stop its agent first"
        );
        Err(Refusal::new(Reason::NoHost, text))
    }

    async fn until_available(&self) -> Result<(), Refusal> {
        let began = Instant::now();
        while !observe::status(&self.convention).await.available {
            if began.elapsed() >= SETTLE_WAIT {
                return Err(Refusal::new(
                    Reason::Deadline,
                    "the change was made, but the store is not available yet. Run `odeon doctor`",
                ));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}
