//! The review of builds that start without a rollout.

use super::plans::{fields, saved, with_state, worker};
use crate::rollout::{
    WorkerSchema,
    start::{Admission, BuildGate, ChangedTypes, SchemaRecords, StartTerms},
};
use odeon_protocol::{WorkerId, limits::SCHEMA_RECORDS_MAX, shape::Shape};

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
fn only_a_rename_between_compatible_types_is_refused_with_or_without_a_record() {
    for (old, new, expected) in [
        ("cents", "balance", Err("was = \"cents\"")),
        ("cents", "balance:?u64", Err("`balance`")),
        ("n:{cents}", "n:{balance}", Err("`n.cents`")),
        ("cents", "balance:string", Ok("`cents` is removed, and `balance` starts")),
        ("a cents", "a", Ok("purge = \"cents\"")),
        ("n:{cents} a", "n:{} a", Ok("`n.cents` is removed. The old values are lost")),
        ("cents", "cents:string", Ok("field `cents`")),
        ("cents", "cents>balance", Ok("")),
        ("cents", "cents:u64 added", Ok("")),
        ("cents", "euros <- cents", Ok("")),
        ("cents", "cents:u64 <- cents factor", Ok("`cents` is read without a conversion")),
        ("a purged", "a b", Ok("")),
    ] {
        for mut store in [Store::default(), Store::recording(old)] {
            match (store.start(new, &[old]), expected) {
                (Ok(text), Ok("")) => assert_eq!(text, "", "{new}"),
                (Ok(text), Ok(words)) | (Err(text), Err(words)) => {
                    assert!(text.contains(words) && text.contains("t/0"), "{new}: {text}");
                }
                (found, _) => panic!("{new}: {found:?}"),
            }
        }
    }
}

#[test]
fn a_field_that_is_only_carried_is_not_a_rename() {
    assert_eq!(Store::recording("a").start("a b", &["a old"]), Ok(String::new()));
    assert!(Store::default().start("a b", &["a old", "a"]).is_ok());
    assert!(Store::default().start("a b", &["a", "a old"]).is_err());
}

#[test]
fn a_program_that_ran_before_there_were_records_keeps_running() {
    let problems = Store::default().start("balance", &["cents", "balance cents"]).unwrap();
    assert!(problems.contains("`cents` is removed and `balance` is added"), "{problems}");
    assert!(Store::recording("balance").start("cents", &["cents", "balance"]).is_err());
}

#[test]
fn an_accepted_loss_is_remembered_and_both_builds_can_restart() {
    let mut store = Store::recording("cents");
    assert!(store.start("balance", &["cents"]).is_err() && store.start("balance", &["cents"]).is_err());
    store.terms.allow_data_loss = true;
    assert!(store.start("balance", &["cents"]).unwrap().contains("`cents`"));
    store.terms.allow_data_loss = false;
    assert!(ChangedTypes::new(&store.records, &with_state("balance")).is_empty());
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
fn an_upgrade_that_was_added_too_late_is_reported() {
    let problems = Store::recording("euros").start("euros <- cents", &["euros cents"]).unwrap();
    assert!(problems.contains("purge = \"euros\""), "{problems}");
}

#[test]
fn a_new_type_with_the_fields_of_a_missing_one_is_reported() {
    for (stored, count) in [("cents", 1), ("visits", 0)] {
        let changed = ChangedTypes::new(&SchemaRecords::default(), &with_state("cents"));
        let mut review = changed.review();
        review.check_state("former/a", "former", 1, &saved(Shape::Struct(fields(stored, ' ')), &[vec![1]]));
        let problems = review.finish(&StartTerms::default()).accepted.problems(0);
        assert_eq!(problems.iter().filter(|text| text.contains("was = \"former\"")).count(), count, "{problems:?}");
    }
}

#[test]
fn a_type_that_is_no_longer_durable_is_reported() {
    let problems = Store::recording("cents").start_build(&worker(None, Vec::new()), &["cents"]).unwrap();
    assert!(problems.contains("not durable any more"), "{problems}");
}

#[test]
fn the_newer_record_wins_and_the_oldest_makes_room() {
    let (first, mut second) = (Store::recording("a").records, Store::recording("a"));
    second.start("a b", &[]).unwrap();
    assert!(!second.records.merge(first.clone()) && first.clone().merge(second.records.clone()));
    let (mut many, one) = (WorkerSchema::default(), with_state("a"));
    many.types.extend((0..SCHEMA_RECORDS_MAX).map(|number| (number.to_string(), one.types["t"].clone())));
    assert!(second.records.merge(first.for_deployed(&many, 9)));
    assert!(second.records.has("0") && !second.records.has("t"));
}

#[test]
fn processes_share_a_review_until_it_is_refused_or_another_build_has_run() {
    let (mut gate, [one, two]) = (BuildGate::default(), [1, 2].map(WorkerId));
    gate.hold(one);
    assert_eq!([one, two].map(|process| gate.admission(process, "t")), [Admission::Pending, Admission::Open]);
    assert_eq!([one, two].map(|process| gate.described(process, with_state("a"))), [Some(1), None]);
    assert_eq!(["t", "other"].map(|name| gate.admission(two, name)), [Admission::Pending, Admission::Open]);
    assert_eq!(gate.reviewed(1, None), [one, two]);
    assert!(gate.admission(one, "t") == Admission::Open && gate.is_undecided(one));
    gate.reviewed(1, Some([].into()));
    gate.release(two);
    let restart = |gate: &mut BuildGate, schema| {
        gate.release(one);
        gate.described(one, with_state(schema))
    };
    assert_eq!(["a", "b", "a"].map(|schema| restart(&mut gate, schema)), [None, Some(2), Some(3)]);
    gate.reviewed(3, Some([("t".into(), "why".into())].into()));
    assert_eq!(gate.admission(one, "t"), Admission::Refused("why"));
    assert_eq!(restart(&mut gate, "a"), Some(4));
}
