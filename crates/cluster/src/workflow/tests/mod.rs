//! Tests the sender's and the receiver's side of deliveries together.

mod overflow;

use super::{
    outbox::{Attempt, Outbox, Pressure, RecallStatus, returned_by_operator},
    overflow::{Missing, OverflowReader, OverflowWriter},
    receipts::{self, Admission},
    *,
};
use crate::table::TableRoot;
use odeon_protocol::{
    Address, Failure, Reason, Time,
    limits::{
        DELIVERIES_IN_FLIGHT_MAX, DELIVERY_LINGERS, OUTBOX_BYTES, OUTBOX_BYTES_MAX, OUTBOX_DELIVERIES,
        RECEIPTS_BYTES_MAX,
    },
    planted,
};
use proptest::prelude::*;
use std::sync::Arc;

/// Returns a message whose type id is its number.
pub(super) fn message(number: u64) -> StoredMessage {
    StoredMessage { name: "m".into(), type_id: number, value: StoredValue { fingerprint: 1, bytes: vec![0].into() } }
}

fn delivery(to: &str, message: StoredMessage) -> Delivery {
    Delivery::new(Address::named(to, true), true, message, 0)
}

fn failure(reason: Reason, may_have_run: bool) -> Result<WorkflowReply, Failure> {
    Err(Failure { reason, text: "no".into(), may_have_run })
}

/// An overflow that is never flushed.
#[derive(Default)]
struct Stored {
    writer: OverflowWriter,
    root: TableRoot,
}

impl Stored {
    fn write(&mut self, record: &mut WorkflowRecord, outbox: &mut Outbox) {
        self.writer.write_entries(&mut self.root, record);
        self.writer.write_backlog(&mut self.root, outbox);
        record.overflow.has_table = !self.root.buffer().is_empty();
    }

    fn read(&self) -> OverflowReader {
        let mut reader = OverflowReader::default();
        reader.extend(&Vec::from_iter(self.root.buffer().iter().map(|(key, row)| (key.clone(), row.clone().unwrap()))));
        reader
    }

    fn load(&mut self, record: &mut WorkflowRecord, now: Time) -> Outbox {
        let (outbox, writer, missing) = self.read().load(record, now);
        assert_eq!(missing, Missing::default());
        self.writer = writer;
        outbox
    }
}

#[derive(Default)]
struct Sender {
    stored: Stored,
    record: WorkflowRecord,
    outbox: Outbox,
    /// The number of messages so far. It stands for the actor's own fields.
    sent: u64,
    returned: Vec<u64>,
    saved: (WorkflowRecord, u64, Vec<u64>),
    epoch: u64,
    version: u64,
    committed: u64,
    now: Time,
}

impl Sender {
    fn deliver(&mut self, to: &str) {
        self.deliver_among(to, 0);
    }

    /// Makes one of the deliveries of a handler, which have this size together.
    fn deliver_among(&mut self, to: &str, bytes: usize) {
        self.sent += 1;
        self.version += 1;
        match self.outbox.overflows_with(1, bytes) {
            true => self.outbox.add_to_backlog(&mut self.record, delivery(to, message(self.sent)), self.epoch),
            false => self.outbox.add(&mut self.record, delivery(to, message(self.sent)), self.epoch, self.version),
        }
    }

    fn commit(&mut self) {
        self.version += 1;
        self.stored.write(&mut self.record, &mut self.outbox);
        self.saved = (self.record.clone(), self.sent, self.returned.clone());
        self.committed = self.version;
    }

    fn restart(&mut self) {
        (self.record, self.sent, self.returned) = self.saved.clone();
        self.outbox = self.stored.load(&mut self.record, self.now);
        self.epoch += 1;
    }

    fn poll(&mut self) -> Vec<Attempt> {
        self.outbox.refill(&mut self.record, self.version + 1, 0);
        self.outbox.announce(&mut self.record, self.version + 1, self.now, self.now.as_nanos() / 1_000_000);
        self.outbox.poll(&self.record, &"s".into(), self.committed, self.now)
    }

