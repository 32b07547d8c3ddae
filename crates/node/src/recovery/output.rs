//! Writes the sections of a backup to a file, or passes them to the client that has asked for it.

use super::{
    BackupError,
    archive::{ArchiveEncoder, ArchiveWriter, Section},
    streams::BackupSender,
};
use odeon_protocol::{Reason, control::Refusal};
use odeon_sys::task::run_blocking;
use std::path::{Path, PathBuf};

/// The name of a stream in reports and errors.
const STREAM: &str = "-";

/// Where a backup goes.
pub(crate) enum BackupTarget {
    File { path: PathBuf, force: bool },
    Stream(BackupSender),
}

impl BackupTarget {
    pub(crate) fn path(&self) -> &Path {
        match self {
            Self::File { path, .. } => path,
            Self::Stream(_) => Path::new(STREAM),
        }
    }
}

/// An open target. Its writer moves to a thread that may block while it writes.
pub(super) enum Output {
    File(Option<ArchiveWriter>),
    Stream(Option<ArchiveEncoder>, BackupSender),
}

impl Output {
    pub(super) async fn open(target: BackupTarget) -> Result<Self, Refusal> {
        Ok(match target {
            BackupTarget::File { path, force } => {
                Self::File(Some(blocking(move || ArchiveWriter::create(&path, force)).await?))
            }
            BackupTarget::Stream(sender) => Self::Stream(Some(ArchiveEncoder::default()), sender),
        })
    }

    /// Returns the size of the backup so far.
    pub(super) async fn write(&mut self, section: Section) -> Result<u64, Refusal> {
        match self {
            Self::File(slot) => {
                let mut writer = slot.take().ok_or_else(stopping)?;
                Ok(slot.insert(blocking(move || writer.write(&section).map(|()| writer)).await?).bytes())
            }
            Self::Stream(slot, sender) => {
                let mut encoder = slot.take().ok_or_else(stopping)?;
                let mut bytes = Vec::new();
                let encode = move || encoder.write(&section, &mut bytes, Path::new(STREAM)).map(|()| (encoder, bytes));
                let (encoder, bytes) = blocking(encode).await?;
                sender.send(&bytes).await?;
                Ok(slot.insert(encoder).bytes())
            }
        }
    }

    pub(super) async fn finish(mut self) -> Result<u64, Refusal> {
        let Self::File(writer) = self else { return self.write(Section::End).await };
        let writer = writer.ok_or_else(stopping)?;
        blocking(move || writer.finish()).await
    }
}

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, BackupError> + Send + 'static,
) -> Result<T, Refusal> {
    run_blocking(work).await.ok_or_else(stopping)?.map_err(|error| Refusal::new(Reason::Protocol, error.to_string()))
}

fn stopping() -> Refusal {
    Refusal::new(Reason::Unreachable, "the agent is stopping")
}
