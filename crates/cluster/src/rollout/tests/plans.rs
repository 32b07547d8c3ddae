//! The plans for typical edits.

use crate::rollout::{Plan, RenameRule, StateScan, WorkerSchema};
use odeon_protocol::{
    Address,
    deployment::{DescribedShape, MessageDescription, StateDescription, StateTrial, TypeDescription},
    rollout::{RolloutTerms, Severity},
    shape::{Plain, SavedField, Shape, ShapeField, StateSchema, append_field, begin_state},
    workflow::{
        Delivery, DeliveryId, SentMessage, StoredMessage, StoredTask, StoredValue, TaskId, TaskOutcome, WorkflowRecord,
    },
};

/// Parses `name:type name>alias:type`. A type is a number, `?type`, `{name:type,…}` or `A|B`.
pub(super) fn fields(text: &str, separator: char) -> Vec<ShapeField> {
    fn shape(text: &str) -> Shape {
        match (text.strip_prefix('?'), text.strip_prefix('{'), Plain::named(text)) {
            (Some(inner), ..) => Shape::Option(shape(inner).into()),
            (_, Some(inner), _) => Shape::Struct(fields(inner.trim_end_matches('}'), ',')),
            (.., Some(plain)) => Shape::Plain(plain),
            _ => Shape::Enum(text.split('|').map(|name| ShapeField::new(name, Shape::Plain(Plain::Unit))).collect()),
        }
    }
    let field = |text: &str| {
        let (names, of) = text.split_once(':').unwrap_or((text, "u32"));
        let mut names = names.split('>').map(str::to_owned);
        let field = ShapeField::new(names.next().unwrap(), shape(of));
        ShapeField { aliases: names.collect(), ..field }
    };
    text.split(separator).filter(|text| !text.is_empty()).map(field).collect()
}

/// Describes a shape in which every field has a default.
pub(super) fn described(shape: &Shape) -> DescribedShape {
    let bytes = shape.to_bytes();
    DescribedShape { of_type: (0..bytes.len()).collect(), bytes, declared: Vec::new() }
}

fn of(text: &str) -> DescribedShape {
    described(&Shape::Struct(fields(text, ' ')))
}

pub(super) fn worker(state: Option<StateDescription>, messages: Vec<MessageDescription>) -> WorkerSchema {
    WorkerSchema::described(vec![TypeDescription {
        name: "t".into(),
        args: of(""),
        state,
        messages,
        ..TypeDescription::default()
    }])
}

/// Returns a worker with the state `own`, or `own <- earlier` for an upgrade.
pub(super) fn with_state(text: &str) -> WorkerSchema {
    let mut types = text.split(" <- ").map(of);
    worker(
        Some(StateDescription {
            own: types.next().unwrap(),
            upgrades: types.collect(),
            purged: vec!["purged".into(), "n.purged".into()],
            ..StateDescription::default()
        }),
        Vec::new(),
    )
}

fn with_message(id: u64, text: &str, reply: Plain) -> WorkerSchema {
    let reply = described(&Shape::Plain(reply));
    worker(
        None,
        vec![MessageDescription { name: format!("m{id}"), type_ids: vec![id], shape: of(text), reply, item: None }],
    )
}

pub(super) fn saved(shape: Shape, values: &[Vec<u8>]) -> Vec<u8> {
    let mut state = Vec::new();
    begin_state(&mut state);
    for (ShapeField { name, aliases, shape, .. }, value) in StateSchema::fields_of(shape).into_iter().zip(values) {
        append_field(&mut state, &SavedField { name, aliases, shape: shape.to_bytes(), value: Vec::new() }, value);
    }
    state
}

/// Compares two state types, with one stored state whose fields all have this value.
fn plan(old: &str, new: &str, stored: &str, value: u64) -> Plan {
    let old = with_state(old);
    let new = with_state(new);
    let mut plan = Plan::compare(&old, &new);
    let mut scan = StateScan::new(Some(&old), &new, false);
    let values = vec![postcard::to_stdvec(&value).unwrap(); 9];
    scan.check_state("t/key", "t", &saved(Shape::Struct(fields(stored, ' ')), &values));
    scan.finish(&mut plan);
    plan
}

