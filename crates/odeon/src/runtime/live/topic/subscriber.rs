//! Passes a publication to one subscriber without ever waiting, and counts what the subscriber misses.

use super::{Missed, Publication};
use crate::{
    clock,
    data::message::Message,
    error::Result,
    runtime::core::{
        AnyCell, Envelope, HandlerEntry, MailboxEntry, MessageOrigin,
        cell::{self, NotTaken},
        envelope::{MessageTable, TellPath},
        timers::Later,
        types::unsupported,
    },
};
use odeon_transport::topics::LossyBuffer;
use parking_lot::Mutex;
use std::{
    mem,
    sync::{Arc, Weak},
    time::Duration,
};

/// How often a loss is reported again while the mailbox is full. Otherwise an actor would learn of it only with the next publication.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);

pub(super) enum Subscriber {
    Actor(Arc<ActorSubscriber>),
    Program { type_id: u64, buffer: Arc<LossyBuffer<Arc<Publication>>> },
}

impl Subscriber {
    /// Delivers a publication, before which `lost` others were lost. A message of another type is skipped.
    pub(super) fn deliver(&self, lost: u64, publication: &Arc<Publication>) {
        match self {
            Self::Actor(actor) => actor.deliver(lost, publication),
            Self::Program { type_id, buffer } => {
                buffer.miss(lost);
                if *type_id == publication.type_id {
                    buffer.push(publication.clone(), publication.body.len());
                }
            }
        }
    }

    pub(super) fn close(&self) {
        if let Self::Program { buffer, .. } = self {
            buffer.close();
        }
    }
}

pub(super) struct ActorSubscriber {
    cell: Arc<dyn AnyCell>,
    handler: &'static HandlerEntry,
    topic: Arc<str>,
    losses: Mutex<Losses>,
}

#[derive(Default)]
struct Losses {
    unreported: u64,
    has_timer: bool,
}

impl ActorSubscriber {
    pub(super) fn new(cell: &Arc<dyn AnyCell>, topic: &Arc<str>, message: &MessageTable) -> Result<Arc<Self>> {
        let handler = cell.head().kind.find(message.type_id).ok_or_else(|| unsupported(cell.head(), message.name))?;
        Ok(Arc::new(Self { cell: cell.clone(), handler, topic: topic.clone(), losses: Mutex::default() }))
    }

    fn deliver(self: &Arc<Self>, lost: u64, publication: &Publication) {
        let mut losses = self.losses.lock();
        losses.unreported += lost;
        self.report(&mut losses);
        if publication.type_id == self.handler.tell.type_id && (losses.unreported > 0 || !self.queue(publication)) {
            losses.unreported += 1;
        }
        self.report_later(&mut losses);
    }

    fn queue(&self, publication: &Publication) -> bool {
        let read = self.handler.read(&publication.written, &publication.body, MessageOrigin::NOBODY, None);
        let topics = &self.cell.head().system.topics;
        read.map_err(|unread| topics.note_unreadable(&self.topic, &unread.error))
            .is_ok_and(|message| self.push(message))
    }

    /// Returns `false` if the mailbox is full.
    fn push(&self, envelope: Envelope) -> bool {
        !matches!(cell::push(&self.cell, MailboxEntry::Message(envelope), false), Err(NotTaken::Full(_)))
    }

    fn report(&self, losses: &mut Losses) {
        let head = self.cell.head();
        let count = losses.unreported;
        if count == 0 || head.load().0 >= head.kind.options.mailbox {
            return;
        }
        if head.kind.find(Missed::TYPE_ID).is_none() {
            if head.system.topics.may_warn() {
                let actor = head.label();
                let topic = &*self.topic;
                tracing::warn!(
                    actor,
                    topic,
                    count,
                    "a subscriber has missed messages; handle `odeon::Missed` to react to that"
                );
            }
        } else if !self
            .push(TellPath::to_any().envelope(Missed { topic: self.topic.to_string(), count }, MessageOrigin::NOBODY))
        {
            return;
        }
        losses.unreported = 0;
    }

    fn report_later(self: &Arc<Self>, losses: &mut Losses) {
        if losses.unreported == 0 || mem::replace(&mut losses.has_timer, true) {
            return;
        }
        let subscriber = Arc::downgrade(self);
        let due = clock::fine() + clock::nanos(REPORT_INTERVAL);
        self.cell.head().system.timers.arm(due, Later::new(move || Self::on_timer(&subscriber)));
    }

    fn on_timer(subscriber: &Weak<Self>) {
        let Some(subscriber) = subscriber.upgrade() else { return };
        let mut losses = subscriber.losses.lock();
        losses.has_timer = false;
        subscriber.report(&mut losses);
        subscriber.report_later(&mut losses);
    }
}
