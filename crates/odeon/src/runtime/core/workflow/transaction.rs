//! Undoes a handler of a durable actor that fails, or that leaves a state which cannot be saved.
//!
//! A handler that cannot fail needs no checkpoint. If its state cannot be saved, the actor restarts from its last save (SV-9).

use super::{IN_TRANSACTION, NEAR_QUOTA};
use crate::{
    error::{Error, Result},
    runtime::{
        actor::{Actor, IntoOutcome, Outcome, marker},
        context::Context,
        core::{
            cell::Head,
            current,
            saves::{ActorSaves, Fate, check_size, read_check::ReadCheck},
        },
        state::OnError,
    },
};
use bytes::Bytes;
use odeon_protocol::{
    Reason,
    limits::{ENTRY_BYTES_MAX, OUTBOX_BYTES_MAX, OVERFLOW_CHANGES_BYTES_MAX, WORKFLOW_BYTES_MAX},
};
use std::{any::Any, marker::PhantomData, mem};

/// One call of a handler. `#[actor(.., durable)]` puts one around each handler.
///
/// The compiler infers `K` from the handler's return type, which shows whether the handler can fail.
#[derive(Debug)]
pub struct Transaction<K> {
    is_open: bool,
    read_check: Option<ReadCheck>,
    returns: PhantomData<fn(K)>,
}

/// The kinds of values that a handler can return.
pub trait Returns {
    /// Whether the value can be an error.
    const CAN_FAIL: bool = false;
}

impl Returns for marker::Value {}
impl Returns for marker::Elsewhere {}
impl<K> Returns for marker::Tried<K> {
    const CAN_FAIL: bool = true;
}

impl<K: Returns> Transaction<K> {
    /// Begins a transaction. `reads` is set if the handler takes `&self`.
    pub fn begin<A: Actor>(actor: &A, ctx: &Context<A>, reads: bool) -> Self {
        let head = ctx.cell().head();
        let read_check = if reads { ReadCheck::begin(head, actor) } else { None };
        let is_open = open(head, actor, reads, K::CAN_FAIL || read_check.is_some());
        Self { is_open, read_check, returns: PhantomData }
    }

    /// Converts what the handler has returned.
    pub fn outcome<R>(&self, returned: impl IntoOutcome<R, K>) -> Outcome<R> {
        returned.into_outcome()
    }

    /// Returns the outcome of the handler of `message`, after undoing the handler if necessary.
    ///
    /// # Panics
    ///
    /// Panics if the earlier state cannot be restored. The actor then restarts from its saved state.
    pub fn end<A: Actor, R>(
        self,
        actor: &mut A,
        ctx: &Context<A>,
        message: &'static str,
        outcome: Outcome<R>,
    ) -> Outcome<R> {
        let head = ctx.cell().head();
        let outcome =
            self.read_check.and_then(|check| check.end(head, actor, message)).map_or(outcome, Outcome::Failed);
        if !self.is_open {
            end_unopened(head);
            return outcome;
        }
        let failure = if let Outcome::Failed(text) = &outcome { Some(text.as_str()) } else { None };
        let refusal = close(head, actor, message, failure, &mut |actor, before| restore(head, actor, before));
        refusal.map_or(outcome, |error| refuse(head, message, error))
    }
}

/// Returns whether the fields had changed.
fn restore(head: &Head, actor: &mut dyn Any, before: Result<Bytes>) -> Result<bool> {
    let before = before?;
    if head.encode_fields(actor).is_ok_and(|now| now == before) {
        return Ok(false);
    }
    head.kind.state().map_or(Ok(false), |durable| durable.read(actor, &before).map(|_| true))
}

