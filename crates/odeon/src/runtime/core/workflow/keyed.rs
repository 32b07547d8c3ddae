//! Runs an ask with an idempotency key, and stores its reply with the state.

mod value_hash;

use super::{Workflow, message, requests::ASKERS_MAX, steps::Job, stored_keys::spellings};
use crate::{
    data::shape::WrittenAs,
    error::{Error, Result},
    runtime::core::{
        Envelope, HandlerEntry, MessageOrigin, ReplyHandle,
        cell::{self, AnyCell, Head},
        current,
        handler_names::find_external,
        reply::{AnySlot, AskFacts, BoxedReply, ReplyRoute},
        saves::{ActorSaves, Fate, Fates, SAVE_DUE},
    },
};
use odeon_cluster::workflow::{
    KeyedMessage, StoredReply, StoredValue, WorkflowReply, check_idempotency_key,
    replies::{self, KeyAdmission, MessageHash},
};
use odeon_protocol::{Direct, frame::Codec, hash::fnv1a_from, limits::IDEMPOTENCY_KEYS_MAX, state::StateBytes};
use parking_lot::Mutex;
use std::{
    any::{Any, TypeId},
    mem, ptr,
    sync::{Arc, Weak},
};

/// A keyed ask whose handler has begun and whose reply is not stored yet.
pub(crate) struct PendingKey {
    key: Arc<str>,
    slot: Arc<RecordingSlot>,
    /// The first asker, and those that have repeated the ask since.
    askers: Vec<Asker>,
}

impl PendingKey {
    pub(super) fn into_askers(self) -> Vec<ReplyHandle> {
        self.askers.into_iter().map(|asker| asker.handle).collect()
    }
}

/// Waits for the reply to a keyed ask, in the format of its own message.
struct Asker {
    handle: ReplyHandle,
    codec: Codec,
}

/// A reply and its schema, or the text of an error.
type Recorded = Result<(StoredValue, StateBytes), String>;

/// Serializes the outcome of an ask, and keeps it for the actor's runner.
struct RecordingSlot {
    facts: AskFacts,
    entry: &'static HandlerEntry,
    codec: Codec,
    cell: Weak<dyn AnyCell>,
    /// The address of the actor's saves. It is only compared.
    owner: usize,
    outcome: Mutex<Option<Recorded>>,
    fates: Mutex<Fates>,
}

