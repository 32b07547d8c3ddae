//! What a new version does to the stored values that have one layout, compared with what the running version does to them.
//!
//! A dormant actor skips versions. Reading its state directly has to give the same result as if the running version had saved it first.

use super::{
    plan::{first_route, is_top_level, time_of_loss},
    renames::{RenameRule, describe_rename},
    schema::WorkerSchema,
};
use odeon_protocol::{
    rollout::Severity,
    shape::{
        ChangeKind, Comparison, Conversion, Misfit, Route, Shape, ShapeChange, ShapeField, StateSchema, pair,
        suspected_renames,
    },
};

/// The analysis of one layout.
#[derive(Debug, Default)]
pub(super) struct Layout {
    /// What happens to every value with this layout.
    pub(super) findings: Vec<(Severity, String)>,
    /// The changes that the new version makes to such a value, without the fields that the running version drops or adds too.
    pub(super) new_changes: Vec<ShapeChange>,
    /// The fields that the running version only carries, and whose values the new one would read again without having asked for them.
    pub(super) revived: Vec<String>,
    /// Whether the running version saves this layout. The comparison of the two versions has then listed its changes.
    is_covered: bool,
    /// The ways in which the new version and the running one try to read it, or why they cannot.
    new: Vec<Comparison>,
    old: Vec<Comparison>,
    incompatible: Option<String>,
}

/// How one version reads a state.
struct Reading<'a> {
    schema: &'a StateSchema,
    /// The state's fields.
    saved: Vec<ShapeField>,
    route: Result<Route, String>,
}

impl<'a> Reading<'a> {
    fn new(worker: &'a WorkerSchema, type_name: &str, saved: &[ShapeField]) -> Option<Self> {
        let schema = worker.types.get(type_name)?.state.as_ref()?;
        let saved = saved.to_vec();
        Some(Self { route: first_route(schema, &saved).map(|(route, _)| route), schema, saved })
    }

    fn comparisons(&self) -> Vec<Comparison> {
        self.schema
            .routes(&self.saved)
            .into_iter()
            .filter_map(|route| self.schema.compare(&self.saved, route).ok())
            .collect()
    }

    fn is_purged(&self, name: &str) -> bool {
        self.schema.purges_path(&self.saved, name)
    }
}

const fn is_dropped(change: &ShapeChange) -> bool {
    matches!(change.kind, ChangeKind::Dropped | ChangeKind::Replaced)
}

/// Returns why the new version would skip or repeat a conversion.
fn route_conflict(old: &Reading<'_>, new: &Reading<'_>) -> Option<&'static str> {
    let old_route = *old.route.as_ref().ok()?;
    let route = *new.route.as_ref().ok()?;
    let is_exact = new.schema.matches(&new.saved, route);
    match (old_route, route) {
        // A rollback returns to the very type that the state still has.
        (Route::Upgrade(_), Route::Direct) if new.schema.own == old.schema.fields(old_route) => None,
        (Route::Upgrade(_), Route::Direct) => {
            Some("the stored value has not been upgraded yet, and its `upgrade_from` is removed")
        }
        (_, Route::Upgrade(_)) => (!is_exact && new.schema.fields(route) != old.schema.fields(old_route)).then_some(
            "`upgrade_from` would convert the stored value from a different type than the running version uses",
        ),
        (Route::Direct, Route::Direct) => (!is_exact && new.schema.routes(&old.schema.own)[0] != Route::Direct)
            .then_some(
                "`upgrade_from` would not convert the stored value, because it is too different from the earlier type",
            ),
    }
}

