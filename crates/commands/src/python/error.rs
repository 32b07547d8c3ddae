//! The errors of finding an interpreter, and of running or packing a Python program.

use std::{io, path::PathBuf, process::ExitStatus};

/// The reason why there is no usable interpreter.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InterpreterError {
    #[error("the interpreter {0} was not found. Install Python 3.11 or later, or set ODEON_PYTHON to its path")]
    NotFound(String),
    #[error("{} {fault}. Odeon needs CPython 3.11 or later, with the GIL", path.display())]
    Unusable { path: PathBuf, fault: InterpreterFault },
}

/// The reason why an executable cannot be used as an interpreter.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InterpreterFault {
    #[error("did not report its version in time")]
    Timeout,
    #[error("cannot be started: {0}")]
    Spawn(io::Error),
    #[error("is not a working Python 3")]
    Broken,
    /// It has this implementation and version.
    #[error("is {0}")]
    Unsupported(String),
}

/// A program that cannot be run or deployed.
#[derive(Debug, thiserror::Error)]
#[error("{}: {fault}", path.display())]
pub(crate) struct ProgramError {
    pub(super) path: PathBuf,
    pub(super) fault: ProgramFault,
}

/// The cause of a [`ProgramError`].
#[derive(Debug, thiserror::Error)]
pub(crate) enum ProgramFault {
    #[error(transparent)]
    Interpreter(#[from] InterpreterError),
    #[error(transparent)]
    Unreadable(io::Error),
    #[error("the path is not UTF-8")]
    NotUtf8,
    #[error("the folder has no Python program. Specify a worker's executable or a Python script")]
    EmptyFolder,
    #[error("--no-dependencies applies only to a Python script or folder")]
    NotPython,
    #[error("cannot create a temporary file: {0}")]
    TemporaryFile(io::Error),
    #[error("cannot start {}: {error}", python.display())]
    BundlerSpawn { python: PathBuf, error: io::Error },
    /// The bundler has already printed the reason.
    #[error("it cannot be packed, so nothing was deployed")]
    Refused,
    #[error(
        "the bundler failed ({status}). Activate the program's virtualenv, or run `{} -m pip install odeon-actors`",
        python.display()
    )]
    BundlerFailed { python: PathBuf, status: ExitStatus },
}
