//! Compares two versions of a worker, and lists what will happen to states, messages and arguments.

use super::{
    renames::describe_rename,
    schema::{MessageSchema, TypeSchema, WorkerSchema},
};
use odeon_protocol::{
    rollout::{PlanItem, RolloutTerms, Severity},
    shape::{
        ChangeKind, Comparison, Fit, Plain, Route, Shape, ShapeChange, ShapeField, StateSchema, suspected_renames,
    },
};
use std::collections::BTreeSet;

/// A plan has at most this many lines. The most serious ones are kept.
const ITEMS_MAX: usize = 500;

/// What a rollout will do.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    items: BTreeSet<PlanItem>,
    /// Whether the running version could drop or change a value that the new one has stored.
    pub(super) is_revert_lossy: bool,
}

/// Which version reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Direction {
    /// The new version reads what was written before.
    Forward,
    /// The running version reads what the new one writes.
    Back,
}

/// How a value is used. It decides what a difference means.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Usage<'a> {
    State(&'a StateSchema),
    Args,
    Message,
    Task,
    Reply,
}

impl Plan {
    /// Compares the types of the running version with those of the new one.
    #[must_use]
    pub fn compare(old: &WorkerSchema, new: &WorkerSchema) -> Self {
        let mut plan = Self::default();
        for (name, before) in &old.types {
            match new.types.get(name) {
                Some(after) => TypeComparison { plan: &mut plan, name, is_python: new.is_python }.run(before, after),
                None => plan.add(Severity::Note, format!("the type {name}"), "it is removed"),
            }
        }
        for name in new.types.keys().filter(|name| !old.types.contains_key(*name)) {
            plan.add(Severity::Note, format!("the type {name}"), "it is added");
        }
        super::details::compare(&mut plan, old, new);
        plan
    }

    /// Adds a line.
    pub fn add(&mut self, severity: Severity, subject: impl Into<String>, text: impl Into<String>) {
        self.items.insert(PlanItem { severity, subject: subject.into(), text: text.into() });
        if self.items.len() > ITEMS_MAX {
            // A condition for the rollback must not get lost, because an abort depends on it.
            let last = self.items.iter().rfind(|item| item.severity == Severity::Note).or(self.items.last()).cloned();
            self.items.retain(|item| Some(item) != last.as_ref());
        }
    }

    fn unreadable(&mut self, direction: Direction, subject: &str, why: &str) {
        match direction {
            Direction::Forward => {
                self.add(Severity::Incompatible, subject, format!("the new version cannot read it: {why}"))
            }
            Direction::Back => {
                self.add(Severity::NoRollback, subject, format!("the running version cannot read the new form: {why}"))
            }
        }
    }

    /// Returns the lines, the most serious first.
    pub fn items(&self) -> impl Iterator<Item = &PlanItem> {
        self.items.iter()
    }

    /// Returns the lines about values that the new version would lose or could not read.
    pub fn losses(&self) -> impl Iterator<Item = &PlanItem> {
        self.items().filter(|item| matches!(item.severity, Severity::Incompatible | Severity::DataLoss))
    }

    /// Returns whether the running version can read everything that the new one can store.
    #[must_use]
    pub fn is_reversible(&self) -> bool {
        self.items().all(|item| !matches!(item.severity, Severity::NoRollback | Severity::RollbackCondition))
    }

    /// Returns whether a revert could lose values, so that a failed rollout has to check the stored states first.
    #[must_use]
    pub const fn is_revert_lossy(&self) -> bool {
        self.is_revert_lossy
    }

    /// Returns why the rollout must not proceed under these terms.
    #[must_use]
    pub fn refusal(&self, terms: &RolloutTerms, no_way_back: bool) -> Option<String> {
        self.items().filter(|_| !terms.force).find_map(|PlanItem { severity, subject, text }| {
            let advice = match severity {
                Severity::Incompatible => "In an emergency, --force skips this check",
                Severity::DataLoss if !terms.allow_data_loss => "If you accept this, pass --allow-data-loss",
                Severity::NoRollback if !no_way_back => {
                    "A rollback would be impossible. If you accept this, pass --no-way-back"
                }
                _ => return None,
            };
            Some(format!("{subject}: {text}. {advice}"))
        })
    }
}

/// Returns the first route on which the schema can read these fields.
pub(super) fn first_route(schema: &StateSchema, saved: &[ShapeField]) -> Result<(Route, Comparison), String> {
    let mut tried = schema.routes(saved).into_iter().map(|route| Ok((route, schema.compare(saved, route)?)));
    let first = tried.next().unwrap_or_else(|| Err(String::new()));
    first.or_else(|why| tried.find(Result::is_ok).unwrap_or(Err(why)))
}

