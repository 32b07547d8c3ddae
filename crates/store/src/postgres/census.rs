//! Counts the stored states and their bytes by actor type, for the metrics. It also purges the tombstones that it passes.
//!
//! The table is scanned in small steps with pauses between them, so the load on the server and the delay of a save do
//! not grow with the number of states. Only the time until the next update does.

use super::{
    database::Database,
    session::{Isolation, Session},
    tables::number,
};
use crate::{KeptStates, StoreMetrics, postgres_fault::Outcome};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::sleep;
use tokio_postgres::{Row, types::Type};

const ROWS_PER_STEP: i64 = 2000;
const BETWEEN_STEPS: Duration = Duration::from_millis(200);
const BETWEEN_SCANS: Duration = Duration::from_secs(5);

/// `length` reads only the header of a large value. The pages of tables, whose names begin with the byte 1, count only as bytes.
const STEP: &str = "
    SELECT type, count(bytes) FILTER (WHERE ascii(name) > 1), coalesce(sum(bytes), 0), count(*), max(name),
        bool_or(is_old_tombstone) AND has_table_privilege('odeon_states', 'DELETE')
    FROM (
        SELECT name, type, length(state) AS bytes,
            state IS NULL AND promised = epoch AND saved < extract(epoch FROM now())::bigint - 86400 AS is_old_tombstone
        FROM odeon_states WHERE name > $1 ORDER BY name LIMIT $2
    ) AS next GROUP BY type";

/// Removes the rows of actors that were deleted a day ago, unless an instance has loaded them since. It waits for no lock.
const PURGE: &str = "
    DELETE FROM odeon_states WHERE name IN (
        SELECT name FROM odeon_states WHERE name > $1 AND name <= $2
            AND state IS NULL AND promised = epoch AND saved < extract(epoch FROM now())::bigint - 86400
        FOR UPDATE SKIP LOCKED)";

/// Runs until it is aborted. The metrics are absent while the database cannot be read.
pub(super) async fn run(database: Arc<Database>, metrics: Arc<StoreMetrics>) {
    loop {
        let counted = scan(&database).await.inspect_err(|fault| tracing::debug!("cannot count the states: {fault}"));
        *metrics.states.lock() = counted.unwrap_or_default();
        sleep(BETWEEN_SCANS).await;
    }
}

async fn scan(database: &Database) -> Outcome<BTreeMap<Arc<str>, KeptStates>> {
    let mut totals = BTreeMap::<Arc<str>, KeptStates>::new();
    let mut after = String::new();
    loop {
        let turn = database.turn().await?;
        let outcome = step(database, &turn.session, &after).await;
        let first = after.clone();
        let mut scanned = 0;
        let mut has_tombstones = false;
        for row in turn.finish(outcome)? {
            let total = totals.entry(row.try_get::<_, &str>(0)?.into()).or_default();
            total.count += number(&row, 1)?;
            total.bytes += number(&row, 2)?;
            scanned += row.try_get::<_, i64>(3)?;
            after = after.max(row.try_get(4)?);
            has_tombstones |= row.try_get::<_, bool>(5)?;
        }
        if has_tombstones {
            let turn = database.turn().await?;
            let outcome = purge(database, &turn.session, &first, &after).await;
            turn.finish(outcome)?;
        }
        if scanned < ROWS_PER_STEP {
            totals.retain(|_, total| total.bytes > 0);
            return Ok(totals);
        }
        sleep(BETWEEN_STEPS).await;
    }
}

async fn step(database: &Database, session: &Session, after: &str) -> Outcome<Vec<Row>> {
    // An idle agent must not take over a database that the operator has offered to another convention.
    database.begin_unregistered(session, Isolation::ReadCommitted).await?;
    session.read_and_end(STEP, &[(&after, Type::TEXT), (&ROWS_PER_STEP, Type::INT8)]).await
}

async fn purge(database: &Database, session: &Session, after: &str, last: &str) -> Outcome<Vec<Row>> {
    database.begin_unregistered(session, Isolation::ReadCommitted).await?;
    session.write_and_commit(PURGE, &[(&after, Type::TEXT), (&last, Type::TEXT)]).await
}
