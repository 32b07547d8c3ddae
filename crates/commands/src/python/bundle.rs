//! Packs a Python program with `python -m odeon.bundle`.

use super::{
    Search,
    error::{ProgramError, ProgramFault},
    interpreters::probe,
    is_script,
};
use crate::output;
use std::{
    fs::File,
    os::fd::AsRawFd,
    path::{Path, PathBuf},
    process::Stdio,
};
use tokio::process::Command;

/// The exit code with which the bundler refuses a program, after it has printed the reason.
const REFUSED: i32 = 2;

/// A file that can be uploaded.
#[derive(Debug)]
pub(crate) enum Deployable {
    /// An executable, or a bundle that was packed earlier.
    Given(PathBuf),
    /// A new bundle. Its file is already unlinked, so that an interrupted rollout leaves nothing behind.
    Packed(File),
}

impl Deployable {
    /// Packs `path` if it is a Python script or a folder.
    pub(crate) async fn prepare(path: PathBuf, no_dependencies: bool) -> Result<Self, ProgramError> {
        let prepared = if is_script(&path) || is_project(&path) {
            pack(&path, no_dependencies).await
        } else if path.is_dir() {
            Err(ProgramFault::EmptyFolder)
        } else if no_dependencies && path.exists() {
            Err(ProgramFault::NotPython)
        } else {
            return Ok(Self::Given(path));
        };
        prepared.map_err(|fault| ProgramError { path, fault })
    }

    /// Returns a path that is valid while this value exists.
    pub(crate) fn path(&self) -> PathBuf {
        match self {
            Self::Given(path) => path.clone(),
            Self::Packed(file) => format!("/proc/self/fd/{}", file.as_raw_fd()).into(),
        }
    }
}

pub(crate) fn is_project(path: &Path) -> bool {
    let mut files = path.read_dir().into_iter().flatten().flatten();
    files.any(|file| file.file_name() == "pyproject.toml" || is_script(&file.path()))
}

async fn pack(source: &Path, no_dependencies: bool) -> Result<Deployable, ProgramFault> {
    let (version, python) = probe(&Search::from_environment().preferred()?).await?;
    output::note(format!("packing {} for {version} with {}", source.display(), python.display()));
    let bundle = tempfile::NamedTempFile::new().map_err(ProgramFault::TemporaryFile)?;
    let mut command = Command::new(&python);
    // `-P` keeps the modules in the current folder from replacing those of the bundler.
    command.args(["-P", "-m", "odeon.bundle"]).args(no_dependencies.then_some("--no-dependencies"));
    command.arg("--").arg(source).arg(bundle.path()).stdin(Stdio::null()).stdout(std::io::stderr());
    let status =
        command.status().await.map_err(|error| ProgramFault::BundlerSpawn { python: python.clone(), error })?;
    match status.code() {
        Some(0) => Ok(Deployable::Packed(bundle.into_file())),
        Some(REFUSED) => Err(ProgramFault::Refused),
        _ => Err(ProgramFault::BundlerFailed { python, status }),
    }
}
