//! Takes the requests that arrive in the built-in message.

use super::{
    Builtin, MANAGED, TICK_QUEUED, Workflow, deletion,
    message::{self, Unreported, answer},
    steps::Job,
};
use crate::{
    error::{Error, Result},
    runtime::{
        core::{Envelope, MessageOrigin, ReplyHandle, cell::AnyCell, envelope::Settle},
        supervision::Returned,
    },
};
use odeon_cluster::workflow::{
    CancellationCause, DeliveryId, Rejection, SentMessage, WorkflowReply, WorkflowRequest,
    outbox::{Pressure, returned_by_operator},
    receipts::{self, Admission},
};
use odeon_protocol::{
    Reason,
    limits::{OVERFLOW_BUFFER_BYTES, OVERFLOW_PAUSE_BYTES},
};
use parking_lot::Mutex;
use std::{mem, sync::Arc};

/// With this many releases waiting, their save is not delayed any longer.
const RELEASES_WAITING_MAX: usize = 512;
/// The maximum number of requests that wait for one deletion or one deferred reply.
pub(super) const ASKERS_MAX: usize = 64;

/// The contents of a built-in message.
pub(crate) struct Request {
    body: WorkflowRequest,
    asker: ReplyHandle,
    origin: MessageOrigin,
}

impl Request {
    pub(crate) fn unpack(mut envelope: Envelope) -> Option<Self> {
        let asker = envelope.handle().map(mem::take).unwrap_or_default();
        let origin = mem::take(&mut envelope.origin);
        let Builtin(body) = envelope.into_message().ok()?;
        Some(Self { body, asker, origin })
    }
}

/// A delivery as it arrives at its receiver.
struct DeliveryAttempt {
    sender: Arc<str>,
    id: DeliveryId,
    /// The sender's delivery that has to take effect first.
    previous: Option<DeliveryId>,
    message: SentMessage,
    /// How full the sender's outbox is, if that blocks the sender.
    senders_fill: Option<usize>,
}