/// Opens a transaction if the handler that begins may have to be undone, and returns whether it has.
pub(crate) fn open(head: &Head, actor: &dyn Any, reads: bool, can_fail: bool) -> bool {
    let Some(saves) = &head.saves else { return false };
    // A managed message would be repeated after a restart, so its failure has to be recorded instead.
    // A restart would also take a new actor for one that exists (SV-10).
    let must_not_restart = || saves.workflow.is_managed() || !reads && saves.existence.is_trying();
    let is_needed = match saves.policy.on_error() {
        OnError::Undo => true,
        OnError::UndoAndReset => can_fail || must_not_restart(),
        OnError::Keep if saves.policy.always => must_not_restart(),
        OnError::Keep => !reads && !saves.workflow.is_managed() && saves.is_too_large(),
    };
    let is_needed = is_needed || !reads && saves.workflow.has(NEAR_QUOTA) && !saves.workflow.is_managed();
    if is_needed {
        saves.workflow.set(IN_TRANSACTION, true);
    }
    if is_needed && !reads {
        saves.encodings.begin_checkpoint(|| head.encode_fields(actor).map(Bytes::from));
    }
    is_needed
}

/// Returns whether an error of the running handler undoes all of its changes.
pub(crate) fn undoes_everything(head: &Head) -> bool {
    let saves = head.saves.as_ref().filter(|saves| saves.policy.on_error() != OnError::Keep);
    saves.is_some_and(|saves| saves.workflow.is_in_transaction() && !saves.encodings.has_advanced_checkpoint())
}

/// Ends a handler without a transaction. Its tells must not be overtaken by its reply, which follows at once.
pub(crate) fn end_unopened(head: &Head) {
    head.saves.iter().for_each(|saves| saves.seal_sends(head));
}

/// Puts the fields of a checkpoint back into an actor, and returns whether they had changed.
type Restore<'a> = &'a mut dyn FnMut(&mut dyn Any, Result<Bytes>) -> Result<bool>;

/// Ends an open transaction. `failure` is the handler's error. Returns the error that replaces its outcome if it cannot be saved.
pub(crate) fn close(
    head: &Head,
    actor: &mut dyn Any,
    message: &'static str,
    failure: Option<&str>,
    restore: Restore<'_>,
) -> Option<Error> {
    let saves = head.saves.as_ref()?;
    let checkpoint = saves.encodings.take_checkpoint();
    let failure = failure.filter(|_| saves.policy.on_error() != OnError::Keep);
    let checked = match (failure, &checkpoint) {
        (Some(_), _) => Ok(()),
        (None, Some(_)) => checked_fields(head, saves, actor).map(|fields| saves.encodings.set_current(fields)),
        (None, None) => check_staged(head, saves),
    };
    let refusal = checked.err().map(|error| undone(&error));
    let cause = refusal.as_ref().map(Error::text).or_else(|| failure.map(str::to_owned));
    saves.workflow.set(IN_TRANSACTION, false);
    let fate = saves.take_fate();
    let Some(cause) = cause else {
        fate.into_iter().for_each(Fate::keep);
        saves.seal_sends(head);
        return None;
    };
    saves.existence.undo_handler();
    let may_have_written = checkpoint.is_some();
    let had_fields = checkpoint.map_or(Ok(false), |before| restore(actor, before));
    let had_fields =
        had_fields.unwrap_or_else(|why| panic!("cannot undo the handler after its error ({cause}): {why}"));
    let had_staged = discard_staged(saves, refusal.clone());
    let text = format!("{}: the reply depends on changes that were undone: {cause}", head.label());
    match fate {
        Some(fate) if had_fields || had_staged => fate.undo(text.clone()),
        fate => fate.into_iter().for_each(Fate::keep),
    }
    let had_sends = saves.discard_open_sends(head, || Error::Handler(text));
    if (had_fields || had_staged || had_sends) && saves.policy.on_error() == OnError::UndoAndReset {
        let is_reset = may_have_written && saves.policy.has_unsaved_fields;
        if is_reset {
            saves.request_reset();
        }
        if refusal.is_none() {
            log_first_undo(head, message, is_reset);
        }
    }
    refusal
}

