//! Compares the types of a build with their records and with the stored states.

use super::records::{SchemaRecord, SchemaRecords, digest_of};
use crate::rollout::{
    Plan, RenameRule, StateScan,
    scan::{Affected, FINDINGS_MAX},
    schema::{TypeSchema, WorkerSchema},
    stored_messages::{MessageLoss, MessageScan},
};
use crate::table::Pages;
use odeon_protocol::{
    control::{Refusal, WireCodec},
    deployment::StateTrial,
    erase::CollectTree,
    rollout::{PlanItem, Severity},
    shape::{SavedField, ShapeField, pair, read_fields},
    workflow::WorkflowRecord,
};
use std::collections::{BTreeMap, BTreeSet};

/// A record keeps this many problems, and a refusal names as many.
const PROBLEMS_MAX: usize = 32;

/// The circumstances of a review.
#[derive(Clone, Debug, Default)]
pub struct StartTerms {
    /// Whether the operator accepts that values are lost or unreadable.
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

/// The types of a build whose schemas are not the recorded ones.
#[derive(Debug)]
pub struct ChangedTypes {
    types: Vec<ChangedType>,
    records: SchemaRecords,
    /// The names of all types of the program, if they are known.
    program: Option<Vec<String>>,
}

#[derive(Debug)]
struct ChangedType {
    name: String,
    record: Option<SchemaRecord>,
    /// Workers with only this type, as it is recorded and as it is in the build.
    old: Option<WorkerSchema>,
    new: WorkerSchema,
}

impl ChangedType {
    fn was_durable(&self) -> bool {
        self.record.as_ref().is_some_and(SchemaRecord::is_durable)
    }
}

impl ChangedTypes {
    /// Finds the changed types.
    #[must_use]
    pub fn new(records: &SchemaRecords, build: &WorkerSchema) -> Self {
        let changed = records.changed(build).map(|(name, schema)| {
            let only = |schema| WorkerSchema { types: [(name.clone(), schema)].into(), ..WorkerSchema::default() };
            let record = records.0.get(name).cloned();
            let old = record.as_ref().map(|record| record.in_place_of(schema)).map(only);
            let new = WorkerSchema { is_python: build.is_python, ..only(schema.clone()) };
            ChangedType { name: name.clone(), record, old, new }
        });
        Self { types: changed.collect(), records: records.clone(), program: Some(build.names()) }
    }

    /// Names all types of the program, if the build is only a part of it. `None` means that more may be registered later.
    #[must_use]
    pub fn among(self, program: Option<Vec<String>>) -> Self {
        Self { program, ..self }
    }

    /// Returns whether the stored states have to be read.
    #[must_use]
    pub fn needs_states(&self) -> bool {
        self.types.iter().any(|changed| changed.was_durable() || changed.new.types[&changed.name].state.is_some())
    }

    /// Returns whether the arguments of global names have to be read.
    #[must_use]
    pub const fn needs_args(&self) -> bool {
        !self.types.is_empty()
    }

    /// Begins the review.
    #[must_use]
    pub fn review(&self) -> StartReview<'_> {
        StartReview(self.types.iter().map(|changed| (&*changed.name, TypeReview::new(changed, self))).collect_tree())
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
        self.0.values_mut().for_each(|review| review.check_foreign(name, type_name, state));
    }

    /// Checks the arguments with which a global name starts its actor. A key has no schema, because each build parses it again.
    pub fn check_args(&mut self, name: &str, type_name: &str, codec: WireCodec, args: &[u8]) {
        if let Some(review) = self.0.get_mut(type_name).filter(|_| codec != WireCodec::Key) {
            review.scan.check_args(name, type_name, args);
            review.created.add(name);
        }
    }

    /// See [`StateScan::needs_trial`].
    #[must_use]
    pub fn needs_trial(&self, type_name: &str, state: &[u8]) -> bool {
        self.0.get(type_name).is_some_and(|review| review.scan.needs_trial(type_name, state))
    }

    /// See [`StateScan::add_trial`].
    pub fn add_trial(&mut self, name: &str, type_name: &str, state: &[u8], trial: StateTrial) {
        if let Some(review) = self.0.get_mut(type_name) {
            review.scan.add_trial(name, type_name, state, trial);
        }
    }

