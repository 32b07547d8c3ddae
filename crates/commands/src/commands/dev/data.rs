//! The data of `odeon dev`. Each working directory has its own folder, and [`dev_directory`] links to the one that is in use.

use crate::local_hosts::{dev_directory, dev_socket};
use odeon_protocol::hash::{fnv1a, fnv1a_from};
use odeon_transport::os::create_private_folder;
use std::{
    fs, io,
    os::unix::{ffi::OsStrExt, fs::symlink},
    path::{Path, PathBuf},
};

/// The link in each folder that leads to its working directory.
const PROJECT: &str = "project";

/// Returns the folder for the temporary files of the programs that `odeon dev` runs. The next run clears it.
pub(super) fn temporary_directory() -> PathBuf {
    dev_directory().join("tmp")
}

/// Returns the folder of the working directory, after making it the one in use. With `is_fresh`, the folder is empty.
pub(super) fn prepare(is_fresh: bool) -> io::Result<PathBuf> {
    let project = std::env::current_dir()?;
    let folder = folder_of(&project, &dev_directory());
    if is_fresh {
        remove(&folder)?;
    }
    create_private_folder(&folder)?;
    replace_with_link(&folder.join(PROJECT), &project)?;
    replace_with_link(&dev_directory(), &folder)?;
    remove(&dev_socket())?;
    remove(&temporary_directory())?;
    create_private_folder(&temporary_directory())?;
    Ok(folder)
}

/// The name is short, because the folder has Unix sockets, whose paths are limited.
fn folder_of(project: &Path, link: &Path) -> PathBuf {
    let hash = fnv1a_from(fnv1a(""), project.as_os_str().as_bytes());
    link.with_file_name(format!("dev-{:012x}", hash % (1 << 48)))
}

fn replace_with_link(link: &Path, target: &Path) -> io::Result<()> {
    remove(link)?;
    symlink(std::path::absolute(target)?, link)
}

/// Removes whatever is at `path`. It does not follow a link.
fn remove(path: &Path) -> io::Result<()> {
    match path.symlink_metadata() {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}
