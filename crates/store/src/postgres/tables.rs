//! The two tables and their rows. `odeon_store` has one row that identifies the database, and `odeon_states` has one
//! row for each actor name.

use super::{
    due,
    session::{Isolation, Session},
};
use crate::postgres_fault::{Outcome, PostgresFault};
use odeon_cluster::{
    states::{ListedState, SaveId, StateSave},
    workflow::{PLACEHOLDER_PREFIX_BYTES, is_placeholder},
};
use odeon_protocol::limits::STATE_PAGE_BYTES;
use odeon_sys::clock::random;
use std::collections::BTreeMap;
use tokio::try_join;
use tokio_postgres::{
    Row,
    types::{ToSql, Type},
};

/// The version of the table layout.
const FORMAT: i32 = 1;

const CREATE: &str = r#"
    SELECT pg_advisory_xact_lock(hashtext('odeon_store'));
    CREATE TABLE IF NOT EXISTS odeon_store (
        one boolean PRIMARY KEY DEFAULT true CHECK (one), format integer NOT NULL, convention text NOT NULL,
        id bigint NOT NULL, mark bigint NOT NULL DEFAULT 0, adopted boolean NOT NULL DEFAULT false);
    CREATE TABLE IF NOT EXISTS odeon_states (
        name text COLLATE "C" PRIMARY KEY, promised bigint NOT NULL, epoch bigint NOT NULL DEFAULT 0,
        number bigint NOT NULL DEFAULT 0, type text NOT NULL DEFAULT '', saved bigint NOT NULL DEFAULT 0, state bytea)
        WITH (fillfactor = 70);"#;

/// The cast to `regclass` fails if `odeon_states` is missing.
const STORE: &str = "
    SELECT format, convention, id, mark, adopted, current_setting('transaction_read_only')::boolean,
        'odeon_states'::regclass::text
    FROM odeon_store";

/// Refuses the same saves as [`odeon_cluster::states::CopyRecord`], and returns the names that it has written.
///
/// It locks a row even if it does not change it. The commit of a repeated save therefore waits for the standbys too.
macro_rules! save {
    ($column:literal, $parameter:literal, $assignment:literal, $filter:expr) => {
        concat!(
            "INSERT INTO odeon_states AS kept (name, promised, epoch, number, type, saved, state", $column, ")
            SELECT * FROM unnest($1, $2, $2, $3, $4, $5, $6", $parameter, ") AS new (name, promised, epoch, number, type, saved) ", $filter, "
            ON CONFLICT (name) DO UPDATE SET promised = excluded.promised, epoch = excluded.epoch, number = excluded.number,
                type = excluded.type, saved = excluded.saved, state = excluded.state", $assignment, "
            WHERE kept.promised <= excluded.epoch AND (kept.epoch, kept.number) < (excluded.epoch, excluded.number)
            RETURNING name"
        )
    };
}
/// Every instance has a row since its load. An old save without one is from before a deletion whose tombstone has been purged.
macro_rules! unless_purged {
    () => {
        "WHERE new.saved > extract(epoch FROM now())::bigint - 43200
            OR (SELECT true FROM odeon_states AS known WHERE known.name = new.name)"
    };
}
pub(super) const RESTORE: &str = save!(", due", ", $7", ", due = excluded.due", "");
pub(super) const SAVE: &str = save!(", due", ", $7", ", due = excluded.due", unless_purged!());
/// The same for a table that lacks the column `due`. It does not use the last parameter.
pub(super) const SAVE_WITHOUT_DUE: &str = save!("", "", "", unless_purged!());

const PAGE: &str = "
    SELECT name, epoch, number, type, saved, CASE WHEN $2 THEN state END, bytes, substring(state FOR $4) FROM (
        SELECT *, sum(bytes) OVER (ORDER BY name) - bytes AS before FROM (
            SELECT *, length(state)::bigint AS bytes FROM odeon_states
            WHERE name > $1 AND ($5 IS NULL OR name < $5) AND state IS NOT NULL ORDER BY name LIMIT 2000
        ) AS next
    ) AS summed WHERE NOT $2 OR before < $3 ORDER BY name";

/// The row of `odeon_store`.
pub(super) struct StoreRow {
    pub(super) convention: String,
    pub(super) id: u64,
    pub(super) mark: u64,
    /// Set by `odeon state adopt`: the next convention that uses the database takes it over.
    pub(super) adopted: bool,
}

/// Starts a transaction and reads `odeon_store`, in one round trip.
pub(super) async fn begin(session: &Session, isolation: Isolation) -> Outcome<StoreRow> {
    try_join!(biased; session.begin(isolation), store_row(session)).map(|((), row)| row)
}

