//! Commands for the whole state store.

use super::OperatorService;
use crate::recovery::{BackupRequest, take_backup};
use odeon_cluster::directory::Command;
use odeon_protocol::{
    api::{AdoptReply, BackupReport},
    control::Refusal,
};

impl OperatorService {
    /// Writes a backup as the agent's user. That gives nothing away, because the caller may start programs as that user.
    pub(crate) async fn backup(self, request: BackupRequest) -> Result<BackupReport, Refusal> {
        let progress = self.operations.begin(format!("backup {}", request.file.display()))?;
        take_backup(&self.convention, &self.states, &self.builds, request, &progress).await
    }

    /// Continues with the replica on `host`, or without a host, with the built-in store in place of a database.
    pub(crate) async fn adopt_store(self, host: Option<String>) -> Result<AdoptReply, Refusal> {
        let Some(host) = host else {
            self.convention.propose(Command::KeepStatesIn { database: None, adopts: true }).await?;
            return Ok(AdoptReply { adopted: "built-in".to_owned(), changed: None, states: None });
        };
        self.states.adopt(self.convention.host_named(&host)?).await
    }
}