    fn answer(&mut self, attempt: &Attempt, outcome: &Result<WorkflowReply, Failure>) {
        self.outbox.answered(&mut self.record, &attempt.ids, outcome, self.version + 1, self.now);
    }
}

/// A receiver that commits every request before it answers.
#[derive(Default)]
struct Receiver {
    record: WorkflowRecord,
    stored: Stored,
    effects: Vec<u64>,
}

impl Receiver {
    fn restart(&mut self) {
        self.stored.write(&mut self.record, &mut Outbox::default());
        let before = self.record.receipts.clone();
        self.record.has_only_samples = self.record.overflow.has_table;
        self.stored.load(&mut self.record, Time::ZERO);
        assert_eq!(self.record.receipts, before);
    }

    fn take(&mut self, request: &WorkflowRequest) -> Result<WorkflowReply, Failure> {
        let (sender, id, previous, message) = match request {
            WorkflowRequest::Deliver { sender, id, previous, message } => (sender, *id, *previous, Some(message)),
            WorkflowRequest::Recall { sender, id } => (sender, *id, None, None),
            WorkflowRequest::Release { sender, deliveries, .. } => {
                receipts::release(&mut self.record, sender, deliveries, 0);
                return Ok(WorkflowReply::Done);
            }
            other => panic!("{other:?}"),
        };
        let rejection = match receipts::admit(&self.record, sender, id, previous) {
            Admission::New => {
                let rejection = message.is_none().then(|| returned_by_operator(false));
                receipts::note(&mut self.record, (sender.clone(), id), rejection.clone());
                self.effects.extend(message.map(|message| message.message.type_id));
                rejection
            }
            Admission::Repeat(rejection) => rejection,
            Admission::OutOfOrder | Admission::Full => return failure(Reason::Full, false),
        };
        Ok(WorkflowReply::Delivered { has_receipt: true, rejection })
    }

    /// Takes a delivery and its release after a restart of the sender.
    fn take_in_doubt(&mut self, sender: &Arc<str>, number: u64) -> Admission {
        let id = DeliveryId { epoch: 1, number };
        let admission = receipts::admit(&self.record, sender, id, None);
        if admission == Admission::New {
            receipts::note(&mut self.record, (sender.clone(), id), None);
            receipts::release(&mut self.record, sender, &[(id, true)], 0);
        }
        admission
    }
}

/// A network that loses, delays and reorders. An attempt is awaited while its sender neither has timed out nor has restarted.
#[derive(Default)]
struct World {
    sender: Sender,
    receiver: Receiver,
    network: Vec<(Attempt, bool)>,
}

impl World {
    fn step(&mut self, action: u8, choice: usize) {
        let Self { sender, receiver, network } = self;
        let index = choice.checked_rem(network.len());
        match (action, index) {
            (0..=2, _) => sender.deliver("r"),
            (3..=5, _) => sender.commit(),
            (6, _) => {
                sender.restart();
                receiver.restart();
                network.iter_mut().for_each(|(_, is_awaited)| *is_awaited = false);
            }
            (16, _) => {
                let oldest = sender.record.outbox.iter().find(|(_, delivery)| delivery.message.is_some());
                oldest.into_iter().for_each(|(id, _)| sender.outbox.recall(&sender.record, *id, false).unwrap());
            }
            (7 | 8, Some(index)) => {
                if std::mem::take(&mut network[index].1) {
                    sender.answer(&network[index].0, &failure(Reason::Deadline, true));
                }
                if action == 8 {
                    network.remove(index);
                }
            }
            (_, Some(index)) => {
                let (attempt, is_awaited) = network.remove(index);
                let outcome = receiver.take(&attempt.request);
                if is_awaited {
                    sender.answer(&attempt, &outcome);
                }
            }
            _ => sender.now = sender.now + Duration::from_secs(10),
        }
        while let Some(returned) = sender.outbox.take_returned(&mut sender.record, sender.version + 1) {
            assert!(!returned.rejection.may_have_run);
            sender.returned.push(returned.message.type_id);
        }
        network.extend(sender.poll().into_iter().map(|attempt| (attempt, true)));
    }
}