#[track_caller]
fn assert_worst(plan: &Plan, severity: Severity, words: &[&str]) {
    let is_it = |text: &str| words.iter().all(|word| text.contains(word));
    assert_eq!(plan.items().next().map(|item| item.severity), Some(severity), "{plan:#?}");
    assert!(plan.items().any(|item| is_it(&item.text)), "{words:?}: {plan:#?}");
}

#[test]
fn a_rename_without_was_is_refused_and_names_both_fields() {
    for (old, new, names) in [
        ("cents", "amount", ["`cents`", "`amount`"]),
        ("order:{cents}", "order:{amount}", ["`order.cents`", "`order.amount`"]),
        ("cents", "items:{cents}", ["`cents`", "`items`"]),
        ("cents order:{qty}", "order:{qty,cents}", ["`cents`", "`order.cents`"]),
    ] {
        let plan = plan(old, new, old, 1);
        assert_worst(&plan, Severity::DataLoss, &names);
        assert!(plan.refusal(&RolloutTerms::default(), true).unwrap().contains("--allow-data-loss"));
        assert_eq!(plan.refusal(&RolloutTerms { allow_data_loss: true, ..RolloutTerms::default() }, false), None);
    }
    let plan = Plan::compare(&with_message(1, "cents", Plain::U8), &with_message(1, "amount", Plain::U8));
    assert_worst(&plan, Severity::DataLoss, &["`cents`", "`amount`"]);
}

#[test]
fn a_first_deploy_suspects_only_fields_of_compatible_types() {
    for (old, new, is_refused) in [
        ("a notes:string", "a visits", false),
        ("a notes:{x}", "a visits:{y}", false),
        ("a notes:A|B", "a visits:C|D", false),
        ("a notes", "a visits:?u64", true),
        ("a notes:{x}", "a visits:{x,y}", true),
    ] {
        let rule = RenameRule::CompatibleTypes;
        let after = with_state(new);
        let mut first_deploy = Plan::default();
        let mut scan = StateScan::new(None, &after, false).under(rule);
        scan.check_state("t/key", "t", &saved(Shape::Struct(fields(old, ' ')), &[vec![0], vec![0]]));
        scan.finish(&mut first_deploy);
        assert_eq!(first_deploy.refusal(&RolloutTerms::default(), false).is_some(), is_refused, "{first_deploy:#?}");
        assert!(["`notes`", "`visits`"].iter().all(|field| first_deploy.items().any(|item| item.text.contains(field))));
        let over_running = plan(old, new, old, 0).refusal(&RolloutTerms::default(), false).unwrap();
        assert_eq!(over_running.contains("was ="), is_refused, "{over_running}");
    }
}

#[test]
fn adding_removing_and_declared_renames_need_no_flag() {
    for (old, new, words) in [
        ("a", "a b", "`b` is added"),
        ("a b", "a", "stay in the saved states"),
        ("a b>c", "a", "purge = [\"b\", \"c\"]"),
        ("a", "a>b", "`a` is renamed to `b`"),
        ("a>b", "b>c", "`b` is renamed to `c`"),
    ] {
        let plan = plan(old, new, old, 1);
        assert_worst(&plan, Severity::Note, &[words]);
        assert!(plan.is_reversible(), "{plan:#?}");
    }
}

#[test]
fn a_field_within_another_is_removed_only_if_it_is_purged() {
    for stored in ["n:{a,b}", "n:{b}"] {
        assert_worst(&plan("n:{a,b}", "n:{a}", stored, 1), Severity::DataLoss, &["purge = \"n.b\"", "t/key"]);
    }
    assert_worst(&plan("n:{a,b}", "n:{a}", "n:{a}", 1), Severity::RollbackCondition, &["`n.b` is removed"]);
    assert_worst(&plan("n:{a}", "n:{a}  c", "n:{a,b}", 1), Severity::Note, &["`n.b` is lost permanently"]);
    assert_worst(&plan("n:{a}", "n:{a,b}", "n:{a}", 1), Severity::RollbackCondition, &["A rollback would drop"]);
}

