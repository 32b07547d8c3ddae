//! Stores the states that an operator imports.

use super::{
    StateKeeper,
    admin::{POLL_INTERVAL, SETTLE_WAIT},
};
use odeon_cluster::{
    directory::{Declaration, Directory, NameRecord},
    states::{SaveId, StateBytes, StateRequest, StateSave},
    table::{StoredTable, has_tables},
};
use odeon_protocol::{
    Address, Direct, Reason, address::check_name, api::ImportReply, control::Refusal, peer::PeerRequest,
    workflow::check_state_size,
};
use odeon_sys::clock::unix_now;
use std::sync::Arc;
use tokio::time::{Instant, sleep};

/// An import is repeated this often if the actor restarts meanwhile.
const IMPORT_ATTEMPTS: u32 = 10;

/// One state that an operator imports.
pub struct Import {
    /// The global name of its actor.
    pub name: Arc<str>,
    /// The type of its actor.
    pub type_name: Arc<str>,
    /// The serialized state.
    pub state: StateBytes,
    /// The declaration that starts the actor, if the name directory does not know the name.
    pub declaration: Option<Arc<Declaration>>,
    /// Whether a running actor is killed, so that it restarts with this state.
    pub replace: bool,
    /// The epoch under which its tables were written.
    pub epoch: Option<u64>,
}

fn held(name: &str) -> Refusal {
    Refusal::new(Reason::Taken, format!("{name}: an actor holds this name. Stop it first, or use --replace"))
}

impl StateKeeper {
    /// Checks that a state may be imported now, and returns the record of its name.
    async fn check_import(&self, import: &Import) -> Result<Option<NameRecord>, Refusal> {
        let Import { name, type_name, state, replace, epoch, .. } = import;
        let has_own_pages =
            || StoredTable::ids(&state.0).is_some_and(|ids| ids.iter().all(|id| Some(id.epoch) == *epoch));
        if has_tables(&state.0) && !has_own_pages() {
            let text = format!("{name}: the state lacks the rows of its tables. Import a file of `odeon state export`");
            return Err(Refusal::new(Reason::Protocol, text));
        }
        check_name(name).map_err(|error| Refusal::new(Reason::Protocol, error.to_string()))?;
        if state.0.is_empty() {
            return Err(Refusal::new(Reason::TooBig, format!("{name}: its state is empty")));
        }
        check_state_size(&state.0).map_err(|error| Refusal::new(Reason::TooBig, format!("{name}: {error}")))?;
        let record = self.record_without_idle_holder(name).await?;
        if let Some(has) = record.as_ref().map(|record| &record.declaration.type_name).filter(|has| *has != type_name) {
            return Err(Refusal::new(
                Reason::Taken,
                format!("{name} has the type {has}, but the imported state is for the type {type_name}"),
            ));
        }
        // While the store awaits an import, no holder can have loaded a state.
        if record.as_ref().is_some_and(|record| record.holder.is_some()) && !replace && !self.awaits_import() {
            return Err(held(name));
        }
        Ok(record)
    }

    /// Reserves the epoch for a state with tables. Sweeps leave its pages alone until a state of that epoch or a later one is saved.
    pub async fn begin_import(&self, import: Import) -> Result<u64, Refusal> {
        self.check_import(&import).await?;
        self.use_tables().await?;
        let epoch = self.reserve_epoch(&import.name, import.declaration).await?;
        epoch.ok_or_else(|| {
            Refusal::new(Reason::Unsupported, "tables can be imported once every host has been upgraded")
        })
    }

    /// Stores a state whose pages have been written. It is never repeated under a later epoch, because they may have been swept by then.
    async fn import_once(&self, import: Import, epoch: u64) -> Result<ImportReply, Refusal> {
        let Import { name, type_name, state, declaration, .. } = import;
        // For the same reason, the number is below that of a deletion under this epoch.
        let id = SaveId { epoch, number: 1 };
        let save = StateSave { name: name.clone(), id, type_name, at: unix_now(), state: Some(state) };
        self.request(StateRequest::Save(save)).await.map_err(|why| match why.reason {
            Reason::Fenced => Refusal::new(
                Reason::Taken,
                format!("{name}: its actor has started during the import. Stop its senders first"),
            ),
            _ => why,
        })?;
        let record = self.convention.linear_read_name(&name).await?;
        if let Some(earlier) = record.as_ref().filter(|record| record.epoch < epoch) {
            if let Some(holder) = earlier.holder {
                self.kill(&name, holder).await?;
            }
            // A later deletion uses the record's epoch, so that must not be below the state's.
            self.reserve_epoch(&name, declaration).await?;
        }
        Ok(ImportReply { imported: name.to_string(), named: record.is_some(), warning: None })
    }

    /// Stores a state for the next instance of a name.
    pub async fn import(&self, import: Import) -> Result<ImportReply, Refusal> {
        let mut record = self.check_import(&import).await?;
        if let Some(epoch) = import.epoch {
            return self.import_once(import, epoch).await;
        }
        let Import { name, type_name, state, declaration, replace, .. } = import;
        for _ in 0..IMPORT_ATTEMPTS {
            let epoch = match (self.reserve_epoch(&name, declaration.clone()).await?, &record) {
                (Some(epoch), _) => epoch,
                (None, Some(record)) if record.holder.is_some() => return Err(held(&name)),
                (None, Some(record)) => record.epoch.max(self.convention.directory(Directory::epoch)),
                (None, None) => self.convention.directory(Directory::epoch),
            };
            match self.write(&name, epoch, type_name.clone(), Some(state.clone())).await {
                Err(why) if why.reason == Reason::Fenced && replace => continue,
                written => written?,
            }
            record = self.convention.linear_read_name(&name).await?;
            // An earlier instance cannot save any more, but it would still answer from its memory.
            match record.as_ref().filter(|record| record.epoch < epoch).and_then(|record| record.holder) {
                Some(holder) => self.kill(&name, holder).await?,
                None => return Ok(ImportReply { imported: name.to_string(), named: record.is_some(), warning: None }),
            }
            if self.convention.linear_read_name(&name).await?.is_some_and(|record| record.epoch > epoch) {
                return Ok(ImportReply { imported: name.to_string(), named: true, warning: None });
            }
        }
        Err(Refusal::new(
            Reason::Taken,
            format!("{name}: its actor keeps restarting during the import. Stop its senders first"),
        ))
    }

    /// Kills the holder of a name, and waits until it has released the name.
    async fn kill(&self, name: &Arc<str>, holder: Direct) -> Result<(), Refusal> {
        let (began, end) = (Instant::now(), PeerRequest::End { target: Address::Direct(holder), kill: true });
        // If its host is down, the name is released when the lease expires.
        _ = self.convention.call(holder.node, end, SETTLE_WAIT).await;
        while self.convention.linear_read_name(name).await?.is_some_and(|record| record.holder == Some(holder)) {
            if began.elapsed() >= SETTLE_WAIT {
                return Err(Refusal::new(
                    Reason::Deadline,
                    format!("{name}: the state was imported, but its old actor has not stopped"),
                ));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}
