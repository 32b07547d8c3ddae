//! Finds a value that one version would lose if it loaded a state and saved it again.

use super::{
    details::check_fields,
    plan::{first_route, is_top_level},
    schema::WorkerSchema,
};
use odeon_protocol::shape::{
    ChangeKind, Comparison, Fit, Misfit, SavedField, ShapeChange, ShapeField, StateSchema, read_fields,
};

impl WorkerSchema {
    /// Describes a value of the state that this version would drop or change. A state that it cannot read loses nothing.
    #[must_use]
    pub fn loss_in(&self, type_name: &str, state: &[u8]) -> Option<String> {
        let schema = self.types.get(type_name)?.state.as_ref()?;
        let fields = read_fields(state).ok()?;
        let saved: Vec<_> = fields.iter().map(SavedField::parsed).collect();
        let (_, found) = first_route(schema, &saved).ok()?;
        lost_value(schema, &fields, &saved, &found).or_else(|| check_fields(self, type_name, &fields)?.merged)
    }
}

/// Describes a nested field that the schema neither has nor purges, or a number that it would round. `saved` is the parsed `fields`.
pub(super) fn lost_value(
    schema: &StateSchema,
    fields: &[SavedField],
    saved: &[ShapeField],
    found: &Comparison,
) -> Option<String> {
    let by_schema = found.changes.iter().find_map(|ShapeChange { source, kind, .. }| match kind {
        ChangeKind::Dropped if !is_top_level(saved, source) && !schema.purges_path(saved, source) => {
            Some(format!("field `{source}` would be dropped"))
        }
        // The rows are not a part of the state, so their values are unknown.
        ChangeKind::Converted { fit: Fit::Rounded, to, .. } if is_in_table(saved, source) => {
            Some(format!("field `{source}` would be rounded to {to}"))
        }
        _ => None,
    });
    by_schema.or_else(|| {
        found.checks.iter().zip(fields).find_map(|(check, field)| match check.check(&field.value) {
            Err(Misfit::Rounded(why)) => Some(why),
            _ => None,
        })
    })
}

fn is_in_table(saved: &[ShapeField], path: &str) -> bool {
    let top = path.split('.').next();
    saved.iter().any(|field| Some(field.current_name()) == top && field.shape.table().is_some())
}
