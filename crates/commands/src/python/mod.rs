//! Runs Python scripts as workers, and packs them for `odeon deploy`.

mod bundle;
mod error;
mod interpreters;

pub(crate) use bundle::{Deployable, is_project};
pub(crate) use error::ProgramError;
pub(crate) use interpreters::Search;

use error::ProgramFault;
use odeon_node::WorkerCommand;
use std::{
    fs::File,
    os::unix::fs::{FileExt, PermissionsExt},
    path::Path,
};

pub(crate) fn is_script(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "py") && path.is_file()
}

pub(crate) fn is_executable(path: &Path) -> bool {
    path.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
}

/// Puts an interpreter in front of a worker that is a Python script, unless the script is executable and names its own.
pub(crate) fn worker_command(command: WorkerCommand, search: &Search) -> Result<WorkerCommand, ProgramError> {
    if !is_script(&command.path) {
        return Ok(command);
    }
    let wrong = |fault| ProgramError { path: command.path.clone(), fault };
    let path = std::path::absolute(&command.path).map_err(|error| wrong(ProgramFault::Unreadable(error)))?;
    let mut head = [0; 2];
    File::open(&path)
        .and_then(|file| file.read_at(&mut head, 0))
        .map_err(|error| wrong(ProgramFault::Unreadable(error)))?;
    if head == *b"#!" && is_executable(&path) {
        return Ok(WorkerCommand { path, ..command });
    }
    let script = path.to_str().ok_or_else(|| wrong(ProgramFault::NotUtf8))?.to_owned();
    let interpreter = search.preferred().map_err(|error| wrong(error.into()))?;
    Ok(WorkerCommand { path: interpreter, args: [vec![script], command.args].concat() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_script_gets_an_interpreter_unless_it_can_run_by_itself() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("app.py");
        let search = Search::new(vec!["/bin/sh".to_owned()]);
        let command = WorkerCommand { path: path.clone(), args: vec!["--fast".to_owned()] };
        let args = vec![path.display().to_string(), "--fast".to_owned()];
        let interpreted = WorkerCommand { path: "/bin/sh".into(), args };
        for (text, mode, expected) in [("#!", 0o600, &interpreted), ("", 0o700, &interpreted), ("#!", 0o700, &command)]
        {
            fs::write(&path, text).and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(mode))).unwrap();
            assert_eq!(worker_command(command.clone(), &search).unwrap(), *expected);
        }
    }
}
