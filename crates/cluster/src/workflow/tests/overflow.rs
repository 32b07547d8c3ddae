//! Tests of backlogs with several receivers.

use super::*;
use std::collections::BTreeMap;

fn with_backlog(receivers: impl Iterator<Item = String>) -> Sender {
    let mut sender = Sender::default();
    receivers.for_each(|to| sender.deliver_among(&to, OUTBOX_BYTES_MAX));
    sender.commit();
    sender
}

/// Lets a second pass in which the receivers whose names begin with `down` fail.
fn round(sender: &mut Sender, receivers: &mut BTreeMap<String, Receiver>, down: &str) {
    for attempt in sender.poll() {
        let outcome = match attempt.to.name().unwrap() {
            name if name.starts_with(down) => failure(Reason::NoSuchType, false),
            name => receivers.entry(name.to_string()).or_default().take(&attempt.request),
        };
        sender.answer(&attempt, &outcome);
    }
    sender.now = sender.now + Duration::from_secs(1);
    sender.commit();
}

#[test]
fn a_backlog_drains_through_a_small_record_and_a_restart_puts_only_that_in_doubt() {
    let mut sender = with_backlog((0..3000).map(|key| key.to_string()));
    let mut receivers = BTreeMap::new();
    for number in 0..80 {
        round(&mut sender, &mut receivers, "none");
        assert!(sender.record.outbox.len() <= OUTBOX_DELIVERIES);
        if number == 10 {
            sender.restart();
        }
    }
    assert!(sender.record.is_empty() && sender.stored.root == TableRoot::default());
    assert!((0..3000).all(|key| receivers[&key.to_string()].effects == [key + 1]));
    assert!(receivers.values().filter(|receiver| !receiver.record.is_empty()).count() <= OUTBOX_DELIVERIES);
}

#[test]
fn stalled_receivers_delay_no_other_and_get_their_deliveries_in_order_later() {
    let names = (0..3000).map(|number| format!("down/{}", number / 1000)).chain(["up".to_owned()]);
    let mut sender = with_backlog(names);
    let mut receivers = BTreeMap::new();
    (0..20).for_each(|_| round(&mut sender, &mut receivers, "down"));
    assert_eq!(receivers["up"].effects, [3001]);
    assert!(sender.record.outbox.len() < 2 * OUTBOX_DELIVERIES);
    sender.restart();
    (0..100).for_each(|_| round(&mut sender, &mut receivers, "none"));
    assert!(receivers.into_values().flat_map(|receiver| receiver.effects).eq(1..=3001));
}

#[test]
fn answers_that_deliver_are_taken_as_fast_as_the_backlog_drains() {
    let mut sender = with_backlog((0..3000).map(|key| key.to_string()));
    sender.poll();
    let taken = (0..3000).take_while(|_| {
        sender.outbox.has_room_for_delivery(7, None) && {
            sender.outbox.note_handler(Some(7));
            ["a", "b"].into_iter().for_each(|to| sender.deliver(to));
            true
        }
    });
    assert_eq!(taken.count(), OUTBOX_DELIVERIES / 2);
}

#[test]
fn a_batch_that_lacks_a_row_is_left_out_whole() {
    let Sender { stored, record, .. } = with_backlog((0..256).map(|key| key.to_string()));
    for key in stored.root.buffer().keys() {
        let mut damaged = Stored { root: stored.root.clone(), ..Stored::default() };
        damaged.root.remove(key.clone());
        assert_eq!(damaged.read().load(&mut record.clone(), Time::ZERO).2.deliveries, 128);
    }
}

#[test]
fn an_operator_is_told_that_a_delivery_is_in_the_backlog() {
    let mut sender = with_backlog((0..600).map(|key| key.to_string()));
    let id = *sender.outbox.backlog.deliveries.keys().next().unwrap();
    assert!(sender.outbox.recall(&sender.record, id, true).unwrap_err().to_string().contains("in the backlog"));
}
