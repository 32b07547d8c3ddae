//! Executes a batch of saves, loads and reads.
//!
//! The saves, the epochs of the loads and the reads each have a transaction. Each one locks its rows in name order, so
//! agents cannot deadlock, and no lock is held while states are sent to an agent that may have stalled.

use super::{
    database::Database,
    due::COLUMN_IS_MISSING,
    session::{Isolation, STATEMENT_LIMIT, Session},
    tables::{self, SAVE, SAVE_WITHOUT_DUE, SaveColumns},
};
use crate::postgres_fault::{FaultKind, Outcome};
use odeon_cluster::states::{SaveId, StateReply, StateRequest, StateSave};
use odeon_protocol::limits::STATE_REQUEST_BYTES;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use tokio::time::Instant;
use tokio_postgres::types::Type;

/// Records the epochs of loads, so that saves of older instances are refused from now on.
const PROMISE: &str = "
    INSERT INTO odeon_states AS kept (name, promised) SELECT * FROM unnest($1, $2)
    ON CONFLICT (name) DO UPDATE SET promised = excluded.promised WHERE kept.promised < excluded.promised";

/// Reads the rows of the names `$1`. It includes the states marked in `$2`, in that order, until it has `$3` bytes.
const READ: &str = "
    SELECT name, epoch, number, type, saved, CASE WHEN wanted AND before < $3 THEN state END, promised,
        bytes = 0 OR before < $3
    FROM (
        SELECT *, sum(bytes) OVER (ORDER BY place)::bigint - bytes AS before FROM (
            SELECT kept.*, wanted, place, CASE WHEN wanted THEN coalesce(length(state), 0) ELSE 0 END AS bytes
            FROM unnest($1, $2) WITH ORDINALITY AS asked (name, wanted, place)
            JOIN odeon_states AS kept ON kept.name = asked.name
        ) AS found
    ) AS summed";

/// A row of `odeon_states` after the batch's writes.
struct Stored {
    promised: u64,
    /// `None` if the state was left out because of the byte limit.
    save: Option<StateSave>,
}

struct Batch<'a> {
    database: &'a Database,
    session: &'a mut Session,
    /// The bytes of states that may still be read.
    budget: usize,
}

/// Returns one reply for each request.
///
/// If the server refuses the data of a statement, the requests are split in halves until the bad one is alone.
/// Repeating the others is harmless, because every request is idempotent.
pub(super) async fn answer(
    database: &Database,
    session: &mut Session,
    requests: &[StateRequest],
) -> Outcome<Vec<StateReply>> {
    let mut replies: Vec<Option<StateReply>> =
        requests.iter().map(|request| refuse_unstorable(request, database.due.exists())).collect();
    let storable: Vec<usize> = (0..requests.len()).filter(|index| replies[*index].is_none()).collect();
    let mut batch = Batch { database, session, budget: STATE_REQUEST_BYTES };
    let mut groups = vec![&storable[..]];
    let deadline = Instant::now() + STATEMENT_LIMIT;
    while let Some(group) = groups.pop() {
        let asked: Vec<&StateRequest> = group.iter().map(|index| &requests[*index]).collect();
        let answered = match batch.run(&asked).await {
            Err(fault) if fault.kind == FaultKind::Data => {
                batch.session.roll_back().await?;
                if group.len() > 1 && Instant::now() < deadline {
                    let (first, second) = group.split_at(group.len() / 2);
                    groups.extend([second, first]);
                    continue;
                }
                vec![StateReply::Failed(database.url.explain(&fault).to_string()); group.len()]
            }
            outcome => outcome?,
        };
        group.iter().zip(answered).for_each(|(index, reply)| replies[*index] = Some(reply));
    }
    Ok(replies.into_iter().flatten().collect())
}

fn refuse_unstorable(request: &StateRequest, has_due_column: bool) -> Option<StateReply> {
    let why = match request {
        _ if request.name().contains('\0') => "Postgres cannot store a name that contains a NUL character",
        StateRequest::Save(save) if !has_due_column && save.due().is_some() => COLUMN_IS_MISSING,
        StateRequest::Save(_) | StateRequest::Load { .. } | StateRequest::Read { .. } => return None,
        _ => "this version of Odeon does not support the request",
    };
    Some(StateReply::Failed(why.to_owned()))
}