/// Returns whether a saved state has this as a field of its own, which is carried if it is dropped.
pub(super) fn is_top_level(fields: &[ShapeField], path: &str) -> bool {
    !path.is_empty() && fields.iter().any(|field| field.current_name() == path)
}

/// Says when the stored values of a dropped field are overwritten.
pub(super) fn time_of_loss(fields: &[ShapeField], path: &str) -> &'static str {
    let top = path.split_once('.').map(|(top, _)| top);
    let is_in_row = fields.iter().any(|field| Some(field.current_name()) == top && field.shape.table().is_some());
    if is_in_row { "in each row that is replaced" } else { "at the next save" }
}

struct TypeComparison<'a> {
    plan: &'a mut Plan,
    name: &'a str,
    is_python: bool,
}

impl TypeComparison<'_> {
    fn run(&mut self, before: &TypeSchema, after: &TypeSchema) {
        let name = self.name;
        let subject = format!("the state of {}", self.name);
        if let Some(alias) = after.aliases.first().filter(|alias| before.aliases.first() != Some(alias)) {
            self.plan.add(
                Severity::Note,
                format!("the type {name}"),
                format!("it is renamed to {alias}, and its actors keep their names"),
            );
        }
        match (&before.state, &after.state) {
            (Some(before), Some(after)) => self.state(&subject, before, after),
            (Some(_), None) => self.plan.add(
                Severity::DataLoss,
                subject,
                "the type is not durable any more, so its actors start empty",
            ),
            (None, Some(_)) => self.plan.unreadable(Direction::Back, &subject, "the type is not durable there"),
            (None, None) => {}
        }
        self.value(&format!("the arguments of {name}"), Usage::Args, &before.args, &after.args);
        super::python::compare(self.plan, name, before, after);
        let accepts = |handler: &&MessageSchema, sent: &MessageSchema| {
            sent.type_ids.first().is_some_and(|id| handler.type_ids.contains(id))
        };
        for message in &before.messages {
            let subject = message.subject(name);
            let Some(handler) = after.messages.iter().find(|handler| accepts(handler, message)) else {
                let effect = if message.is_task() {
                    "removed"
                } else {
                    "no longer accepted, and is returned to every program that still sends it"
                };
                let text = format!(
                    "it is {effect}. If it or its crate was renamed, add `#[message(was = {:?})]`",
                    message.name
                );
                self.plan.add(Severity::Note, subject, text);
                continue;
            };
            if handler.name != message.name {
                self.plan.add(Severity::Note, &subject, format!("it is renamed to {}", handler.name));
            }
            let usage = if message.is_task() { Usage::Task } else { Usage::Message };
            self.value(&subject, usage, &message.shape, &handler.shape);
            self.value(
                &format!("the reply to {} of {name}", message.name),
                Usage::Reply,
                &message.reply,
                &handler.reply,
            );
            if let (Some(before), Some(after)) = (&message.item, &handler.item) {
                self.value(&format!("the stream items of {} of {name}", message.name), Usage::Reply, before, after);
            }
        }
        for message in
            after.messages.iter().filter(|sent| !before.messages.iter().any(|handler| accepts(&handler, sent)))
        {
            let (severity, text) = describe_added(message, after);
            self.plan.add(severity, message.subject(name), text);
        }
    }

    fn value(&mut self, subject: &str, usage: Usage<'_>, before: &Shape, after: &Shape) {
        let unit = Shape::Plain(Plain::Unit);
        if usage == Usage::Reply && before != after && (*before == unit || *after == unit) {
            let text = format!(
                "it changes from {before} to {after}. A caller that expects a value gets an error from the version without one"
            );
            return self.plan.add(Severity::Note, subject, text);
        }
        let is_renamed = match Comparison::of_whole(before, after) {
            Ok(found) => self.forward(subject, usage, &[], found.changes),
            Err(why) if usage == Usage::Args && self.is_python => {
                let advice = "Keep the parameters of `__init__`, and send a new value in a message. A dataclass among them can get new fields";
                return self.plan.unreadable(Direction::Forward, subject, &format!("{why}. {advice}"));
            }
            Err(why) => return self.plan.unreadable(Direction::Forward, subject, &why),
        };
        if matches!(usage, Usage::Message | Usage::Task | Usage::Reply) && !is_renamed {
            self.check_fingerprints(subject, before, after);
        }
        match Comparison::of_whole(after, before) {
            Ok(found) => self.back(subject, usage, is_renamed, &found.changes),
            Err(why) => self.plan.unreadable(Direction::Back, subject, &why),
        }
    }

    /// The receiver of a message finds its shape by its fingerprint, which covers only the oldest name of each field.
    fn check_fingerprints(&mut self, subject: &str, before: &Shape, after: &Shape) {
        let changes =
            Comparison::of_whole(&before.without_aliases(), after).map(|found| found.changes).unwrap_or_default();
        for rename in suspected_renames(&changes) {
            let text = format!(
                "field `{}` has to keep its oldest name, `{}`, in its `was`",
                rename.to.join("`, `"),
                rename.from
            );
            self.plan.add(
                Severity::DataLoss,
                subject,
                format!("{text}. Otherwise it may get a default during the rollout"),
            );
        }
        if before.is_mistaken_for(after) {
            let text = "a renamed field and the field that has reused its name change places, so their values would be swapped";
            self.plan.add(Severity::DataLoss, subject, text);
        }
    }

    fn state(&mut self, subject: &str, before: &StateSchema, after: &StateSchema) {
        let saved = &before.own;
        let (route, is_renamed) = match first_route(after, saved) {
            Ok((route, found)) => (route, self.forward(subject, Usage::State(after), saved, found.changes)),
            Err(why) => {
                return self.plan.unreadable(
                    Direction::Forward,
                    subject,
                    &format!("{why}. Convert it with `upgrade_from`"),
                );
            }
        };
        self.check_upgrades(subject, before, after, route);
        match first_route(before, &after.own) {
            Ok((Route::Direct, _)) if route != Route::Direct => {
                self.plan.unreadable(Direction::Back, subject, "it has no `upgrade_from` that undoes the conversion");
            }
            Ok((_, found)) => self.back(subject, Usage::State(before), is_renamed, &found.changes),
            Err(why) => self.plan.unreadable(Direction::Back, subject, &why),
        }
    }

    /// An upgrade runs arbitrary code, so the values before and after it differ even where their types are compatible.
    fn check_upgrades(&mut self, subject: &str, before: &StateSchema, after: &StateSchema, route: Route) {
        if route != Route::Direct {
            self.plan.add(Severity::Note, subject, "it is converted by `upgrade_from` when its actor starts");
        } else if before.own != after.own && before.upgrades.contains(&after.own) && !after.accepts_converted() {
            let text = "the running version converts states from this type with `upgrade_from`, and the new version does not undo that";
            self.plan.add(Severity::DataLoss, subject, text);
        }
        if let Some((_, why)) =
            after.blocked_upgrade(&before.own).filter(|(earlier, _)| !before.upgrades.contains(earlier))
        {
            self.plan.add(Severity::Incompatible, subject, why);
        }
        if after.upgrades.contains(&after.own) && !before.upgrades.contains(&after.own) {
            let text = "its `upgrade_from` would never apply, because the earlier type has the same fields. Rename the field whose meaning changes";
            self.plan.add(Severity::DataLoss, subject, text);
        }
    }

    /// Lists what the new version does to a value. Returns whether a rename is suspected.
    fn forward(
        &mut self,
        subject: &str,
        usage: Usage<'_>,
        saved: &[ShapeField],
        mut changes: Vec<ShapeChange>,
    ) -> bool {
        if let Usage::State(schema) = usage {
            let is_purged = |change: &ShapeChange| schema.purges_path(saved, &change.source);
            for purged in changes.extract_if(.., |change| change.kind == ChangeKind::Dropped && is_purged(change)) {
                self.plan.add(
                    Severity::RollbackCondition,
                    subject,
                    format!(
                        "field `{}` is removed, and its values are purged. A rollback does not restore them",
                        purged.source
                    ),
                );
            }
        }
        let renames = suspected_renames(&changes);
        renames.iter().for_each(|rename| self.plan.add(Severity::DataLoss, subject, describe_rename(rename)));
        for change in changes.iter().filter(|change| {
            renames.iter().all(|rename| rename.from != change.source && !rename.to.contains(&change.path))
        }) {
            let severity = match (&change.kind, usage) {
                (ChangeKind::Replaced | ChangeKind::Swapped, _) => Severity::DataLoss,
                // The scan refuses to remove such a field if a stored state has it.
                (ChangeKind::Dropped, Usage::State(_)) if !is_top_level(saved, &change.source) => {
                    Severity::RollbackCondition
                }
                (ChangeKind::Added { .. }, Usage::State(schema)) if !is_top_level(&schema.own, &change.path) => {
                    self.plan.is_revert_lossy = true;
                    Severity::RollbackCondition
                }
                _ => Severity::Note,
            };
            self.plan.add(severity, subject, describe(change, usage, saved));
        }
        !renames.is_empty()
    }

    /// Lists what the running version would do to a value of the new one.
    fn back(&mut self, subject: &str, usage: Usage<'_>, is_renamed: bool, changes: &[ShapeChange]) {
        if let Some(rename) = suspected_renames(changes).first().filter(|_| !is_renamed) {
            let why = format!("it does not know `{}`, and would reset `{}`", rename.from, rename.to.join("`, `"));
            return self.plan.unreadable(Direction::Back, subject, &why);
        }
        for change in
            changes.iter().filter(|change| change.depends_on_value() && matches!(usage, Usage::State(_) | Usage::Args))
        {
            let is_rounded = matches!(change.kind, ChangeKind::Converted { fit: Fit::Rounded, .. });
            self.plan.is_revert_lossy |= is_rounded && usage != Usage::Args;
            let value = match &change.kind {
                ChangeKind::Converted { to, .. } => {
                    format!("a value in {} that does not fit {to}", place(&change.source))
                }
                ChangeKind::VariantUnreadable(_) => {
                    format!("the variant `{}`, even with its present value", change.source)
                }
                _ => format!("the variant `{}`", change.source),
            };
            self.plan.add(
                Severity::RollbackCondition,
                subject,
                format!("a rollback is possible until an actor stores {value}"),
            );
        }
    }
}