pub(super) async fn store_row(session: &Session) -> Outcome<StoreRow> {
    let rows = session.query(STORE, &[]).await?;
    let empty = || PostgresFault::temporary("odeon_store is empty", "Restore it, or run `odeon state adopt URL`");
    let row = rows.first().ok_or_else(empty)?;
    let format: i32 = row.try_get(0)?;
    if format != FORMAT {
        return Err(PostgresFault::settings(format!("the tables have format {format}"), "Install a newer odeon"));
    }
    if row.try_get(5)? {
        return Err(PostgresFault::read_only());
    }
    Ok(StoreRow { convention: row.try_get(1)?, id: number(row, 2)?, mark: number(row, 3)?, adopted: row.try_get(4)? })
}

pub(super) async fn exist(session: &Session) -> Outcome<bool> {
    Ok(session.query("SELECT WHERE to_regclass('odeon_store') IS NULL", &[]).await?.is_empty())
}

/// Creates the missing tables in the current transaction. A new `odeon_store` belongs to `convention`.
pub(super) async fn create(session: &Session, convention: &str) -> Outcome<()> {
    session.execute(CREATE).await?;
    due::add_if_missing(session).await?;
    let insert = "INSERT INTO odeon_store (format, convention, id) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING";
    let id = (random() >> 1).cast_signed();
    session.query(insert, &[(&FORMAT, Type::INT4), (&convention, Type::TEXT), (&id, Type::INT8)]).await.map(drop)
}

/// The parameters of [`SAVE`]: the latest save of each name.
///
/// They are in name order, so that two agents lock rows in the same order and cannot deadlock.
#[derive(Default)]
pub(super) struct SaveColumns<'a> {
    names: Vec<&'a str>,
    epochs: Vec<i64>,
    numbers: Vec<i64>,
    types: Vec<&'a str>,
    times: Vec<i64>,
    states: Vec<Option<&'a [u8]>>,
    dues: Vec<Option<i64>>,
}

impl<'a> SaveColumns<'a> {
    pub(super) fn new(saves: impl IntoIterator<Item = &'a StateSave>) -> Self {
        let mut latest = BTreeMap::<&str, &StateSave>::new();
        for save in saves {
            let entry = latest.entry(&save.name).or_insert(save);
            if entry.id < save.id {
                *entry = save;
            }
        }
        let mut columns = Self::default();
        for save in latest.into_values() {
            columns.names.push(&save.name);
            columns.epochs.push(save.id.epoch.cast_signed());
            columns.numbers.push(save.id.number.cast_signed());
            columns.types.push(&save.type_name);
            columns.times.push(save.at.cast_signed());
            columns.states.push(save.state.as_ref().map(|state| &state.0[..]));
            columns.dues.push(save.due().map(u64::cast_signed));
        }
        columns
    }

    pub(super) fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Returns the epoch of the save of this name.
    pub(super) fn epoch_of(&self, name: &str) -> Option<u64> {
        self.names.binary_search(&name).ok().map(|index| self.epochs[index].cast_unsigned())
    }

    pub(super) fn values(&self) -> [(&(dyn ToSql + Sync), Type); 7] {
        [
            (&self.names, Type::TEXT_ARRAY),
            (&self.epochs, Type::INT8_ARRAY),
            (&self.numbers, Type::INT8_ARRAY),
            (&self.types, Type::TEXT_ARRAY),
            (&self.times, Type::INT8_ARRAY),
            (&self.states, Type::BYTEA_ARRAY),
            (&self.dues, Type::INT8_ARRAY),
        ]
    }
}

/// Lists the next states between two names, in the current transaction. It includes their bytes if `whole` is set.
pub(super) async fn page(
    session: &Session,
    after: &str,
    before: Option<&str>,
    whole: bool,
) -> Outcome<Vec<ListedState>> {
    let most = STATE_PAGE_BYTES as i64;
    let prefix = PLACEHOLDER_PREFIX_BYTES as i32;
    let rows = session
        .query(
            PAGE,
            &[
                (&after, Type::TEXT),
                (&whole, Type::BOOL),
                (&most, Type::INT8),
                (&prefix, Type::INT4),
                (&before, Type::TEXT),
            ],
        )
        .await?;
    let listed = |row: &Row| {
        Ok(ListedState { save: save_of(row)?, bytes: number(row, 6)?, is_placeholder: is_placeholder(row.try_get(7)?) })
    };
    rows.iter().map(listed).collect()
}

pub(super) fn number(row: &Row, column: usize) -> Outcome<u64> {
    Ok(row.try_get::<_, i64>(column)?.cast_unsigned())
}

/// Converts a row that starts with the columns `name, epoch, number, type, saved, state`.
pub(super) fn save_of(row: &Row) -> Outcome<StateSave> {
    Ok(StateSave {
        name: row.try_get::<_, &str>(0)?.into(),
        id: SaveId { epoch: number(row, 1)?, number: number(row, 2)? },
        type_name: row.try_get::<_, &str>(3)?.into(),
        at: number(row, 4)?,
        state: row.try_get::<_, Option<Vec<u8>>>(5)?.map(Into::into),
    })
}