proptest! {
    #[test]
    fn each_committed_delivery_takes_effect_once_and_in_order_or_is_returned(
        steps in prop::collection::vec((0_u8..16, any::<usize>()), 0..300),
        other_receipts in prop::sample::select(vec![0, 300]),
        recalls in prop::collection::vec(0_usize..300, 0..2),
        overflows in any::<bool>(),
    ) {
        // The record then takes 2 deliveries from the backlog.
        planted::divide_limits(if overflows && other_receipts == 0 { 128 } else { 1 });
        let mut world = World::default();
        // With these, the receipts in doubt are merged into marks.
        for sender in (0..other_receipts).map(|number: u32| Arc::<str>::from(number.to_string())) {
            world.receiver.take_in_doubt(&sender, 1);
        }
        for (index, (action, choice)) in steps.into_iter().enumerate() {
            world.step(action, choice);
            if overflows && choice % 20 == 0 {
                (0..5).for_each(|_| world.sender.deliver_among("r", OUTBOX_BYTES_MAX));
            }
            if recalls.contains(&index) {
                world.step(16, 0);
            }
        }
        for _ in 0..10_000 {
            if !world.sender.record.is_delivering() && world.network.is_empty() {
                break;
            }
            world.step(3, 0);
            world.step(15, 0);
        }
        planted::divide_limits(1);
        let kept = (1..=world.sender.sent).filter(|number| !world.sender.returned.contains(number));
        prop_assert_eq!(&world.receiver.effects, &Vec::from_iter(kept));
        receipts::expire(&mut world.receiver.record, millis(DELIVERY_LINGERS));
        world.sender.commit();
        world.receiver.restart();
        prop_assert!(world.sender.record.is_empty() && world.receiver.record.is_empty());
    }
}

#[test]
fn deliveries_overlap_only_after_the_receiver_has_shown_a_receipt() {
    let mut sender = Sender::default();
    let mut receiver = Receiver::default();
    (0..200).for_each(|_| sender.deliver("r"));
    assert_eq!(sender.poll(), [], "nothing is committed");
    sender.commit();
    let [first] = &sender.poll()[..] else { panic!("one delivery is sent at first") };
    sender.answer(first, &receiver.take(&first.request));
    assert_eq!(sender.poll().len(), DELIVERIES_IN_FLIGHT_MAX);
}

#[test]
fn a_receiver_that_fails_is_retried_with_backoff_and_delays_no_other() {
    let mut sender = Sender::default();
    sender.deliver("down");
    sender.commit();
    let mut delays = Vec::new();
    for _ in 0..12 {
        let attempt = sender.poll().remove(0);
        sender.answer(&attempt, &failure(Reason::NoSuchType, false));
        let next = sender.outbox.next_retry(sender.now).unwrap_or(sender.now);
        delays.push(next.since(sender.now).as_millis());
        sender.now = if delays.len() < 12 { next } else { sender.now };
    }
    assert_eq!(delays, [0, 20, 40, 80, 160, 320, 640, 1280, 2560, 5120, 10_000, 10_000]);
    ["down", "up"].into_iter().for_each(|to| sender.deliver(to));
    sender.commit();
    assert_eq!(Vec::from_iter(sender.poll().into_iter().map(|attempt| attempt.to)), [Address::named("up", true)]);
}

