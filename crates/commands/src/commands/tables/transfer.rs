//! Exports and imports the rows of one actor.

use super::{describe, failure, many, pages_of};
use crate::{
    client::AgentClient,
    failure::{CommandFailure, CommandOutcome},
    output,
};
use odeon_node::table::{
    AnyVersion, Cursor, Key, KeyRange, Order, Pages, Row, RowFormat, StoredTable, TableBuilder, TableError, TableId,
    TableWalk,
};
use odeon_protocol::{
    api::request,
    operator::ImportedState,
    state::{hex, unhex},
    workflow::OVERFLOW_FIELD,
};
use serde_json::Value;
use std::collections::BTreeMap;

/// A row, with the index of its table among those of its state.
pub(crate) type ImportedRow = (usize, Key, Row);

/// What an export does about a lost page.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LostRows {
    Fail,
    /// Fails with the remedy for the folder of a standalone program.
    FailImport,
    Skip,
    UseOlder,
}

/// Passes the JSON of each row to `write`.
pub(crate) async fn export_rows(
    pages: &Pages,
    table: &StoredTable,
    lost_rows: LostRows,
    mut write: impl FnMut(Value) -> CommandOutcome,
) -> CommandOutcome {
    let format = RowFormat::new(table);
    let mut walk = TableWalk::new(pages, table, KeyRange::default());
    loop {
        let rows = match walk.next_rows().await {
            Ok(rows) if rows.is_empty() => return Ok(()),
            Ok(rows) => rows,
            Err(TableError::Damaged(damage)) if lost_rows == LostRows::FailImport => {
                let remedy =
                    "Nothing was imported. Restore the folder, or pass --allow-data-loss to import the other rows";
                return Err(CommandFailure::failed(format!("{}. {remedy}", describe(pages, table, &damage))));
            }
            Err(TableError::Damaged(damage)) if lost_rows != LostRows::Fail => {
                output::note(format!("warning: {}", describe(pages, table, &damage)));
                let buffered = walk.skip(&damage);
                // An older version of an overflow would repeat deliveries.
                if lost_rows == LostRows::UseOlder && table.name != OVERFLOW_FIELD {
                    export_older_rows(pages, table, damage.keys, &mut write).await?;
                    continue;
                }
                buffered
            }
            Err(error) => return Err(failure(pages, table, &error)),
        };
        rows.iter().try_for_each(|(key, row)| write(format.export(key, row)))?;
    }
}

async fn export_older_rows(
    pages: &Pages,
    table: &StoredTable,
    keys: KeyRange,
    mut write: impl FnMut(Value) -> CommandOutcome,
) -> CommandOutcome {
    let format = RowFormat::new(table);
    let mut cursor = Cursor::new(&table.root, keys, Order::Ascending);
    let mut count = 0;
    loop {
        let rows = match cursor.next_rows(&AnyVersion(pages)).await {
            Ok(Some(rows)) => rows,
            Ok(None) => break,
            Err(TableError::Damaged(_)) => cursor.skip_page(),
            Err(error) => return Err(failure(pages, table, &error)),
        };
        count += rows.len();
        rows.iter().try_for_each(|(key, row)| write(format.export(key, row)))?;
    }
    output::note(format!(
        "The export has {} of that range instead. They may be outdated or removed",
        many(count, "row")
    ));
    Ok(())
}

/// Writes rows to new tables, and returns the state that names them. Nothing changes for the actor until that state is imported.
pub(crate) async fn import_rows(
    client: &AgentClient,
    imported: ImportedState,
    rows: impl Iterator<Item = ImportedRow>,
) -> Result<ImportedState, CommandFailure> {
    let mut state = unhex(&imported.state).unwrap_or_default();
    let tables = StoredTable::all(&state).map_err(CommandFailure::failed)?;
    let epoch = client.call(request::BeginImport(imported.clone())).await?;
    let pages = pages_of(client, &imported.name, &imported.type_name, None);
    let mut builders = BTreeMap::new();
    for (index, key, row) in rows {
        let builder =
            builders.entry(index).or_insert_with(|| TableBuilder::new(TableId { epoch, number: index as u64 }));
        builder
            .insert(&pages, key, row)
            .await
            .map_err(|error| CommandFailure::failed(describe(&pages, &tables[index], error)))?;
    }
    for (index, builder) in builders {
        let root = builder
            .finish(&pages)
            .await
            .map_err(|error| CommandFailure::failed(describe(&pages, &tables[index], error)))?;
        state = tables[index].replace_root(&state, &root);
    }
    Ok(ImportedState { state: hex(&state), epoch: Some(epoch), ..imported })
}
