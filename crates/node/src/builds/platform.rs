//! What a build needs from a host, and whether this host has it.

use super::{BuildError, elf};
use odeon_cluster::capability::{Map, Value};
use odeon_protocol::{
    bundle::{BundleHeader, HEADER_BYTES_MAX, PythonVersion},
    erase::CollectTree,
};
use std::{collections::BTreeMap, env::consts::ARCH, fs::File, os::unix::fs::FileExt, path::PathBuf};

/// The signature and the size of the record that ends a zip archive without a comment.
const ZIP_END: ([u8; 4], u64) = (*b"PK\x05\x06", 22);

/// The executables of a host's Python interpreters, with which its agent runs deployed Python programs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Interpreters(BTreeMap<PythonVersion, PathBuf>);

impl Interpreters {
    /// Adds an interpreter, unless there is one of that version already.
    pub fn add(&mut self, version: PythonVersion, path: PathBuf) {
        self.0.entry(version).or_insert(path);
    }

    /// Returns the interpreter of a version.
    #[must_use]
    pub fn get(&self, version: PythonVersion) -> Option<&PathBuf> {
        self.0.get(&version)
    }

    /// Returns a capability such as `python3.12=true` for each one. A number would not work, because 3.10 is less than 3.9.
    pub(crate) fn capabilities(&self) -> Map {
        self.0.keys().map(|version| (version.to_string(), Value::Bool(true))).collect_tree()
    }
}

/// What a build needs from a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Platform {
    /// The CPU architecture, if it is known.
    machine: Option<String>,
    /// The interpreter, if the build is a bundle.
    pub(crate) python: Option<PythonVersion>,
}

impl Platform {
    /// Examines a file of `bytes` bytes. An error explains why it cannot run on any host.
    pub(super) fn of(file: &File, bytes: u64) -> Result<Self, BuildError> {
        let mut head = [0; HEADER_BYTES_MAX];
        let mut end = [0; 4];
        file.read_at(&mut head, 0)?;
        let Some(BundleHeader { python, machine }) = BundleHeader::parse(&head).map_err(BuildError::BundleHeader)?
        else {
            return Ok(Self { machine: elf::machine(file, bytes)?.map(str::to_owned), python: None });
        };
        file.read_at(&mut end, bytes.saturating_sub(ZIP_END.1))?;
        if end != ZIP_END.0 {
            return Err(BuildError::TruncatedBundle);
        }
        Ok(Self { machine: Some(machine), python: Some(python) })
    }

    /// Checks that this host can run the build. Returns the interpreter, if the build needs one.
    pub(super) fn check(&self, interpreters: &Interpreters) -> Result<Option<PathBuf>, BuildError> {
        if let Some(machine) = self.machine.as_ref().filter(|machine| *machine != ARCH) {
            return Err(BuildError::OtherMachine(machine.clone()));
        }
        let Some(python) = self.python else { return Ok(None) };
        interpreters.get(python).cloned().map(Some).ok_or(BuildError::NoInterpreter(python))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(line: &str, end_bytes: usize) -> Result<Option<PathBuf>, BuildError> {
        let bytes = [format!("#odeon-bundle 1 {line}\nPK\x05\x06").into_bytes(), vec![0; end_bytes]].concat();
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(&bytes, 0).unwrap();
        let interpreters = Interpreters([(PythonVersion(12), "python".into())].into());
        Platform::of(&file, bytes.len() as u64)?.check(&interpreters)
    }

    #[test]
    fn a_bundle_must_be_complete_and_match_the_host() {
        assert_eq!(check(&format!("python3.12 {ARCH}"), 18).unwrap(), Some("python".into()));
        assert!(check(&format!("python3.12 {ARCH}"), 17).unwrap_err().to_string().contains("truncated"));
        assert!(check(&format!("python3.13 {ARCH}"), 18).unwrap_err().to_string().contains("not found python3.13"));
        assert!(check("python3.12 vax", 18).unwrap_err().to_string().contains("built for vax"));
    }
}