/// Sends 30 deliveries for ten minutes. The handler of the tenth crashes the receiver's process, which loses the other attempts in flight.
/// Returns the seconds at which it has crashed.
fn crashes_of_the_tenth(sender: &mut Sender, receiver: &mut Receiver, ends_sender: bool) -> Vec<u64> {
    (0..30).for_each(|_| sender.deliver("r"));
    sender.commit();
    let is_poison =
        |attempt: &Attempt| matches!(&attempt.request, WorkflowRequest::Deliver { id, .. } if id.number == 10);
    let crashes = (0..6000).filter(|_| {
        sender.now = sender.now + Duration::from_millis(100);
        // The second round of attempts follows the first answers before they are committed.
        let has_crashed = (0..2).any(|_| {
            let attempts = sender.poll();
            let has_poison = attempts.iter().any(is_poison);
            for attempt in &attempts {
                let outcome =
                    if has_poison { failure(Reason::WorkerLost, true) } else { receiver.take(&attempt.request) };
                sender.answer(attempt, &outcome);
            }
            has_poison
        });
        if has_crashed && ends_sender {
            sender.restart()
        } else {
            sender.commit()
        }
        has_crashed
    });
    crashes.map(|step| step / 10).collect()
}

#[test]
fn a_delivery_that_crashes_its_process_is_found_slowed_down_and_can_be_returned() {
    for ends_sender in [false, true] {
        let mut sender = Sender::default();
        let mut receiver = Receiver::default();
        let crashes = crashes_of_the_tenth(&mut sender, &mut receiver, ends_sender);
        assert!(ends_sender || crashes.iter().filter(|second| **second < 5).count() <= 3, "{crashes:?}");
        let later = Vec::from_iter(crashes.iter().filter(|second| **second > 120));
        assert!(later.len() >= 7 && later.windows(2).all(|pair| pair[1] - pair[0] >= 30), "{crashes:?}");
        let blamed = sender.record.outbox.iter().filter(|(_, delivery)| delivery.error.is_some());
        let [(&id, poison)] = Vec::from_iter(blamed)[..] else { panic!("{:?}", sender.record) };
        assert!(id.number == 10 && poison.error.as_ref().unwrap().contains("crashing"), "{id}: {poison:?}");

        sender.outbox.recall(&sender.record, id, false).unwrap();
        for _ in 0..100 {
            sender.poll().iter().for_each(|attempt| sender.answer(attempt, &receiver.take(&attempt.request)));
            sender.outbox.take_returned(&mut sender.record, sender.version + 1);
            sender.commit();
        }
        assert_eq!(receiver.effects, Vec::from_iter((1..=30).filter(|number| *number != 10)));
        assert!(sender.record.outbox.is_empty());
    }
}

#[test]
fn a_late_delivery_whose_attempts_have_outcomes_is_not_blamed_after_restarts() {
    let mut sender = Sender::default();
    sender.deliver("r");
    for _ in 0..10 {
        sender.commit();
        sender.now = sender.now + Duration::from_secs(60);
        sender.restart();
        assert_eq!(sender.poll(), []);
        sender.commit();
        let [attempt] = &sender.poll()[..] else { panic!("one attempt") };
        sender.answer(attempt, &failure(Reason::NoSuchType, false));
    }
    assert!(sender.record.outbox.values().all(|it| it.unfinished_attempts == 0 && it.error.as_deref() == Some("no")));
}

#[test]
fn receivers_that_time_out_do_not_occupy_the_window_forever() {
    let mut sender = Sender::default();
    (0..2 * DELIVERIES_IN_FLIGHT_MAX).for_each(|number| sender.deliver(&format!("stuck/{number}")));
    sender.deliver("up");
    sender.commit();
    let rounds = (0..20).filter(|_| {
        let attempts = sender.poll();
        sender.now = sender.now + Duration::from_secs(30);
        attempts.iter().for_each(|attempt| sender.answer(attempt, &failure(Reason::Deadline, true)));
        attempts.iter().any(|attempt| attempt.to == Address::named("up", true))
    });
    assert!(rounds.count() >= 3, "the last receiver has not had its turns");
}