impl Workflow<'_> {
    /// Answers a request, or returns the message for the handler. The caller then has to call [`Self::begin`].
    pub(crate) fn take(&mut self, Request { body, asker, origin }: Request) -> Option<(Envelope, Job)> {
        match body {
            WorkflowRequest::Wake => answer(asker, WorkflowReply::Done),
            WorkflowRequest::Start => {
                self.saves.confirm_existence();
                answer(asker, WorkflowReply::Done);
            }
            WorkflowRequest::Delete => self.take_deletion(asker),
            WorkflowRequest::ForceDelete => {
                self.discard_unfinished_work();
                self.take_deletion(asker);
            }
            WorkflowRequest::Deliver { sender, id, previous, message } => {
                let attempt = DeliveryAttempt { sender, id, previous, message, senders_fill: None };
                return self.take_delivery(attempt, asker, origin);
            }
            WorkflowRequest::DeliverBlocked { sender, id, previous, message, fill } => {
                let attempt = DeliveryAttempt { sender, id, previous, message, senders_fill: Some(fill) };
                return self.take_delivery(attempt, asker, origin);
            }
            WorkflowRequest::Recall { sender, id } => {
                let asker = self.admit_attempt(&sender, id, None, asker)?;
                self.saves.may_change();
                self.answer_delivery(sender, id, Some(returned_by_operator(false)), asker);
            }
            WorkflowRequest::Intervene(intervention) => self.take_intervention(&intervention, asker),
            WorkflowRequest::Release { sender, deliveries, is_urgent } => {
                if let Err(error) = self.check_overflow_room(OVERFLOW_PAUSE_BYTES) {
                    asker.fail(error);
                    return None;
                }
                receipts::release(&mut self.state.record, &sender, &deliveries, self.head.system.clock.now());
                let is_urgent = is_urgent || self.state.releases.len() >= RELEASES_WAITING_MAX;
                let version = self.note_housekeeping(is_urgent);
                self.state.releases.push((version, asker));
            }
            WorkflowRequest::Keyed { key, message } => return self.take_keyed(key, message, asker, origin),
        }
        None
    }

    /// Returns the asker of an attempt that is new. Any other one is answered.
    fn admit_attempt(
        &self,
        sender: &Arc<str>,
        id: DeliveryId,
        previous: Option<DeliveryId>,
        asker: ReplyHandle,
    ) -> Option<ReplyHandle> {
        match receipts::admit(&self.state.record, sender, id, previous) {
            Admission::New => return Some(asker),
            Admission::Repeat(rejection) => {
                self.answer_after_commit(asker, Ok(WorkflowReply::Delivered { has_receipt: true, rejection }));
            }
            Admission::OutOfOrder => asker.fail(out_of_order(&self.head.label())),
            Admission::Full => {
                asker.fail(Error::Full(format!("{} has too many deliveries that are not finished", self.head.label())));
            }
        }
        None
    }

    fn take_delivery(
        &mut self,
        attempt: DeliveryAttempt,
        asker: ReplyHandle,
        origin: MessageOrigin,
    ) -> Option<(Envelope, Job)> {
        let DeliveryAttempt { sender, id, previous, message, senders_fill } = attempt;
        let SentMessage { message, shape } = &message;
        let asker = self.admit_attempt(&sender, id, previous, asker)?;
        if senders_fill.is_some() && self.state.record.is_deleting && self.state.outbox.is_blocked(&self.state.record) {
            self.cancel_deletion(&CancellationCause::BlockedSender(sender.to_string()));
            self.note_housekeeping(true);
        }
        if let Err(error) = self
            .refuse_unless(self.state.outbox.has_room_for_delivery(message.type_id, senders_fill))
            .and_then(|()| self.check_task_room(message.type_id))
        {
            asker.fail(error);
            return None;
        }
        match message::decode_tell(self.head, message, shape) {
            Ok(mut envelope) => {
                self.state.outbox.note_handler(Some(message.type_id));
                envelope.origin = message::origin(sender.clone(), Arc::new(Unreported));
                Some((envelope, Job::Delivery { sender, id, asker, origin }))
            }
            Err(error) => {
                self.saves.may_change();
                self.answer_delivery(sender, id, Some(Rejection::new(error.reason(), &error.text(), false)), asker);
                None
            }
        }
    }

    /// Records the outcome of a delivery, and reports it to the sender after the commit.
    pub(super) fn answer_delivery(
        &mut self,
        sender: Arc<str>,
        id: DeliveryId,
        rejection: Option<Rejection>,
        asker: ReplyHandle,
    ) {
        receipts::note(&mut self.state.record, (sender, id), rejection.clone());
        self.answer_after_commit(asker, Ok(WorkflowReply::Delivered { has_receipt: true, rejection }));
    }

    /// Sends an outcome once the changes so far are committed, and makes sure that this happens at once.
    pub(super) fn answer_after_commit(&self, asker: ReplyHandle, outcome: Result<WorkflowReply>) {
        self.saves.make_save_due();
        self.saves.owe(Box::new(move |unsaved| match unsaved.map_or(outcome, Err) {
            Ok(reply) => answer(asker, reply),
            Err(error) => asker.fail(error),
        }));
    }

    /// Refuses a message if the actor is being deleted, if its outbox is full, or if it has too many tasks.
    pub(super) fn check_room(&self, message_type: u64) -> Result {
        self.check_outbox_room().and_then(|()| self.check_task_room(message_type))
    }

    pub(super) fn check_outbox_room(&self) -> Result {
        self.refuse_unless(self.state.outbox.pressure() < Pressure::Full)
    }

    fn refuse_unless(&self, has_room: bool) -> Result {
        self.check_not_deleting()?;
        if has_room {
            return self.saves.check_table_room().and_then(|()| self.check_overflow_room(OVERFLOW_BUFFER_BYTES));
        }
        let name = self.head.label();
        Err(Error::Full(format!(
            "the outbox of {name} is full, because its receivers have not yet taken its deliveries. See `odeon inspect {name}`"
        )))
    }

    pub(super) fn check_not_deleting(&self) -> Result {
        if !self.state.record.is_deleting {
            return Ok(());
        }
        let text = format!("{} is being deleted, and waits for its deliveries and tasks to finish", self.head.label());
        Err(Error::ActorStopped { text, may_have_run: false })
    }
}

