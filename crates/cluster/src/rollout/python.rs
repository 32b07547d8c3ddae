//! Finds the changes of a Python type that its shapes do not show.

use super::{
    plan::{Plan, first_route},
    schema::TypeSchema,
};
use odeon_protocol::{rollout::Severity, shape::ChangeKind};

pub(super) fn compare(plan: &mut Plan, name: &str, before: &TypeSchema, after: &TypeSchema) {
    if let Some(text) = changed_parameters(&before.parameters, &after.parameters) {
        plan.add(Severity::DataLoss, format!("the arguments of {name}"), text);
    }
    for path in added_with_computed_default(before, after).unwrap_or_default() {
        let text = format!(
            "field `{path}` is added to a row with a computed default, so each read of a stored row would give it another value. \
             Give it a constant default such as `None`"
        );
        plan.add(Severity::DataLoss, format!("the state of {name}"), text);
    }
}

fn changed_parameters(before: &[String], after: &[String]) -> Option<String> {
    let has_moved = |(position, name): &(usize, &String)| after.contains(name) && after.get(*position) != Some(name);
    let (_, moved) = before.iter().enumerate().find(has_moved)?;
    Some(format!(
        "the parameter `{moved}` of `__init__` has another position, so it would get the stored value of another one. Keep the order"
    ))
}

fn added_with_computed_default(before: &TypeSchema, after: &TypeSchema) -> Option<Vec<String>> {
    let computed = &after.described_state.as_ref()?.computed_in_rows;
    let (_, found) = first_route(after.state.as_ref()?, &before.state.as_ref()?.own).ok()?;
    let added = found.changes.into_iter().filter(|change| matches!(change.kind, ChangeKind::Added { .. }));
    Some(added.map(|change| change.path).filter(|path| computed.contains(path)).collect())
}
