//! Finds a value that one version would lose if it loaded a state and saved it again.

use super::{
    details::{can_merge, check_fields},
    plan::{first_route, is_top_level},
    rows::RowReader,
    schema::WorkerSchema,
};
use crate::table::{KeyRange, Pages, StoredTable, TableError, TableWalk};
use odeon_protocol::{
    control::Refusal,
    shape::{
        ChangeKind, Comparison, Fit, Misfit, SavedField, Shape, ShapeChange, ShapeField, StateSchema,
        details::Findings, read_fields,
    },
};
use std::collections::BTreeMap;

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

    /// Describes a row of the state's tables in which this version would merge entries. A stored schema does not tell a set from a
    /// list, so this reads every row of a table in which that can happen.
    ///
    /// # Errors
    /// Fails if the store fails.
    pub async fn loss_in_rows(&self, pages: &Pages, state: &[u8]) -> Result<Option<String>, Refusal> {
        let saved = Vec::from_iter(read_fields(state).unwrap_or_default().iter().map(SavedField::parsed));
        for table in &StoredTable::all(state).unwrap_or_default() {
            let reader = RowReader::new(self, &pages.type_name, &saved, &table.name);
            if let Some(detailed) = reader.and_then(|reader| reader.detailed).filter(can_merge)
                && let Some(loss) = merged_row(pages, table, &detailed).await?
            {
                return Ok(Some(loss));
            }
        }
        Ok(None)
    }
}

async fn merged_row(pages: &Pages, table: &StoredTable, detailed: &Shape) -> Result<Option<String>, Refusal> {
    let mut shapes = BTreeMap::new();
    let mut walk = TableWalk::new(pages, table, KeyRange::default());
    loop {
        let rows = match walk.next_rows().await {
            Ok(rows) if rows.is_empty() => return Ok(None),
            Ok(rows) => rows,
            // No version can read the rows of a lost page.
            Err(TableError::Damaged(damage)) => walk.skip(&damage),
            Err(error) => return Err(error.into()),
        };
        for (key, row) in rows {
            let written = shapes.entry(row.shape.hash()).or_insert_with(|| Shape::read(row.shape.bytes()));
            let Some(written) = written else { continue };
            let mut findings = Findings::default();
            findings.check("", written, detailed, &row.value);
            if let Some(merged) = findings.merged {
                return Ok(Some(format!("row {key} of the table `{}`: {merged}", table.current_name)));
            }
        }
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
