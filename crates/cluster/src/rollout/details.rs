//! Reviews the changes that plain shapes do not show: a string or number that is now restricted, a list that becomes a set, and a new default.

use super::{
    plan::{Plan, first_route},
    schema::WorkerSchema,
};
use odeon_protocol::{
    deployment::{DescribedShape, ValueDetails, ValueRole},
    rollout::Severity,
    shape::{
        Plain, Route, SavedField, Shape, StateSchema,
        details::{Findings, SET, is_mark},
        pair, read_fields, split_args,
    },
    workflow::WorkflowRecord,
};
use std::collections::{BTreeMap, BTreeSet};

const UNPARSED: &str =
    "the new version rejects a stored value. Correct the value first, or keep its type and add a new field";
const MERGED: &str = "the new version would keep only one of several stored entries";

/// The parsed [`ValueDetails`] of one actor type.
pub(super) type TypeDetails = BTreeMap<ValueRole, Details>;

/// A finding of the scan as its severity, subject and text, and the actor that it affects.
pub(super) type Found = ((Severity, String, String), String);

#[derive(Clone, Debug)]
pub(super) struct Details {
    pub(super) described: DescribedShape,
    pub(super) shape: Shape,
    /// The type of each string and list, by its path.
    kinds: BTreeMap<String, String>,
    defaults: BTreeMap<String, String>,
}

impl Details {
    pub(super) fn new(details: ValueDetails) -> Self {
        let shape = details.shape.parse();
        let mut kinds = BTreeMap::new();
        list_kinds(&shape, "", &mut kinds);
        Self { shape, kinds, described: details.shape, defaults: details.defaults }
    }

    fn has_marks(&self) -> bool {
        self.kinds.values().any(|kind| is_mark(kind))
    }
}

/// Returns whether a detailed shape can read different stored entries as one. That needs a set, or a map whose keys are parsed.
pub(super) fn can_merge(detailed: &Shape) -> bool {
    let mut kinds = BTreeMap::new();
    list_kinds(detailed, "", &mut kinds);
    kinds.iter().any(|(path, kind)| kind == SET || is_mark(kind) && path.contains("(key)"))
}

fn list_kinds(shape: &Shape, path: &str, kinds: &mut BTreeMap<String, String>) {
    let mut within = |step: &str, shape| list_kinds(shape, format!("{path}{step}").trim_start_matches('.'), kinds);
    let kind = match shape {
        Shape::Option(inner) => return within("", inner),
        Shape::Array(_, item) => return within("[*]", item),
        Shape::Map(entry) => {
            within(".(key)", &entry.0);
            return within("[*]", &entry.1);
        }
        Shape::Tuple(items) => return items.iter().enumerate().for_each(|(at, item)| within(&format!(".{at}"), item)),
        Shape::Struct(fields) | Shape::Enum(fields) => {
            return fields.iter().for_each(|field| within(&format!(".{}", field.current_name()), &field.shape));
        }
        Shape::List(item) => {
            within("[*]", item);
            "list"
        }
        Shape::Library(mark, inner) if is_mark(mark) => {
            within("", inner);
            mark
        }
        Shape::Plain(Plain::Text) => "string",
        _ => return shape.table().into_iter().for_each(|(_, row)| within("[*]", row)),
    };
    kinds.insert(path.to_owned(), kind.to_owned());
}

/// Returns the keys that both maps have with different values, each with the two values.
fn changed<'a>(
    before: &'a BTreeMap<String, String>,
    after: &'a BTreeMap<String, String>,
) -> impl Iterator<Item = (&'a String, &'a String, &'a String)> {
    before.iter().filter_map(|(path, from)| Some((path, from, after.get(path).filter(|to| *to != from)?)))
}

/// Lists the changes of the states for which both versions report details.
pub(super) fn compare(plan: &mut Plan, old: &WorkerSchema, new: &WorkerSchema) {
    for name in new.types.keys() {
        let [Some(before), Some(after)] = [old, new].map(|worker| worker.details(name, ValueRole::State)) else {
            continue;
        };
        let mut add = |severity, text: String| plan.add(severity, format!("the state of {name}"), text);
        let mut has_lost_mark = false;
        for (path, from, to) in changed(&before.kinds, &after.kinds) {
            let field = if path.is_empty() { "the value".to_owned() } else { format!("field `{path}`") };
            let condition = if is_mark(to) { ". Every stored value has to fit" } else { "" };
            add(Severity::Note, format!("{field} changes from {from} to {to}{condition}"));
            if is_mark(from) {
                let text =
                    format!("a rollback is possible until an actor stores a value in {field} that is not a {from}");
                add(Severity::RollbackCondition, text);
                has_lost_mark = true;
            }
        }
        for (path, from, to) in changed(&before.defaults, &after.defaults) {
            let text = format!("the default of field `{path}` changes from {from} to {to}");
            add(Severity::Note, format!("{text}. Existing actors keep their stored values"));
        }
        // For example, a set would merge the duplicates of a list.
        plan.is_revert_lossy |= has_lost_mark;
    }
}

