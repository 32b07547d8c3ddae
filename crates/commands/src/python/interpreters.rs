//! Finds Python interpreters. Symbolic links are never resolved, because the path of an interpreter selects its virtualenv.

use super::{
    error::{InterpreterError, InterpreterFault},
    is_executable,
};
use crate::from_environment;
use odeon_node::Interpreters;
use odeon_protocol::bundle::PythonVersion;
use std::{
    env,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};
use tokio::{process::Command, time::timeout};

/// The time for an interpreter to report its version.
const PROBE_WAIT: Duration = Duration::from_secs(10);
/// The newest minor version that is searched for by name.
const NEWEST: u8 = 30;
/// Prints a name such as `python3.12`, which is `python3.13t` for a free-threaded build, and the executable behind any wrapper script.
const PROBE: &str = "import sys; name = sys.implementation.name.replace('cpython', 'python'); \
    print('%s%d.%d%s' % (name, *sys.version_info[:2], sys.abiflags), sys.executable)";

/// The places in which interpreters are looked for.
#[derive(Debug)]
pub(crate) struct Search {
    /// The values of `--python`. If there are any, no other interpreter is used.
    named: Vec<String>,
    /// Folders of executables, in order of preference.
    folders: Vec<PathBuf>,
}

impl Search {
    /// Searches the virtualenv that this program is installed in, the active virtualenv, `PATH`, and this program's folder.
    pub(crate) fn new(named: Vec<String>) -> Self {
        let own = env::current_exe().ok().and_then(|path| Some(path.parent()?.to_owned()));
        let installed = own.clone().filter(|folder| folder.with_file_name("pyvenv.cfg").exists());
        let active = from_environment("VIRTUAL_ENV").map(|root: PathBuf| root.join("bin"));
        let path = env::var_os("PATH").unwrap_or_default();
        let folders = installed.into_iter().chain(active).chain(env::split_paths(&path)).chain(own);
        Self { named, folders: folders.filter(|folder| folder.is_absolute()).collect() }
    }

    /// Returns the search of the commands that have no `--python`.
    pub(crate) fn from_environment() -> Self {
        let named = env::var("ODEON_PYTHON").unwrap_or_default();
        Self::new(named.split_terminator(',').map(str::to_owned).collect())
    }

    fn executables(&self, name: &str) -> impl Iterator<Item = PathBuf> {
        self.folders.iter().map(move |folder| folder.join(name)).filter(|path| is_executable(path))
    }

    fn locate(&self, name: &str) -> Result<PathBuf, InterpreterError> {
        let path = if name.contains('/') { std::path::absolute(name).ok() } else { self.executables(name).next() };
        path.filter(|path| is_executable(path)).ok_or_else(|| InterpreterError::NotFound(name.to_owned()))
    }

    /// Returns the interpreter that runs and packs scripts.
    pub(crate) fn preferred(&self) -> Result<PathBuf, InterpreterError> {
        self.locate(self.named.iter().find(|name| *name != "off").map_or("python3", String::as_str))
    }

    /// Returns the first working interpreter of each version. Fails only if one that was named does not work.
    pub(crate) async fn all(&self) -> Result<Interpreters, InterpreterError> {
        let mut found = Interpreters::default();
        for name in self.named.iter().filter(|name| *name != "off") {
            let (version, path) = probe(&self.locate(name)?).await?;
            found.add(version, path);
        }
        if !self.named.is_empty() {
            return Ok(found);
        }
        let mut candidates: Vec<_> = self.preferred().into_iter().map(|path| (None, path)).collect();
        for version in (PythonVersion::OLDEST.0..=NEWEST).map(PythonVersion) {
            candidates.extend(self.executables(&version.to_string()).map(|path| (Some(version), path)));
        }
        for (expected, path) in candidates {
            // A file name proves nothing, because pyenv has wrappers for versions that it refuses to run.
            if expected.is_none_or(|version| found.get(version).is_none())
                && let Ok((version, path)) = probe(&path).await
            {
                found.add(version, path);
            }
        }
        Ok(found)
    }
}

/// Runs an interpreter, and returns its version and executable if Odeon supports it.
pub(super) async fn probe(path: &Path) -> Result<(PythonVersion, PathBuf), InterpreterError> {
    let wrong = |fault| InterpreterError::Unusable { path: path.to_owned(), fault };
    let running = Command::new(path).args(["-I", "-S", "-c", PROBE]).stdin(Stdio::null()).kill_on_drop(true).output();
    let output = timeout(PROBE_WAIT, running).await.map_err(|_| wrong(InterpreterFault::Timeout))?;
    let output = output.map_err(|error| wrong(InterpreterFault::Spawn(error)))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let reported = text.trim_end().split_once(' ').filter(|_| output.status.success());
    let (name, executable) = reported.ok_or_else(|| wrong(InterpreterFault::Broken))?;
    let version = PythonVersion::from_name(name).filter(|version| *version >= PythonVersion::OLDEST);
    Ok((version.ok_or_else(|| wrong(InterpreterFault::Unsupported(name.to_owned())))?, executable.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_first_working_interpreter_of_each_version_is_found() {
        let root = tempfile::tempdir().unwrap();
        // A shell writes the files, because a file that this process has open while another test forks cannot be run.
        let script = r#"mkdir a b; fake() { printf '#!/bin/sh\n%s' "$2" > $1; chmod +x $1; }
            fake a/python3 'echo python3.11 /venv'; fake b/python3.11 'echo python3.11 /other'
            fake a/python3.12 'exit 127'; fake b/python3.12 'echo python3.12 /system'
            fake b/python3.13 'echo python3.13t /free'; fake b/old 'echo python3.9 /old'"#;
        assert!(Command::new("sh").args(["-c", script]).current_dir(&root).status().await.unwrap().success());
        let all = async |named: Option<&str>| {
            let folders = vec![root.path().join("a"), root.path().join("b")];
            let found = Search { named: named.into_iter().map(str::to_owned).collect(), folders }.all().await?;
            let paths = (0..NEWEST).filter_map(|minor| found.get(PythonVersion(minor))?.to_str());
            Ok::<_, InterpreterError>(paths.collect::<Vec<_>>().join(" "))
        };
        assert_eq!(all(None).await.unwrap(), "/venv /system");
        assert_eq!(all(Some("python3.11")).await.unwrap(), "/other");
        assert_eq!(all(Some("off")).await.unwrap(), "");
        for (name, why) in [("old", "is python3.9"), ("python3.12", "not a working"), ("./none", "not found")] {
            assert!(all(Some(name)).await.unwrap_err().to_string().contains(why), "{name}");
        }
    }
}
