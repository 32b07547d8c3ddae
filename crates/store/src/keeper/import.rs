//! Stores the states that an operator imports.

use super::{
    StateKeeper,
    admin::{POLL_INTERVAL, SETTLE_WAIT},
};
use odeon_cluster::{
    directory::{Command, Declaration, Directory},
    states::{ReplicaCommand, SaveId, StateBytes, StateRequest, StateSave},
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
    /// Whether it replaces a stored state. A running actor is then killed, so that it restarts with this state.
    pub replace: bool,
    /// The epoch under which its tables were written.
    pub epoch: Option<u64>,
}

fn held(name: &str) -> Refusal {
    Refusal::new(Reason::Taken, format!("{name}: an actor holds this name. Stop it first, or use --replace"))
}

impl StateKeeper {
    /// Checks that a state may be imported now, and returns the record of its name.
    pub async fn check_import(&self, import: &Import) -> Result<(), Refusal> {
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
        if *replace || self.awaits_import() {
            return Ok(());
        }
        if record.as_ref().is_some_and(|record| record.holder.is_some()) {
            return Err(held(name));
        }
        let stored = self.read(name.clone()).await?.filter(StateSave::has_actor).and_then(|save| save.state);
        if stored.is_some_and(|stored| stored != *state) {
            let text =
                format!("{name}: its stored state, which may be newer, would be lost. Use --replace to overwrite it");
            return Err(Refusal::new(Reason::Taken, text));
        }
        Ok(())
    }

    /// Reserves the epoch for a state with tables. Sweeps leave its pages alone until a state of that epoch or a later one is saved.
    pub async fn begin_import(&self, import: Import) -> Result<u64, Refusal> {
        self.check_import(&import).await?;
        self.use_tables().await?;
        self.reserve_epoch(&import.name, import.declaration).await
    }

    /// Stores a state whose pages have been written. It is never repeated under a later epoch, because they may have been swept by then.
    async fn import_once(&self, import: Import, epoch: u64) -> Result<ImportReply, Refusal> {
        let Import { name, type_name, state, .. } = import;
        self.end_holder_before(&name, epoch).await?;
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
        if let Some(holder) = record.as_ref().filter(|record| record.epoch < epoch).and_then(|record| record.holder) {
            self.kill(&name, holder).await?;
        }
        Ok(ImportReply { imported: name.to_string(), named: record.is_some() })
    }

    /// Stores a state for the next instance of a name.
    pub async fn import(&self, import: Import) -> Result<ImportReply, Refusal> {
        self.check_import(&import).await?;
        // The declaration is unknown until the type is deployed. The actor is then archived, because its name can start it.
        let is_archived = import.declaration.is_none()
            && import.name.split_once('/').is_some_and(|(type_name, _)| *type_name == *import.type_name);
        if is_archived && !self.convention.directory(Directory::has_archive) {
            self.convention.propose(Command::Replicas(ReplicaCommand::OpenArchive)).await?;
        }
        let reply = self.write_import(import).await?;
        Ok(ImportReply { named: reply.named || is_archived, ..reply })
    }

    async fn write_import(&self, import: Import) -> Result<ImportReply, Refusal> {
        if let Some(epoch) = import.epoch {
            return self.import_once(import, epoch).await;
        }
        let Import { name, type_name, state, declaration, replace, .. } = import;
        for _ in 0..IMPORT_ATTEMPTS {
            let epoch = self.reserve_epoch(&name, declaration.clone()).await?;
            if replace {
                self.end_holder_before(&name, epoch).await?;
            }
            match self.write(&name, epoch, type_name.clone(), Some(state.clone())).await {
                Err(why) if why.reason == Reason::Fenced && replace => continue,
                written => written?,
            }
            let record = self.convention.linear_read_name(&name).await?;
            // An earlier instance cannot save any more, but it would still answer from its memory.
            match record.as_ref().filter(|record| record.epoch < epoch).and_then(|record| record.holder) {
                Some(holder) => self.kill(&name, holder).await?,
                None => return Ok(ImportReply { imported: name.to_string(), named: record.is_some() }),
            }
            if self.convention.linear_read_name(&name).await?.is_some_and(|record| record.epoch > epoch) {
                return Ok(ImportReply { imported: name.to_string(), named: true });
            }
        }
        Err(Refusal::new(
            Reason::Taken,
            format!("{name}: its actor keeps restarting during the import. Stop its senders first"),
        ))
    }

    /// Makes sure that no instance with a lower epoch outlives the next save, even if this agent dies right after that save.
    ///
    /// If the holder's host confirms the kill, this does not wait for the release of the name. The next message would otherwise start
    /// another instance before the save.
    async fn end_holder_before(&self, name: &Arc<str>, epoch: u64) -> Result<(), Refusal> {
        let record = self.convention.linear_read_name(name).await?;
        let Some(holder) = record.filter(|record| record.epoch < epoch).and_then(|record| record.holder) else {
            return Ok(());
        };
        if self.send_kill(holder).await || self.until_released(name, holder).await? {
            return Ok(());
        }
        Err(Refusal::new(Reason::Deadline, format!("{name}: its actor has not stopped, so the state was not imported")))
    }

    /// Kills the holder of a name, and waits until it has released the name.
    async fn kill(&self, name: &Arc<str>, holder: Direct) -> Result<(), Refusal> {
        self.send_kill(holder).await;
        if self.until_released(name, holder).await? {
            return Ok(());
        }
        Err(Refusal::new(
            Reason::Deadline,
            format!("{name}: the state was imported, but its old actor has not stopped"),
        ))
    }

    /// Returns whether the holder's host has answered. If it is down, the name is released when its lease expires.
    async fn send_kill(&self, holder: Direct) -> bool {
        let end = PeerRequest::End { target: Address::Direct(holder), kill: true };
        self.convention.call(holder.node, end, SETTLE_WAIT).await.is_ok()
    }

    /// Returns whether the holder has released the name in time.
    async fn until_released(&self, name: &Arc<str>, holder: Direct) -> Result<bool, Refusal> {
        let began = Instant::now();
        while self.convention.linear_read_name(name).await?.is_some_and(|record| record.holder == Some(holder)) {
            if began.elapsed() >= SETTLE_WAIT {
                return Ok(false);
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(true)
    }
}
