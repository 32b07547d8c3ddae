//! Commands for the whole state store.

use super::OperatorService;
use crate::recovery::{BackupRequest, BackupTarget, take_backup};
use odeon_cluster::directory::Command;
use odeon_protocol::{
    Reason,
    api::{AdoptReply, BackupReport},
    control::{Refusal, decode},
    state::{hex, unhex},
};
use odeon_sys::{clock::random, task::boxed};
use tokio_util::sync::CancellationToken;

impl OperatorService {
    /// Writes a backup as the agent's user. That gives nothing away, because the caller may start programs as that user.
    pub(crate) async fn backup(self, request: BackupRequest) -> Result<BackupReport, Refusal> {
        let progress = self.operations.begin(format!("backup {}", request.target.path().display()))?;
        take_backup(&self.convention, &self.states, &self.builds, request, &progress).await
    }

    /// Begins a backup that the caller fetches, and returns the id of its stream.
    pub(crate) fn stream_backup(
        self,
        without_states: bool,
        without_quorum: bool,
        reader_gone: CancellationToken,
    ) -> Result<u64, Refusal> {
        let Self { convention, states, builds, operations, backup_streams, .. } = self;
        let id = random();
        // This also limits the number of streams.
        let progress = operations.begin(format!("backup to stream {id:x}"))?;
        tokio::spawn(boxed(backup_streams.open(id, reader_gone, move |sender| async move {
            let request = BackupRequest { target: BackupTarget::Stream(sender), without_states, without_quorum };
            take_backup(&convention, &states, &builds, request, &progress).await
        })));
        Ok(id)
    }

    /// Answers a request for pages. Both are in hexadecimal.
    pub(crate) async fn pages(self, request: String, cut: Option<u64>) -> Result<Vec<Option<String>>, Refusal> {
        let request = unhex(&request).and_then(|bytes| decode(&bytes).ok());
        let request = request.ok_or_else(|| Refusal::new(Reason::Protocol, "the request for pages is malformed"))?;
        Ok(self.states.answer_pages(request, cut).await?.into_iter().map(|page| Some(hex(&page?.0))).collect())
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
