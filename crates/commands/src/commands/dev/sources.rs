//! Detects changes to source files. It polls, because shared folders of containers and virtual machines send no notifications.

use std::{
    collections::{BTreeMap, VecDeque},
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

/// Other files do not count, because a log or a database in the project's folder would cause endless deployments.
const EXTENSIONS: [&str; 13] =
    ["css", "html", "j2", "jinja", "js", "proto", "py", "rs", "sql", "svg", "toml", "yaml", "yml"];
const NAMES: [&str; 3] = ["Cargo.lock", "requirements.txt", "uv.lock"];
/// A folder with one of these is a virtualenv, a conda environment, or a cache such as Cargo's `target`.
const FOLDER_MARKERS: [&str; 3] = ["pyvenv.cfg", "conda-meta", "CACHEDIR.TAG"];
/// The number of files and folders that one scan looks at. The deepest ones come last.
pub(super) const ENTRIES_MAX: usize = 20_000;

/// The source files at one moment.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Snapshot {
    /// The size of each file, and the seconds and nanoseconds of its last change.
    files: BTreeMap<PathBuf, (u64, i64, i64)>,
    pub(super) is_truncated: bool,
}

impl Snapshot {
    /// Scans files and folders. It skips those that cannot be read, because an editor may be replacing them.
    pub(super) fn of(roots: &[PathBuf]) -> Self {
        let mut snapshot = Self::default();
        let mut unread = VecDeque::from(roots.to_vec());
        let mut entries = 0;
        while let Some(path) = unread.pop_front() {
            let Ok(found) = fs::metadata(&path) else { continue };
            if found.is_dir() && !FOLDER_MARKERS.iter().any(|marker| path.join(marker).exists()) {
                let inner = path.read_dir().into_iter().flatten().flatten().take(ENTRIES_MAX - entries);
                unread.extend(inner.inspect(|_| entries += 1).filter(may_matter).map(|entry| entry.path()));
            } else if found.is_file() && (is_source(&path) || roots.contains(&path)) {
                snapshot.files.insert(path, (found.len(), found.mtime(), found.mtime_nsec()));
            }
        }
        Self { is_truncated: entries == ENTRIES_MAX, ..snapshot }
    }

    /// Adds the files of further roots. Those that are known keep their earlier state, so that no change is missed.
    pub(super) fn include(&mut self, roots: &[PathBuf]) {
        for (path, state) in Self::of(roots).files {
            self.files.entry(path).or_insert(state);
        }
    }

    /// Returns a file that was added, changed or removed.
    pub(super) fn difference<'a>(&'a self, other: &'a Self) -> Option<&'a PathBuf> {
        self.files.keys().chain(other.files.keys()).find(|path| self.files.get(*path) != other.files.get(*path))
    }
}

fn may_matter(entry: &fs::DirEntry) -> bool {
    let name = entry.file_name();
    let is_skipped = name.as_encoded_bytes().starts_with(b".") || name == "__pycache__" || name == "node_modules";
    !is_skipped && (is_source(name.as_ref()) || entry.file_type().is_ok_and(|kind| !kind.is_file()))
}

fn is_source(path: &Path) -> bool {
    path.extension().is_some_and(|own| EXTENSIONS.iter().any(|one| own == *one))
        || NAMES.iter().any(|name| path.ends_with(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_to_a_source_file_is_noticed() {
        let folder = tempfile::tempdir().unwrap();
        let roots = [folder.path().to_owned(), folder.path().join("target/worker")];
        let is_noticed = |name: &str, text: Option<&str>| {
            let before = Snapshot::of(&roots);
            let path = folder.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            text.map_or_else(|| fs::remove_file(&path), |text| fs::write(&path, text)).unwrap();
            Snapshot::of(&roots).difference(&before) == Some(&path)
        };
        for name in ["dev.log", "app.py~", ".#app.py", ".venv/a.py", "target/CACHEDIR.TAG", "target/out.rs"] {
            assert!(!is_noticed(name, Some("a")), "{name}");
        }
        for name in ["app.py", "src/deep/main.rs", "uv.lock", "target/worker"] {
            assert!([Some("a"), Some("ab"), None].into_iter().all(|text| is_noticed(name, text)), "{name}");
        }
    }

    #[test]
    fn a_scan_of_circular_links_ends() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["a", "b"] {
            std::os::unix::fs::symlink(".", folder.path().join(name)).unwrap();
        }
        assert!(Snapshot::of(&[folder.path().to_owned()]).is_truncated);
    }
}