/// Only a task is certain to be saved. Most messages never are, so they do not make every plan's rollback conditional.
fn describe_added(message: &MessageSchema, receiver: &TypeSchema) -> (Severity, &'static str) {
    match (message.is_task(), receiver.state.is_some()) {
        (true, _) => {
            (Severity::RollbackCondition, "it is added. A rollback is possible while no such task is unfinished")
        }
        (false, true) => (
            Severity::Note,
            "it is added. Hosts that have not switched yet return it. A rollback is refused while one is saved as a reminder, a delivery \
             or a task's result",
        ),
        (false, false) => (Severity::Note, "it is added. Hosts that have not switched yet return it"),
    }
}

fn place(path: &str) -> String {
    if path.is_empty() { "the value".to_owned() } else { format!("field `{path}`") }
}

fn describe(ShapeChange { path, source, kind, .. }: &ShapeChange, usage: Usage<'_>, saved: &[ShapeField]) -> String {
    let field = place(path);
    let unfit = match usage {
        Usage::State(_) | Usage::Args => "Every stored value has to fit",
        Usage::Task => "A task whose value does not fit waits for a version that reads it",
        Usage::Message | Usage::Reply => "A value that does not fit is returned to its sender",
    };
    match (kind, usage) {
        (ChangeKind::Added { .. }, Usage::State(schema)) if is_top_level(&schema.own, path) => {
            format!("{field} is added, with its initial value from `start` or `Default`")
        }
        (ChangeKind::Added { is_optional_in_json: false }, Usage::Message) => {
            format!(
                "{field} is added with its default. JSON callers have to send it, unless it gets `#[serde(default)]`"
            )
        }
        (ChangeKind::Added { .. }, Usage::State(_)) => {
            format!(
                "{field} is added with its default. A rollback would drop its values, so it needs --allow-data-loss. \
                 Without that flag, a rollout that fails is not reverted once an actor has saved the field"
            )
        }
        (ChangeKind::Added { .. }, _) => format!("{field} is added with its default"),
        (ChangeKind::Dropped, Usage::State(_)) if is_top_level(saved, source) => {
            // Dormant actors may have it under any of its names.
            let names = saved.iter().filter(|field| field.current_name() == source);
            let names: Vec<_> = names.flat_map(|field| std::iter::once(&field.name).chain(&field.aliases)).collect();
            let names = if names.len() == 1 { format!("{source:?}") } else { format!("{names:?}") };
            format!(
                "{field} is removed. Its values stay in the saved states for a rollback, until you add `purge = {names}`"
            )
        }
        (ChangeKind::Dropped, Usage::State(_)) => {
            format!(
                "{field} is removed, and its values are lost permanently {}. A rollback does not restore them",
                time_of_loss(saved, source)
            )
        }
        (ChangeKind::Dropped, _) => format!("{field} is removed, and is ignored where it is still sent"),
        (ChangeKind::Replaced, _) => format!("{field} is overwritten with the value of the field that its `was` names"),
        (ChangeKind::Swapped, _) => {
            format!("{field} would get the value of `{source}`. Keep the `was` of fields that have swapped their names")
        }
        (ChangeKind::Renamed, _) => format!("`{source}` is renamed to `{path}`, and keeps its values"),
        (ChangeKind::Converted { from, to, fit: Fit::Always }, _) => format!("{field} changes from {from} to {to}"),
        (ChangeKind::Converted { from, to, fit: Fit::Rounded }, _) => {
            format!("{field} changes from {from} to {to}, which rounds some values")
        }
        (ChangeKind::Converted { from, to, .. }, _) => format!("{field} changes from {from} to {to}. {unfit}"),
        (ChangeKind::FromOpaque(shape), _) => format!("{field} was opaque, and is read as {shape}"),
        (ChangeKind::VariantAdded, _) => format!("the variant `{path}` is added"),
        (ChangeKind::VariantRemoved, _) => format!("the variant `{source}` is removed. {unfit}"),
        (ChangeKind::VariantUnreadable(why), _) => {
            format!("the variant `{source}` cannot be read, because {why}. {unfit}")
        }
    }
}
