//! Undoes a handler of a `transactional` actor that returns an error.

use super::IN_TRANSACTION;
use crate::{
    actor::{Actor, Outcome},
    context::Context,
    core::{cell::Head, saves::Fate, wire::caught},
    error::{Error, Result},
};
use odeon_protocol::{
    limits::{OUTBOX_BYTES_MAX, OVERFLOW_CHANGES_BYTES_MAX, WORKFLOW_BYTES_MAX},
    workflow::{StateTooBig, check_state_size},
};
use std::any::Any;

/// The durable fields of an actor before a handler. `#[actor(.., transactional)]` puts one around each handler.
#[derive(Debug)]
pub struct Transaction {
    /// It is `None` for a handler that takes `&self`.
    before: Option<Result<Vec<u8>>>,
}

/// Why a transaction is undone although its handler has succeeded.
#[derive(Debug, thiserror::Error)]
enum CannotCommit {
    #[error("{}, so the message was undone", .0.text())]
    Unserializable(Error),
    #[error("the {part} would have {size} bytes, but the limit is {limit}, so the message was undone")]
    TooLarge { part: &'static str, size: usize, limit: usize },
}

impl Transaction {
    /// Begins a transaction. `reads` is set if the handler takes `&self`.
    pub fn begin<A: Actor>(actor: &A, ctx: &Context<A>, reads: bool) -> Self {
        let head = ctx.cell().head();
        Self::open(head);
        Self { before: (!reads).then(|| write(head, actor)) }
    }

    /// Returns the handler's outcome, after undoing the handler if it has failed or its state cannot be saved.
    ///
    /// # Panics
    ///
    /// Panics if the earlier state cannot be restored. The actor then restarts from its saved state.
    pub fn end<A: Actor, R>(self, actor: &mut A, ctx: &Context<A>, outcome: Outcome<R>) -> Outcome<R> {
        let head = ctx.cell().head();
        let undo = self.before.zip(head.kind.state()).map(|(before, durable)| {
            move |actor: &mut A| {
                let before = before?;
                let has_changed = write(head, actor).ok().as_ref() != Some(&before);
                durable.read(actor, &before).map(|_| has_changed)
            }
        });
        Self::close(head, actor, outcome, undo)
    }

    /// Begins a transaction whose caller remembers the actor's fields.
    pub(crate) fn open(head: &Head) {
        head.saves.iter().for_each(|saves| saves.workflow.set(IN_TRANSACTION, true));
    }

    /// Ends a transaction. `undo` restores the fields, and returns whether they had changed. A handler that only reads has none.
    pub(crate) fn close<A: Actor, R>(
        head: &Head,
        actor: &mut A,
        outcome: Outcome<R>,
        undo: Option<impl FnOnce(&mut A) -> Result<bool>>,
    ) -> Outcome<R> {
        let saves = head.saves.as_ref();
        let outcome = match outcome {
            Outcome::Failed(_) => outcome,
            _ if undo.is_none() && saves.is_none_or(|saves| !saves.has_changed()) => outcome,
            _ => check_size(head, actor).map_or_else(|why| Outcome::Failed(why.to_string()), |()| outcome),
        };
        let undone = if let Outcome::Failed(error) = &outcome {
            let had_changes = undo.map_or(Ok(false), |undo| undo(actor));
            let had_changes =
                had_changes.unwrap_or_else(|why| panic!("cannot undo the handler after its error ({error}): {why}"));
            (discard_staged(head) || had_changes).then_some(error)
        } else {
            None
        };
        saves.iter().for_each(|saves| saves.workflow.set(IN_TRANSACTION, false));
        match (saves.and_then(|saves| saves.take_fate()), undone) {
            (Some(fate), Some(error)) => {
                fate.undo(format!("{}: the reply depends on changes that were undone: {error}", head.label()));
            }
            (fate, _) => fate.into_iter().for_each(Fate::keep),
        }
        outcome
    }
}

/// Discards the handler's changes to the workflow, and returns whether there were any.
fn discard_staged(head: &Head) -> bool {
    head.saves.as_ref().filter(|saves| saves.workflow.is_present()).is_some_and(|saves| {
        let mut state = saves.workflow.lock();
        state.is_rolled_back = true;
        !std::mem::take(&mut state.staged).is_empty()
    })
}

fn write(head: &Head, actor: &dyn Any) -> Result<Vec<u8>> {
    let carried = head.saves.as_ref().map(|saves| saves.carried()).unwrap_or_default();
    head.kind.state().map_or(Ok(Vec::new()), |durable| caught(|| durable.write(actor, &carried)))
}

fn check_size(head: &Head, actor: &dyn Any) -> Result<(), CannotCommit> {
    check_state_size(&write(head, actor).map_err(CannotCommit::Unserializable)?)
        .map_err(|StateTooBig { bytes, limit }| CannotCommit::TooLarge { part: "state", size: bytes, limit })?;
    let Some(saves) = head.saves.as_ref().filter(|saves| saves.workflow.is_present()) else { return Ok(()) };
    let check =
        |part, size, limit| if size > limit { Err(CannotCommit::TooLarge { part, size, limit }) } else { Ok(()) };
    let workflow = saves.workflow.lock();
    check("tasks and reminders", workflow.size_with_staged(), WORKFLOW_BYTES_MAX)?;
    let deliveries @ OVERFLOW_CHANGES_BYTES_MAX.. = workflow.size_of_staged_deliveries() else { return Ok(()) };
    check("deliveries of this handler", deliveries, OUTBOX_BYTES_MAX)?;
    check("stored deliveries of this handler", workflow.stored_size_of_staged_deliveries(), OVERFLOW_CHANGES_BYTES_MAX)
}