/// Finds the saved values that the new version puts into another field than the one that corresponds to the running version's.
fn misplaced(shapes: [&Shape; 3], path: &str, found: &mut Vec<String>) {
    match shapes.map(without_wrappers) {
        [Shape::List(saved), Shape::List(old), Shape::List(new)]
        | [Shape::Array(_, saved), Shape::Array(_, old), Shape::Array(_, new)] => {
            misplaced([saved, old, new], path, found)
        }
        [Shape::Map(saved), Shape::Map(old), Shape::Map(new)] => {
            misplaced([&saved.0, &old.0, &new.0], path, found);
            misplaced([&saved.1, &old.1, &new.1], path, found);
        }
        [Shape::Tuple(saved), Shape::Tuple(old), Shape::Tuple(new)] => {
            saved.iter().zip(old).zip(new).for_each(|((saved, old), new)| misplaced([saved, old, new], path, found));
        }
        [Shape::Struct(saved), Shape::Struct(old), Shape::Struct(new)]
        | [Shape::Enum(saved), Shape::Enum(old), Shape::Enum(new)] => {
            let onward = pair(old, new);
            let pairs = pair(saved, old).into_iter().zip(pair(saved, new));
            for (field, pairs) in saved.iter().zip(pairs) {
                let (Some(before), Some(after)) = pairs else { continue };
                let from = old[before].current_name();
                let to = new[after].current_name();
                if onward[before] == Some(after) {
                    misplaced([&field.shape, &old[before].shape, &new[after].shape], &format!("{path}{to}."), found);
                } else {
                    found.push(format!(
                        "a stored value that the running version reads as `{path}{from}` would become `{path}{to}`"
                    ));
                }
            }
        }
        _ => {}
    }
}

fn without_wrappers(shape: &Shape) -> &Shape {
    match shape {
        Shape::Option(inner) | Shape::WasOpaque(_, inner) => without_wrappers(inner),
        _ => shape,
    }
}

/// Returns what happens to the values with the first comparison under which they can be read.
fn outcome(readings: &[Comparison], values: &[Vec<u8>]) -> Option<Result<(), Misfit>> {
    let worst = |reading: &Comparison| {
        let misfits: Vec<_> =
            reading.checks.iter().zip(values).filter_map(|(check, value)| check.check(value).err()).collect();
        let rank =
            |misfit: &Misfit| u8::from(!matches!(misfit, Misfit::Unreadable(_))) + u8::from(*misfit == Misfit::Hidden);
        misfits.into_iter().min_by_key(rank).map_or(Ok(()), Err)
    };
    let mut outcomes = readings.iter().map(worst);
    let is_read = |outcome: &Result<(), Misfit>| !matches!(outcome, Err(Misfit::Unreadable(_)));
    let first = outcomes.next()?;
    Some(if is_read(&first) { first } else { outcomes.find(is_read).unwrap_or(first) })
}

impl Layout {
    pub(super) fn of_state(
        old: Option<&WorkerSchema>,
        new: &WorkerSchema,
        type_name: &str,
        saved: &[ShapeField],
    ) -> Self {
        let old = old.and_then(|old| Reading::new(old, type_name, saved));
        let Some(new) = Reading::new(new, type_name, saved) else { return Self::default() };
        let mut layout = Self {
            new: new.comparisons(),
            old: old.as_ref().map(Reading::comparisons).unwrap_or_default(),
            incompatible: new.route.clone().err(),
            ..Self::default()
        };
        let bytes = |fields: &[ShapeField]| Shape::Struct(fields.to_vec()).to_bytes();
        layout.is_covered = old.as_ref().is_some_and(|old| bytes(&old.schema.own) == bytes(saved));
        layout.find_new_changes(|name| new.is_purged(name));
        layout.list_dropped_tables(&new);
        layout.list_nested_removals(&new);
        if new.route.is_ok() && !layout.is_covered {
            layout.list_conflicts(old.as_ref(), &new);
            layout.list_leftovers(&new);
        }
        layout
    }

    pub(super) fn of_args(old: Option<&WorkerSchema>, new: &WorkerSchema, type_name: &str, written: &Shape) -> Self {
        let [old, new] = [old, Some(new)].map(|worker| Some(&worker?.types.get(type_name)?.args));
        Self::of_value(old, new, written)
    }

    pub(super) fn of_row(old: Option<&Shape>, new: &Shape, written: &Shape) -> Self {
        let is_covered = old.is_some_and(|shape| shape.to_bytes() == written.to_bytes());
        Self { is_covered, ..Self::of_value(old, Some(new), written) }
    }

