//! The program of a unit: an executable, a Python script or a bundle.

use crate::config::WorkerCommand;
use odeon_protocol::deployment::WorkerVersion;
use std::{
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::Duration,
};

/// The time from a process's launch to its `Hello`. Debug builds on a busy machine can be slow.
const START_WAIT: Duration = Duration::from_secs(20);
/// The same for a Python program, which first imports all its modules and may have to unpack them.
pub(super) const START_WAIT_MAX: Duration = Duration::from_secs(120);

/// How a unit's processes are started.
#[derive(Clone, Debug)]
pub(crate) struct WorkerLaunch {
    /// Its name in the log.
    pub(crate) name: String,
    pub(crate) command: WorkerCommand,
    /// The version, if the unit belongs to a deployment. `name` is then the deployment's name.
    pub(crate) version: Option<Arc<WorkerVersion>>,
    /// Set if the command's file is a bundle.
    pub(crate) bundle: Option<BundleLaunch>,
}

/// How a bundle is run.
#[derive(Clone, Debug)]
pub(crate) struct BundleLaunch {
    pub(crate) python: PathBuf,
    /// The folder into which it unpacks itself.
    pub(crate) folder: PathBuf,
}

impl From<WorkerCommand> for WorkerLaunch {
    fn from(command: WorkerCommand) -> Self {
        let stem = script_of(&command).and_then(Path::file_stem);
        let name = stem.map_or_else(|| command.name(), |stem| stem.to_string_lossy().into_owned());
        Self { name, command, version: None, bundle: None }
    }
}

/// Returns the script of a command such as `python3 app.py`.
fn script_of(command: &WorkerCommand) -> Option<&Path> {
    command.args.first().filter(|first| first.ends_with(".py") && command.name().starts_with("python")).map(Path::new)
}

impl WorkerLaunch {
    /// Returns the file that messages about the worker name.
    pub(crate) fn program(&self) -> &Path {
        script_of(&self.command).unwrap_or(&self.command.path)
    }

    pub(super) fn start_wait(&self) -> Duration {
        let is_script = self.program().extension().is_some_and(|extension| extension == "py");
        if is_script || self.bundle.is_some() { START_WAIT_MAX } else { START_WAIT }
    }

    /// Returns the interpreter, if the agent starts the program through one.
    pub(super) fn interpreter(&self) -> Option<&Path> {
        let of_script = script_of(&self.command).map(|_| &*self.command.path);
        self.bundle.as_ref().map(|bundle| &*bundle.python).or(of_script)
    }

    /// Returns the command line of a process.
    pub(super) fn to_command(&self) -> Command {
        let mut command = Command::new(self.interpreter().unwrap_or(&self.command.path));
        if let Some(bundle) = &self.bundle {
            // Python finds its virtualenv through `arg0`, which therefore stays as it is.
            command.arg("-I").arg(&self.command.path).env("ODEON_UNPACK_DIR", &bundle.folder);
        } else if self.version.is_some() {
            command.arg0(&self.name);
        }
        command.args(&self.command.args);
        command
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_names_its_worker_and_has_longer_to_start() {
        for (text, name, seconds) in [("bin/python3 a/poll.py -v", "poll", 120), ("bin/lint poll.py", "lint", 20)] {
            let launch = WorkerLaunch::from(WorkerCommand::parse(text).unwrap());
            assert_eq!((&*launch.name, launch.start_wait().as_secs()), (name, seconds));
        }
    }
}
