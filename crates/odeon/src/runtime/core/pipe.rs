//! Passes the output of a future to the instance that has started it.

use super::{
    AnyCell, Envelope, MailboxEntry, MessageOrigin,
    cell::{self, NotTaken},
};
use crate::error::Error;
use std::sync::Arc;

/// Counts a piped future as running until it is dropped, so that a move waits for its output.
pub(crate) struct Pipe(Arc<dyn AnyCell>);

impl Pipe {
    pub(crate) fn open(cell: Arc<dyn AnyCell>) -> Self {
        cell.head().with_extra(|extra| extra.pipes += 1);
        cell.head().system.recent_cells.note(&cell);
        Self(cell)
    }

    /// Queues the output, even in a full mailbox. The envelope must have been made for the actor's type.
    pub(crate) fn send(&self, mut output: Envelope) {
        let head = self.0.head();
        output.origin = MessageOrigin::of(Some(head.serial), false);
        if let Err(NotTaken::Closed(MailboxEntry::Piped(output))) =
            cell::push(&self.0, MailboxEntry::Piped(Box::new(output)), true)
        {
            head.system.give_back(
                head.address(),
                *output,
                &Error::ActorStopped { text: head.label(), may_have_run: false },
            );
        }
    }
}

impl Drop for Pipe {
    fn drop(&mut self) {
        self.0.head().with_extra(|extra| extra.pipes -= 1);
    }
}
