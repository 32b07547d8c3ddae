//! Collects what the new version's upgrades have done to the stored states in a trial, which saves nothing.

use super::{
    plan::Plan,
    scan::{Affected, FINDINGS_MAX},
};
use odeon_protocol::{
    deployment::StateTrial,
    rollout::Severity,
    shape::{HiddenFields, SavedField, read_fields},
};
use std::collections::BTreeMap;

/// An example shows this much of a state.
const EXAMPLE_BYTES_MAX: usize = 300;

/// The trials of one actor type.
#[derive(Debug, Default)]
pub(super) struct UpgradeTrials {
    converted: u64,
    example: Option<String>,
    /// The actors by their error. Those whose error does not fit into the map have `None`.
    failures: BTreeMap<Option<String>, Affected>,
    untried: Option<Affected>,
}

impl UpgradeTrials {
    pub(super) fn add(&mut self, actor: &str, before: &[u8], trial: StateTrial, hidden: &HiddenFields) {
        match trial {
            StateTrial::Loaded(after) => {
                self.converted += 1;
                self.example = self.example.take().or_else(|| Some(example(actor, before, &after?.0, hidden)));
            }
            StateTrial::Failed(why) => {
                let why = Some(why);
                let is_listed = self.failures.len() < FINDINGS_MAX || self.failures.contains_key(&why);
                self.failures.entry(why.filter(|_| is_listed)).or_default().add(actor);
            }
            StateTrial::NeedsStart => self.untried.get_or_insert_default().add(actor),
        }
    }

    pub(super) fn finish(self, type_name: &str, plan: &mut Plan) {
        let subject = format!("the upgrade of {type_name}");
        if self.converted > 0 {
            let states = if self.converted == 1 { "state" } else { "states" };
            let example = self.example.unwrap_or_default();
            plan.add(
                Severity::Note,
                &subject,
                format!("a trial has converted {} stored {states}{example}", self.converted),
            );
        }
        for (why, affected) in self.failures {
            let text = why.map_or_else(|| "it fails with further errors".to_owned(), |why| format!("it fails: {why}"));
            plan.add(Severity::Incompatible, &subject, affected.describe(&text));
        }
        if let Some(untried) = self.untried {
            let text = "it cannot be tried, because it needs an actor that has started. If it fails, that actor keeps its state";
            plan.add(Severity::Note, &subject, untried.describe(text));
        }
    }
}

/// Shows the fields that differ.
fn example(actor: &str, before: &[u8], after: &[u8], hidden: &HiddenFields) -> String {
    let [before, after] = [before, after].map(|state| read_fields(state).unwrap_or_default());
    let show = |fields: &[SavedField], others: &[SavedField]| {
        let changed = fields.iter().filter(|field| !field.name.starts_with('#') && !others.contains(field));
        let shown = changed.map(|field| format!("{}: {}", field.parsed().current_name(), hidden.show(field)));
        let text = Vec::from_iter(shown).join(", ");
        let end = text.floor_char_boundary(EXAMPLE_BYTES_MAX);
        format!("{{{}{}}}", &text[..end], if end < text.len() { "…" } else { "" })
    };
    format!(". For example, {} of {actor} becomes {}", show(&before, &after), show(&after, &before))
}
