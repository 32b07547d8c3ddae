//! Compares the durable types of a build with their records and with the stored states.

use super::records::{SchemaRecord, SchemaRecords, digest_of};
use crate::rollout::{
    Plan, RenameRule, StateScan,
    layout::Layout,
    plan::is_top_level,
    renames::describe_rename,
    scan::{Affected, FINDINGS_MAX, LAYOUTS_MAX},
    schema::{TypeSchema, WorkerSchema},
    stored_messages::{MessageLoss, MessageScan},
};
use crate::table::Pages;
use odeon_protocol::{
    control::Refusal,
    erase::CollectTree,
    rollout::Severity,
    shape::{ChangeKind, SavedField, ShapeChange, ShapeField, read_fields, suspected_renames},
    workflow::WorkflowRecord,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// A record keeps this many problems.
const PROBLEMS_MAX: usize = 32;

/// The circumstances of a review.
#[derive(Clone, Debug, Default)]
pub struct StartTerms {
    /// Whether the operator accepts a suspected rename.
    pub allow_data_loss: bool,
    /// The types that other workers run now. They may save states of the recorded schema at any time.
    pub running: BTreeSet<String>,
    /// A number that grows with time on all hosts, for ordering the records.
    pub generation: u64,
    /// The seconds since 1970.
    pub time: u64,
}

/// The result of a review.
#[derive(Clone, Debug, Default)]
pub struct Verdict {
    /// The types that must get no actors, each with the reason.
    pub refused: BTreeMap<String, String>,
    /// The new records of the other types, with their problems.
    pub accepted: SchemaRecords,
}

/// The durable types of a build whose schemas are not the recorded ones.
#[derive(Debug)]
pub struct ChangedTypes(Vec<ChangedType>);

#[derive(Debug)]
struct ChangedType {
    name: String,
    record: Option<SchemaRecord>,
    /// Workers with only this type, as it is recorded and as it is in the build.
    old: Option<WorkerSchema>,
    new: WorkerSchema,
    /// The names of all types of the build.
    siblings: Arc<[String]>,
}

impl ChangedTypes {
    /// Finds the changed types.
    #[must_use]
    pub fn new(records: &SchemaRecords, build: &WorkerSchema) -> Self {
        let siblings: Arc<[String]> = build.names().into();
        let changed = records.changed(build).map(|(name, schema)| {
            let only = |schema| WorkerSchema { types: [(name.clone(), schema)].into(), ..WorkerSchema::default() };
            let record = records.0.get(name).cloned();
            let state = record.as_ref().and_then(SchemaRecord::state);
            let old = state.map(|state| {
                only(TypeSchema {
                    state: Some(state),
                    described_state: None,
                    details: BTreeMap::new(),
                    ..schema.clone()
                })
            });
            let new = WorkerSchema { is_legacy: build.is_legacy, is_python: build.is_python, ..only(schema.clone()) };
            ChangedType { name: name.clone(), record, old, new, siblings: siblings.clone() }
        });
        Self(changed.collect())
    }

    /// Returns whether no state has to be read.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Begins the review.
    #[must_use]
    pub fn review(&self) -> StartReview<'_> {
        StartReview(self.0.iter().map(|changed| (&*changed.name, TypeReview::new(changed))).collect_tree())
    }
}

/// A review in progress. It is given every stored state.
#[derive(Debug)]
pub struct StartReview<'a>(BTreeMap<&'a str, TypeReview<'a>>);

impl StartReview<'_> {
    /// Checks a state that the instance with this epoch has saved.
    pub fn check_state(&mut self, name: &str, type_name: &str, epoch: u64, state: &[u8]) {
        self.check_messages(name, type_name, state);
        if let Some(review) = self.0.get_mut(type_name) {
            return review.check_state(name, epoch, state);
        }
        self.0.values_mut().for_each(|review| review.check_foreign(type_name, state));
    }

    /// Checks the rows of a state's tables.
    ///
    /// # Errors
    /// Fails if the store fails.
    pub async fn check_tables(&mut self, pages: &Pages, state: &[u8]) -> Result<(), Refusal> {
        let Some(review) = self.0.get_mut(&*pages.type_name) else { return Ok(()) };
        for rename in review.scan.check_tables(pages, state).await?.iter().filter(|rename| rename.is_compatible) {
            let text = format!("in the older rows of a table, {}", describe_rename(rename));
            review.note(Loss { kind: LossKind::Renamed, own_field: None, subject: None, text }, &pages.owner);
        }
        Ok(())
    }

    /// Checks only the reminders and deliveries in a state.
    pub fn check_messages(&mut self, name: &str, type_name: &str, state: &[u8]) {
        let Ok(Some(record)) = WorkflowRecord::of_state(state) else { return };
        for review in self.0.values_mut() {
            for loss in review.messages.check(type_name, &record) {
                review.note(loss.into(), name);
            }
        }
    }

    /// Decides about each type.
    #[must_use]
    pub fn finish(self, terms: &StartTerms) -> Verdict {
        let mut verdict = Verdict::default();
        self.0.into_values().for_each(|review| review.finish(terms, &mut verdict));
        verdict
    }
}

