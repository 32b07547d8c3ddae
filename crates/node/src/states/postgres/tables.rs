//! The two tables, and all statements. They refuse what [`odeon_cluster::states::CopyRecord`] refuses.

use super::{PostgresUrl, fault::PostgresFault};
use crate::convention::clock::random;
use odeon_cluster::states::{ListedState, SaveId, StateReply, StateRequest, StateSave};
use odeon_protocol::limits::STATE_PAGE_BYTES;
use std::collections::BTreeMap;
use tokio::task::AbortHandle;
use tokio_postgres::{
    Client, Row,
    types::{ToSql, Type},
};

/// The format of the tables.
pub(super) const FORMAT: i32 = 1;

const CREATE: &str = r#"
    SELECT pg_advisory_xact_lock(hashtext('odeon_store'));
    CREATE TABLE IF NOT EXISTS odeon_store (
        one boolean PRIMARY KEY DEFAULT true CHECK (one), format integer NOT NULL, convention text NOT NULL,
        id bigint NOT NULL, mark bigint NOT NULL DEFAULT 0, adopted boolean NOT NULL DEFAULT false);
    CREATE TABLE IF NOT EXISTS odeon_states (
        name text COLLATE "C" PRIMARY KEY, promised bigint NOT NULL, epoch bigint NOT NULL DEFAULT 0,
        number bigint NOT NULL DEFAULT 0, type text NOT NULL DEFAULT '', saved bigint NOT NULL DEFAULT 0, state bytea)
        WITH (fillfactor = 70);"#;

/// An answer means that it is on disk, whatever the server's default is; and nothing that was given up holds its locks for long.
const SESSION: &str = "SET statement_timeout = '4s';
    SELECT set_config('synchronous_commit', 'on', false) WHERE current_setting('synchronous_commit') = 'off'";

const SAVE: &str = "
    INSERT INTO odeon_states AS kept (name, promised, epoch, number, type, saved, state)
    SELECT * FROM unnest($1, $2, $2, $3, $4, $5, $6)
    ON CONFLICT (name) DO UPDATE SET promised = excluded.promised, epoch = excluded.epoch, number = excluded.number,
        type = excluded.type, saved = excluded.saved, state = excluded.state
    WHERE kept.promised <= excluded.epoch AND (kept.epoch, kept.number) < (excluded.epoch, excluded.number)
    RETURNING name";

const PROMISE: &str = "
    INSERT INTO odeon_states AS kept (name, promised) SELECT * FROM unnest($1, $2)
    ON CONFLICT (name) DO UPDATE SET promised = excluded.promised WHERE kept.promised < excluded.promised";

const READ: &str = "SELECT name, epoch, number, type, saved, state, promised FROM odeon_states WHERE name = ANY($1)";

const PAGE: &str = "
    SELECT name, epoch, number, type, saved, CASE WHEN $2 THEN state END, bytes FROM (
        SELECT *, sum(bytes) OVER (ORDER BY name) - bytes AS before FROM (
            SELECT *, length(state)::bigint AS bytes FROM odeon_states WHERE name > $1 AND state IS NOT NULL ORDER BY name LIMIT 2000
        ) AS next
    ) AS summed WHERE NOT $2 OR before < $3 ORDER BY name";

/// What a database says of itself.
pub(super) struct StoreRow {
    pub(super) format: i32,
    pub(super) convention: String,
    pub(super) id: u64,
    pub(super) mark: u64,
    /// An operator wants the next convention that comes to go on with it.
    pub(super) adopted: bool,
}

/// One connection. Dropped, it is closed, whatever it waits for.
pub(super) struct PostgresTables {
    client: Client,
    connection: AbortHandle,
}

impl Drop for PostgresTables {
    fn drop(&mut self) {
        self.connection.abort();
    }
}

type Outcome<T> = Result<T, PostgresFault>;