#[test]
fn a_version_loses_a_nested_field_that_it_lacks_and_a_number_that_it_rounds() {
    let loss = |own: &str, stored: &str, value: Vec<u8>| {
        with_state(own).loss_in("t", &saved(Shape::Struct(fields(stored, ' ')), &[value.clone(), value]))
    };
    let float = |value: f64| postcard::to_stdvec(&value).unwrap();
    assert_eq!(loss("n:{a}", "n:{a,b}", vec![1, 2]).as_deref(), Some("field `n.b` would be dropped"));
    assert!(loss("n:f32", "n:f64", float(0.1)).unwrap().contains("rounded"));
    assert_eq!(loss("n:f32", "n:f64", float(0.5)), None);
    assert_eq!(loss("n:{a}", "n:{a,purged}", vec![1, 2]), None);
    assert_eq!(loss("n", "n carried", vec![1]), None);
}

#[test]
fn a_revert_is_lossy_if_the_running_version_would_drop_or_round_a_value() {
    for (old, new, is_lossy) in [("n:{a}", "n:{a,b}", true), ("n:f32", "n:f64", true), ("n:u32", "n:u64", false)] {
        assert_eq!(plan(old, new, old, 1).is_revert_lossy(), is_lossy, "{new}");
    }
}

#[test]
fn an_upgrade_whose_earlier_type_omits_a_stored_field_is_refused() {
    for new in ["euros note cents <- euros", "note cents <- euros"] {
        assert_worst(
            &plan("euros note", new, "euros note", 1),
            Severity::Incompatible,
            &["lacks the stored field `note`"],
        );
    }
}

#[test]
fn the_trial_of_an_upgrade_is_summed_up() {
    let old = with_state("cents");
    let new = with_state("euros <- cents");
    let mut plan = Plan::default();
    let mut scan = StateScan::new(Some(&old), &new, false);
    let [before, after] =
        [("cents", 100), ("euros", 1)].map(|(name, value)| saved(Shape::Struct(fields(name, ' ')), &[vec![value]]));
    assert!(scan.needs_trial("t", &before) && !scan.needs_trial("t", &after));
    let trials =
        [StateTrial::Loaded(Some(after.into())), StateTrial::Loaded(None), StateTrial::Failed("too odd".into())];
    trials.into_iter().enumerate().for_each(|(key, trial)| scan.add_trial(&format!("t/{key}"), "t", &before, trial));
    scan.finish(&mut plan);
    assert_worst(&plan, Severity::Incompatible, &["too odd", "t/2"]);
    assert_worst(&plan, Severity::Incompatible, &["2 stored states", "{cents: 100} of t/0 becomes {euros: 1}"]);
}

#[test]
fn a_removal_that_a_rollback_cannot_undo_needs_no_flag_but_says_so() {
    for (old, new) in [("a purged", "a"), ("n:{a,purged}", "n:{a}")] {
        assert_worst(&plan(old, new, old, 1), Severity::RollbackCondition, &["A rollback does not restore them"]);
    }
}

#[test]
fn an_upgrade_counts_as_a_change_even_if_the_types_are_compatible() {
    for new in ["price:u64 <- price", "price currency <- price"] {
        assert_worst(&plan("price", new, "price", 1), Severity::NoRollback, &["undoes the conversion"]);
        let rollback = plan(new, "price", "price", 1);
        assert_worst(&rollback, Severity::DataLoss, &["does not undo that"]);
        assert!(rollback.items().all(|item| !item.text.contains("t/key")), "it is not converted yet: {rollback:#?}");
    }
    assert_worst(&plan("price", "price <- price", "price", 1), Severity::DataLoss, &["would never apply"]);
}