/// Checks stored values against the detailed shapes of a new version.
#[derive(Debug)]
pub(super) struct DetailScan<'a> {
    old: Option<&'a WorkerSchema>,
    new: &'a WorkerSchema,
    /// The values that have marks, and that the running version may read differently.
    changed: BTreeSet<(&'a str, ValueRole)>,
}

impl<'a> DetailScan<'a> {
    /// See [`StateScan::new`](super::StateScan::new).
    pub(super) fn new(old: Option<&'a WorkerSchema>, new: &'a WorkerSchema, is_mixed: bool) -> Self {
        let mut changed = BTreeSet::new();
        for (name, of) in &new.types {
            for (role, after) in of.details.iter().filter(|(_, details)| details.has_marks()) {
                let before = old.and_then(|old| old.details(name, *role)).filter(|_| !is_mixed);
                if before.is_none_or(|before| before.described != after.described) {
                    changed.insert((&**name, if let ValueRole::Upgrade(_) = role { ValueRole::State } else { *role }));
                }
            }
        }
        Self { old, new, changed }
    }

    pub(super) fn needs_states(&self) -> bool {
        self.changed.iter().any(|(_, role)| *role != ValueRole::Args)
    }

    pub(super) fn has_changed_state(&self, type_name: &str) -> bool {
        self.changed.contains(&(type_name, ValueRole::State))
    }

    /// Checks the fields of a state, and the messages that wait in it.
    pub(super) fn check_state(&self, name: &str, type_name: &str, state: &[u8]) -> Vec<Found> {
        let mut found = self.check_messages(name, type_name, state).unwrap_or_default();
        if self.has_changed_state(type_name)
            && let Ok(fields) = read_fields(state)
        {
            let check = |worker: &WorkerSchema| check_fields(worker, type_name, &fields);
            found.extend(self.judge(name, format!("the state of {type_name}"), check));
        }
        found
    }

    pub(super) fn check_args(&self, name: &str, type_name: &str, args: &[u8]) -> Option<Found> {
        let (shape, value) = split_args(args);
        let shape = shape.filter(|_| self.changed.contains(&(type_name, ValueRole::Args)))?;
        let check = |worker: &WorkerSchema| check_value(worker.details(type_name, ValueRole::Args)?, shape, value);
        self.judge(name, format!("the arguments of {type_name}"), check)
    }

    fn check_messages(&self, name: &str, type_name: &str, state: &[u8]) -> Option<Vec<Found>> {
        self.changed.iter().find(|(_, role)| matches!(role, ValueRole::Message(_)))?;
        let record = WorkflowRecord::of_state(state).ok()??;
        let own = record.own_messages().map(|message| (message, Some(type_name)));
        // An outbox does not record the types of its receivers.
        let deliveries = record.sent_messages().map(|(_, message)| (message, None));
        let found = own.chain(deliveries).filter_map(|(message, receiver)| {
            let role = ValueRole::Message(message.type_id);
            let shape = record.shape_of(message)?;
            let (receiver, _) =
                self.changed.iter().find(|of| of.1 == role && receiver.is_none_or(|name| name == of.0))?;
            let check =
                |worker: &WorkerSchema| check_value(worker.details(receiver, role)?, &shape.0, &message.value.bytes.0);
            self.judge(name, format!("the message {}", message.name), check)
        });
        // The actor is named once for each finding, however many of its messages have it.
        Some(found.collect::<BTreeMap<_, _>>().into_iter().collect())
    }

    pub(super) fn judge(
        &self,
        name: &str,
        subject: String,
        check: impl Fn(&WorkerSchema) -> Option<Findings>,
    ) -> Option<Found> {
        let after = check(self.new).filter(|found| *found != Findings::default())?;
        let before = self.old.and_then(check).unwrap_or_default();
        let (severity, text, why) = match after.unparsed {
            Some(why) if before.unparsed.is_some() => {
                (Severity::Note, "neither version can read the stored value", why)
            }
            Some(why) => (Severity::Incompatible, UNPARSED, why),
            None if after.merged == before.merged => return None,
            None => (Severity::DataLoss, MERGED, after.merged?),
        };
        Some(((severity, subject, text.to_owned()), format!("{name} ({why})")))
    }
}

fn check_value(details: &Details, written: &[u8], value: &[u8]) -> Option<Findings> {
    let mut findings = Findings::default();
    findings.check("", &Shape::read(written)?, &details.shape, value);
    Some(findings)
}

pub(super) fn check_fields(worker: &WorkerSchema, type_name: &str, fields: &[SavedField]) -> Option<Findings> {
    let saved: Vec<_> = fields.iter().map(SavedField::parsed).collect();
    let role = match first_route(worker.types.get(type_name)?.state.as_ref()?, &saved).ok()?.0 {
        Route::Direct => ValueRole::State,
        Route::Upgrade(index) => ValueRole::Upgrade(index),
    };
    let own = StateSchema::fields_of(worker.details(type_name, role)?.shape.clone());
    let mut findings = Findings::default();
    for ((field, written), index) in fields.iter().zip(&saved).zip(pair(&saved, &own)) {
        if let Some(own) = index.map(|index| &own[index]) {
            findings.check(own.current_name(), &written.shape, &own.shape, &field.value);
        }
    }
    Some(findings)
}
