//! Checks every stored state and the arguments of every global name against a new version.
//!
//! A dormant actor may have been saved many versions ago, so comparing the two versions is not enough. States with the same fields
//! and shapes share a layout, and each layout is analysed once. A state may also hold messages, in its reminders and deliveries.

use super::{
    details::DetailScan,
    layout::Layout,
    plan::Plan,
    renames::RenameRule,
    rows::{RowFindings, RowReader, RowScan},
    schema::WorkerSchema,
    stored_messages::{MessageLoss, MessageScan},
    upgrades::UpgradeTrials,
    waiting::RemovedMessages,
};
use crate::table::{Pages, StoredTable};
use odeon_protocol::{
    control::Refusal,
    deployment::StateTrial,
    rollout::Severity,
    shape::{Route, SavedField, read_fields, split_args},
    workflow::WorkflowRecord,
};
use std::collections::{BTreeMap, BTreeSet};

/// The number of layouts that are remembered at a time.
pub(super) const LAYOUTS_MAX: usize = 256;
/// The number of different findings. The rollout is refused if there are more, because they could not all be shown.
pub(super) const FINDINGS_MAX: usize = 256;
/// A finding names at most this many actors.
const EXAMPLES_MAX: usize = 5;

/// The stored form of a type's states, or of its arguments.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LayoutKey {
    type_name: String,
    is_state: bool,
    fields: Vec<SavedField>,
}

/// The actors to which a finding applies.
#[derive(Debug, Default)]
pub(super) struct Affected {
    count: u64,
    examples: Vec<String>,
}

impl Affected {
    pub(super) fn add(&mut self, example: &str) {
        self.count += 1;
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(example.to_owned());
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Appends the actors to the text of their finding.
    pub(super) fn describe(&self, text: &str) -> String {
        let more = self.count - self.examples.len() as u64;
        let more = if more == 0 { String::new() } else { format!(" and {more} more") };
        format!("{text}. This affects {}{more}", self.examples.join(", "))
    }
}

/// See the module documentation.
#[derive(Debug)]
pub struct StateScan<'a> {
    old: Option<&'a WorkerSchema>,
    new: &'a WorkerSchema,
    rule: RenameRule,
    /// The types whose states or arguments the new version reads differently.
    state_types: BTreeSet<&'a str>,
    args_types: BTreeSet<&'a str>,
    /// The types that return to a state schema which they had before.
    returning: BTreeSet<String>,
    trials: BTreeMap<String, UpgradeTrials>,
    removed_messages: RemovedMessages<'a>,
    stored_messages: Vec<MessageScan<'a>>,
    details: DetailScan<'a>,
    layouts: BTreeMap<LayoutKey, Layout>,
    findings: BTreeMap<(Severity, String, String), Affected>,
}

impl<'a> StateScan<'a> {
    /// Begins a scan. `is_mixed` means that other versions than `old` may have written states recently.
    #[must_use]
    pub fn new(old: Option<&'a WorkerSchema>, new: &'a WorkerSchema, is_mixed: bool) -> Self {
        let mut state_types = BTreeSet::new();
        let mut args_types = BTreeSet::new();
        for (name, after) in &new.types {
            let before = old.and_then(|old| old.types.get(name)).filter(|_| !is_mixed);
            if after.state.is_some() && before.is_none_or(|before| before.described_state != after.described_state) {
                state_types.insert(&**name);
            }
            if before.is_none_or(|before| before.args.to_bytes() != after.args.to_bytes()) {
                args_types.insert(&**name);
            }
        }
        Self {
            old,
            new,
            rule: RenameRule::default(),
            state_types,
            args_types,
            returning: BTreeSet::new(),
            trials: BTreeMap::new(),
            removed_messages: old.map(|old| RemovedMessages::new(old, new)).unwrap_or_default(),
            details: DetailScan::new(old, new, is_mixed),
            stored_messages: Vec::new(),
            layouts: BTreeMap::new(),
            findings: BTreeMap::new(),
        }
    }

    /// Sets the rule for renames.
    #[must_use]
    pub fn under(self, rule: RenameRule) -> Self {
        Self { rule, ..self }
    }

    /// Names the types that return to a state schema which they had before. They expect the values of their removed fields.
    #[must_use]
    pub fn returning(self, returning: BTreeSet<String>) -> Self {
        Self { returning, ..self }
    }

    /// Also checks the messages that wait for the durable types which the running version lacks, as in a first deploy.
    #[must_use]
    pub fn with_stored_messages(self) -> Self {
        let is_added = |name: &&str| self.old.is_none_or(|old| !old.types.contains_key(*name));
        let added = self.state_types.iter().copied().filter(is_added);
        let stored_messages = added.map(|name| MessageScan::new(self.new, name, None)).collect();
        Self { stored_messages, ..self }
    }

    /// Returns whether the stored states have to be read.
    #[must_use]
    pub fn needs_states(&self) -> bool {
        !self.state_types.is_empty() || !self.removed_messages.is_empty() || self.details.needs_states()
    }