#[test]
fn a_dormant_state_of_an_earlier_version_is_checked() {
    assert_worst(&plan("a>b", "b", "a", 1), Severity::DataLoss, &["was = \"a\"", "t/key"]);
    assert_worst(&plan("a b <- a", "a b", "a", 1), Severity::DataLoss, &["has not been upgraded"]);
    assert_worst(&plan("a", "a b", "a old", 1), Severity::Note, &["purge = \"old\""]);
    assert_worst(&plan("a", "a old", "a old", 1), Severity::DataLoss, &["was = \"old\"", "t/key"]);
    assert_worst(&plan("a", "a old>old", "a old", 1), Severity::Note, &["an earlier version left"]);
    assert_worst(&plan("a", "a old:string", "a old", 1), Severity::Incompatible, &["t/key", "`old`"]);
}

#[test]
fn a_dormant_state_has_to_mean_the_same_to_both_versions() {
    for (old, new, stored, words) in [
        ("name#2>name name>title", "name title", "name", "reads as `title` would become `name`"),
        ("cents", "cents amount", "cents>amount", "reads as `cents` would become `amount`"),
        ("n:{cents}", "n:{cents,amount}", "n:{cents>amount}", "`n.cents` would become `n.amount`"),
        ("a>b b>a", "b a", "a>b b>a", "have swapped their names"),
        ("a:u64 <- a", "total <- a:u64", "a", "from a different type"),
        ("a:u64", "a:u64 b <- a:u64", "a", "too different"),
    ] {
        let plan = plan(old, new, stored, 1);
        assert_eq!(
            plan.items().find(|item| item.text.contains(words)).map(|item| item.severity),
            Some(Severity::DataLoss),
            "{plan:#?}"
        );
    }
    for (old, new, stored) in [("a k y", "k y", "a k"), ("a:u64 <- a", "a:u64 tag <- a", "a:u64 unused")] {
        assert_eq!(plan(old, new, stored, 1).refusal(&RolloutTerms::default(), false), None);
    }
    assert_worst(&plan("a", "a b", "a purged", 1), Severity::Note, &["`purged` is lost permanently", "t/key"]);
}

#[test]
fn messages_whose_fingerprint_would_mislead_the_receiver_are_refused() {
    for (old, new, words) in [("a>b", "b", "keep its oldest name, `a`"), ("a#2>a a>b", "a>b a#2>a", "would be swapped")]
    {
        let plan = Plan::compare(&with_message(1, old, Plain::U8), &with_message(1, new, Plain::U8));
        assert_worst(&plan, Severity::DataLoss, &[words]);
    }
}

#[test]
fn an_upgrade_that_cannot_be_reverted_needs_no_way_back() {
    let upgrade = plan("cents", "euros <- cents", "cents", 1);
    assert_worst(&upgrade, Severity::NoRollback, &["undoes the conversion"]);
    assert_eq!(upgrade.refusal(&RolloutTerms::default(), true), None);
    assert_worst(&plan("a purged", "a b", "a purged", 1), Severity::NoRollback, &["would reset `purged`"]);
    assert_worst(&plan("euros <- cents", "cents", "euros", 1), Severity::DataLoss, &["`euros`", "`cents`"]);
    assert_worst(
        &plan("cents", "euros <- cents", "cents euros", 1),
        Severity::DataLoss,
        &["still has the field `euros`"],
    );
}