    fn of_value(old: Option<&Shape>, new: Option<&Shape>, written: &Shape) -> Self {
        let compare = |own| Comparison::of_whole(written, own);
        let mut layout = Self { old: old.map(compare).and_then(Result::ok).into_iter().collect(), ..Self::default() };
        match new.map(compare) {
            Some(Ok(found)) => layout.new.push(found),
            found => layout.incompatible = found.and_then(Result::err),
        }
        layout.find_new_changes(|_| false);
        if let Some((old, new)) = old.zip(new) {
            layout.list_misplaced([written, old, new]);
        }
        layout
    }

    /// Returns the severity, the finding and the detail for one value.
    pub(super) fn check(&self, values: &[Vec<u8>]) -> Option<(Severity, &'static str, String)> {
        let misfit = match outcome(&self.new, values) {
            Some(outcome) => outcome.err()?,
            None => Misfit::Unreadable(self.incompatible.clone()?),
        };
        let was_affected =
            |is: fn(&Misfit) -> bool| outcome(&self.old, values).is_some_and(|old| old.as_ref().is_err_and(is));
        Some(match misfit {
            Misfit::Unreadable(why) if was_affected(|old| matches!(old, Misfit::Unreadable(_))) => {
                (Severity::Note, "neither version can read the stored value", why)
            }
            Misfit::Unreadable(why) => (Severity::Incompatible, "the new version cannot read the stored value", why),
            Misfit::Rounded(why) => (Severity::DataLoss, "a stored number would change", why),
            Misfit::Hidden => (
                Severity::Note,
                "a stored value cannot be checked, and its actor will not start if it does not fit",
                "it follows an opaque value".to_owned(),
            ),
        })
    }

    fn changes(readings: &[Comparison]) -> &[ShapeChange] {
        readings.first().map_or(&[], |reading| &reading.changes)
    }

    fn was_dropped(&self, source: &str) -> bool {
        Self::changes(&self.old).iter().any(|old| old.source == source && is_dropped(old))
    }

    fn find_new_changes(&mut self, is_purged: impl Fn(&str) -> bool) {
        let mut changes = Self::changes(&self.new).to_vec();
        let old = Self::changes(&self.old);
        let is_old = |change: &ShapeChange| match change.kind {
            ChangeKind::Added { .. } => {
                old.iter().any(|old| old.path == change.path && matches!(old.kind, ChangeKind::Added { .. }))
            }
            _ => is_dropped(change) && self.was_dropped(&change.source),
        };
        changes.retain(|change| !(is_old(change) || is_dropped(change) && is_purged(&change.source)));
        self.new_changes = changes;
    }

    /// Lists the fields that the running version reads and the new one would replace by defaults.
    pub(super) fn with_renames(mut self, rule: RenameRule) -> Self {
        let changes = if self.is_covered { &[] } else { &self.new_changes[..] };
        for rename in suspected_renames(changes) {
            let severity = if rule.counts(&rename) { Severity::DataLoss } else { Severity::Note };
            self.findings.push((severity, format!("in an older stored value, {}", describe_rename(&rename))));
        }
        for change in changes.iter().filter(|change| matches!(change.kind, ChangeKind::Replaced | ChangeKind::Swapped))
        {
            let text = format!("field `{}` would be overwritten with the value of another field", change.path);
            self.findings.push((Severity::DataLoss, text));
        }
        self
    }

    /// Lists the removed fields within the state's own. They cannot be carried.
    fn list_nested_removals(&mut self, new: &Reading<'_>) {
        let renames = suspected_renames(&self.new_changes);
        for ShapeChange { source, kind, .. } in &self.new_changes {
            let is_renamed = renames.iter().any(|rename| rename.from == *source && rename.is_compatible);
            if *kind == ChangeKind::Dropped && !is_top_level(&new.saved, source) && !is_renamed {
                let text = format!(
                    "field `{source}` is removed, so its stored values would be lost {}. If you no longer need them, add \
                     `purge = {source:?}`",
                    time_of_loss(&new.saved, source)
                );
                self.findings.push((Severity::DataLoss, text));
            }
        }
    }

