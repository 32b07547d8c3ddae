//! The things that an actor can send, and how each of them leaves or is dropped.

use crate::{
    clock,
    error::Error,
    runtime::{
        core::{
            cell::{self, AnyCell, Head},
            envelope::Envelope,
            timers::Alarm,
        },
        live::topic::OutgoingPublication,
        reference::{RawRef, SendRefusal, WaitKey},
    },
};
use std::{mem, sync::Arc, time::Duration};

/// The delay before a publication is repeated that has found the connection to the agent full.
const PUBLISH_RETRY: Duration = Duration::from_millis(10);

pub(super) enum Item {
    /// A tell, or a forwarded message. The latter does not wait for room.
    Message {
        to: RawRef,
        envelope: Envelope,
        is_forwarded: bool,
    },
    Publication(OutgoingPublication),
    End {
        to: RawRef,
        kill: bool,
    },
    /// The actor stops itself.
    Stop(Arc<dyn AnyCell>),
}

impl Item {
    /// Returns the item if it has to wait. The waker, if there is one, is woken when another attempt may succeed.
    pub(super) fn send(self, head: &Head, is_leaving: bool, waiting: Option<WaitKey<'_>>) -> Result<(), Self> {
        match self {
            Self::Message { to, envelope, is_forwarded } => {
                match to.push(envelope, is_forwarded || is_leaving, waiting) {
                    Ok(()) => {}
                    Err(SendRefusal::Full(envelope, _)) if is_forwarded && head.system.gate.is_open() => {
                        head.system.give_back(to.address(), envelope, &Error::Full(to.to_string()));
                    }
                    Err(SendRefusal::Full(envelope, _) | SendRefusal::Refused(Error::Fenced { .. }, envelope)) => {
                        return Err(Self::Message { to, envelope, is_forwarded });
                    }
                    Err(SendRefusal::Refused(error, envelope)) => head.system.give_back(to.address(), envelope, &error),
                }
            }
            Self::Publication(publication) => match publication.send() {
                Err(Error::Full(_) | Error::Fenced { .. }) => {
                    if let Some((_, waker)) = waiting {
                        head.system.timers.arm(clock::fine() + clock::nanos(PUBLISH_RETRY), Alarm::new(waker.clone()));
                    }
                    return Err(Self::Publication(publication));
                }
                Err(error) => tracing::debug!(actor = %head.label(), %error, "failed to publish a message"),
                Ok(()) => {}
            },
            Self::End { to, kill } => to.end(kill),
            Self::Stop(cell) => cell::end(&cell, false),
        }
        Ok(())
    }

    /// Drops an item whose change is not committed. A forwarded ask fails with `error`.
    pub(super) fn discard(self, error: &Error) {
        if let Self::Message { mut envelope, .. } = self {
            envelope.handle().map(mem::take).unwrap_or_default().fail(error.clone());
        }
    }

    /// Reports an item as a dead letter, because its change is committed but its sender has ended.
    pub(super) fn abandon(self, head: &Head) {
        match self {
            Self::Message { to, envelope, .. } => {
                let text = format!("{} ended while its message to {to} was waiting for room", head.label());
                head.system.give_back(to.address(), envelope, &Error::Full(text));
            }
            Self::End { to, kill } => to.end(kill),
            Self::Publication(_) | Self::Stop(_) => {}
        }
    }
}
