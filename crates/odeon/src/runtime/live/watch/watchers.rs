//! The target's side of a watch. Requests bypass the mailbox, so they neither wait for a busy actor nor reactivate an idle one.

use super::notice::Notice;
use crate::{
    data::{
        message::Message,
        schema::{Fingerprint, Schema},
    },
    error::Error,
    runtime::{
        core::{
            AnyCell, Envelope, HandlerEntry, ReplyHandle,
            cell::{CellState, Head},
            envelope::{AskPath, TellPath},
        },
        live::runtime_actor::INBOX_TYPE,
    },
};
use odeon_protocol::{Direct, ExitCause, erase::boxed, limits::WATCHERS_MAX};
use serde::{Deserialize, Serialize};
use std::{
    mem,
    sync::{Arc, LazyLock},
    time::Duration,
};

/// Remote watchers are notified once the messages that the actor has sent are handled, but after this long at the latest.
const LAST_MESSAGES_WAIT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Decodes watch requests from other processes, for any actor type.
pub(crate) static WATCH_ENTRY: LazyLock<HandlerEntry> = LazyLock::new(HandlerEntry::unaddressed::<WatchRequest>);

/// The ask that every actor accepts. Its fingerprint never changes, because its enums only gain variants at the end.
#[derive(Serialize, Deserialize)]
pub(crate) struct WatchRequest {
    pub(super) question: Question,
    /// Whether it was sent to the actor's own address, and not to a name or a troupe.
    pub(super) is_direct: bool,
    /// Present if the request has not left the watcher's process.
    #[serde(skip)]
    pub(super) local: Option<Arc<Notice>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Question {
    /// Reply at once with the actor's address.
    Locate,
    /// Reply when the actor has exited.
    AwaitExit,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum WatchReply {
    Located(Direct),
    /// The request has reached a member of this troupe.
    Troupe(Direct),
    /// The watcher is in the same process, and is notified directly.
    Local,
    Exited(ExitCause),
}

impl Schema for WatchRequest {
    const FINGERPRINT: u64 = Fingerprint::leaf("odeon watch request");
}

impl Schema for WatchReply {
    const FINGERPRINT: u64 = Fingerprint::leaf("odeon watch reply");
}

impl Message for WatchRequest {
    type Reply = WatchReply;
    const NAME: &'static str = "odeon.Watch";
}

/// The pending watches of one actor.
#[derive(Default)]
pub(crate) struct Watchers(Vec<Waiting>);

enum Waiting {
    Local(Arc<Notice>),
    Remote(ReplyHandle),
}

impl Waiting {
    fn is_pending(&self) -> bool {
        match self {
            Self::Local(notice) => notice.is_pending(),
            Self::Remote(handle) => handle.slot().is_some_and(|slot| slot.is_open()),
        }
    }

    fn notify(self, cause: &ExitCause) {
        match self {
            Self::Local(notice) => notice.terminate(cause.clone()),
            Self::Remote(handle) => reply(handle, WatchReply::Exited(cause.clone())),
        }
    }
}

impl Watchers {
    /// Removes the watches that were cancelled or have expired. The list is scanned only when it is full or about to grow.
    fn take_ended(&mut self) -> Vec<Waiting> {
        if self.0.len() < self.0.capacity().min(WATCHERS_MAX) {
            return Vec::new();
        }
        let ended = self.0.extract_if(.., |waiting| !waiting.is_pending()).collect();
        self.0.reserve(self.0.len());
        ended
    }
}

/// Replies without waiting for a save, because the reply reveals nothing about the actor's state.
fn reply(mut handle: ReplyHandle, reply: WatchReply) {
    if let Some(slot) = handle.take() {
        slot.answer(&mut Some(reply));
    }
}

/// Handles a [`WatchRequest`]. Returns it if it belongs to the next instance of the actor's name.
pub(crate) fn accept(cell: &Arc<dyn AnyCell>, mut envelope: Envelope) -> Result<(), Envelope> {
    let head = cell.head();
    let handle = envelope.handle().map(mem::take);
    let origin = mem::take(&mut envelope.origin);
    let Ok(request) = envelope.into_message::<WatchRequest>() else { return Ok(()) };
    if !request.is_direct && head.inbox.lock().is_closed() {
        return Err(match handle {
            Some(handle) => AskPath::to_any().envelope(request, handle, origin),
            None => TellPath::to_any().envelope(request, origin),
        });
    }
    drop(origin);
    let WatchRequest { question, is_direct, local } = request;
    let handle = handle.unwrap_or_default();
    match (head.with_extra(|extra| extra.troupe).filter(|_| !is_direct), question, local) {
        (Some(troupe), ..) => reply(handle, WatchReply::Troupe(troupe)),
        (None, Question::Locate, _) => reply(handle, WatchReply::Located(head.place())),
        (None, Question::AwaitExit, None) => add(head, Waiting::Remote(handle)),
        (None, Question::AwaitExit, Some(notice)) => {
            notice.set_local();
            add(head, Waiting::Local(notice));
            reply(handle, WatchReply::Local);
        }
    }
    Ok(())
}

fn add(head: &Head, waiting: Waiting) {
    // The state is read under the lock of the list, because `notify` takes the list after the state has changed.
    let (ended, refused) = head.with_extra(|extra| {
        if head.inbox.lock().state == CellState::Dead {
            return (Vec::new(), Some((waiting, ExitCause::NotRunning)));
        }
        let watchers = &mut extra.live.get_or_insert_default().watchers;
        let ended = watchers.take_ended();
        if watchers.0.len() >= WATCHERS_MAX {
            let why = format!("it has reached its limit of {WATCHERS_MAX} watchers");
            return (ended, Some((waiting, ExitCause::WatchFailed(why))));
        }
        watchers.0.push(waiting);
        (ended, None)
    });
    for waiting in ended {
        if let Waiting::Remote(handle) = waiting {
            handle.fail(Error::Deadline { text: "the watch was not renewed".to_owned(), may_have_run: true });
        }
    }
    if let Some((waiting, cause)) = refused {
        waiting.notify(&cause);
    }
}

/// Notifies the watchers of an actor that has exited.
#[cold]
pub(crate) fn notify(head: &Head, Watchers(mut watchers): Watchers, cause: &ExitCause) {
    let cause = match cause {
        ExitCause::Stopped if head.is_moving_away() => ExitCause::Moved,
        ExitCause::Killed if head.kind.name == INBOX_TYPE => ExitCause::Stopped,
        cause => cause.clone(),
    };
    watchers.extract_if(.., |waiting| matches!(waiting, Waiting::Local(_))).for_each(|local| local.notify(&cause));
    let system = head.system.clone();
    let serial = head.serial;
    if watchers.is_empty() || system.is_stopping() || !system.backend().has_outstanding(serial) {
        return watchers.into_iter().for_each(|remote| remote.notify(&cause));
    }
    // Replies have priority over messages, so this one would overtake the actor's last messages.
    head.system.tokio.spawn(boxed(async move {
        for _ in 0..LAST_MESSAGES_WAIT.as_millis() / POLL_INTERVAL.as_millis() {
            if !system.backend().has_outstanding(serial) {
                break;
            }
            system.timers.sleep(POLL_INTERVAL).await;
        }
        watchers.into_iter().for_each(|remote| remote.notify(&cause));
    }));
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::Address;
    use tokio::sync::oneshot;

    #[test]
    fn a_full_list_has_room_again_after_its_watches_have_ended() {
        let notice = Notice::for_program(Address::Direct(Direct::NONE), oneshot::channel().0);
        let mut watchers = Watchers((0..WATCHERS_MAX).map(|_| Waiting::Local(notice.clone())).collect());
        assert!(watchers.take_ended().is_empty());
        notice.terminate(ExitCause::Stopped);
        assert_eq!(watchers.take_ended().len(), WATCHERS_MAX);
    }
}
