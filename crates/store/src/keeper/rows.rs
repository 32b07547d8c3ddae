//! Lists the rows of a stored table for the command line and the dashboard.

use super::StateKeeper;
use odeon_cluster::table::{KeyRange, Row, RowFormat, StoredTable, TableWalk};
use odeon_protocol::{
    Reason,
    api::{Page, TableRow},
    control::Refusal,
    limits::STATE_PAGE_BYTES,
    shape::HiddenFields,
};
use std::ops::Bound;

const ROWS_DEFAULT: usize = 100;
const ROWS_MAX: usize = 1000;

/// Which rows of an actor to list.
#[derive(Debug)]
pub struct RowQuery {
    /// It may be omitted if the actor has only one table.
    pub table: Option<String>,
    /// A key as a person has typed it.
    pub after: Option<String>,
    /// The largest number of rows.
    pub limit: Option<usize>,
}

impl StateKeeper {
    /// Returns the rows after a key, without waking their actor. A page also ends at a megabyte, and before lost rows.
    pub async fn rows(&self, name: &str, query: RowQuery, hidden: &HiddenFields) -> Result<Page<TableRow>, Refusal> {
        let RowQuery { table, after, limit } = query;
        let failed = |reason, why: &str| Refusal::new(reason, format!("{name}: {why}"));
        let save = self.read(name.into()).await?.filter(|save| save.state.is_some());
        let save = save
            .ok_or_else(|| failed(Reason::NoSuchActor, "no state is stored under this name. See `odeon state list`"))?;
        let (pages, state) = self.pages_of(&save).ok_or_else(|| failed(Reason::Unsupported, NO_TABLES))?;
        let tables =
            StoredTable::fields(state).map_err(|why| failed(Reason::Decode, &format!("one of its tables {why}")))?;
        let table =
            choose(&tables, table.as_deref()).ok_or_else(|| failed(Reason::Unsupported, &describe_choice(&tables)))?;
        let format = RowFormat::new(table);
        let after = after.map(|key| format.parse_typed_key(&key)).transpose();
        let start =
            after.map_err(|why| failed(Reason::Decode, &why.to_string()))?.map_or(Bound::Unbounded, Bound::Excluded);
        let mut walk = TableWalk::new(&pages, table, KeyRange::new((start, Bound::Unbounded)));
        let limit = limit.unwrap_or(ROWS_DEFAULT).clamp(1, ROWS_MAX);
        let mut items = Vec::new();
        let mut bytes = 0;
        while items.len() <= limit && bytes < STATE_PAGE_BYTES {
            let rows = match walk.next_rows().await.map_err(Refusal::from) {
                Ok(rows) if rows.is_empty() => return Ok(Page::whole(items)),
                Ok(rows) => rows,
                Err(why) if items.is_empty() => return Err(failed(why.reason, &why.text)),
                // The next page meets the same error.
                Err(_) => break,
            };
            bytes += rows.iter().map(|(key, row)| Row::stored_size(key, Some(row))).sum::<usize>();
            items.extend(rows.iter().take(limit + 1).map(|(key, row)| format.show(&table.name, key, row, hidden)));
        }
        items.truncate(limit);
        Ok(Page { next: items.last().map(|row| row.key.to_string()), ..Page::whole(items) })
    }
}

const NO_TABLES: &str = "its saved state has no tables. See `odeon state show`";

fn choose<'a>(tables: &'a [StoredTable], wanted: Option<&str>) -> Option<&'a StoredTable> {
    let Some(name) = wanted else { return tables.first().filter(|_| tables.len() == 1) };
    tables.iter().find(|table| table.current_name == name).or_else(|| tables.iter().find(|table| table.name == name))
}

fn describe_choice(tables: &[StoredTable]) -> String {
    let names = Vec::from_iter(tables.iter().map(|table| &*table.current_name)).join(", ");
    if tables.is_empty() { NO_TABLES.to_owned() } else { format!("name one of the tables in its saved state: {names}") }
}