impl Batch<'_> {
    async fn run(&mut self, requests: &[&StateRequest]) -> Outcome<Vec<StateReply>> {
        let saved = self.save(requests).await?;
        self.promise(requests).await?;
        let unanswered = requests.iter().zip(&saved).filter(|(_, is_saved)| !**is_saved);
        let stored = self.read(&unanswered.map(|(request, _)| *request).collect::<Vec<_>>()).await?;
        let replies = requests.iter().zip(saved).map(|(request, is_saved)| match is_saved {
            true => StateReply::Saved,
            false => reply(request, stored.get(request.name())),
        });
        Ok(replies.collect())
    }

    /// Returns for each request whether it is a save that was written, or was superseded by one of the same instance.
    async fn save(&mut self, requests: &[&StateRequest]) -> Outcome<Vec<bool>> {
        let columns = SaveColumns::new(requests.iter().filter_map(|request| match request {
            StateRequest::Save(save) => Some(save),
            _ => None,
        }));
        if columns.is_empty() {
            return Ok(vec![false; requests.len()]);
        }
        self.database.begin(self.session, Isolation::ReadCommitted).await?;
        let statement = if self.database.due.exists() { SAVE } else { SAVE_WITHOUT_DUE };
        let rows = self.session.write_and_commit(statement, &columns.values()).await?;
        let written = rows.iter().map(|row| row.try_get(0)).collect::<Result<BTreeSet<&str>, _>>()?;
        let is_written =
            |save: &StateSave| written.contains(&*save.name) && columns.epoch_of(&save.name) == Some(save.id.epoch);
        Ok(requests.iter().map(|request| matches!(request, StateRequest::Save(save) if is_written(save))).collect())
    }

    async fn promise(&mut self, requests: &[&StateRequest]) -> Outcome<()> {
        let mut promises = BTreeMap::<&str, i64>::new();
        for request in requests {
            if let StateRequest::Load { name, epoch } = request {
                let highest = promises.entry(name).or_default();
                *highest = epoch.cast_signed().max(*highest);
            }
        }
        if promises.is_empty() {
            return Ok(());
        }
        let (names, epochs): (Vec<&str>, Vec<i64>) = promises.into_iter().unzip();
        self.database.begin(self.session, Isolation::ReadCommitted).await?;
        self.session.write_and_commit(PROMISE, &[(&names, Type::TEXT_ARRAY), (&epochs, Type::INT8_ARRAY)]).await?;
        Ok(())
    }

    /// Reads each name once. Earlier requests get their states first, so a repeated request cannot starve.
    async fn read(&mut self, requests: &[&StateRequest]) -> Outcome<BTreeMap<Arc<str>, Stored>> {
        let mut stored = BTreeMap::new();
        if requests.is_empty() {
            return Ok(stored);
        }
        let mut places = BTreeMap::new();
        let mut names = Vec::new();
        let mut wanted = Vec::new();
        for request in requests {
            let place = *places.entry(request.name()).or_insert(names.len());
            if place == names.len() {
                names.push(request.name());
                wanted.push(false);
            }
            // A refused save only needs the promised epoch.
            wanted[place] |= !matches!(request, StateRequest::Save(_));
        }
        let budget = self.budget as i64;
        self.database.begin(self.session, Isolation::ReadCommitted).await?;
        let rows = self
            .session
            .read_and_end(READ, &[(&names, Type::TEXT_ARRAY), (&wanted, Type::BOOL_ARRAY), (&budget, Type::INT8)])
            .await?;
        for row in rows {
            let save = tables::save_of(&row)?;
            let is_complete = row.try_get::<_, bool>(7)?;
            self.budget = self.budget.saturating_sub(save.state.as_ref().map_or(0, |state| state.0.len()));
            let name = save.name.clone();
            stored.insert(name, Stored { promised: tables::number(&row, 6)?, save: is_complete.then_some(save) });
        }
        Ok(stored)
    }
}

/// Derives the reply to a request from its row after the writes.
fn reply(request: &StateRequest, stored: Option<&Stored>) -> StateReply {
    match (request, stored) {
        (StateRequest::Read { .. }, None) => StateReply::Loaded(None),
        (_, None) => StateReply::Failed("the actor's row was deleted from odeon_states during the request".to_owned()),
        (
            StateRequest::Load { epoch, .. } | StateRequest::Save(StateSave { id: SaveId { epoch, .. }, .. }),
            Some(Stored { promised, .. }),
        ) if epoch < promised => StateReply::Fenced { by: *promised },
        (StateRequest::Save(_), _) => StateReply::Saved,
        (_, Some(Stored { save: Some(save), .. })) => StateReply::Loaded(Some(save.clone())),
        (_, Some(Stored { save: None, .. })) => StateReply::Failed("too many large states are read at once".to_owned()),
    }
}
