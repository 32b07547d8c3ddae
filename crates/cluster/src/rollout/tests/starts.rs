//! The review of builds that start without a rollout.

use super::plans::{described, fields, saved, with_state, worker};
use crate::rollout::{
    Plan, WorkerSchema,
    start::{Admission, BuildGate, ChangedTypes, SchemaRecords, StartTerms},
};
use odeon_protocol::{
    WorkerId,
    deployment::{MessageDescription, TypeDescription},
    limits::SCHEMA_RECORDS_MAX,
    shape::Shape,
};

#[derive(Default)]
struct Store {
    records: SchemaRecords,
    terms: StartTerms,
}

impl Store {
    fn recording(schema: &str) -> Self {
        let mut store = Self::default();
        assert_eq!(store.start(schema, &[]), Ok(String::new()));
        store
    }

    fn start(&mut self, schema: &str, states: &[&str]) -> Result<String, String> {
        self.start_build(&with_state(schema), states)
    }

    /// Returns the problems or the refusal. The last state is the newest.
    fn start_build(&mut self, build: &WorkerSchema, states: &[&str]) -> Result<String, String> {
        let changed = ChangedTypes::new(&self.records, build);
        let mut review = changed.review();
        for (epoch, state) in states.iter().enumerate() {
            let state = saved(Shape::Struct(fields(state, ' ')), &vec![vec![0; 1]; 9]);
            review.check_state(&format!("t/{epoch}"), "t", epoch as u64, &state);
        }
        let mut verdict = review.finish(&self.terms);
        self.records.merge(verdict.accepted);
        verdict.refused.remove("t").map_or_else(|| Ok(self.records.problems(0).join("\n")), Err)
    }
}

#[test]
fn a_build_that_would_lose_a_value_is_refused_with_or_without_a_record() {
    for (old, new, expected) in [
        ("cents", "balance", Err("was = \"cents\"")),
        ("cents", "balance:?u64", Err("`balance`")),
        ("n:{cents}", "n:{balance}", Err("`n.cents`")),
        ("n:{cents} a", "n:{} a", Err("purge = \"n.cents\"")),
        ("cents", "cents:string", Err("field `cents`")),
        ("euros note", "euros note cents <- euros", Err("lacks the stored field `note`")),
        ("a cents", "a", Ok(())),
        ("cents", "cents>balance", Ok(())),
        ("cents", "cents:u64 added", Ok(())),
        ("cents", "euros <- cents", Ok(())),
        ("a purged", "a b", Ok(())),
    ] {
        for mut store in [Store::default(), Store::recording(old)] {
            match (store.start(new, &[old]), expected) {
                (Ok(text), Ok(())) => assert_eq!(text, "", "{new}"),
                (Err(text), Err(words)) => assert!(text.contains(words) && text.contains("t/0"), "{new}: {text}"),
                (found, _) => panic!("{new}: {found:?}"),
            }
        }
    }
    assert!(Store::recording("cents").start("balance:string", &["cents"]).unwrap_err().contains("Their types differ"));
}

#[test]
fn a_field_that_is_only_carried_is_not_a_rename() {
    assert_eq!(Store::recording("a").start("a b", &["a old"]), Ok(String::new()));
}

#[test]
fn the_value_of_a_removed_field_returns_only_with_a_schema_that_had_it() {
    let mut store = Store::recording("a note");
    for schema in ["a", "a:u64"] {
        assert_eq!(store.start(schema, &["a note"]), Ok(String::new()));
    }
    assert!(store.start("a:u64 note", &["a note"]).unwrap_err().contains("was = \"note\""));
    assert_eq!(store.start("a note", &["a note"]), Ok(String::new()));
}

#[test]
fn without_a_record_the_build_that_has_saved_last_keeps_running() {
    let problems = Store::default().start("balance", &["cents", "balance cents"]).unwrap();
    assert!(problems.contains("`cents` is removed and `balance` is added"), "{problems}");
    assert!(Store::default().start("cents", &["cents", "balance"]).is_err());
    assert!(Store::recording("balance").start("cents", &["cents", "balance"]).is_err());
}

#[test]
fn an_accepted_loss_is_remembered_and_both_builds_can_restart() {
    let mut store = Store::recording("cents");
    assert!(store.start("balance", &["cents"]).is_err() && store.start("balance", &["cents"]).is_err());
    store.terms.allow_data_loss = true;
    assert!(store.start("balance", &["cents"]).unwrap().contains("`cents`"));
    store.terms.allow_data_loss = false;
    assert!(!ChangedTypes::new(&store.records, &with_state("balance")).needs_states());
    for schema in ["balance", "cents", "balance"] {
        assert!(store.start(schema, &["cents", "balance"]).unwrap().contains("is removed"));
    }
    assert_eq!(store.records.problems(24 * 3600), [""; 0]);
    assert!(store.start("total", &["balance"]).is_err());
}

#[test]
fn without_states_a_rename_is_refused_only_beside_a_running_worker() {
    let mut store = Store::recording("cents");
    assert_eq!(store.start("balance", &[]), Ok(String::new()));
    store.terms.running.insert("t".into());
    assert!(store.start("cents", &[]).unwrap_err().contains("workers that are running"));
}

