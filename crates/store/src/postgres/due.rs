//! The due index: the column `due` of `odeon_states`, which has the time of a state's next reminder, delivery or expiry.
//!
//! The column is added after the table was created, by the first agent that finds it missing. If its database user may not do that, only the
//! states that need the column are refused.

use super::{
    session::{Isolation, Session},
    tables,
};
use crate::postgres_fault::{Outcome, PostgresFault};
use odeon_protocol::{
    limits::DUE_PAGE_ENTRIES,
    workflow::{DueEntry, UnixMillis},
};
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;
use tokio_postgres::types::Type;

/// The index is partial, so a save without a due time does not update it.
pub(super) const ADD_COLUMN: &str = "
    ALTER TABLE odeon_states ADD COLUMN IF NOT EXISTS due bigint;
    CREATE INDEX IF NOT EXISTS odeon_states_due ON odeon_states (due, name) WHERE due IS NOT NULL;";

/// The reply to a save that needs the missing column.
pub(super) const COLUMN_IS_MISSING: &str = "odeon_states has no column `due`, which reminders, deliveries and expiry need, \
    and this agent cannot add it. The Postgres page of the manual has the statements for the table's owner";

const HAS_COLUMN: &str =
    "SELECT FROM pg_attribute WHERE attrelid = to_regclass('odeon_states') AND attname = 'due' AND NOT attisdropped";

const PAGE: &str = "
    (SELECT due, name FROM odeon_states WHERE (due, name) > ($1, $2) AND due <= $3 ORDER BY due, name LIMIT $4)
    UNION ALL (SELECT due, name FROM odeon_states WHERE due > $3 ORDER BY due, name LIMIT 1)";

const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Tracks whether the column exists.
#[derive(Default)]
pub(super) struct DueColumn {
    /// When the last attempt to add the column has failed, or `None` if it exists.
    missing_since: Mutex<Option<Instant>>,
}

impl DueColumn {
    pub(super) fn exists(&self) -> bool {
        self.missing_since.lock().is_none()
    }

    /// Adds the column if it is missing. It checks only on a new connection, and regularly while the column is missing.
    pub(super) async fn ensure(&self, session: &Session, is_new: bool) -> Outcome<()> {
        if !is_new && self.missing_since.lock().is_none_or(|since| since.elapsed() < RETRY_INTERVAL) {
            return Ok(());
        }
        session.begin(Isolation::ReadCommitted).await?;
        let added = add_if_missing(session).await;
        match &added {
            Ok(()) => session.commit().await?,
            Err(_) => session.roll_back().await?,
        }
        if let (Err(fault), true) = (&added, self.exists()) {
            tracing::warn!(
                "cannot add the column `due` to odeon_states, so actors cannot save reminders or deliveries: {fault}"
            );
        }
        *self.missing_since.lock() = added.is_err().then(Instant::now);
        Ok(())
    }
}

/// Adds the column in the current transaction.
pub(super) async fn add_if_missing(session: &Session) -> Result<(), PostgresFault> {
    if !session.query(HAS_COLUMN, &[]).await?.is_empty() {
        return Ok(());
    }
    // All saves queue behind the wait for the table's lock, which a running backup holds.
    session.execute(&format!("SET LOCAL lock_timeout = '200ms'; {ADD_COLUMN}")).await
}

/// Returns the entries that follow `after`, up to and including the first that is due later than `until`.
pub(super) async fn page(session: &Session, after: Option<&DueEntry>, until: UnixMillis) -> Outcome<Vec<DueEntry>> {
    let signed = |time: UnixMillis| i64::try_from(time).unwrap_or(i64::MAX);
    let (due, name) = after.map_or((-1, ""), |(due, name)| (signed(*due), &**name));
    let until = signed(until);
    let most = DUE_PAGE_ENTRIES as i64;
    let rows = session
        .query(PAGE, &[(&due, Type::INT8), (&name, Type::TEXT), (&until, Type::INT8), (&most, Type::INT8)])
        .await?;
    let entries = rows.iter().map(|row| Ok((tables::number(row, 0)?, row.try_get::<_, &str>(1)?.into())));
    let mut entries = entries.collect::<Outcome<Vec<DueEntry>>>()?;
    entries.sort_unstable();
    Ok(entries)
}
