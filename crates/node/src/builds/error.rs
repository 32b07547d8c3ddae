//! Why a build cannot be stored or run.

use odeon_protocol::{Reason, bundle::PythonVersion, control::Refusal, deployment::BuildId, limits::BUILD_BYTES_MAX};
use std::{env::consts::ARCH, io, path::PathBuf};

/// Each message is one line with the cause and any advice.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BuildError {
    #[error("{}: {error}{}", folder.display(), advice_for(error))]
    Disk { folder: PathBuf, error: io::Error },
    /// The store turns this into `Disk`, which names its folder.
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the file is larger than {BUILD_BYTES_MAX} bytes. Run `strip` on it")]
    TooLarge,
    #[error("no reachable host has an intact copy of build {0}. Deploy its file again")]
    NotFound(BuildId),
    #[error(
        "the file is a script, and the programs that it starts would not be copied to other hosts. Deploy the worker's \
         executable, or give `odeon deploy` the path of a .py file"
    )]
    Script,
    #[error(
        "the file is not a Linux executable. Deploy the output of `cargo build --release` on Linux, or give `odeon \
         deploy` the path of a .py file"
    )]
    NotExecutable,
    #[error("the file is truncated ({bytes} of {needed} bytes). Build or copy it again")]
    Truncated { bytes: u64, needed: u64 },
    #[error("{0}")]
    BundleHeader(String),
    #[error("the bundle is truncated. Pack or copy it again")]
    TruncatedBundle,
    #[error("the file is built for {0}, but this host is {ARCH}. Build it for {ARCH}")]
    OtherMachine(String),
    #[error("the agent has not found {0}. Install it or name it with --python, and restart the agent")]
    NoInterpreter(PythonVersion),
}

fn advice_for(error: &io::Error) -> &'static str {
    if error.kind() == io::ErrorKind::StorageFull { ". Free some disk space there" } else { "" }
}

impl From<BuildError> for Refusal {
    fn from(error: BuildError) -> Self {
        Self::new(Reason::StartFailed, error.to_string())
    }
}
