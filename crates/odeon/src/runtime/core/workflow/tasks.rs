//! Starts the attempts of an actor's tasks, and passes their outcomes to its handlers (WF-9, WF-10).

use super::{
    Workflow, WorkflowSlot, WorkflowState,
    changes::{Change, stage},
    message::{self, Unreported, sent_message},
    steps::{Checkpoint, Job},
};
use crate::{
    data::message::Message,
    error::{Error, Result},
    runtime::{
        core::{Envelope, cell::Head, envelope::MessageTable, saves::ActorSaves},
        task::{Attempt, Task, TaskFailed},
    },
};
use odeon_cluster::workflow::{
    SentMessage, StoredTask, TaskOutcome, UnixMillis, WorkflowRecord,
    tasks::{self, Added, AttemptError, AttemptResult, EndedTask, ErrorKind, Tasks, suspects},
};
use std::{mem, sync::Arc};

/// Collects a task of the running handler. Returns whether it will be added, which depends on the handler's earlier changes too.
pub(crate) fn stage_task(saves: &ActorSaves, key: &str, input: SentMessage) -> bool {
    let is_free = {
        let state = saves.workflow.lock();
        state.staged.has_taken_key(key).map_or_else(|| tasks::is_key_free(&state.record, key), |is_taken| !is_taken)
    };
    stage(saves, Change::RunTask { key: key.into(), input });
    is_free
}

/// Prepares the tasks of a loaded record. Those that are active were interrupted by a crash of their actor or their worker.
pub(super) fn load(head: &Head, record: &mut WorkflowRecord) {
    let now = head.system.clock.now();
    tasks::update_active(record, |key, task| {
        if !head.system.tasks.take_survived(task.id) && task.outcome.is_none() {
            suspects::note_crash(task, attempts_of(head, task), now);
            if task.has_failed() {
                tracing::warn!(actor = %head.label(), task = key, error = task.error, "a task has failed");
            }
        }
    });
    tasks::load(record, now);
}

/// Returns how many attempts of a task may fail.
fn attempts_of(head: &Head, task: &StoredTask) -> u32 {
    head.kind.find_task(task.input.type_id).map_or(u32::MAX, |kind| kind.options.attempts)
}

/// Returns the `concurrency` of each task function. The tasks of an unknown one only wait for another build.
fn concurrency_of(head: &Head) -> impl Fn(u64) -> usize {
    |type_id| head.kind.find_task(type_id).map_or(0, |kind| kind.options.concurrency as usize)
}

impl WorkflowSlot {
    /// Returns whether the actor has to keep running for a task.
    pub(crate) fn has_active_task(&self) -> bool {
        self.is_present() && tasks::is_any_active(&self.lock().record)
    }

    /// Returns whether a stop would cut off an attempt, or leave an outcome unhandled.
    pub(crate) fn has_running_task(&self) -> bool {
        self.is_present() && {
            let state = self.lock();
            state.tasks.has_outcome() || state.task_attempts.values().any(|attempt| attempt.task.0.has_begun())
        }
    }

    /// Returns the attempts that are running or queued.
    pub(crate) fn task_attempts(&self) -> Vec<Task> {
        self.state
            .lock()
            .iter()
            .flat_map(|state| state.task_attempts.values())
            .map(|attempt| attempt.task.clone())
            .collect()
    }
}

impl WorkflowState {
    pub(super) fn add_task(&mut self, head: &Head, key: &Arc<str>, task: StoredTask, version: u64) {
        match self.tasks.add(&mut self.record, key.clone(), task, &concurrency_of(head), version) {
            Added::Skipped(skipped) => {
                head.system.activity.skipped_run();
                if skipped.is_power_of_two() {
                    tracing::info!(actor = %head.label(), task = &**key, skipped, "skipping a run, because the task with its key is unfinished");
                }
            }
            // A handler gets every failure, however many there are.
            Added::AfterFailure if head.kind.find(TaskFailed::TYPE_ID).is_none() => {
                for StoredTask { id, error, .. } in self.tasks.remove_excess_failures(&mut self.record, key) {
                    tracing::warn!(actor = %head.label(), task = &**key, %id, error, "removing a failed task, because its key has too many");
                }
            }
            Added::New | Added::AfterFailure => {}
        }
    }

    /// Removes the task with a key, and the failed ones that had it before.
    pub(super) fn cancel_runs(&mut self, key: &str) {
        self.remove_task(key);
        for failed in Tasks::earlier_failures(&self.record, key) {
            self.remove_task(&failed);
        }
    }

    fn remove_task(&mut self, key: &str) -> Option<StoredTask> {
        self.task_attempts.remove(key);
        self.task_places.remove(key);
        self.tasks.remove(&mut self.record, key)
    }

    /// Lets the next instance know that the attempts of this one have not crashed the worker.
    pub(super) fn note_survived_tasks(&self) {
        for (key, attempt) in &self.task_attempts {
            self.record.tasks.get(key).into_iter().for_each(|task| attempt.task.0.system.tasks.note_survived(task.id));
        }
    }
}

