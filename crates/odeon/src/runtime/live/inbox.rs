//! Inboxes, through which code outside of actors receives messages.

use super::runtime_actor::{self, INBOX_TYPE, NoCalls, Prebuilt};
use crate::{
    data::message::Message,
    error::Result,
    runtime::{
        actor::{Actor, Handler, HandlerTable, Outcome},
        context::Context,
        core::saves::sends,
        reference::{RawRef, Recipient},
        system::{System, SystemInner},
    },
};
use futures_core::Stream;
use odeon_protocol::limits::INBOX_MESSAGES;
use std::{
    fmt,
    future::poll_fn,
    pin::Pin,
    task::{self, Poll},
};
use tokio::sync::mpsc;

impl System {
    /// Creates an inbox in this process. Actors on any host can send to the recipient, and the inbox yields their messages.
    ///
    /// Senders wait while the inbox is full. Dropping the inbox returns the queued messages to their senders, except for up to 64 that it
    /// had already accepted, and notifies its [watchers](Context::watch).
    ///
    /// An inbox holds 64 messages, and its mailbox 1,024 more. An actor that serves many inboxes should use `try_tell` or a topic, so that one
    /// slow reader does not stall it. An inbox receives one message type, which has no reply. Use an enum for several kinds of message.
    ///
    /// Messages that arrive after the drop are returned too. If this process crashes, the messages in the mailbox are reported as lost within a
    /// second, and waiting senders continue.
    ///
    /// # Errors
    ///
    /// Returns `Error::ActorStopped` if the system is stopping.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message] pub struct Said { text: String }
    /// # #[message] pub struct Join { member: Recipient<Said> }
    /// # #[derive(Default)] pub struct Room;
    /// # #[actor("chat.room")] impl Room { fn join(&mut self, _: Join) {} }
    /// # async fn example(system: System) -> odeon::Result {
    /// let (recipient, mut inbox) = system.inbox::<Said>()?;
    /// system.named::<Room>("lobby").tell(Join { member: recipient }).await?;
    /// while let Some(said) = inbox.next().await {
    ///     println!("{}", said.text);
    /// }
    /// # Ok(()) }
    /// ```
    pub fn inbox<M: Message<Reply = ()>>(&self) -> Result<(Recipient<M>, Inbox<M>)> {
        let (sender, receiver) = mpsc::channel(INBOX_MESSAGES);
        let actor = runtime_actor::start(&self.inner, InboxActor { sender })?;
        Ok((Recipient::from_raw(actor.clone()), Inbox { receiver, actor }))
    }
}

/// The messages that were sent to the recipient of [`System::inbox`], in order for each sender.
///
/// It also implements `Stream`. After a client has lost the connection to its agent, it gets new addresses and has to create a new inbox.
pub struct Inbox<M> {
    receiver: mpsc::Receiver<M>,
    actor: RawRef,
}

impl<M> Inbox<M> {
    /// Waits for the next message. Returns `None` once the system has stopped or has lost the connection to its agent, because the
    /// recipient is then no longer valid. An inbox that is created without a connection ends when the client reconnects.
    ///
    /// This method is cancel safe.
    pub async fn next(&mut self) -> Option<M> {
        poll_fn(|cx| poll_inbox(&mut self.receiver, cx)).await
    }

    /// Returns the next message if one is available, without waiting.
    pub fn try_next(&mut self) -> Option<M> {
        self.receiver.try_recv().ok()
    }
}

impl<M> Stream for Inbox<M> {
    type Item = M;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<Option<M>> {
        poll_inbox(&mut self.receiver, cx)
    }
}

pub(crate) fn poll_inbox<M>(receiver: &mut mpsc::Receiver<M>, cx: &mut task::Context<'_>) -> Poll<Option<M>> {
    let polled = receiver.poll_recv(cx);
    if polled.is_pending() {
        sends::release_for_wait();
    }
    polled
}

impl<M> Drop for Inbox<M> {
    fn drop(&mut self) {
        self.actor.end(true);
    }
}

impl<M> fmt::Debug for Inbox<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Inbox({})", self.actor)
    }
}

impl SystemInner {
    /// Ends all inboxes, because other processes have been told that their addresses are gone.
    pub(crate) fn close_inboxes(&self) {
        let inboxes = self.registry.all().into_iter().filter(|cell| cell.head().kind.name == INBOX_TYPE);
        inboxes.for_each(|cell| crate::runtime::core::cell::end(&cell, true));
    }
}

struct InboxActor<M> {
    sender: mpsc::Sender<M>,
}

impl<M: Message<Reply = ()>> Actor for InboxActor<M> {
    type Args = Prebuilt<Self>;
    type Calls = NoCalls;
    const TYPE: &'static str = INBOX_TYPE;

    async fn start(prebuilt: Prebuilt<Self>, _: &mut Context<Self>) -> Result<Self> {
        prebuilt.into_actor()
    }

    fn handlers(table: &mut HandlerTable<Self>) {
        table.add::<M>();
    }
}

impl<M: Message<Reply = ()>> Handler<M> for InboxActor<M> {
    async fn handle(&mut self, message: M, ctx: &mut Context<Self>) -> Outcome<()> {
        pass_on(&self.sender, message, (), &ctx.cell().head().system).await
    }
}

/// Waits for room in an inbox. An inbox that is not read does not delay the shutdown.
pub(crate) async fn pass_on<M, R>(inbox: &mpsc::Sender<M>, message: M, reply: R, system: &SystemInner) -> Outcome<R> {
    tokio::select! {
        biased;
        Ok(()) = inbox.send(message) => Outcome::Reply(reply),
        () = system.until_stopping() => Outcome::Failed("the inbox is closed".to_owned()),
    }
}
