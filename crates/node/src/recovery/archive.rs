//! The format of a backup file. It is written and read as a stream, so its size does not depend on memory.
//!
//! ```text
//! "odeon-backup 2\n"
//! section*             length (8 bytes, little endian) | a Section in postcard | checksum (32 bytes)
//! ```
//!
//! Each checksum is the BLAKE3 of everything before it, so a section that is damaged, missing or out of order is detected before it is
//! used. The first section is the directory and the last one is `End`.
//!
//! A backup contains the authority's private key and the tokens' secrets, so only its owner may read it.

use super::{Backup, BackupError};
use crate::migrate;
use odeon_cluster::{
    states::{StateBytes, StateSave},
    table::PageName,
};
use odeon_convention::identity::{aside, put};
use odeon_protocol::{deployment::BuildId, limits::BACKUP_BYTES_MAX};
use serde::{Deserialize, Serialize};
use std::{
    fs::{self, File, OpenOptions},
    io::{self, BufReader, BufWriter, Read, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

const HEAD: &[u8; 15] = b"odeon-backup 2\n";
const HEAD_PREFIX: &[u8] = b"odeon-backup ";

/// One part of a backup. Variants are only added at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Section {
    Directory(Box<Backup>),
    /// The backup has states, even if no page follows.
    BeginStates {
        is_consistent: bool,
    },
    States(Vec<StateSave>),
    /// The next bytes of an executable.
    Build(BuildId, StateBytes),
    End,
}

/// Turns the sections of one backup into its bytes.
#[derive(Default)]
pub(super) struct ArchiveEncoder(blake3::Hasher);

impl ArchiveEncoder {
    pub(super) fn bytes(&self) -> u64 {
        self.0.count()
    }

    /// Writes the next section. Errors name `path`.
    pub(super) fn write(&mut self, section: &Section, to: &mut dyn Write, path: &Path) -> Result<(), BackupError> {
        let io = |source| BackupError::Io { path: path.to_owned(), source };
        let body = postcard::to_stdvec(section).map_err(|error| io(io::Error::other(error)))?;
        if body.len() as u64 > BACKUP_BYTES_MAX {
            return Err(BackupError::TooBig { path: path.to_owned(), bytes: body.len() as u64 });
        }
        let head: &[u8] = if self.bytes() == 0 { HEAD } else { &[] };
        let length = (body.len() as u64).to_le_bytes();
        let checksum = self.0.update(head).update(&length).update(&body).finalize();
        self.0.update(checksum.as_bytes());
        [head, &length, &body, checksum.as_bytes()].into_iter().try_for_each(|bytes| to.write_all(bytes)).map_err(io)
    }
}

/// Writes a backup beside its final name. The partial file is removed if this is dropped before [`Self::finish`].
pub(super) struct ArchiveWriter {
    path: PathBuf,
    partial: PathBuf,
    file: BufWriter<File>,
    encoder: ArchiveEncoder,
}

impl ArchiveWriter {
    /// Refuses to replace a file, unless `force` is set.
    pub(super) fn create(path: &Path, force: bool) -> Result<Self, BackupError> {
        if !force && path.symlink_metadata().is_ok() {
            return Err(BackupError::Exists(path.to_owned()));
        }
        let open = || -> io::Result<Self> {
            let partial = aside(path)?;
            let file = BufWriter::new(OpenOptions::new().create_new(true).write(true).mode(0o600).open(&partial)?);
            Ok(Self { path: path.to_owned(), partial, file, encoder: ArchiveEncoder::default() })
        };
        open().map_err(|source| BackupError::Io { path: path.to_owned(), source })
    }

    pub(super) fn bytes(&self) -> u64 {
        self.encoder.bytes()
    }

    pub(super) fn write(&mut self, section: &Section) -> Result<(), BackupError> {
        self.encoder.write(section, &mut self.file, &self.path)
    }

    /// Syncs the file and gives it its name. Returns its size.
    pub(super) fn finish(mut self) -> Result<u64, BackupError> {
        self.write(&Section::End)?;
        let synced = self.file.flush().and_then(|()| self.file.get_ref().sync_all());
        let renamed = synced.and_then(|()| put(&self.partial, &self.path));
        renamed.map(|()| self.bytes()).map_err(|source| BackupError::Io { path: self.path.clone(), source })
    }
}

impl Drop for ArchiveWriter {
    fn drop(&mut self) {
        // After a successful rename there is no such file.
        _ = fs::remove_file(&self.partial);
    }
}

/// Reads the sections that follow the directory.
pub(super) struct ArchiveReader<R = BufReader<File>> {
    path: PathBuf,
    input: R,
    hasher: blake3::Hasher,
    is_over: bool,
}

impl ArchiveReader {
    pub(super) fn open(path: &Path) -> Result<(Backup, Self), BackupError> {
        let file = File::open(path).map_err(|source| BackupError::Io { path: path.to_owned(), source })?;
        Self::new(path, BufReader::new(file))
    }
}

impl<R: Read> ArchiveReader<R> {
    pub(super) fn new(path: &Path, input: R) -> Result<(Backup, Self), BackupError> {
        let mut reader = Self { path: path.to_owned(), input, hasher: blake3::Hasher::new(), is_over: false };
        let not_one = |why: &str| BackupError::NotOne { path: path.to_owned(), why: why.to_owned() };
        let head = reader.read_up_to(HEAD.len() as u64)?;
        if head == migrate::backup::HEAD {
            return Ok((reader.read_migrated()?, reader));
        }
        if head != HEAD {
            return Err(not_one(if head.is_empty() {
                "it is empty"
            } else if head.starts_with(HEAD_PREFIX) {
                "it uses another version of the backup format"
            } else {
                "it is not an Odeon backup"
            }));
        }
        match reader.next_section()? {
            Some(Section::Directory(backup)) => Ok((*backup, reader)),
            _ => Err(reader.damaged("it does not begin with the name directory".to_owned())),
        }
    }

    /// Returns the bytes that have been read.
    pub(super) fn position(&self) -> u64 {
        self.hasher.count()
    }

    /// Returns `None` after the last section.
    pub(super) fn next_section(&mut self) -> Result<Option<Section>, BackupError> {
        if self.is_over {
            return Ok(None);
        }
        let length = self.read_length()?;
        let body = self.read_exactly(length)?;
        let expected = self.hasher.finalize();
        if self.read_exactly(32)? != expected.as_bytes() {
            return Err(self.damaged("its checksum does not match".to_owned()));
        }
        match self.decode(&body)? {
            Section::End => self.expect_end().map(|()| None),
            section => Ok(Some(section)),
        }
    }

    /// Reads the rest of a file that has a name directory instead of sections.
    fn read_migrated(&mut self) -> Result<Backup, BackupError> {
        self.is_over = true;
        let rest = self.read_up_to(migrate::backup::READ_BYTES_MAX)?;
        let directory = migrate::backup::directory(&rest).map_err(|damage| self.damaged(damage.to_string()))?;
        self.decode(directory)
    }

    fn decode<T: serde::de::DeserializeOwned>(&self, body: &[u8]) -> Result<T, BackupError> {
        postcard::from_bytes(body).map_err(|error| {
            self.damaged(format!("it cannot be decoded ({error}), possibly because a later Odeon release wrote it"))
        })
    }

    fn expect_end(&mut self) -> Result<(), BackupError> {
        self.is_over = true;
        if self.read_up_to(1)?.is_empty() {
            Ok(())
        } else {
            Err(self.damaged("it has extra bytes after the end of the backup".to_owned()))
        }
    }

    fn read_length(&mut self) -> Result<u64, BackupError> {
        match self.read_exactly(8)?.try_into().map(u64::from_le_bytes) {
            Ok(length) if length <= BACKUP_BYTES_MAX => Ok(length),
            _ => Err(self.damaged("a section has an invalid length".to_owned())),
        }
    }

    fn read_exactly(&mut self, length: u64) -> Result<Vec<u8>, BackupError> {
        let bytes = self.read_up_to(length)?;
        if bytes.len() as u64 == length {
            return Ok(bytes);
        }
        Err(self.damaged(format!("it is truncated after {} bytes", self.position())))
    }

    /// Allocates only as much as the file has, whatever a damaged length says.
    fn read_up_to(&mut self, length: u64) -> Result<Vec<u8>, BackupError> {
        let mut bytes = Vec::new();
        let read = self.input.by_ref().take(length).read_to_end(&mut bytes);
        read.map_err(|source| BackupError::Io { path: self.path.clone(), source })?;
        self.hasher.update(&bytes);
        Ok(bytes)
    }

    fn damaged(&self, why: String) -> BackupError {
        BackupError::Damaged { path: self.path.clone(), why }
    }
}

#[cfg(any(test, feature = "simulation"))]
fn read_all(bytes: &[u8]) -> Result<(Backup, usize), BackupError> {
    let (backup, mut reader) = ArchiveReader::new(Path::new("backup"), bytes)?;
    let mut sections = 0;
    while reader.next_section()?.is_some() {
        sections += 1;
    }
    Ok((backup, sections))
}

/// See [`crate::fuzz`].
#[cfg(feature = "simulation")]
pub(crate) fn fuzz(bytes: &[u8]) {
    _ = read_all(bytes);
    _ = read_all(&[HEAD, bytes].concat());
    _ = read_all(&migrate::backup::file_with(bytes));
    _ = postcard::from_bytes::<Section>(bytes);
}

/// Counts the states in a section, without the pages of their tables.
pub(super) fn count_states(records: &[StateSave]) -> u64 {
    records.iter().filter(|record| !PageName::is_page(&record.name)).count() as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recovery::restore::tests::backup;
    use std::os::unix::fs::PermissionsExt;

    fn write(path: &Path, force: bool) -> Result<u64, BackupError> {
        let mut writer = ArchiveWriter::create(path, force)?;
        writer.write(&Section::Directory(Box::new(backup())))?;
        writer.write(&Section::BeginStates { is_consistent: true })?;
        writer.finish()
    }

    fn names_in(folder: &Path) -> Vec<std::ffi::OsString> {
        fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name()).collect()
    }

    #[test]
    fn a_backup_is_private_and_is_read_back() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("backup");
        let bytes = write(&path, false).unwrap();
        let file = fs::metadata(&path).unwrap();
        assert_eq!((file.permissions().mode() & 0o777, file.len()), (0o600, bytes));
        let (read, sections) = read_all(&fs::read(&path).unwrap()).unwrap();
        assert_eq!((read.convention, read.hosts(), sections), (backup().convention, 1, 1));
        assert!(read.directory.ca_key().is_some());
    }

    #[test]
    fn a_file_is_replaced_only_by_force_and_only_by_a_finished_backup() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("backup");
        fs::write(&path, b"mine").unwrap();
        assert!(matches!(write(&path, false), Err(BackupError::Exists(_))));
        drop(ArchiveWriter::create(&path, true).unwrap());
        assert_eq!((fs::read(&path).unwrap(), names_in(folder.path())), (b"mine".to_vec(), vec!["backup".into()]));
        write(&path, true).unwrap();
        ArchiveReader::open(&path).unwrap();
        assert_eq!(names_in(folder.path()), ["backup"]);
    }

    #[test]
    fn every_truncation_and_bit_flip_is_detected_in_both_formats() {
        let folder = tempfile::tempdir().unwrap();
        write(&folder.path().join("backup"), false).unwrap();
        for bytes in [
            fs::read(folder.path().join("backup")).unwrap(),
            migrate::backup::file_with(&postcard::to_stdvec(&backup()).unwrap()),
        ] {
            read_all(&bytes).unwrap();
            assert!(read_all(&[&bytes[..], b"more"].concat()).is_err());
            for at in 0..bytes.len() {
                assert!(read_all(&bytes[..at]).is_err(), "cut to {at}");
                let mut flipped = bytes.clone();
                flipped[at] ^= 1;
                assert!(read_all(&flipped).is_err(), "flipped at {at}");
            }
        }
    }

    #[test]
    fn errors_describe_the_problem_with_the_file() {
        let error = |bytes: &[u8]| read_all(bytes).unwrap_err().to_string();
        assert!(error(b"hello").contains("it is not an Odeon backup"));
        assert!(error(b"odeon-backup 3\n").contains("another version"));
        assert!(error(HEAD).contains("truncated") && error(migrate::backup::HEAD).contains("truncated"));
        let missing = ArchiveReader::open(Path::new("/no/such/backup")).err().unwrap().to_string();
        assert!(missing.contains("No such file"), "{missing}");
    }
}