impl PostgresTables {
    pub(super) async fn connect(url: &PostgresUrl) -> Outcome<Self> {
        let (client, connection) = url.config.connect(url.tls().map_err(PostgresFault::of_settings)?).await?;
        let tables = Self { client, connection: tokio::spawn(connection).abort_handle() };
        tables.client.batch_execute(SESSION).await?;
        Ok(tables)
    }

    pub(super) fn is_closed(&self) -> bool {
        self.client.is_closed()
    }

    /// Without a prepared statement: one round trip, and nothing that a pooler would have to keep.
    async fn query(&self, statement: &str, values: &[(&(dyn ToSql + Sync), Type)]) -> Outcome<Vec<Row>> {
        Ok(self.client.query_typed(statement, values).await?)
    }

    pub(super) async fn exist(&self) -> Outcome<bool> {
        Ok(self.query("SELECT WHERE to_regclass('odeon_store') IS NULL", &[]).await?.is_empty())
    }

    /// Makes what is missing of the tables, for that convention.
    pub(super) async fn create(&self, convention: &str) -> Outcome<()> {
        // One transaction. A convention's id is hexadecimal.
        let own = format!("({FORMAT}, '{convention}', {})", random() >> 1);
        let create =
            format!("{CREATE} INSERT INTO odeon_store (format, convention, id) VALUES {own} ON CONFLICT DO NOTHING");
        Ok(self.client.batch_execute(&create).await?)
    }

    pub(super) async fn store(&self) -> Outcome<StoreRow> {
        let read = "SELECT format, convention, id, mark, adopted, 'odeon_states'::regclass::text FROM odeon_store";
        let rows = self.query(read, &[]).await?;
        let row = rows
            .first()
            .ok_or_else(|| PostgresFault::passing("odeon_store is empty: restore it, or `odeon state adopt URL`"))?;
        Ok(StoreRow {
            format: row.try_get(0)?,
            convention: row.try_get(1)?,
            id: number(row, 2)?,
            mark: number(row, 3)?,
            adopted: row.try_get(4)?,
        })
    }

    pub(super) async fn raise_mark(&self) -> Outcome<()> {
        self.query("UPDATE odeon_store SET mark = mark + 1", &[]).await.map(drop)
    }

    /// Offers it to the next convention that comes.
    pub(super) async fn offer(&self) -> Outcome<()> {
        self.query("UPDATE odeon_store SET adopted = true, id = $1", &[(&(random() as i64), Type::INT8)])
            .await
            .map(drop)
    }

    /// Makes it that convention's. Epochs of another one mean nothing to it, so they begin anew.
    pub(super) async fn take_over(&self, convention: &str) -> Outcome<()> {
        let take =
            "WITH taken AS (UPDATE odeon_store SET convention = $1 WHERE adopted AND convention <> $1 RETURNING 1)
            UPDATE odeon_states SET promised = 0, epoch = 0, number = 0 WHERE EXISTS (SELECT FROM taken)";
        self.client.batch_execute("SET statement_timeout = 0").await?;
        self.query(take, &[(&convention, Type::TEXT)]).await?;
        Ok(self.client.batch_execute(SESSION).await?)
    }

    pub(super) async fn end_offer(&self, id: u64) -> Outcome<()> {
        self.query("UPDATE odeon_store SET adopted = false WHERE id = $1", &[(&(id as i64), Type::INT8)])
            .await
            .map(drop)
    }