fn out_of_order(receiver: &str) -> Error {
    Error::Full(format!("the delivery has reached {receiver} out of order"))
}

/// Answers a wake for an actor that is already doing its work, and returns whether it has. In the mailbox, the wake would wait for a slow
/// handler, and occupy one of the leader's limited wakes meanwhile.
#[cold]
pub(crate) fn answer_needless_wake(cell: &Arc<dyn AnyCell>, envelope: &mut Envelope) -> bool {
    let is_needless = matches!(envelope.get(), Some(Builtin(WorkflowRequest::Wake | WorkflowRequest::Start)))
        && cell.head().saves.as_ref().is_some_and(|saves| saves.workflow.has(MANAGED | TICK_QUEUED));
    if is_needless {
        answer(envelope.handle().map(mem::take).unwrap_or_default(), WorkflowReply::Done);
    }
    is_needless
}

/// Takes a request for an actor that is not durable. Returns the message for its handler, if there is one.
pub(crate) fn take_without_state(
    cell: &Arc<dyn AnyCell>,
    Request { body, asker, origin }: Request,
) -> Option<Envelope> {
    let head = cell.head();
    match body {
        WorkflowRequest::Wake | WorkflowRequest::Start | WorkflowRequest::Release { .. } => {
            answer(asker, WorkflowReply::Done)
        }
        WorkflowRequest::Delete | WorkflowRequest::ForceDelete => {
            deletion::free_name_at_end(cell);
            answer(asker, WorkflowReply::Done);
        }
        // Without receipts, the order cannot be checked. The sender then repeats the delivery alone.
        WorkflowRequest::Deliver { previous: Some(_), .. }
        | WorkflowRequest::DeliverBlocked { previous: Some(_), .. } => asker.fail(out_of_order(&head.label())),
        WorkflowRequest::Deliver { sender, message: SentMessage { message, shape }, .. }
        | WorkflowRequest::DeliverBlocked { sender, message: SentMessage { message, shape }, .. } => {
            let report = Arc::new(DeliveryReport(Mutex::new(Some((asker, origin)))));
            match message::decode_tell(head, &message, &shape) {
                Ok(mut envelope) => {
                    envelope.origin = message::origin(sender, report);
                    return Some(envelope);
                }
                Err(error) => report.send(Ok(Some(Rejection::new(error.reason(), &error.text(), false)))),
            }
        }
        WorkflowRequest::Recall { .. } | WorkflowRequest::Intervene(_) => {
            asker.fail(Error::Unsupported(format!("{} is not a durable actor with a global name", head.label())));
        }
        WorkflowRequest::Keyed { .. } => asker.fail(Error::Unsupported(format!(
            "{} is not a durable actor with a global name, so it cannot store an idempotency key",
            head.label()
        ))),
    }
    None
}

/// Reports the outcome of a delivery's handler in an actor that is not durable.
struct DeliveryReport(Mutex<Option<(ReplyHandle, MessageOrigin)>>);

impl DeliveryReport {
    fn send(&self, outcome: Result<Option<Rejection>>) {
        let Some((asker, _origin)) = self.0.lock().take() else { return };
        match outcome {
            Ok(rejection) => answer(asker, WorkflowReply::Delivered { has_receipt: false, rejection }),
            Err(error) => asker.fail(error),
        }
    }
}

impl Settle for DeliveryReport {
    fn settled(&self, _: u32) {
        self.send(Ok(None));
    }

    fn give_back(&self, _: u32, returned: Returned) {
        // If the actor was killed during the handler, the delivery is repeated.
        let has_failed = returned.reason == Reason::Failed;
        self.send(if has_failed {
            Ok(Some(Rejection::new(Reason::Failed, &returned.text, true)))
        } else {
            Err(returned.error())
        });
    }
}