impl Workflow<'_> {
    pub(super) fn take_keyed(
        &mut self,
        key: Arc<str>,
        message: KeyedMessage,
        asker: ReplyHandle,
        origin: MessageOrigin,
    ) -> Option<(Envelope, Job)> {
        let codec = match message {
            KeyedMessage::Json { .. } => Codec::Json,
            KeyedMessage::Typed(_) => Codec::Postcard,
        };
        let mut askers = vec![Asker { handle: asker, codec }];
        let earlier = self.earlier_use(&spellings(&key, &message));
        match earlier.and_then(|earlier| self.admit_keyed(&key, earlier.as_ref(), &message, &mut askers)) {
            Ok(Some((mut envelope, slot, message_hash))) => {
                envelope.origin = origin;
                Some((envelope, Job::Keyed { pending: Some(PendingKey { key, slot, askers }), message_hash }))
            }
            Ok(None) => None,
            Err(error) => {
                askers.into_iter().for_each(|asker| asker.handle.fail(error.clone()));
                None
            }
        }
    }

    /// Returns the message for the handler with its slot and its hash, or `None` if the ask is a repeat and its asker was taken.
    fn admit_keyed(
        &mut self,
        key: &str,
        earlier: Option<&StoredReply>,
        message: &KeyedMessage,
        askers: &mut Vec<Asker>,
    ) -> Result<Option<(Envelope, Arc<RecordingSlot>, u64)>> {
        let key = earlier.map_or(key, |earlier| &earlier.key);
        check_idempotency_key(key).map_err(Error::Unsupported)?;
        let head = self.head;
        let (entry, written, bytes) = match message {
            KeyedMessage::Typed(sent) => {
                let entry = message::handler_of(head, &sent.message)?;
                let value = &sent.message.value;
                let shape = (value.fingerprint != entry.ask.fingerprint)
                    .then(|| crate::data::shape::Shape::read(&sent.shape.0));
                (entry, WrittenAs::sent(value.fingerprint, shape.flatten()), &value.bytes.0[..])
            }
            KeyedMessage::Json { name, text, unknown_fields } => {
                let entry = find_external(head, name)?;
                (
                    entry,
                    WrittenAs { unknown_fields: *unknown_fields, ..WrittenAs::own(Codec::Json) },
                    text.trim().as_bytes(),
                )
            }
        };
        let of_bytes = fnv1a_from(entry.ask.type_id ^ u64::from(written.codec == Codec::Json), bytes);
        let hash = match earlier.and_then(|earlier| replies::hash_of_repeat(earlier, of_bytes)) {
            Some(stored) => stored,
            None => MessageHash::new(of_bytes, hash_of_value(head, entry, &written, bytes)?),
        };
        match replies::admit(&self.state.record, earlier, hash) {
            KeyAdmission::New if entry.ask.reads => self.check_not_deleting()?,
            KeyAdmission::New => self.check_room(entry.ask.type_id)?,
            KeyAdmission::Repeat(outcome) => return self.repeat(key, entry, outcome, askers).map(|()| None),
            KeyAdmission::Conflict => {
                let text = format!(
                    "{}: the idempotency key {key:?} was already used for another message. Repeat the first message to get \
                     its reply, or use a new key for this one",
                    head.label()
                );
                return Err(Error::Unsupported(text));
            }
            KeyAdmission::TooMany => {
                return Err(Error::Full(format!(
                    "{} has reached its limit of {IDEMPOTENCY_KEYS_MAX} idempotency keys. Retry after some have expired, or give its \
                     type a shorter `keep_keys`",
                    head.label()
                )));
            }
            KeyAdmission::RecordFull => {
                return Err(Error::Full(format!(
                    "{} has too many idempotency keys whose replies are deferred, or whose asks have all failed. Retry later",
                    head.label()
                )));
            }
        }
        let outer = askers.first().and_then(|asker| asker.handle.slot()).map(|slot| slot.facts());
        let facts = AskFacts {
            asker: outer.map_or(Direct::NONE, |outer| outer.asker),
            deadline: outer.map_or(u64::MAX, |outer| outer.deadline),
            chain: outer.and_then(|outer| outer.chain.clone()),
            message: entry.ask.name,
        };
        let cell = Arc::downgrade(self.cell);
        let owner = ptr::from_ref(self.saves).addr();
        let (outcome, fates) = Default::default();
        let slot = Arc::new(RecordingSlot { facts, entry, codec: written.codec, cell, owner, outcome, fates });
        let envelope = message::decode(head, entry, &written, bytes, Some(ReplyHandle::new(slot.clone())))?;
        Ok(Some((envelope, slot, hash.0)))
    }

    fn repeat(
        &mut self,
        key: &str,
        entry: &HandlerEntry,
        outcome: Option<Result<StoredValue, String>>,
        askers: &mut Vec<Asker>,
    ) -> Result {
        let label = self.head.label();
        if let Some(pending) = self.state.pending_keys.iter_mut().find(|pending| *pending.key == *key) {
            pending.askers.retain(|asker| asker.handle.slot().is_some_and(|slot| slot.is_open()));
            if pending.askers.len() >= ASKERS_MAX {
                return Err(Error::Full(format!("too many asks with this idempotency key are waiting for {label}")));
            }
            pending.askers.append(askers);
            return Ok(());
        }
        let lost = || Err(lost_reply(self.head));
        let shape_of =
            |value: &StoredValue| self.state.record.shapes.get(&value.fingerprint).cloned().unwrap_or_default();
        let recorded =
            outcome.unwrap_or_else(lost).map(|value| (shape_of(&value), value)).map(|(shape, value)| (value, shape));
        self.answer_keyed(entry, mem::take(askers), &recorded);
        Ok(())
    }

    pub(super) fn begin_keyed(&mut self, pending: PendingKey, message_hash: u64) {
        replies::begin(&mut self.state.record, pending.key.clone(), message_hash, self.head.system.clock.now());
        self.state.pending_keys.push(pending);
    }

    /// Stores the replies that have come, and sends them after the commit.
    pub(crate) fn finish_keyed(&mut self) {
        let has_outcome = |pending: &PendingKey| pending.slot.outcome.lock().is_some();
        while let Some(index) = self.state.pending_keys.iter().position(has_outcome) {
            let PendingKey { key, slot, askers } = self.state.pending_keys.swap_remove(index);
            let Some(recorded) = slot.outcome.lock().take() else { continue };
            let recorded = recorded.and_then(|reply| slot.fates.lock().error().map_or(Ok(reply), Err));
            if let Ok((value, shape)) = &recorded {
                self.state.record.shapes.insert(value.fingerprint, shape.clone());
            }
            replies::finish(&mut self.state.record, &key, &recorded.clone().map(|(value, _)| value));
            self.saves.may_change_workflow();
            self.answer_keyed(slot.entry, askers, &recorded);
        }
    }

    /// Fails a keyed ask whose changes could not be saved with that error, and frees its key, because it has had no effect.
    pub(crate) fn refuse_keyed(&mut self, has_handler_saved: bool) {
        let Some(error) = self.state.refusal.take() else { return };
        if has_handler_saved || !matches!(self.state.job, Some(Job::Keyed { .. })) {
            return;
        }
        replies::withdraw(&mut self.state.record);
        for asker in self.abort_keyed() {
            self.answer_after_commit(asker, Err(error.clone()));
        }
    }

    /// Takes the askers of the keyed ask whose handler is running.
    pub(super) fn abort_keyed(&mut self) -> Vec<ReplyHandle> {
        self.state.pending_keys.pop().map(PendingKey::into_askers).unwrap_or_default()
    }

    fn answer_keyed(&self, entry: &HandlerEntry, askers: Vec<Asker>, recorded: &Recorded) {
        for Asker { handle, codec } in askers {
            let reply = recorded.clone().and_then(|(value, shape)| {
                reply_in(codec, self.head, entry, value, shape).map_err(|error| {
                    format!(
                        "{}: the message was handled, but its stored reply cannot be sent: {error}",
                        self.head.label()
                    )
                })
            });
            // A stored error is final, so it must not look like one that a retry could fix.
            self.answer_after_commit(handle, reply.map_err(Error::Handler));
        }
    }
}

