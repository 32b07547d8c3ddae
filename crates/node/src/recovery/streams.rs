//! The backups that clients fetch part by part, for `odeon backup -`. The backup waits for its reader, so it needs no disk space.

use odeon_protocol::{
    Reason,
    api::{BackupPart, BackupReport},
    control::Refusal,
};
use parking_lot::Mutex;
use std::{collections::BTreeMap, pin::pin, sync::Arc, time::Duration};
use tokio::{sync::mpsc, time::timeout};
use tokio_util::sync::CancellationToken;

const PART_BYTES: usize = 256 << 10;
/// A backup whose reader takes no part for this long is abandoned, because it holds snapshots of the replicas.
const READER_TIMEOUT: Duration = Duration::from_secs(30);

type Part = Result<BackupPart, Refusal>;
type Reader = Arc<tokio::sync::Mutex<mpsc::Receiver<Part>>>;

/// The open streams. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct BackupStreams(Arc<Mutex<BTreeMap<u64, Reader>>>);

/// The writing end of a stream.
pub(crate) struct BackupSender(mpsc::Sender<Part>);

fn abandoned() -> Refusal {
    let text = format!("the backup was abandoned, because its reader took no data for {} s", READER_TIMEOUT.as_secs());
    Refusal::new(Reason::Deadline, text)
}

impl BackupSender {
    pub(super) async fn send(&self, bytes: &[u8]) -> Result<(), Refusal> {
        for part in bytes.chunks(PART_BYTES) {
            let part = BackupPart::Bytes(part.to_vec().into());
            self.0.send_timeout(Ok(part), READER_TIMEOUT).await.map_err(|_| abandoned())?;
        }
        Ok(())
    }
}

impl BackupStreams {
    /// Opens a stream. The returned task runs the backup, and removes the stream when it was read or abandoned.
    pub(crate) fn open<B, F>(
        &self,
        id: u64,
        reader_gone: CancellationToken,
        backup: B,
    ) -> impl Future<Output = ()> + use<B, F>
    where
        B: FnOnce(BackupSender) -> F,
        F: Future<Output = Result<BackupReport, Refusal>>,
    {
        let (sender, receiver) = mpsc::channel(1);
        let streams = self.clone();
        self.0.lock().insert(id, Arc::new(receiver.into()));
        let run = async move {
            let end = backup(BackupSender(sender.clone())).await.map(BackupPart::End);
            if sender.send_timeout(end, READER_TIMEOUT).await.is_ok() {
                // There is room again when the reader has taken the end.
                _ = timeout(READER_TIMEOUT, sender.reserve()).await;
            }
        };
        async move {
            let mut run = pin!(run);
            let is_done = reader_gone.run_until_cancelled(&mut run).await.is_some();
            streams.0.lock().remove(&id);
            if !is_done {
                // Its next part fails without a receiver.
                run.await;
            }
        }
    }

    /// Waits for the next part of a stream.
    pub(crate) async fn read(self, id: u64) -> Part {
        let receiver = self.0.lock().get(&id).cloned().ok_or_else(abandoned)?;
        receiver.lock().await.recv().await.ok_or_else(abandoned)?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_stream_is_removed_wherever_its_reader_stops() {
        for reads in 0..=4 {
            let streams = BackupStreams::default();
            let backup = |sender: BackupSender| async move {
                sender.send(&vec![0; 2 * PART_BYTES + 1]).await.map(|()| BackupReport::default())
            };
            let task = tokio::spawn(streams.open(7, CancellationToken::new(), backup));
            for read in 0..reads {
                assert_eq!(matches!(streams.clone().read(7).await.unwrap(), BackupPart::End(_)), read == 3);
            }
            task.await.unwrap();
            assert!(streams.0.lock().is_empty());
            assert_eq!(streams.read(7).await, Err(abandoned()));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_backup_ends_with_its_reader() {
        let reader_gone = CancellationToken::new();
        let began = tokio::time::Instant::now();
        let backup = |sender: BackupSender| async move {
            sender.send(&vec![0; 3 * PART_BYTES]).await.map(|()| BackupReport::default())
        };
        let task = tokio::spawn(BackupStreams::default().open(7, reader_gone.clone(), backup));
        tokio::time::sleep(Duration::from_secs(1)).await;
        reader_gone.cancel();
        task.await.unwrap();
        assert!(began.elapsed() < READER_TIMEOUT);
    }
}