#[test]
fn an_upgrade_that_was_added_too_late_is_refused() {
    let refusal = Store::recording("euros").start("euros <- cents", &["euros cents"]).unwrap_err();
    assert!(refusal.contains("purge = \"euros\""), "{refusal}");
}

#[test]
fn a_new_type_with_the_fields_and_messages_of_a_missing_one_is_refused() {
    let mut former = WorkerSchema::default();
    former.types.insert("former".into(), with_state("cents").types["t"].clone());
    let records = SchemaRecords::default().for_deployed(&former, 1);
    let alone = Some(vec!["t".to_owned()]);
    let both = Some(vec!["t".to_owned(), "former".to_owned()]);
    for (stored, program, is_refused) in
        [("cents", &alone, true), ("visits", &alone, false), ("cents", &both, false), ("cents", &None, false)]
    {
        let changed = ChangedTypes::new(&records, &with_state("cents")).among(program.clone());
        let mut review = changed.review();
        review.check_state("former/a", "former", 1, &saved(Shape::Struct(fields(stored, ' ')), &[vec![1]]));
        let refusal = review.finish(&StartTerms::default()).refused.remove("t");
        assert_eq!(refusal.is_some_and(|text| text.contains("was = \"former\"")), is_refused, "{stored} {program:?}");
    }
}

#[test]
fn a_type_that_is_no_longer_durable_waits_for_its_review_and_is_refused() {
    let mut store = Store::recording("cents");
    let mut gate = BuildGate::default();
    let build = worker(None, Vec::new());
    gate.described(WorkerId(1), build.clone(), &store.records);
    assert_eq!(gate.admission(WorkerId(1), "t"), Admission::Pending);
    assert!(store.start_build(&build, &["cents"]).unwrap_err().contains("not durable any more"));
}

#[test]
fn the_newer_record_wins_and_the_oldest_makes_room() {
    let first = Store::recording("a").records;
    let mut second = Store::recording("a");
    second.start("a b", &[]).unwrap();
    assert!(!second.records.merge(first.clone()) && first.clone().merge(second.records.clone()));
    let mut many = WorkerSchema::default();
    let one = with_state("a");
    many.types.extend((0..SCHEMA_RECORDS_MAX).map(|number| (number.to_string(), one.types["t"].clone())));
    assert!(second.records.merge(first.for_deployed(&many, 9)));
    assert!(second.records.has("0") && !second.records.has("t"));
}

#[test]
fn processes_share_a_review_until_it_is_refused_or_another_build_has_run() {
    let mut gate = BuildGate::default();
    let [one, two] = [1, 2].map(WorkerId);
    gate.hold(one);
    assert_eq!([one, two].map(|process| gate.admission(process, "t")), [Admission::Pending, Admission::Open]);
    assert_eq!(
        [one, two].map(|process| gate.described(process, with_state("a"), &SchemaRecords::default())),
        [Some(1), None]
    );
    assert_eq!(["t", "other"].map(|name| gate.admission(two, name)), [Admission::Pending, Admission::Open]);
    assert_eq!(gate.reviewed(1, None), [one, two]);
    assert!(gate.admission(one, "t") == Admission::Open && gate.is_undecided(one));
    gate.reviewed(1, Some([].into()));
    gate.release(two);
    let restart = |gate: &mut BuildGate, schema| {
        gate.release(one);
        gate.described(one, with_state(schema), &SchemaRecords::default())
    };
    assert_eq!(["a", "b", "a"].map(|schema| restart(&mut gate, schema)), [None, Some(2), Some(3)]);
    gate.reviewed(3, Some([("t".into(), "why".into())].into()));
    assert_eq!(gate.admission(one, "t"), Admission::Refused("why"));
    assert_eq!(restart(&mut gate, "a"), Some(4));
}

/// Returns a build whose type is not durable, with these fields as its arguments, message, reply and stream items.
fn volatile([args, shape, reply, item]: [&str; 4]) -> WorkerSchema {
    let [args, shape, reply, item] =
        [args, shape, reply, item].map(|text| described(&Shape::Struct(fields(text, ' '))));
    let handler = MessageDescription { name: "Pay".into(), type_ids: vec![1], shape, reply, item: Some(item) };
    WorkerSchema::described(vec![TypeDescription {
        name: "t".into(),
        args,
        messages: vec![handler],
        ..TypeDescription::default()
    }])
}

#[test]
fn beside_a_running_worker_every_part_of_a_type_gets_the_verdict_of_a_deploy() {
    let old = volatile(["cents"; 4]);
    for (index, subject) in ["the arguments", "the message", "the reply", "the stream items"].into_iter().enumerate() {
        for (field, is_refused) in
            [("balance", true), ("cents:string", true), ("cents>balance", false), ("cents:u64", false)]
        {
            let mut parts = ["cents"; 4];
            parts[index] = field;
            let new = volatile(parts);
            assert_eq!(Plan::compare(&old, &new).losses().next().is_some(), is_refused, "{subject}: {field}");

            let mut store = Store { records: SchemaRecords::default().for_deployed(&old, 1), ..Store::default() };
            store.terms.running.insert("t".into());
            let verdict = store.start_build(&new, &[]);
            assert_eq!(verdict.is_err_and(|why| why.starts_with(subject)), is_refused, "{subject}: {field}");

            store.terms.running.clear();
            assert_eq!(store.start_build(&new, &[]), Ok(String::new()), "nothing has the old form");
        }
    }
}