/// Returns the outcome of a keyed ask whose reply was still deferred when its instance ended.
pub(super) fn lost_reply(head: &Head) -> String {
    format!("{}: the message was handled, but the actor stopped before it sent its deferred reply", head.label())
}

/// Returns a hash that is the same for all messages that the handler would receive as equal values.
fn hash_of_value(head: &Head, entry: &HandlerEntry, written: &WrittenAs, bytes: &[u8]) -> Result<u64> {
    let shape = entry.shape().into_marked_shape();
    let of_postcard = |bytes: &[u8]| value_hash::of_postcard(shape.as_ref()?, bytes);
    let has_own_type = written.codec == Codec::Postcard && !written.differs_from(entry.ask.fingerprint);
    let hash = match has_own_type.then(|| of_postcard(bytes)).flatten() {
        Some(hash) => hash,
        None => {
            let _here = current::enter_system(&head.system);
            let message = message::decode(head, entry, written, bytes, None)?;
            let bytes = message.body(Codec::Postcard)?;
            let of_opaque = || value_hash::of_opaque(&message.body(Codec::Json).as_ref().unwrap_or(&bytes)[..], &bytes);
            of_postcard(&bytes).unwrap_or_else(of_opaque)
        }
    };
    Ok(fnv1a_from(entry.ask.type_id, &hash.to_le_bytes()))
}