#[test]
fn a_delivery_to_a_missing_actor_is_returned_once_no_attempt_can_arrive() {
    for is_in_doubt in [false, true] {
        let mut sender = Sender::default();
        sender.deliver("gone");
        sender.commit();
        if is_in_doubt {
            sender.restart();
        }
        while sender.outbox.next_returned().is_none() {
            sender.now = sender.outbox.next_retry(sender.now).unwrap_or(sender.now);
            let attempt = sender.poll().remove(0);
            sender.answer(&attempt, &failure(Reason::NoSuchActor, false));
        }
        assert_eq!(sender.now.since(Time::ZERO) >= DELIVERY_LINGERS, is_in_doubt);
        let returned = sender.outbox.take_returned(&mut sender.record, 9).unwrap();
        assert_eq!((returned.message, returned.rejection.may_have_run), (message(1), false));
        assert!(sender.record.is_empty() && sender.outbox.take_returned(&mut sender.record, 9).is_none());
    }
}

#[test]
fn a_rejection_without_a_receipt_says_nothing_about_an_earlier_attempt() {
    for has_receipt in [false, true] {
        let mut sender = Sender::default();
        sender.deliver("r");
        sender.commit();
        sender.restart();
        let attempt = sender.poll().remove(0);
        let rejection = Some(Rejection::new(Reason::Decode, "no", false));
        sender.answer(&attempt, &Ok(WorkflowReply::Delivered { has_receipt, rejection }));
        assert_eq!(sender.outbox.take_returned(&mut sender.record, 9).unwrap().rejection.may_have_run, !has_receipt);
    }
}

#[test]
fn an_outbox_fills_up_by_count_or_by_size() {
    let mut sender = Sender::default();
    (1..OUTBOX_DELIVERIES).for_each(|_| sender.deliver("r"));
    assert_eq!(sender.outbox.pressure(), Pressure::High);
    sender.deliver("r");
    assert_eq!(sender.outbox.pressure(), Pressure::Full);
    let value = StoredValue { fingerprint: 1, bytes: vec![0; 2 * OUTBOX_BYTES].into() };
    sender.outbox.add(&mut sender.record, delivery("r", StoredMessage { value, ..message(0) }), 0, 1);
    assert_eq!(sender.outbox.pressure(), Pressure::Overfull);
}

#[test]
fn a_full_outbox_drains_through_a_full_window_and_has_room_again() {
    for (count, bytes) in [(OUTBOX_DELIVERIES, 1), (128, OUTBOX_BYTES / 128)] {
        let mut sender = Sender::default();
        let mut receiver = Receiver::default();
        for number in 0..count as u64 {
            let value = StoredValue { fingerprint: 1, bytes: vec![0; bytes].into() };
            sender.outbox.add(&mut sender.record, delivery("r", StoredMessage { value, ..message(number) }), 0, 1);
        }
        assert!(sender.outbox.pressure() >= Pressure::Full);
        let mut widest = 0;
        for _ in 0..count {
            sender.commit();
            let before = receiver.effects.len();
            for attempt in sender.poll() {
                sender.answer(&attempt, &receiver.take(&attempt.request));
            }
            widest = widest.max(receiver.effects.len() - before);
        }
        assert_eq!((widest, receiver.effects.len()), (DELIVERIES_IN_FLIGHT_MAX, count));
        assert_eq!((sender.outbox.pressure(), sender.outbox.size()), (Pressure::Low, 0));
    }
}

#[test]
fn receipts_are_bounded_recognize_repeats_when_full_and_make_room_again() {
    let mut receiver = Receiver::default();
    let name = |number: usize| Arc::from(format!("{number:500}"));
    let count = (0..).find(|number| receiver.take_in_doubt(&name(*number), 1) == Admission::Full).unwrap();
    assert_eq!(count, RECEIPTS_BYTES_MAX.div_ceil(520));
    assert_eq!(receiver.take_in_doubt(&name(0), 1), Admission::Repeat(None));
    assert!(receipts::expire(&mut receiver.record, millis(DELIVERY_LINGERS)));
    assert_eq!(receiver.take_in_doubt(&name(count), 1), Admission::New);
}

