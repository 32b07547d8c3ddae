//! The review of waiting reminders and deliveries, when no running version is compared.

use super::plans::{described, fields, saved, worker};
use crate::{
    rollout::{
        Plan, StateScan, WorkerSchema,
        start::{ChangedTypes, SchemaRecords, StartTerms},
    },
    workflow::reminders,
};
use odeon_protocol::{
    Address,
    deployment::{MessageDescription, StateDescription},
    rollout::RolloutTerms,
    shape::Shape,
    workflow::{Delivery, DeliveryId, StoredMessage, StoredValue, WorkflowRecord},
};

fn shape(text: &str) -> Shape {
    Shape::Struct(fields(text, ' '))
}

/// Returns a build whose durable type `t` has one handler.
fn build(ids: &[u64], text: &str) -> WorkerSchema {
    let own = described(&shape("a"));
    let reply = described(&shape(""));
    let handler = MessageDescription {
        name: "Pay".into(),
        type_ids: ids.into(),
        shape: described(&shape(text)),
        reply,
        item: None,
    };
    worker(Some(StateDescription { own, ..StateDescription::default() }), vec![handler])
}

/// Returns the type and the state of an actor in which message 1 waits: in a delivery to `to`, or else in a reminder of `t`.
fn waiting(to: Option<&str>) -> (&'static str, Vec<u8>) {
    let value = StoredValue { fingerprint: 7, bytes: vec![5].into() };
    let mut record = WorkflowRecord::default();
    let message = StoredMessage { name: "Pay".into(), type_id: 1, value };
    record.shapes.insert(7, shape("cents").to_bytes().into());
    if let Some(to) = to {
        let delivery = Delivery::new(Address::named(to, true), true, message, 0);
        record.outbox.insert(DeliveryId { epoch: 1, number: 1 }, delivery);
    } else {
        reminders::set(&mut record, "r".into(), message, 1, 0, false);
    }
    let mut state = saved(shape(if to.is_some() { "b" } else { "a" }), &[vec![0]]);
    record.append_to(&mut state);
    (if to.is_some() { "sender" } else { "t" }, state)
}

struct Store {
    records: SchemaRecords,
    state: Option<(&'static str, Vec<u8>)>,
    terms: StartTerms,
}

impl Store {
    fn new(state: Option<(&'static str, Vec<u8>)>) -> Self {
        let records = SchemaRecords::default().for_deployed(&build(&[1], "cents"), 1);
        Self { records, state, terms: StartTerms::default() }
    }

    /// Returns the problems or the refusal.
    fn start(&mut self, build: &WorkerSchema) -> Result<String, String> {
        let changed = ChangedTypes::new(&self.records, build);
        let mut review = changed.review();
        self.state.iter().for_each(|(of, state)| review.check_state("ann", of, 1, state));
        let mut verdict = review.finish(&self.terms);
        self.records.merge(verdict.accepted);
        verdict.refused.remove("t").map_or_else(|| Ok(self.records.problems(0).join("\n")), Err)
    }
}

#[test]
fn every_change_of_a_waiting_message_is_harmless_or_refused() {
    // Without the previous handlers, only a rename is certain to be the fault of the new build.
    for (new, expected, is_rename) in [
        (build(&[1], "amount"), Err("was = \"cents\""), true),
        (build(&[2], "cents"), Err("was = \"Pay\""), true),
        (build(&[2], "other:string"), Err("no longer accepted"), false),
        (build(&[1], "note:string"), Err("`cents` is removed"), false),
        (build(&[1], "cents:string"), Err("cannot be read"), false),
        (build(&[1], "cents>amount"), Ok(""), false),
        (build(&[1, 2], "cents"), Ok(""), false),
        (build(&[1], "cents:u64 added"), Ok(""), false),
    ] {
        for to in [None, Some("t/bob"), Some("vault")] {
            match (Store::new(Some(waiting(to))).start(&new), expected) {
                (Ok(text), Ok("")) => assert_eq!(text, ""),
                (Err(text), Err(words)) => {
                    assert!(text.contains(words) && text.contains("affects ann"), "{text}");
                }
                (found, _) => panic!("{to:?}: {found:?}, but {expected:?} was expected"),
            }
        }
        assert_eq!(Store::new(None).start(&new), Ok(String::new()));

        let (of, state) = waiting(Some("t/bob"));
        let mut plan = Plan::default();
        let mut first_deploy = StateScan::new(None, &new, false).with_stored_messages();
        first_deploy.check_state("ann", of, &state);
        first_deploy.finish(&mut plan);
        assert_eq!(plan.refusal(&RolloutTerms::default(), false).is_some(), is_rename, "{plan:?}");
        assert_eq!(plan.items().next().is_none(), expected == Ok(""), "{plan:?}");
    }
}

#[test]
fn a_delivery_to_another_type_does_not_need_the_handler() {
    assert_eq!(Store::new(Some(waiting(Some("other/bob")))).start(&build(&[2], "cents")), Ok(String::new()));
}

#[test]
fn a_renamed_field_is_refused_beside_a_running_worker_until_the_loss_is_accepted() {
    let mut store = Store::new(None);
    store.terms.running.insert("t".into());
    assert!(store.start(&build(&[1], "amount")).unwrap_err().contains("workers that are running"));
    store.terms.allow_data_loss = true;
    assert!(store.start(&build(&[1], "amount")).unwrap().contains("`cents`"));
    store.terms.allow_data_loss = false;
    assert!(store.start(&build(&[1], "cents")).unwrap().contains("`amount`"), "the loss stays accepted");
}

#[test]
fn without_a_record_a_rename_needs_to_be_accepted_once() {
    let mut store = Store { records: SchemaRecords::default(), ..Store::new(Some(waiting(Some("t/bob")))) };
    assert!(store.start(&build(&[1], "amount")).unwrap_err().contains("`cents` is removed and `amount` is added"));
    store.terms.allow_data_loss = true;
    assert!(store.start(&build(&[1], "amount")).is_ok());
    store.terms.allow_data_loss = false;
    assert_eq!(store.start(&build(&[1, 2], "amount")), Ok(String::new()));
}
