//! Folders that other users of the machine cannot enter.

use rustix::process::geteuid;
use std::{
    fs::{self, DirBuilder, Permissions},
    io,
    os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt},
    path::Path,
};

const GROUP_AND_OTHERS: u32 = 0o077;
/// Marks a folder that exists to be shared, such as `/tmp`.
const STICKY: u32 = 0o1000;

/// Creates a folder and its parents for this user alone. If this user already has that folder, others lose their access to it.
///
/// # Errors
/// Fails if the folder cannot be created.
pub fn create_private_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    let found = fs::metadata(path)?;
    let is_own = found.uid() == geteuid().as_raw() && found.mode() & STICKY == 0;
    if is_own && found.mode() & GROUP_AND_OTHERS != 0 {
        // On some file systems, only the options of the mount decide about access.
        let _ = fs::set_permissions(path, Permissions::from_mode(found.mode() & !GROUP_AND_OTHERS));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_existing_folder_becomes_private_unless_it_is_sticky() {
        let folder = tempfile::tempdir().unwrap();
        for (before, after) in [(0o755, 0o700), (0o770, 0o700), (0o1777, 0o1777)] {
            fs::set_permissions(&folder, Permissions::from_mode(before)).unwrap();
            create_private_folder(folder.path()).unwrap();
            assert_eq!(fs::metadata(&folder).unwrap().mode() & 0o7777, after);
        }
    }
}