/// Returns a stored reply in an asker's format. It is stored in the format of the first ask, and has no fingerprint if that is JSON.
fn reply_in(
    codec: Codec,
    head: &Head,
    entry: &HandlerEntry,
    value: StoredValue,
    shape: StateBytes,
) -> Result<WorkflowReply> {
    let own = entry.reply_fingerprint();
    let convert = |written: WrittenAs| {
        let _here = current::enter_system(&head.system);
        entry.convert_reply(&written, &value.bytes.0, codec)
    };
    let json = |bytes: &[u8]| WorkflowReply::Json(String::from_utf8_lossy(bytes).into());
    Ok(match (value.fingerprint, codec) {
        (0, Codec::Json) => json(&value.bytes.0),
        (_, Codec::Json) => json(&convert(message::written_as(&value, &shape, own))?),
        (0, _) => WorkflowReply::Typed {
            value: StoredValue { fingerprint: own, bytes: convert(WrittenAs::own(Codec::Json))?.into() },
            shape: entry.reply_shape().into_bytes().into(),
        },
        _ => WorkflowReply::Typed { value, shape },
    })
}

impl RecordingSlot {
    fn complete(&self, recorded: Recorded) {
        self.outcome.lock().get_or_insert(recorded);
        // A deferred reply can come from any thread.
        if let Some(cell) = self.cell.upgrade() {
            cell::signal(&cell, SAVE_DUE);
        }
    }

    fn complete_with(&self, fingerprint: u64, bytes: Vec<u8>, shape: impl FnOnce() -> Vec<u8>) {
        let (fingerprint, shape) = if self.codec == Codec::Json { (0, Vec::new()) } else { (fingerprint, shape()) };
        self.complete(Ok((StoredValue { fingerprint, bytes: bytes.into() }, shape.into())));
    }

    fn own_shape(&self) -> Vec<u8> {
        self.entry.reply_shape().into_bytes()
    }
}

impl AnySlot for RecordingSlot {
    fn facts(&self) -> &AskFacts {
        &self.facts
    }

    fn reply_type(&self) -> TypeId {
        self.entry.reply_type
    }

    fn answer(&self, reply: &mut dyn Any) -> bool {
        match (self.entry.write_reply)(reply, self.codec) {
            Some(Ok(bytes)) => self.complete_with(self.fingerprint(), bytes, || self.own_shape()),
            Some(Err(error)) => self.fail(error),
            None => return false,
        }
        true
    }

    fn take_reply(&self, reply: &mut dyn Any) -> Option<BoxedReply> {
        (self.entry.take_reply)(reply)
    }

    fn fingerprint(&self) -> u64 {
        self.entry.reply_fingerprint()
    }

    fn answer_wire(&self, written: &WrittenAs, bytes: &[u8]) {
        match &written.shape {
            _ if !written.differs_from(self.fingerprint()) => {
                self.complete_with(self.fingerprint(), bytes.to_vec(), || self.own_shape());
            }
            shape => {
                let shape = || shape.as_ref().map(|shape| shape.to_bytes()).unwrap_or_default();
                self.complete_with(written.fingerprint, bytes.to_vec(), shape);
            }
        }
    }

    fn fail(&self, error: Error) {
        self.complete(Err(if let Error::Handler(text) = error { text } else { error.to_string() }));
    }

    fn is_open(&self) -> bool {
        self.outcome.lock().is_none()
    }

    fn route(&self) -> ReplyRoute {
        ReplyRoute::Relayed(self.codec)
    }

    fn is_recorded_by(&self, saves: &ActorSaves) -> bool {
        ptr::from_ref(saves).addr() == self.owner
    }

    fn record_fate(&self, fate: Fate) {
        self.fates.lock().add(fate);
    }
}