#[test]
fn a_difference_that_depends_on_the_values_is_refused_only_if_a_value_is_affected() {
    for (wide, narrow, fits, misfit) in [("n:u64", "n:u32", 5, 1 << 40), ("n:A|B", "n:A", 0, 1)] {
        assert_eq!(plan(wide, narrow, wide, fits).refusal(&RolloutTerms::default(), false), None);
        assert_worst(&plan(wide, narrow, wide, misfit), Severity::Incompatible, &["t/key", "field `n`"]);
        let widened = plan(narrow, wide, narrow, fits);
        assert!(!widened.is_reversible() && widened.refusal(&RolloutTerms::default(), false).is_none());
    }
    assert_worst(&plan("n:?u8", "n:u8", "n:?u8", 0), Severity::Incompatible, &["`None`"]);
    assert_worst(&plan("n:u64", "n:f32", "n:u64", (1 << 24) + 1), Severity::DataLoss, &["is rounded"]);
    assert_worst(&plan("n:u16", "n:u16 b", "n:u64", 1 << 40), Severity::Note, &["neither version"]);
}

#[test]
fn changed_messages_are_listed() {
    let old = with_message(1, "a", Plain::Unit);
    for (new, words) in [
        (with_message(2, "a", Plain::Unit), "no longer accepted"),
        (with_message(1, "a b", Plain::Unit), "JSON callers have to send it"),
        (with_message(1, "a", Plain::U64), "from unit to u64"),
    ] {
        assert_worst(&Plan::compare(&old, &new), Severity::Note, &[words]);
    }
    assert_worst(
        &Plan::compare(&old, &with_message(1, "a:string", Plain::Unit)),
        Severity::Incompatible,
        &["field `a`"],
    );
}

#[test]
fn a_message_that_is_added_to_a_durable_type_names_its_effect_on_a_rollback() {
    let state = StateDescription { own: of("a"), ..StateDescription::default() };
    let added = MessageDescription { name: "m1".into(), type_ids: vec![1], shape: of(""), reply: of(""), item: None };
    let plan = Plan::compare(&with_state("a"), &worker(Some(state), vec![added]));
    assert_worst(&plan, Severity::Note, &["rollback is refused while", "a task's result"]);
}

#[test]
fn removing_a_message_is_refused_while_a_state_holds_it() {
    let message =
        StoredMessage { name: "m1".into(), type_id: 1, value: StoredValue { fingerprint: 1, bytes: vec![].into() } };
    let mut reminding = WorkflowRecord::default();
    let mut delivering = WorkflowRecord::default();
    crate::workflow::reminders::set(&mut reminding, "r".into(), message.clone(), 1, 0, false);
    let mut task = StoredTask::new(TaskId(1), StoredMessage { type_id: 9, ..message.clone() }, 0);
    task.outcome = Some(TaskOutcome::Returned(SentMessage { message: message.clone(), shape: vec![].into() }));
    let with_result = WorkflowRecord { tasks: [("k".into(), task)].into(), ..WorkflowRecord::default() };
    let delivery = Delivery::new(Address::named("t/b", true), true, message, 0);
    delivering.outbox.insert(DeliveryId { epoch: 1, number: 1 }, delivery);
    let plan = |record: &WorkflowRecord, type_name, new_id| {
        let old = with_message(1, "", Plain::Unit);
        let new = with_message(new_id, "", Plain::Unit);
        let mut plan = Plan::default();
        let mut scan = StateScan::new(Some(&old), &new, false);
        assert_eq!(scan.needs_states(), new_id != 1);
        let mut state = saved(Shape::Struct(Vec::new()), &[]);
        record.clone().append_to(&mut state);
        scan.check_state("some/key", type_name, &state);
        scan.finish(&mut plan);
        plan
    };
    assert_worst(&plan(&reminding, "t", 2), Severity::DataLoss, &["reminders", "was = \"m1\"", "some/key"]);
    assert_worst(&plan(&delivering, "other", 2), Severity::DataLoss, &["deliveries", "some/key"]);
    assert_worst(&plan(&with_result, "t", 2), Severity::DataLoss, &["tasks", "some/key"]);
    for harmless in [plan(&reminding, "other", 2), plan(&delivering, "t", 1), plan(&WorkflowRecord::default(), "t", 2)]
    {
        assert_eq!(harmless.items().next(), None);
    }
}
