//! Undoes a handler of a `transactional` actor that returns an error.

use super::{Change, IN_TRANSACTION};
use crate::{
    actor::{Actor, Outcome},
    context::Context,
    core::{cell::Head, wire::caught},
    error::Result,
};
use odeon_protocol::limits::STATE_BYTES_MAX;

/// The durable fields of an actor before a handler. `#[actor(.., transactional)]` puts one around each handler.
#[derive(Debug)]
pub struct Transaction {
    /// It is `None` for a handler that takes `&self`.
    before: Option<Result<Vec<u8>>>,
}

impl Transaction {
    /// Begins a transaction. `reads` is set if the handler takes `&self`.
    pub fn begin<A: Actor>(actor: &A, ctx: &Context<A>, reads: bool) -> Self {
        let head = ctx.cell().head();
        head.saves.iter().for_each(|saves| saves.workflow.set(IN_TRANSACTION, true));
        Self { before: (!reads).then(|| write(head, actor)) }
    }

    /// Returns the handler's outcome, after undoing the handler if it has failed or its state cannot be saved.
    ///
    /// # Panics
    ///
    /// Panics if the earlier state cannot be restored. The actor then restarts from its saved state.
    pub fn end<A: Actor, R>(self, actor: &mut A, ctx: &Context<A>, outcome: Outcome<R>) -> Outcome<R> {
        let head = ctx.cell().head();
        head.saves.iter().for_each(|saves| saves.workflow.set(IN_TRANSACTION, false));
        let error = match outcome {
            Outcome::Failed(error) => error,
            _ if self.before.is_none() && head.saves.as_ref().is_none_or(|saves| !saves.has_changed()) => {
                return outcome;
            }
            _ => match check_size(head, actor) {
                Ok(()) => return outcome,
                Err(error) => error,
            },
        };
        if let Some((before, durable)) = self.before.zip(head.kind.durable_of::<A>())
            && let Err(why) = before.and_then(|before| durable.read(actor, &before))
        {
            panic!("cannot undo the handler after its error ({error}): {why}");
        }
        if let Some(saves) = head.saves.as_ref().filter(|saves| saves.workflow.is_present()) {
            let mut state = saves.workflow.lock();
            state.staged.clear();
            state.is_rolled_back = true;
        }
        Outcome::Failed(error)
    }
}

fn write<A: Actor>(head: &Head, actor: &A) -> Result<Vec<u8>> {
    let carried = head.saves.as_ref().map(|saves| saves.carried()).unwrap_or_default();
    head.kind.durable_of::<A>().map_or(Ok(Vec::new()), |durable| caught(|| durable.write(actor, &carried)))
}

fn check_size<A: Actor>(head: &Head, actor: &A) -> std::result::Result<(), String> {
    let mut size = write(head, actor).map_err(|error| format!("{}, so the message was undone", error.text()))?.len();
    if let Some(saves) = head.saves.as_ref().filter(|saves| saves.workflow.is_present()) {
        let state = saves.workflow.lock();
        size += state.size + state.staged.iter().map(Change::size).sum::<usize>();
    }
    if size <= STATE_BYTES_MAX {
        return Ok(());
    }
    Err(format!("the state would have {size} bytes, but the limit is {STATE_BYTES_MAX}, so the message was undone"))
}