    /// Checks one stored state.
    pub fn check_state(&mut self, name: &str, type_name: &str, state: &[u8]) {
        if self.state_types.contains(type_name)
            && let Ok(mut fields) = read_fields(state)
        {
            let values: Vec<_> = fields.iter_mut().map(|field| std::mem::take(&mut field.value)).collect();
            self.check(name, LayoutKey { type_name: type_name.to_owned(), is_state: true, fields }, &values);
        }
        for (finding, example) in self.details.check_state(name, type_name, state) {
            self.add(finding, example);
        }
        for (message, text) in self.removed_messages.check(type_name, state) {
            self.add((Severity::DataLoss, format!("the message {message}"), text), name.to_owned());
        }
        if !self.stored_messages.is_empty()
            && let Ok(Some(record)) = WorkflowRecord::of_state(state)
        {
            let losses =
                Vec::from_iter(self.stored_messages.iter_mut().flat_map(|scan| scan.check(type_name, &record)));
            for MessageLoss { severity, subject, text } in losses {
                self.add((severity, subject, text), name.to_owned());
            }
        }
    }

    /// Returns whether the new version would upgrade this state. Its worker then has to try that, for [`Self::add_trial`].
    #[must_use]
    pub fn needs_trial(&self, type_name: &str, state: &[u8]) -> bool {
        let schema = self.new.types.get(type_name).and_then(|of| of.state.as_ref());
        schema.filter(|schema| !schema.upgrades.is_empty() && self.state_types.contains(type_name)).is_some_and(
            |schema| {
                let saved = Vec::from_iter(read_fields(state).unwrap_or_default().iter().map(SavedField::parsed));
                schema.routes(&saved)[0] != Route::Direct
            },
        )
    }

    /// Takes the result of such a trial.
    pub fn add_trial(&mut self, name: &str, type_name: &str, state: &[u8], trial: StateTrial) {
        let described = self.new.types.get(type_name).and_then(|of| of.described_state.as_ref());
        let Some(described) = described else { return };
        self.trials.entry(type_name.to_owned()).or_default().add(name, state, trial, &described.hidden);
    }

    /// Checks the rows of a stored state's tables.
    ///
    /// # Errors
    /// Fails if the store fails.
    pub async fn check_tables(&mut self, pages: &Pages, state: &[u8]) -> Result<(), Refusal> {
        let type_name = &*pages.type_name;
        let mut findings = RowFindings::default();
        if !self.state_types.contains(type_name) && !self.details.has_changed_state(type_name) {
            return Ok(());
        }
        let saved = Vec::from_iter(read_fields(state).unwrap_or_default().iter().map(SavedField::parsed));
        for table in &StoredTable::all(state).unwrap_or_default() {
            let readers =
                [self.old, Some(self.new)].map(|worker| RowReader::new(worker?, type_name, &saved, &table.name));
            if let [old, Some(new)] = readers {
                RowScan { pages, table, old, new, details: &self.details, rule: self.rule }.run(&mut findings).await?;
            }
        }
        findings.found.into_iter().for_each(|(finding, example)| self.add(finding, example));
        Ok(())
    }

    /// Checks the arguments with which a global name starts its actor.
    pub fn check_args(&mut self, name: &str, type_name: &str, args: &[u8]) {
        if let Some((finding, example)) = self.details.check_args(name, type_name, args) {
            self.add(finding, example);
        }
        if self.args_types.contains(type_name)
            && let (Some(shape), value) = split_args(args)
        {
            let field = SavedField { shape: shape.to_vec(), ..SavedField::default() };
            self.check(
                name,
                LayoutKey { type_name: type_name.to_owned(), is_state: false, fields: vec![field] },
                &[value.to_vec()],
            );
        }
    }

    fn check(&mut self, name: &str, key: LayoutKey, values: &[Vec<u8>]) {
        let type_name = key.type_name.clone();
        let is_state = key.is_state;
        if !self.layouts.contains_key(&key) {
            if self.layouts.len() >= LAYOUTS_MAX {
                self.layouts.clear();
            }
            let saved: Vec<_> = key.fields.iter().map(SavedField::parsed).collect();
            let layout = if is_state {
                Layout::of_state(self.old, self.new, &type_name, &saved)
            } else {
                Layout::of_args(self.old, self.new, &type_name, &saved[0].shape)
            };
            self.layouts.insert(key.clone(), layout.with_renames(self.rule));
        }
        let Some(layout) = self.layouts.get(&key) else { return };
        let mut found: Vec<_> =
            layout.findings.iter().map(|(severity, text)| (*severity, text.clone(), name.to_owned())).collect();
        let revived = layout.revived.iter().filter(|_| !self.returning.contains(&type_name));
        found.extend(revived.map(|field| (Severity::DataLoss, describe_revived(field), name.to_owned())));
        found.extend(
            layout.check(values).map(|(severity, text, why)| (severity, text.to_owned(), format!("{name} ({why})"))),
        );
        for (severity, text, example) in found {
            let subject = format!("the {} of {type_name}", if is_state { "state" } else { "arguments" });
            self.add((severity, subject, text), example);
        }
    }

    fn add(&mut self, mut key: (Severity, String, String), example: String) {
        if self.findings.len() >= FINDINGS_MAX && !self.findings.contains_key(&key) {
            key = (key.0, "stored values".to_owned(), "there are too many different findings to list".to_owned());
        }
        self.findings.entry(key).or_default().add(&example);
    }

    /// Adds the findings to a plan.
    pub fn finish(self, plan: &mut Plan) {
        for ((severity, subject, text), affected) in self.findings {
            plan.add(severity, subject, affected.describe(&text));
        }
        self.trials.into_iter().for_each(|(type_name, trials)| trials.finish(&type_name, plan));
    }
}

fn describe_revived(field: &str) -> String {
    format!(
        "the new field `{field}` would start with the value of a removed field of that name. If that value is meant, add \
         `#[data(was = {field:?})]`. Otherwise choose another name, or first deploy `purge = {field:?}` and let these actors save"
    )
}
