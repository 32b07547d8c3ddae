//! Checks a state that is being imported against the recorded schema of its type. No worker has to run for that.

use super::records::{SchemaRecords, parse};
use crate::{
    rollout::{RenameRule, losses::lost_value, plan::first_route},
    table::StoredTable,
};
use odeon_protocol::{
    shape::{Route, SavedField, ShapeField, StateSchema, details::Findings, pair, read_fields},
    state::hex,
};

impl SchemaRecords {
    /// Returns how the recorded schema would lose or reject a value of the state's fields.
    #[must_use]
    pub fn loss_in(&self, type_name: &str, state: &[u8]) -> Option<String> {
        let schema = self.0.get(type_name)?.state()?;
        let fields = read_fields(state).ok()?;
        let saved: Vec<_> = fields.iter().map(SavedField::parsed).collect();
        let (route, found) = match first_route(&schema, &saved) {
            Ok(found) => found,
            Err(why) => return Some(format!("the current build cannot read the state: {why}")),
        };
        if let Some(rename) = RenameRule::AnyTypes.find(&found.changes).first() {
            let from = &rename.from;
            let to = rename.to.join("` and `");
            return Some(format!(
                "the current build has no field `{from}`, and `{to}` would start from its default. If the field was renamed, first \
                 deploy a build with `was`"
            ));
        }
        if let Some(loss) = lost_value(&schema, &fields, &saved, &found) {
            return Some(format!("the current build would lose a value: {loss}"));
        }
        let detailed = self.detailed_fields(type_name).filter(|_| route == Route::Direct)?;
        let mut findings = Findings::default();
        for ((field, written), index) in fields.iter().zip(&saved).zip(pair(&saved, &detailed)) {
            if let Some(own) = index.map(|index| &detailed[index]) {
                findings.check(own.current_name(), &written.shape, &own.shape, &field.value);
            }
        }
        findings.unparsed.or(findings.merged)
    }

    /// Returns the detailed shape of the rows of each of the state's tables, in hexadecimal.
    #[must_use]
    pub fn detailed_rows(&self, type_name: &str, state: &[u8]) -> Vec<Option<String>> {
        let rows_of = |table: &StoredTable| {
            let field = self.detailed_fields(type_name)?.into_iter().find(|field| field.name == table.name)?;
            Some(hex(&field.shape.table()?.1.to_bytes()))
        };
        StoredTable::all(state).unwrap_or_default().iter().map(rows_of).collect()
    }

    fn detailed_fields(&self, type_name: &str) -> Option<Vec<ShapeField>> {
        parse(self.0.get(type_name)?.detailed_state.as_ref()?).map(StateSchema::fields_of)
    }
}
