//! The programs of `odeon dev --reload`: their names, their kinds and the places of their sources.

use crate::python::{is_executable, is_project, is_script};
use odeon_node::WorkerCommand;
use std::{
    fs, io,
    path::{Path, PathBuf},
};

const NAME_CHARS_MAX: usize = 64;

/// The reason why a path cannot be run with `--reload`.
#[derive(Debug, thiserror::Error)]
pub(super) enum PathError {
    #[error("{0}: {1}")]
    Unreadable(String, io::Error),
    #[error("{} is not a crate, a Python project, a Python script or an executable. `odeon new` creates a project", .0.display())]
    NoProgram(PathBuf),
    #[error("two programs would be deployed as `{0}`. Rename one of them")]
    SameName(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Crate,
    Python,
    Executable,
}

#[derive(Debug)]
pub(super) struct Program {
    /// The name of its deployment.
    pub(super) name: String,
    pub(super) kind: Kind,
    pub(super) path: PathBuf,
    pub(super) args: Vec<String>,
}

impl Program {
    /// Reads arguments of the form `PATH ARGS`. Without any, the program is the current folder.
    pub(super) fn all(arguments: &[String]) -> Result<Vec<Self>, PathError> {
        let mut programs: Vec<Self> = Vec::new();
        for argument in arguments.iter().map(String::as_str).chain(arguments.is_empty().then_some(".")) {
            let program = Self::parse(argument)?;
            if programs.iter().any(|other| other.name == program.name) {
                return Err(PathError::SameName(program.name));
            }
            programs.push(program);
        }
        Ok(programs)
    }

    fn parse(argument: &str) -> Result<Self, PathError> {
        let split = WorkerCommand::parse(argument).ok().filter(|_| !Path::new(argument).exists());
        let (path, args) = split.map_or_else(|| (argument.into(), Vec::new()), |command| (command.path, command.args));
        let path = path.canonicalize().map_err(|error| PathError::Unreadable(argument.to_owned(), error))?;
        let kind = if path.join("Cargo.toml").exists() {
            Kind::Crate
        } else if is_script(&path) || is_project(&path) {
            Kind::Python
        } else if is_executable(&path) {
            Kind::Executable
        } else {
            return Err(PathError::NoProgram(path));
        };
        Ok(Self { name: name_of(&path), kind, path, args })
    }

    /// Returns the file or folder that has its own code. A script can import the files beside it.
    pub(super) fn root(&self) -> &Path {
        self.path.parent().filter(|_| is_script(&self.path)).unwrap_or(&self.path)
    }

    /// Returns the paths under `[tool.uv.sources]`.
    pub(super) fn python_dependencies(&self) -> Option<Vec<PathBuf>> {
        let project: toml::Table = fs::read_to_string(self.root().join("pyproject.toml")).ok()?.parse().ok()?;
        let sources = project.get("tool")?.get("uv")?.get("sources")?.as_table()?;
        let others = sources.iter().filter(|(name, _)| *name != "odeon-actors");
        Some(
            others
                .filter_map(|(_, source)| self.root().join(source.get("path")?.as_str()?).canonicalize().ok())
                .collect(),
        )
    }
}

fn name_of(path: &Path) -> String {
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    let name = stem.replace(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_', "-");
    let name = Some(name.trim_matches(['-', '_'])).filter(|name| !name.is_empty());
    name.unwrap_or("app").chars().take(NAME_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_determines_the_name_and_the_kind() {
        let root = tempfile::tempdir().unwrap();
        let at = |name: &str| format!("{}/{name}", root.path().display());
        fs::create_dir(at("my shop")).unwrap();
        assert!(matches!(Program::all(&[at("my shop")]), Err(PathError::NoProgram(_))));
        for file in ["my shop/Cargo.toml", "poll.py"] {
            fs::write(at(file), "").unwrap();
        }
        let all = Program::all(&[at("my shop"), at("poll.py --fast")]).unwrap();
        let found: Vec<_> = all.iter().map(|one| (&*one.name, one.kind, one.args.len())).collect();
        assert_eq!(found, [("my-shop", Kind::Crate, 0), ("poll", Kind::Python, 1)]);
        assert!(matches!(Program::all(&[at("poll.py"), at("poll.py")]), Err(PathError::SameName(_))));
    }
}
