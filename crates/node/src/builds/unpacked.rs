//! Removes unused folders from `unpacked/` in the data directory.
//!
//! A bundle unpacks itself there when it starts. `python/odeon/bundle/launcher.py` describes the locks that protect its folder.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

/// Removes the folders in `parent` that are neither `needed` nor used by a process.
pub(super) fn sweep(parent: &Path, needed: &[PathBuf]) -> io::Result<()> {
    let starts = File::open(parent)?;
    starts.try_lock()?;
    let mut unused: Vec<_> = fs::read_dir(parent)?.flatten().map(|entry| entry.path()).collect();
    unused.retain(|path| !needed.contains(path) && File::open(path).is_ok_and(|folder| folder.try_lock().is_ok()));
    // Renaming is quick and atomic, so no process waits for the removal or finds half a folder. Failures are retried next time.
    unused.iter().for_each(|path| drop(fs::rename(path, path.with_extension("removed"))));
    starts.unlock()?;
    unused.iter().for_each(|path| drop(fs::remove_dir_all(path.with_extension("removed"))));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_stays_while_it_is_needed_or_locked_or_a_bundle_starts() {
        let parent = tempfile::tempdir().unwrap();
        let folders = ["needed", "running", "unused", "half.removed"].map(|name| parent.path().join(name));
        folders.iter().for_each(|folder| fs::create_dir_all(folder.join("app")).unwrap());
        let locks = [parent.path(), &folders[1]].map(|path| File::open(path).unwrap());
        locks.iter().for_each(|lock| lock.lock_shared().unwrap());
        let left = || {
            drop(sweep(parent.path(), &folders[..1]));
            fs::read_dir(parent.path()).unwrap().count()
        };
        assert_eq!(left(), 4);
        locks[0].unlock().unwrap();
        assert!(left() == 2 && folders[1].exists());
        locks[1].unlock().unwrap();
        assert!(left() == 1 && folders[0].exists());
    }
}