/// Fails the current message, whose handler has succeeded but was undone.
pub(crate) fn refuse<R>(head: &Head, message: &'static str, error: Error) -> Outcome<R> {
    let reply = current::take_reply(head);
    if reply.slot().is_none() {
        return Outcome::Failed(error.text());
    }
    head.note_failure(message, &error.text());
    reply.held().fail(error);
    Outcome::Deferred
}

/// Prepares a save in the middle of a handler or hook, and makes a later undo return to this point. It changes nothing if it fails.
pub(crate) fn set_save_point(head: &Head, saves: &ActorSaves, actor: &dyn Any) -> Result {
    let fields = checked_fields(head, saves, actor)?;
    saves.encodings.advance_checkpoint(&fields);
    saves.encodings.set_current(fields);
    saves.take_fate().into_iter().for_each(Fate::keep);
    if saves.workflow.is_managed() {
        saves.note_message_saved();
    }
    Ok(())
}

fn undone(error: &Error) -> Error {
    Error::from_wire(error.reason(), format!("{}. The message was undone", error.text()), true)
}

fn log_first_undo(head: &Head, message: &'static str, is_reset: bool) {
    if !head.kind.state().is_some_and(|durable| durable.note_undo(message)) {
        return;
    }
    let reset = match is_reset {
        true => {
            " The actor is reset, because it has fields that are not saved. Declare it `transactional` to keep those, and its timers and tasks."
        }
        false => "",
    };
    tracing::warn!(
        actor = %head.label(),
        "the handler of {message} has failed, so its changes and the messages that it has sent were undone. To keep them, declare the \
         actor with `transactional = false`.{reset} This is logged once"
    );
}

/// Discards the handler's changes to the workflow, and returns whether there were any.
fn discard_staged(saves: &ActorSaves, refusal: Option<Error>) -> bool {
    saves.workflow.is_present() && {
        let mut state = saves.workflow.lock();
        state.is_rolled_back = true;
        state.refusal = refusal;
        !mem::take(&mut state.staged).is_empty()
    }
}

/// Encodes the fields, and checks that the running handler's changes can be saved.
fn checked_fields(head: &Head, saves: &ActorSaves, actor: &dyn Any) -> Result<Bytes> {
    let fields = head.encode_fields(actor)?;
    check_size(head, &fields)?;
    check_staged(head, saves)?;
    Ok(fields.into())
}

fn check_staged(head: &Head, saves: &ActorSaves) -> Result {
    if !saves.workflow.is_present() || !saves.workflow.is_in_transaction() {
        return Ok(());
    }
    let check = |part, size, limit, advice| {
        if size <= limit {
            return Ok(());
        }
        let text = format!("{}: {part} would have {size} bytes, but the limit is {limit}. {advice}", head.label());
        Err(Error::new(Reason::TooBig, text))
    };
    let workflow = saves.workflow.lock();
    let fewer = "Make fewer or smaller ones";
    let spread = "Make smaller ones, or spread them over several messages";
    let rows = workflow.staged.row_bytes();
    check("a reminder or a task", workflow.staged.largest_entry(), ENTRY_BYTES_MAX, "Keep large data in a table")?;
    check("the tasks and reminders of this handler", rows, OVERFLOW_CHANGES_BYTES_MAX, spread)?;
    check("the tasks and reminders", workflow.size_with_staged(), WORKFLOW_BYTES_MAX, fewer)?;
    let deliveries = workflow.size_of_staged_deliveries();
    if rows + deliveries < OVERFLOW_CHANGES_BYTES_MAX {
        return Ok(());
    }
    check("the deliveries of this handler", deliveries, OUTBOX_BYTES_MAX, fewer)?;
    let stored = workflow.stored_size_of_staged_deliveries();
    check("the stored deliveries of this handler", stored, OVERFLOW_CHANGES_BYTES_MAX - rows, fewer)
}