    /// Lists the tables for which the result of an upgrade has no field.
    fn list_dropped_tables(&mut self, new: &Reading<'_>) {
        for table in new.route.iter().flat_map(|route| new.schema.tables_to_keep(&new.saved, *route)) {
            let can_hold =
                |own: &ShapeField| own.shape.table().is_some() && Conversion::between(&table.shape, &own.shape).is_ok();
            if !new.schema.own.iter().any(can_hold) {
                self.findings.push((Severity::Incompatible, StateSchema::describe_dropped_table(table)));
            }
        }
    }

    fn list_misplaced(&mut self, shapes: [&Shape; 3]) {
        let mut found = Vec::new();
        misplaced(shapes, "", &mut found);
        self.findings.extend(found.into_iter().map(|text| (Severity::DataLoss, text)));
    }

    /// Lists the ways in which the two versions understand the same stored value differently.
    fn list_conflicts(&mut self, old: Option<&Reading<'_>>, new: &Reading<'_>) {
        if let Some(field) = new.schema.blocks_upgrade(&new.saved) {
            let text = format!(
                "`upgrade_from` would not convert the stored value, because that still has the field `{field}`. To replace that field, add `purge = \"{field}\"`. To keep it, purge the earlier type's other fields instead"
            );
            self.findings.push((Severity::DataLoss, text));
        }
        self.findings.extend(new.schema.assumed_conversion(&new.saved).map(|text| (Severity::Note, text)));
        let Some(old) = old else {
            self.findings.extend(new.schema.blocked_upgrade(&new.saved).map(|(_, why)| (Severity::DataLoss, why)));
            return;
        };
        self.findings.extend(route_conflict(old, new).map(|text| (Severity::DataLoss, text.to_owned())));
        if let (Ok(before), Ok(after)) = (&old.route, &new.route) {
            let shapes = [&new.saved[..], old.schema.fields(*before), new.schema.fields(*after)]
                .map(|fields| Shape::Struct(fields.to_vec()));
            self.list_misplaced(shapes.each_ref());
        }
        for change in Self::changes(&self.new).iter().filter(|change| matches!(change.kind, ChangeKind::FromOpaque(_)))
        {
            let was_other = |old: &ShapeChange| {
                old.source == change.source && matches!(old.kind, ChangeKind::FromOpaque(_)) && old.kind != change.kind
            };
            if Self::changes(&self.old).iter().any(was_other) {
                let text =
                    format!("field `{}` is still stored as opaque bytes, so its type cannot change yet", change.path);
                self.findings.push((Severity::Incompatible, text));
            }
        }
    }

    /// Lists what happens to the stored fields that the running version does not use, or that no running version describes.
    fn list_leftovers(&mut self, new: &Reading<'_>) {
        let changes = Self::changes(&self.new);
        let mut notes = Vec::new();
        for (field, own) in new.saved.iter().zip(pair(&new.saved, &new.schema.own)) {
            let name = field.current_name();
            let is_dropped_again = changes.iter().any(|change| change.source == name && is_dropped(change));
            if !self.was_dropped(name) || is_dropped_again {
                continue;
            }
            notes.push(format!("field `{name}` gets the value that an earlier version left in the state"));
            // A `was` or an upgrade asks for the value.
            if new.route == Ok(Route::Direct) && own.is_some_and(|own| new.schema.own[own].aliases.is_empty()) {
                self.revived.push(name.to_owned());
            }
        }
        let is_unlisted = |change: &&ShapeChange| {
            let is_unknown = self.old.is_empty() && is_top_level(&new.saved, &change.source);
            is_dropped(change) && (is_unknown || self.was_dropped(&change.source))
        };
        for name in changes.iter().filter(is_unlisted).map(|change| &change.source) {
            notes.push(match (is_top_level(&new.saved, name), new.is_purged(name)) {
                (true, false) => format!("the unused field `{name}` is still stored. `purge = \"{name}\"` removes it"),
                _ => format!("the unused field `{name}` is lost permanently {}", time_of_loss(&new.saved, name)),
            });
        }
        self.findings.extend(notes.into_iter().map(|note| (Severity::Note, note)));
    }
}