#[test]
fn the_deliveries_in_doubt_leave_one_mark_for_each_sender() {
    let mut receiver = Receiver::default();
    let senders = Vec::from_iter((0..3000).map(|n| format!("s/{n}").into()));
    for number in 1..=20 {
        assert!(senders.iter().all(|sender| receiver.take_in_doubt(sender, number) == Admission::New));
    }
    assert_eq!(receiver.record.receipts.len(), senders.len());
    assert_eq!(receiver.take_in_doubt(&senders[7], 3), Admission::OutOfOrder, "a late attempt must not run");
}

#[test]
fn an_overfull_outbox_takes_the_deliveries_of_fuller_senders_up_to_its_limit() {
    let mut sender = Sender::default();
    sender.outbox.note_handler(Some(1));
    (0..1200).for_each(|_| sender.deliver("r"));
    let takes = |fill| sender.outbox.has_room_for_delivery(1, fill);
    assert_eq!([None, Some(1024), Some(1200)].map(takes), [false, false, true]);
    let value = StoredValue { fingerprint: 1, bytes: vec![0; OUTBOX_BYTES_MAX].into() };
    sender.outbox.add_to_backlog(&mut sender.record, delivery("r", StoredMessage { value, ..message(0) }), 0);
    assert!(!sender.outbox.has_room_for_delivery(1, Some(usize::MAX)));
    assert!(sender.outbox.has_room_for_delivery(2, None), "the handler of this message has made no deliveries");
}

#[test]
fn a_delivery_in_doubt_is_returned_without_its_receiver_only_by_force() {
    let mut sender = Sender::default();
    sender.deliver("down");
    sender.commit();
    sender.restart();
    let id = *sender.record.outbox.keys().next().unwrap();
    sender.outbox.recall(&sender.record, id, false).unwrap();
    let attempt = sender.poll().remove(0);
    sender.answer(&attempt, &failure(Reason::NoHost, false));
    assert_eq!(sender.outbox.recall_status(&sender.record, id), RecallStatus::Failed("no".into()));
    sender.outbox.recall(&sender.record, id, true).unwrap();
    assert!(sender.outbox.take_returned(&mut sender.record, 0).unwrap().rejection.may_have_run);
    assert!(matches!(sender.poll()[0].request, WorkflowRequest::Release { .. }));
}

#[test]
fn ids_keep_increasing_after_a_state_has_moved_to_a_cluster_with_lower_epochs() {
    for new_epoch in [1, 500] {
        let mut sender = Sender { epoch: 500, ..Sender::default() };
        sender.deliver("a");
        sender.epoch = new_epoch - 1;
        let mut ids = Vec::from_iter(sender.record.outbox.keys().copied());
        for _ in 0..3 {
            sender.commit();
            sender.restart();
            sender.deliver("a");
            let (id, last) = sender.record.outbox.last_key_value().unwrap();
            assert_eq!(last.message, Some(message(sender.sent)));
            ids.push(*id);
            // The delivery finishes, but its receipt could linger.
            sender.record.outbox.pop_last();
        }
        assert!(ids.is_sorted_by(|earlier, later| earlier < later), "{ids:?}");
    }
}

#[test]
fn stops_of_the_sender_neither_delay_nor_blame_a_late_delivery() {
    let mut sender = Sender { now: Time::ZERO + Duration::from_secs(60), ..Sender::default() };
    sender.deliver("slow");
    for _ in 0..4 {
        sender.outbox.withdraw(&mut sender.record);
        sender.commit();
        sender.restart();
        assert_eq!(sender.poll(), [], "the attempt waits for the commit of its note");
        sender.commit();
        assert_eq!(sender.poll().len(), 1);
    }
    assert_eq!(sender.record.outbox.values().next().unwrap().error, None);
}