/// A stored field or message that the build does not read, or may misread.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Loss {
    kind: LossKind,
    /// The state's own field, if that is what is dropped, and not a part of it.
    own_field: Option<String>,
    /// The message, if the loss is not about the state.
    subject: Option<String>,
    text: String,
}

impl From<MessageLoss> for Loss {
    fn from(MessageLoss { is_rename, subject, text }: MessageLoss) -> Self {
        let kind = if is_rename { LossKind::Renamed } else { LossKind::Dropped };
        Self { kind, own_field: None, subject: Some(subject), text }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum LossKind {
    /// A new field of a compatible type gets a default.
    Renamed,
    Dropped,
    /// An upgrade is skipped, although it may be due.
    Unconverted,
}

#[derive(Debug)]
struct TypeReview<'a> {
    changed: &'a ChangedType,
    schema: &'a TypeSchema,
    scan: StateScan<'a>,
    messages: MessageScan<'a>,
    layouts: BTreeMap<Vec<SavedField>, Vec<Loss>>,
    losses: BTreeMap<Loss, Affected>,
    /// The epoch and the fields of the state whose actor has started last.
    newest: Option<(u64, Vec<SavedField>)>,
    /// Whether this very schema has saved one of the states.
    has_written: bool,
    /// The stored types that the build lacks, and whether the first state of each has the fields of this type.
    foreign: BTreeMap<String, bool>,
}

impl<'a> TypeReview<'a> {
    fn new(changed: &'a ChangedType) -> Self {
        let handlers = changed.record.as_ref().and_then(|record| record.handlers.as_ref());
        Self {
            changed,
            schema: &changed.new.types[&changed.name],
            scan: StateScan::new(changed.old.as_ref(), &changed.new, false).under(RenameRule::Never),
            messages: MessageScan::new(&changed.new, &changed.name, handlers),
            layouts: BTreeMap::new(),
            losses: BTreeMap::new(),
            newest: None,
            has_written: false,
            foreign: BTreeMap::new(),
        }
    }

    fn check_state(&mut self, name: &str, epoch: u64, state: &[u8]) {
        let Ok(mut fields) = read_fields(state) else { return };
        self.scan.check_state(name, &self.changed.name, state);
        fields.iter_mut().for_each(|field| field.value = Vec::new());
        if !self.layouts.contains_key(&fields) {
            if self.layouts.len() >= LAYOUTS_MAX {
                self.layouts.clear();
            }
            let saved: Vec<_> = fields.iter().map(SavedField::parsed).collect();
            self.has_written |= self.schema.state.as_ref().is_some_and(|schema| schema.has_written(&saved));
            self.layouts.insert(fields.clone(), self.losses_of(&saved));
        }
        for loss in self.layouts[&fields].clone() {
            self.note(loss, name);
        }
        if self.newest.as_ref().is_none_or(|(newest, _)| *newest < epoch) {
            self.newest = Some((epoch, fields));
        }
    }

    fn note(&mut self, loss: Loss, actor: &str) {
        self.losses.entry(loss).or_default().add(actor);
        if self.losses.len() > FINDINGS_MAX {
            self.losses.pop_last();
        }
    }

    /// Looks for the states of a type that was renamed to this one without `was`.
    fn check_foreign(&mut self, type_name: &str, state: &[u8]) {
        if self.changed.record.is_none() && self.foreign.len() < FINDINGS_MAX && !self.foreign.contains_key(type_name) {
            let saved: Vec<_> = read_fields(state).unwrap_or_default().iter().map(SavedField::parsed).collect();
            let is_alike =
                self.schema.state.as_ref().is_some_and(|schema| !schema.own.is_empty() && schema.has_written(&saved));
            let is_own = self.changed.siblings.iter().any(|name| name == type_name);
            self.foreign.insert(type_name.to_owned(), is_alike && !is_own);
        }
    }