impl Workflow<'_> {
    /// Remembers a handler that has just added a task.
    pub(crate) fn note_added_tasks(&self, handler: &MessageTable) {
        if self.state.staged.iter().any(|change| matches!(change, Change::RunTask { .. })) {
            self.head.system.tasks.adding_handlers.lock().insert((self.head.kind.name, handler.type_id));
        }
    }

    /// Refuses a message that is known to add tasks, if the actor has too many. The other messages may be needed to cancel some.
    pub(super) fn check_task_room(&self, message_type: u64) -> Result {
        let kind = self.head.kind;
        let adding = &self.head.system.tasks.adding_handlers;
        // A delivery may have a former name of its message.
        let adds_tasks =
            || kind.find(message_type).is_some_and(|entry| adding.lock().contains(&(kind.name, entry.tell.type_id)));
        if !tasks::is_full(&self.state.record) || !adds_tasks() {
            return Ok(());
        }
        let name = self.head.label();
        let count = self.state.record.tasks.len();
        let size = self.state.record.tasks.bytes() >> 10;
        Err(Error::Full(format!(
            "{name} has reached its limit of unfinished tasks: {count} with {size} KiB. See `odeon inspect {name}`"
        )))
    }

    /// Takes the results that have come, and begins the attempts that are committed.
    pub(super) fn poll_tasks(&mut self, committed: u64) {
        if self.state.record.tasks.is_empty() {
            return;
        }
        self.take_task_results();
        self.activate_tasks();
        // An actor that is about to move leaves new attempts to its next instance, unless a deferred reply may depend on them.
        if self.head.with_extra(|extra| extra.handoff.is_some() && !extra.has_open_requests()) {
            return;
        }
        loop {
            let state = &mut *self.state;
            let Some(key) = state.tasks.next_attempt(&state.record, committed) else { return };
            self.begin_attempt(key);
        }
    }

    pub(super) fn activate_tasks(&mut self) {
        let now = self.head.system.clock.now();
        if self.next_task_start().is_none_or(|start| now < start) {
            return;
        }
        let head = self.head;
        let WorkflowState { tasks, record, task_places, .. } = &mut *self.state;
        // A suspect is delayed if it gets no places (WF-13).
        let finds_places = |key: &Arc<str>, task: &StoredTask| match suspects::places(task, attempts_of(head, task)) {
            0 => true,
            places => {
                head.system.tasks.take_places(places).map(|places| task_places.insert(key.clone(), places)).is_some()
            }
        };
        if tasks.activate_due(record, &concurrency_of(head), finds_places, self.saves.versions().0 + 1, now) {
            self.saves.may_change_workflow();
            self.saves.make_save_due();
        }
    }

    /// Returns when a waiting task can become active.
    pub(super) fn next_task_start(&self) -> Option<UnixMillis> {
        tasks::next_start(&self.state.record, &concurrency_of(self.head)).filter(|_| self.state.has_room_for_rows())
    }

    fn begin_attempt(&mut self, key: Arc<str>) {
        let state = &mut *self.state;
        let Some(task) = state.record.tasks.get(&key) else { return };
        let Some(kind) = self.head.kind.find_task(task.input.type_id) else {
            let text = format!(
                "the build that tried it last had no task for {}. It is retried until a build has one",
                task.input.name
            );
            return self.end_attempt(key, Err(AttemptError::new(ErrorKind::Unsupported, &text)), u32::MAX);
        };
        let shape = state.record.shape_of(&task.input).cloned().unwrap_or_default();
        let attempt = Attempt::begin(self.cell, kind, key.clone(), task, shape, &mut state.attempt_group);
        state.task_attempts.insert(key, attempt);
    }

    fn take_task_results(&mut self) {
        for key in self.state.attempt_group.take_ended() {
            // The key may belong to another attempt by now.
            let Some(attempt) = self.state.task_attempts.get(&key) else { continue };
            let kind = attempt.task.0.kind;
            let Some(result) = attempt.take_result() else { continue };
            self.state.task_attempts.remove(&key);
            if let Err(error) = &result {
                self.head.system.activity.failed(self.head, kind.name, &error.text, false);
            }
            self.end_attempt(key, result, kind.options.attempts);
        }
    }

    fn end_attempt(&mut self, key: Arc<str>, result: AttemptResult, limit: u32) {
        let has_message = matches!(result, Ok(Some(_)));
        let state = &mut *self.state;
        state.task_places.remove(&key);
        state.tasks.attempted(&mut state.record, key.clone(), result, limit, self.head.system.clock.now());
        if !has_message {
            self.note_housekeeping(true);
            self.report_task_error(&key);
        }
    }

    /// Logs a task's last failure, and its other errors whenever their number has doubled.
    pub(super) fn report_task_error(&self, key: &str) {
        let Some(task @ StoredTask { error: Some(error), attempts, .. }) = self.state.record.tasks.get(key) else {
            return;
        };
        self.report_if_delayed(task.made_at);
        if task.retry_at.is_none() {
            tracing::warn!(actor = %self.head.label(), task = key, attempts, error, "a task has failed");
        } else if task.delays.is_power_of_two() || task.crashes > 0 {
            tracing::warn!(actor = %self.head.label(), task = key, attempts, error, "a task has not finished; see `odeon tasks`");
        }
    }

    /// Returns the type id of the message for the next outcome.
    pub(super) fn next_outcome_type(&self) -> Option<u64> {
        self.state.tasks.next_outcome().map(|outcome| match outcome {
            TaskOutcome::Returned(result) => result.message.type_id,
            TaskOutcome::Failed(_) => TaskFailed::TYPE_ID,
        })
    }

    /// Removes the next task that has an outcome, and returns the message for the handler.
    pub(crate) fn begin_task_outcome(&mut self, before: Option<Box<Checkpoint>>) -> Option<Envelope> {
        let message_type = self.next_outcome_type();
        let state = &mut *self.state;
        let ended = state.tasks.take_outcome(&mut state.record)?;
        match self.decode_outcome(&ended) {
            Ok(mut envelope) => {
                envelope.origin = message::origin(self.name(), Arc::new(Unreported));
                self.note_use();
                self.state.outbox.note_handler(message_type);
                self.manage(Job::Task { ended: Box::new(ended), before });
                Some(envelope)
            }
            Err(error) => {
                self.put_task_back(ended, &error.text());
                self.saves.make_save_due();
                None
            }
        }
    }

    fn decode_outcome(&self, EndedTask { key, task, outcome }: &EndedTask) -> Result<Envelope> {
        let sent = match outcome {
            TaskOutcome::Returned(result) => result,
            TaskOutcome::Failed(error) => &sent_message(&TaskFailed {
                key: task.former_key.as_ref().unwrap_or(key).to_string(),
                id: task.id.to_string(),
                error: error.clone(),
                attempts: task.attempts,
                may_have_run: task.may_have_run,
            })?,
        };
        message::decode_tell(self.head, &sent.message, &sent.shape)
    }

    pub(super) fn put_task_back(&mut self, ended: EndedTask, error: &str) {
        let key = ended.key.clone();
        let id = ended.task.id;
        tasks::put_back(&mut self.state.record, ended, error, self.head.system.clock.now());
        self.report_task_error(&key);
        // The key was free for the handler, which may have kept a new task although it has failed.
        let state = &mut *self.state;
        if state.staged.has_taken_key(&key) == Some(true)
            && state.record.tasks.get(&key).is_some_and(|task| task.id == id)
        {
            state.tasks.set_aside(&mut state.record, &key);
        }
    }

    /// Ends the attempts before the last save.
    pub(super) fn stop_tasks(&mut self) {
        self.take_task_results();
        let state = &mut *self.state;
        let attempts = mem::take(&mut state.task_attempts);
        state.task_places.clear();
        let has_begun = |key: &str| attempts.get(key).is_some_and(|attempt| !attempt.withdraw());
        state.tasks.stop(&mut state.record, has_begun, self.head.system.clock.now());
    }

    /// Ends a task's backoff for an operator. A task that has failed gets another attempt.
    pub(super) fn retry_task(&mut self, key: &str) -> Result {
        if !self.state.record.tasks.contains_key(key) {
            return Err(self.unknown_task(key));
        }
        // The start of the actor may just have begun an attempt, for example after an import.
        if self.state.task_attempts.contains_key(key) {
            return Ok(());
        }
        let state = &mut *self.state;
        state.tasks.retry(&mut state.record, key, self.head.system.clock.now());
        Ok(())
    }

    /// Makes a task fail for an operator. It is removed instead if the actor cannot handle its failure, and so are the earlier
    /// failures under its key.
    pub(super) fn cancel_task(&mut self, key: &Arc<str>) -> Result {
        let earlier =
            if self.takes_failed_tasks() { Vec::new() } else { Tasks::earlier_failures(&self.state.record, key) };
        earlier.iter().for_each(|failed| drop(self.state.remove_task(failed)));
        if !earlier.is_empty() && !self.state.record.tasks.contains_key(key) {
            return Ok(());
        }
        let is_withdrawn = self.state.task_attempts.get(key).is_some_and(Attempt::withdraw);
        let task = self.state.remove_task(key).ok_or_else(|| self.unknown_task(key))?;
        let cancelled = tasks::cancel(task, is_withdrawn, self.head.system.clock.now());
        if let Some(task) = cancelled.filter(|_| self.takes_failed_tasks()) {
            self.state.record.tasks.insert(key.clone(), task);
        }
        Ok(())
    }

    pub(super) fn takes_failed_tasks(&self) -> bool {
        self.head.kind.find(TaskFailed::TYPE_ID).is_some()
    }

    fn unknown_task(&self, key: &str) -> Error {
        Error::NoSuchActor(format!("{} has no task {key:?}. See `odeon tasks`", self.head.label()))
    }
}
