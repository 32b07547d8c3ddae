//! A property test of schema evolution, with random types, edits and values.
//!
//! The model gives every field and variant an identity that no edit changes. It therefore knows which value belongs where, without the
//! names that the code under test has to use. Values are read by the deserializer that workers use.

mod model;
mod value;

use super::plans::{described, saved, worker};
use crate::rollout::{Plan, StateScan, WorkerSchema};
use model::{Edit, Random, Type};
use odeon_protocol::{
    deployment::StateDescription,
    planted::{self, Fault},
    rollout::RolloutTerms,
    shape::{Route, SavedField, StateSchema, read_fields},
};
use value::{Reader, Value};

const CASES: u64 = 10_000;
const VALUES: usize = 3;

fn schema_of(state: &Type) -> WorkerSchema {
    worker(Some(StateDescription { own: described(&state.shape()), ..StateDescription::default() }), Vec::new())
}

fn plan(old: &Type, new: &Type, states: &[Vec<u8>]) -> Plan {
    let old = schema_of(old);
    let new = schema_of(new);
    let mut plan = Plan::compare(&old, &new);
    let mut scan = StateScan::new(Some(&old), &new, false);
    states.iter().for_each(|state| scan.check_state("t/key", "t", state));
    scan.finish(&mut plan);
    plan
}

fn save(of: &Type, value: &Value) -> Vec<u8> {
    saved(of.shape(), &value.field_bytes(of))
}

fn load(of: &Type, state: &[u8]) -> Result<Value, String> {
    let schema = StateSchema { own: StateSchema::fields_of(of.shape()), ..StateSchema::default() };
    let fields = read_fields(state).unwrap();
    let parsed: Vec<_> = fields.iter().map(SavedField::parsed).collect();
    let (conversion, sources) = schema.conversion(&parsed, Route::Direct, &[])?;
    let bytes: Vec<u8> = sources.iter().flat_map(|source| fields[*source].value.clone()).collect();
    conversion.read_seed(Reader(of), &bytes).map_err(|error| error.to_string())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Refused,
    LossListed,
    Survived,
}

/// Deploys `new` over `old`. If the plan accepts that, every value that both types have a place for must survive.
fn deploy(old: &Type, new: &Type, values: &[Value]) -> Result<Option<(Plan, Vec<Value>)>, String> {
    let states: Vec<_> = values.iter().map(|value| save(old, value)).collect();
    let plan = plan(old, new, &states);
    if plan.refusal(&RolloutTerms::default(), false).is_some() {
        return Ok(None);
    }
    let loaded = states.iter().map(|state| load(new, state)).collect::<Result<Vec<_>, _>>();
    let loaded = loaded.map_err(|why| format!("the plan accepts a state that does not load: {why}"))?;
    for (before, after) in values.iter().zip(&loaded) {
        if !before.survives_in(after) {
            return Err(format!("{before:?} became {after:?}, and the plan is {plan:?}"));
        }
    }
    Ok(Some((plan, loaded)))
}

fn run(seed: u64) -> Result<Verdict, String> {
    let mut random = Random::new(seed);
    let mut old = Type::state(&mut random);
    // The running version may have renames of its own.
    if random.below(2) == 0 {
        old = Edit::random(&old, &mut random).0;
    }
    let (new, edit) = Edit::random(&old, &mut random);
    let values: Vec<_> = (0..VALUES).map(|_| Value::random(&old, &mut random)).collect();
    let context = |why: String| format!("seed {seed}: {edit:?}: {why}\nold: {old:?}\nnew: {new:?}");
    let Some((plan, loaded)) = deploy(&old, &new, &values).map_err(context)? else {
        // A field within another one cannot be carried.
        let is_nested = |why: String| why.contains("its stored values would be lost");
        let refusal = plan(&old, &new, &[save(&old, &values[0])]).refusal(&RolloutTerms::default(), false);
        return if edit.is_always_safe() && !(matches!(edit, Edit::Remove(_)) && refusal.is_some_and(is_nested)) {
            Err(context("a safe edit is refused".into()))
        } else {
            Ok(Verdict::Refused)
        };
    };
    if let Edit::Remove(name) = &edit {
        let is_listed = plan.items().any(|item| item.text.contains(&format!("{name}` is removed")));
        return if is_listed { Ok(Verdict::LossListed) } else { Err(context(format!("it is not in {plan:?}"))) };
    }
    let Some((_, back)) = deploy(&new, &old, &loaded).map_err(context)? else {
        let announcements = ["even with its present value", "A rollback would drop its values"];
        if plan.items().any(|item| announcements.iter().any(|words| item.text.contains(words))) {
            return Ok(Verdict::LossListed);
        }
        return Err(context("the rollback is refused although no value has changed".into()));
    };
    if back != values {
        return Err(context(format!("{values:?} came back as {back:?}")));
    }
    // A rollback after the new version has stored other values is refused or safe, and is refused only if the plan has warned of that.
    let written: Vec<_> = (0..VALUES).map(|_| Value::random(&new, &mut random)).collect();
    match deploy(&new, &old, &written).map_err(context)? {
        None if plan.is_reversible() => Err(context("the plan promised a rollback".into())),
        _ => Ok(Verdict::Survived),
    }
}

#[test]
fn an_edit_is_refused_or_listed_or_every_value_survives_forward_and_back() {
    let verdicts: Vec<_> = (0..CASES).map(|seed| run(seed).unwrap_or_else(|why| panic!("{why}"))).collect();
    for verdict in [Verdict::Refused, Verdict::LossListed, Verdict::Survived] {
        let count = verdicts.iter().filter(|found| **found == verdict).count();
        assert!(count > verdicts.len() / 25, "only {count} cases are {verdict:?}");
    }
}

#[test]
fn the_property_fails_without_the_rename_check() {
    planted::plant(Some(Fault::NoRenameCheck));
    let found = (0..CASES).find_map(|seed| run(seed).err());
    planted::plant(None);
    assert!(found.as_ref().is_some_and(|why| why.contains("RenameWithoutWas")), "{found:?}");
}
