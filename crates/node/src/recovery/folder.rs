//! The scheduled backups of one host, in a folder that it may share with others.
//!
//! A file is named `TIME-CLUSTER-HOST.backup`. The cluster is part of the name, so that a cluster which was formed by mistake never
//! removes the backups of the lost one.

use super::BackupError;
use odeon_protocol::ConventionId;
use std::{
    fs::{self, DirBuilder},
    io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    time::SystemTime,
};
use time::{Date, OffsetDateTime};

/// See the module documentation.
#[derive(Clone)]
pub(crate) struct BackupFolder {
    path: PathBuf,
    suffix: String,
}

impl BackupFolder {
    pub(crate) fn new(path: &Path, cluster: ConventionId, host: &str) -> Self {
        Self { path: path.to_owned(), suffix: format!("-{cluster}-{host}.backup") }
    }

    pub(crate) fn file_at(&self, time: SystemTime) -> PathBuf {
        self.path.join(stamp(time.into()) + &self.suffix)
    }

    /// Returns the time of the newest backup that is not in the future, which a wrong clock may have caused.
    pub(crate) fn newest(&self, now: SystemTime) -> Option<SystemTime> {
        self.list("").ok()?.into_iter().map(|(time, _)| time).rfind(|time| *time <= now)
    }

    /// Creates the folder, and removes the partial files that a crash has left.
    pub(crate) fn prepare(&self) -> Result<(), BackupError> {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&self.path);
        let removed = created.and_then(|()| self.list(".new")?.iter().try_for_each(|(_, file)| fs::remove_file(file)));
        removed.map_err(|source| BackupError::Folder { path: self.path.clone(), source })
    }

    /// Keeps the newest `keep` backups up to the one that was taken at `now`.
    pub(crate) fn prune(&self, keep: usize, now: SystemTime) -> Result<(), BackupError> {
        let removed = self.list("").and_then(|files| {
            files
                .iter()
                .rev()
                .filter(|(time, _)| *time <= now)
                .skip(keep)
                .try_for_each(|(_, file)| fs::remove_file(file))
        });
        removed.map_err(|source| BackupError::Folder { path: self.path.clone(), source })
    }

    /// Lists this host's files that have this further ending, the oldest first.
    fn list(&self, ending: &str) -> io::Result<Vec<(SystemTime, PathBuf)>> {
        let time_of =
            |file: &Path| parse_stamp(file.file_name()?.to_str()?.strip_suffix(ending)?.strip_suffix(&self.suffix)?);
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let file = entry?.path();
            files.extend(time_of(&file).map(|time| (time, file)));
        }
        files.sort_unstable();
        Ok(files)
    }
}

fn stamp(time: OffsetDateTime) -> String {
    format!("{}T{:02}{:02}{:02}Z", time.date(), time.hour(), time.minute(), time.second())
}

fn parse_stamp(text: &str) -> Option<SystemTime> {
    let two_digits = |at: usize| text.get(at..at + 2)?.parse::<u8>().ok();
    let date = Date::from_calendar_date(text.get(..4)?.parse().ok()?, two_digits(5)?.try_into().ok()?, two_digits(8)?);
    let time = date.ok()?.with_hms(two_digits(11)?, two_digits(13)?, two_digits(15)?).ok()?.assume_utc();
    (stamp(time) == text).then(|| time.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn only_the_oldest_backups_and_the_partial_files_of_this_host_are_removed() {
        let root = tempfile::tempdir().unwrap();
        let at = |day: u64| SystemTime::UNIX_EPOCH + Duration::from_secs(day * 86_400 + 3723);
        let of = |cluster, host| BackupFolder::new(root.path(), ConventionId(cluster), host);
        let folder = of(1, "h1");
        let partial = |file: PathBuf| file.with_extension("backup.new");
        let removed = [folder.file_at(at(1)), folder.file_at(at(2)), partial(folder.file_at(at(3)))];
        let kept = [
            folder.file_at(at(40)),
            folder.file_at(at(400)),
            folder.file_at(at(9000)),
            of(2, "h1").file_at(at(1)),
            of(1, "eu-h1").file_at(at(1)),
            partial(of(1, "h2").file_at(at(1))),
            root.path().join(format!("1970-01-02T010203Z-keep{}", folder.suffix)),
        ];
        removed.iter().chain(&kept).for_each(|file| fs::write(file, "").unwrap());
        assert_eq!(folder.newest(at(401)), Some(at(400)));
        folder.prepare().and_then(|()| folder.prune(2, at(400))).unwrap();
        assert_eq!((removed.map(|file| file.exists()), kept.map(|file| file.exists())), ([false; 3], [true; 7]));
    }
}