    /// One reply for each request. Rows are written in the order of their names, so that no two agents wait for each other.
    pub(super) async fn answer(&self, requests: &[StateRequest]) -> Outcome<Vec<StateReply>> {
        let (mut saves, mut promises) = (BTreeMap::<&str, &StateSave>::new(), BTreeMap::<&str, i64>::new());
        for request in requests {
            match request {
                StateRequest::Save(save) if saves.get(&*save.name).is_none_or(|other| other.id < save.id) => {
                    saves.insert(&save.name, save);
                }
                StateRequest::Load { name, epoch } => {
                    let promise = promises.entry(name).or_default();
                    *promise = (*epoch as i64).max(*promise);
                }
                _ => {}
            }
        }
        let written = if saves.is_empty() { Vec::new() } else { self.save(&saves).await? };
        let written = by_name(&written)?;
        if !promises.is_empty() {
            let (names, epochs): (Vec<&str>, Vec<i64>) = promises.into_iter().unzip();
            self.query(PROMISE, &[(&names, Type::TEXT_ARRAY), (&epochs, Type::INT8_ARRAY)]).await?;
        }
        let is_written = |request: &StateRequest| matches!(request, StateRequest::Save(save) if written.contains_key(&*save.name) && saves[&*save.name].id.epoch == save.id.epoch);
        let open: Vec<&str> = requests.iter().filter(|request| !is_written(request)).map(StateRequest::name).collect();
        let rows = if open.is_empty() { Vec::new() } else { self.query(READ, &[(&open, Type::TEXT_ARRAY)]).await? };
        let rows = by_name(&rows)?;
        let reply = |request| match is_written(request) {
            true => Ok(StateReply::Saved),
            false => reply(request, rows.get(request.name()).copied()),
        };
        requests.iter().map(reply).collect()
    }

    async fn save(&self, saves: &BTreeMap<&str, &StateSave>) -> Outcome<Vec<Row>> {
        let numbers = |of: fn(&StateSave) -> u64| saves.values().map(|save| of(save) as i64).collect::<Vec<_>>();
        let (epochs, counts, times) =
            (numbers(|save| save.id.epoch), numbers(|save| save.id.number), numbers(|save| save.at));
        let (names, types): (Vec<&str>, Vec<&str>) = saves.values().map(|save| (&*save.name, &*save.type_name)).unzip();
        let states: Vec<Option<&[u8]>> =
            saves.values().map(|save| save.state.as_ref().map(|state| &state.0[..])).collect();
        let values: [(&(dyn ToSql + Sync), Type); 6] = [
            (&names, Type::TEXT_ARRAY),
            (&epochs, Type::INT8_ARRAY),
            (&counts, Type::INT8_ARRAY),
            (&types, Type::TEXT_ARRAY),
            (&times, Type::INT8_ARRAY),
            (&states, Type::BYTEA_ARRAY),
        ];
        self.query(SAVE, &values).await
    }

    /// Some states after that name; `whole` with their bytes.
    pub(super) async fn page(&self, after: &str, whole: bool) -> Outcome<Vec<ListedState>> {
        let most = STATE_PAGE_BYTES as i64;
        let rows = self.query(PAGE, &[(&after, Type::TEXT), (&whole, Type::BOOL), (&most, Type::INT8)]).await?;
        rows.iter().map(|row| Ok(ListedState { save: save_of(row)?, bytes: number(row, 6)? })).collect()
    }
}

fn by_name(rows: &[Row]) -> Outcome<BTreeMap<&str, &Row>> {
    rows.iter().map(|row| Ok((row.try_get(0)?, row))).collect()
}

/// The answer to a request that has been carried out, by the row as it is afterwards.
fn reply(request: &StateRequest, row: Option<&Row>) -> Outcome<StateReply> {
    let promised = row.map_or(Ok(0), |row| number(row, 6))?;
    Ok(match request {
        StateRequest::Load { epoch, .. } | StateRequest::Save(StateSave { id: SaveId { epoch, .. }, .. })
            if *epoch < promised =>
        {
            StateReply::Fenced { by: promised }
        }
        StateRequest::Save(_) => StateReply::Saved,
        _ => StateReply::Loaded(row.map(save_of).transpose()?),
    })
}

fn number(row: &Row, at: usize) -> Outcome<u64> {
    Ok(row.try_get::<_, i64>(at)? as u64)
}

fn save_of(row: &Row) -> Outcome<StateSave> {
    Ok(StateSave {
        name: row.try_get::<_, &str>(0)?.into(),
        id: SaveId { epoch: number(row, 1)?, number: number(row, 2)? },
        type_name: row.try_get::<_, &str>(3)?.into(),
        at: number(row, 4)?,
        state: row.try_get::<_, Option<Vec<u8>>>(5)?.map(Into::into),
    })
}