    /// Checks the rows of a state's tables.
    ///
    /// # Errors
    /// Fails if the store fails.
    pub async fn check_tables(&mut self, pages: &Pages, state: &[u8]) -> Result<(), Refusal> {
        let Some(review) = self.0.get_mut(&*pages.type_name) else { return Ok(()) };
        review.scan.check_tables(pages, state).await
    }

    fn check_messages(&mut self, name: &str, type_name: &str, state: &[u8]) {
        let Ok(Some(record)) = WorkflowRecord::of_state(state) else { return };
        if let Some(review) = self.0.get_mut(type_name) {
            review.note_replies(name, &record);
        }
        for review in self.0.values_mut() {
            for loss in review.messages.check(type_name, &record) {
                review.note(loss, name);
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

#[derive(Debug)]
struct TypeReview<'a> {
    changed: &'a ChangedType,
    all: &'a ChangedTypes,
    schema: &'a TypeSchema,
    scan: StateScan<'a>,
    messages: MessageScan<'a>,
    message_losses: BTreeMap<MessageLoss, Affected>,
    stored: Affected,
    /// The global names that have stored arguments.
    created: Affected,
    /// The actors that keep replies for idempotency keys, by the shape of the reply.
    replies: BTreeMap<Vec<u8>, Affected>,
    /// The epoch and the fields of the state whose actor has started last.
    newest: Option<(u64, Vec<ShapeField>)>,
    /// The other stored types. Those that this one seems to replace have one of their actors.
    foreign: BTreeMap<String, Option<String>>,
}

const RUNNING: &str = "the actors of the workers that are running";

fn fields_of(state: &[u8]) -> Vec<ShapeField> {
    read_fields(state).unwrap_or_default().iter().map(SavedField::parsed).collect()
}

impl<'a> TypeReview<'a> {
    fn new(changed: &'a ChangedType, all: &'a ChangedTypes) -> Self {
        let handlers = changed.record.as_ref().and_then(|record| record.handlers.as_ref());
        let schema = &changed.new.types[&changed.name];
        // The record of a type that was not durable says nothing about the stored states.
        let is_known = changed.was_durable() || (changed.record.is_some() && schema.state.is_none());
        let rule = if is_known { RenameRule::AnyTypes } else { RenameRule::CompatibleTypes };
        let scan = StateScan::new(changed.old.as_ref(), &changed.new, false);
        Self {
            changed,
            all,
            schema,
            scan: scan.under(rule).returning(all.records.returning(&changed.new)),
            messages: MessageScan::new(&changed.new, &changed.name, handlers),
            message_losses: BTreeMap::new(),
            stored: Affected::default(),
            created: Affected::default(),
            replies: BTreeMap::new(),
            newest: None,
            foreign: BTreeMap::new(),
        }
    }

    fn check_state(&mut self, name: &str, epoch: u64, state: &[u8]) {
        self.scan.check_state(name, &self.changed.name, state);
        self.stored.add(name);
        if self.newest.as_ref().is_none_or(|(newest, _)| *newest < epoch) {
            self.newest = Some((epoch, fields_of(state)));
        }
    }

    fn note_replies(&mut self, name: &str, record: &WorkflowRecord) {
        for shape in record.reply_fingerprints().iter().filter_map(|fingerprint| record.shapes.get(fingerprint)) {
            if self.replies.len() < FINDINGS_MAX || self.replies.contains_key(&shape.0[..]) {
                self.replies.entry(shape.0.to_vec()).or_default().add(name);
            }
        }
    }

    fn note(&mut self, loss: MessageLoss, actor: &str) {
        self.message_losses.entry(loss).or_default().add(actor);
        if self.message_losses.len() > FINDINGS_MAX {
            self.message_losses.pop_last();
        }
    }

    /// Looks for the states of a type that was renamed to this one without `was`.
    fn check_foreign(&mut self, name: &str, type_name: &str, state: &[u8]) {
        if !self.changed.was_durable() && self.foreign.len() < FINDINGS_MAX && !self.foreign.contains_key(type_name) {
            let actor = self.replaces(type_name, &fields_of(state)).then(|| name.to_owned());
            self.foreign.insert(type_name.to_owned(), actor);
        }
    }

    /// Another worker may have the stored type, so the fields alone prove nothing.
    fn replaces(&self, type_name: &str, saved: &[ShapeField]) -> bool {
        let is_missing = self.all.program.as_ref().is_some_and(|program| program.iter().all(|own| own != type_name));
        let has_messages = self.all.records.0.get(type_name).is_some_and(|record| record.has_messages_of(self.schema));
        let has_fields = self.schema.state.as_ref().is_some_and(|schema| {
            let kept = pair(saved, &schema.own).into_iter().flatten().count();
            kept > 0 && (kept == saved.len() || kept == schema.own.len())
        });
        is_missing && has_messages && has_fields
    }

    /// Adds what a deploy would refuse, if `change` turned the build's type into the running version.
    fn compare(&self, plan: &mut Plan, affected: &Affected, change: impl FnOnce(&mut TypeSchema)) {
        let ChangedType { name, new, .. } = self.changed;
        let mut old = new.clone();
        old.types.entry(name.clone()).and_modify(change);
        for PlanItem { severity, subject, text } in Plan::compare(&old, new).losses() {
            plan.add(*severity, subject, affected.describe(text));
        }
    }

    /// Compares each recorded part of the type of which a value is stored, or that another worker uses (ST-5).
    fn compare_with(&self, record: &SchemaRecord, is_running: bool, plan: &mut Plan) {
        let before = record.in_place_of(self.schema);
        let handlers = Vec::from_iter(self.schema.messages.iter().map(|handler| record.in_place_of_handler(handler)));
        if is_running {
            let mut affected = Affected::default();
            affected.add(RUNNING);
            return self.compare(plan, &affected, |old| *old = TypeSchema { messages: handlers, ..before });
        }
        if !self.created.is_empty() {
            self.compare(plan, &self.created, |old| {
                old.args = before.args.clone();
                old.parameters = before.parameters.clone();
            });
        }
        if !self.stored.is_empty() {
            self.compare(plan, &self.stored, |old| {
                old.state = before.state;
                old.described_state = before.described_state;
            });
        }
        for (index, handler) in handlers.into_iter().enumerate() {
            if let Some(affected) = self.replies.get(&handler.reply.to_bytes()) {
                self.compare(plan, affected, |old| old.messages[index].reply = handler.reply);
            }
        }
    }

    fn plan(self, is_running: bool) -> Plan {
        let ChangedType { name, record, .. } = self.changed;
        let mut plan = Plan::default();
        if let Some(record) = record {
            self.compare_with(record, is_running, &mut plan);
        }
        self.scan.finish(&mut plan);
        for (MessageLoss { severity, subject, text }, affected) in self.message_losses {
            plan.add(severity, subject, affected.describe(&text));
        }
        for (former, actor) in self.foreign.iter().filter(|_| self.newest.is_none()) {
            let Some(actor) = actor else { continue };
            let text = format!(
                "its actors would start empty, but it has the fields and messages of the stored type {former}, which the build \
                 lacks. If this is a rename, add `was = {former:?}`. This affects actors such as {actor}"
            );
            plan.add(Severity::DataLoss, format!("the new type {name}"), text);
        }
        plan
    }

    fn finish(self, terms: &StartTerms, verdict: &mut Verdict) {
        let ChangedType { name, record, new, .. } = self.changed;
        let schema = self.schema;
        let is_running = terms.running.contains(name);
        let is_used = is_running || !self.stored.is_empty() || !self.created.is_empty();
        let was_accepted = match record {
            Some(record) => record.accepts_loss && record.previous == Some(digest_of(schema)),
            None => {
                self.newest.as_ref().zip(schema.state.as_ref()).is_some_and(|((_, saved), own)| own.has_written(saved))
            }
        };
        let plan = self.plan(is_running);
        let describe = |item: &PlanItem| new.translate(&format!("{}: {}", item.subject, item.text));
        let problems = Vec::from_iter(plan.losses().take(PROBLEMS_MAX).map(describe));
        if !(problems.is_empty() || terms.allow_data_loss || was_accepted) {
            verdict.refused.insert(name.clone(), problems.join(". Also, "));
            return;
        }
        let accepted = SchemaRecord {
            previous: record.as_ref().filter(|_| is_used).map(|record| record.digest),
            accepts_loss: was_accepted || !problems.is_empty(),
            problems,
            time: terms.time,
            ..SchemaRecord::new(schema, record.as_ref(), terms.generation)
        };
        verdict.accepted.0.insert(name.clone(), accepted);
    }
}