    fn losses_of(&self, saved: &[ShapeField]) -> Vec<Loss> {
        let ChangedType { name, old, new, .. } = self.changed;
        let changes = Layout::of_state(old.as_ref(), new, name, saved).new_changes;
        let renames = suspected_renames(&changes);
        let loss = |ShapeChange { source: field, .. }: &ShapeChange| {
            let own_field = is_top_level(saved, field).then(|| field.clone());
            let rename = renames.iter().find(|rename| rename.from == *field);
            if let Some(rename) = rename.filter(|rename| rename.is_compatible) {
                return Loss { kind: LossKind::Renamed, own_field, subject: None, text: describe_rename(rename) };
            }
            let added = rename.map(|rename| format!(", and `{}` starts from its default", rename.to.join("` and `")));
            let fate = match own_field {
                Some(_) => format!("stay in the saved states. If you no longer need them, add `purge = {field:?}`"),
                None => "are lost as each actor starts. To keep those of the others, put the field back".to_owned(),
            };
            let text = format!("field `{field}` is removed{}. The old values {fate}", added.unwrap_or_default());
            Loss { kind: LossKind::Dropped, own_field, subject: None, text }
        };
        let assumed = self.schema.state.as_ref().and_then(|schema| schema.assumed_conversion(saved));
        let assumed = assumed.map(|text| Loss { kind: LossKind::Unconverted, own_field: None, subject: None, text });
        changes.iter().filter(|change| change.kind == ChangeKind::Dropped).map(loss).chain(assumed).collect()
    }

    /// Returns whether a field was unused before this build, as far as the states alone show that.
    fn is_only_carried(&self, loss: &Loss) -> bool {
        let Some((name, (_, newest))) = loss.own_field.as_ref().zip(self.newest.as_ref()) else { return false };
        let is_in_newest = newest.iter().any(|field| field.name == *name || field.aliases.contains(name));
        !is_in_newest || name.contains('#')
    }

    /// Adds the renames in the states and messages that the running workers have yet to write.
    fn check_running(&mut self) {
        let recorded = self.changed.record.as_ref().and_then(SchemaRecord::state);
        let of_states = recorded.map(|recorded| self.losses_of(&recorded.own)).unwrap_or_default();
        for loss in of_states.into_iter().chain(self.messages.renamed_fields().into_iter().map(Loss::from)) {
            if loss.kind == LossKind::Renamed && !self.losses.contains_key(&loss) {
                self.losses.entry(loss).or_default().add("the actors of the workers that are running");
            }
        }
    }

    fn finish(mut self, terms: &StartTerms, verdict: &mut Verdict) {
        let ChangedType { name, record, old, new, .. } = self.changed;
        if terms.running.contains(name) {
            self.check_running();
        }
        let has_run = match record {
            Some(record) => record.previous == Some(digest_of(self.schema)),
            None => self.has_written,
        };
        let (mut problems, mut renames) = (Vec::new(), Vec::new());
        for (loss, affected) in &self.losses {
            let is_carried = old.is_none() && self.is_only_carried(loss);
            let may_be_old = is_carried || has_run || record.is_none() && loss.subject.is_some();
            let subject = loss.subject.clone().unwrap_or_else(|| format!("the state of {name}"));
            let finding = format!("{subject}: {}", affected.describe(&loss.text));
            match loss.kind {
                LossKind::Dropped if is_carried => {}
                LossKind::Renamed if !(may_be_old || terms.allow_data_loss) => renames.push(finding),
                _ => problems.push(finding),
            }
        }
        for (former, _) in self.foreign.iter().filter(|(_, is_alike)| **is_alike && self.newest.is_none()) {
            problems.push(format!("the type {name} is new, so its actors start empty. The build lacks the stored type {former}, which has the same fields. If this is a rename, add `was = {former:?}`"));
        }
        if !renames.is_empty() {
            renames.truncate(PROBLEMS_MAX);
            verdict.refused.insert(name.clone(), new.translate(&renames.join(". Also, ")));
            return;
        }
        let is_used = self.newest.is_some() || terms.running.contains(name);
        let compared = old.as_ref().filter(|_| is_used).map(|old| Plan::compare_under(RenameRule::Never, old, new));
        let mut scanned = Plan::default();
        self.scan.finish(&mut scanned);
        // Only the scan reports unreadable states, because it names their actors.
        let serious = scanned.items().filter(|item| item.severity <= Severity::DataLoss);
        let changing = compared.iter().flat_map(Plan::items).filter(|item| item.severity == Severity::DataLoss);
        problems.splice(0..0, serious.chain(changing).map(|item| format!("{}: {}", item.subject, item.text)));
        let problems = problems.iter().take(PROBLEMS_MAX).map(|problem| new.translate(problem)).collect();
        let previous = record.as_ref().filter(|_| is_used).map(|record| record.digest);
        let record = SchemaRecord::new(self.schema, record.as_ref(), terms.generation);
        verdict.accepted.0.insert(name.clone(), SchemaRecord { previous, problems, time: terms.time, ..record });
    }
}
