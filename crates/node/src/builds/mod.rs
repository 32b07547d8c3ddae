//! Stores the executables and bundles of deployments as `builds/HASH` in the data directory. A build is uploaded by an operator or fetched from any
//! host that has it.
//!
//! - **B-1.** A file gets its final name only after it is completely on disk. It is run only after its hash has been verified since the
//!   agent started.

mod elf;
mod error;
mod fetches;
mod platform;
mod sources;
mod unpacked;

pub(crate) use elf::interpreter;
pub(crate) use error::BuildError;
pub(crate) use fetches::Fetches;
pub use platform::Interpreters;

use odeon_cluster::Liveness;
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    NodeId,
    deployment::BuildId,
    limits::{BUILD_BYTES_MAX, BUILD_CHUNK_BYTES},
    peer::{PeerReply, PeerRequest},
    state::{StateBytes, hex},
};
use odeon_sys::clock::random;
use platform::Platform;
use sources::BuildSources;
use std::{
    fs::{self, File},
    io::{self, Read, Seek, SeekFrom, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

/// The timeout for one chunk from another host.
const CHUNK_WAIT: Duration = Duration::from_secs(5);
/// How long an unused file is kept, because it may be an upload or about to be deployed.
const KEPT_FOR: Duration = Duration::from_secs(120);
/// The folder of the data directory that holds the unpacked bundles.
const UNPACKED: &str = "unpacked";

/// See the module documentation.
#[derive(Clone)]
pub(crate) struct BuildStore {
    folder: PathBuf,
    /// A simulation has one thread, and no disk to wait for.
    is_simulated: bool,
}

impl BuildStore {
    pub(crate) fn new(data: &Path, is_simulated: bool) -> Self {
        Self { folder: data.join("builds"), is_simulated }
    }

    pub(crate) fn path(&self, build: BuildId) -> PathBuf {
        self.folder.join(hex(&build.hash))
    }

    /// Returns the folder into which a bundle unpacks itself.
    pub(crate) fn unpacked(&self, build: BuildId) -> PathBuf {
        self.folder.with_file_name(UNPACKED).join(hex(&build.hash))
    }

    fn part(&self, upload: u32) -> PathBuf {
        self.folder.join(format!("{upload}.part"))
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T, BuildError> + Send + 'static,
    ) -> Result<T, BuildError> {
        let store = self.clone();
        let done = match self.is_simulated {
            true => work(&store),
            false => tokio::task::spawn_blocking(move || work(&store))
                .await
                .unwrap_or_else(|error| Err(io::Error::from(error).into())),
        };
        done.map_err(|error| match error {
            BuildError::Io(error) => BuildError::Disk { folder: self.folder.clone(), error },
            error => error,
        })
    }

    /// Appends to an upload, or begins one. Returns the upload's number.
    pub(crate) async fn append(&self, upload: Option<u32>, bytes: StateBytes) -> Result<u32, BuildError> {
        let number = upload.unwrap_or_else(|| random() as u32);
        self.on_disk(move |store| {
            odeon_transport::os::create_private_folder(&store.folder)?;
            let mut file =
                File::options().append(true).create_new(upload.is_none()).mode(0o700).open(store.part(number))?;
            let written = match file.metadata()?.len() + bytes.0.len() as u64 > BUILD_BYTES_MAX {
                true => Err(BuildError::TooLarge),
                false => file.write_all(&bytes.0).map_err(BuildError::Io),
            };
            // Remove a failed upload, because the name directory's log needs the disk space.
            written.map(|()| number).inspect_err(|_| drop(fs::remove_file(store.part(number))))
        })
        .await
    }

    /// Stores a complete upload under its hash, if it is an executable or a bundle.
    pub(crate) async fn keep(&self, upload: u32) -> Result<(BuildId, Platform), BuildError> {
        self.on_disk(move |store| {
            let part = store.part(upload);
            let (build, platform) = examine(&part).inspect_err(|_| drop(fs::remove_file(&part)))?;
            let sync = |path: &Path| if store.is_simulated { Ok(()) } else { File::open(path)?.sync_all() };
            sync(&part)?;
            fs::rename(part, store.path(build))?;
            sync(&store.folder)?;
            Ok((build, platform))
        })
        .await
    }

    /// Reads a chunk of a build for another host.
    pub(crate) async fn chunk(&self, build: BuildId, offset: u64) -> Option<StateBytes> {
        let read = self.on_disk(move |store| {
            let mut file = File::open(store.path(build))?;
            let mut chunk = Vec::with_capacity(BUILD_CHUNK_BYTES);
            file.seek(SeekFrom::Start(offset))?;
            file.take(BUILD_CHUNK_BYTES as u64).read_to_end(&mut chunk)?;
            Ok(chunk.into())
        });
        read.await.ok()
    }

    /// Ensures that the complete build is on this host, and counts the bytes in `fetched`. Returns what it needs from a host.
    pub(crate) async fn fetch(
        &self,
        convention: &ConventionHandle,
        build: BuildId,
        fetched: &AtomicU64,
    ) -> Result<Platform, BuildError> {
        let mut hosts = convention.hosts();
        hosts.retain(|host| host.node != convention.me() && host.liveness != Liveness::Down);
        // Shuffle, so that hosts do not all fetch from the same source.
        hosts.sort_by_cached_key(|_| random());
        let mut sources = BuildSources::new(hosts.iter().map(|host| host.node).collect());
        loop {
            if let Ok((found, platform)) = self.on_disk(move |store| examine(&store.path(build))).await
                && found == build
            {
                return Ok(platform);
            }
            let (host, pause) = sources.next().ok_or(BuildError::NotFound(build))?;
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
            self.fetch_from(convention, host, build, fetched).await?;
        }
    }

    /// Fetches a build from one host. Failures of that host are not errors, but failures of the local disk are.
    async fn fetch_from(
        &self,
        convention: &ConventionHandle,
        host: NodeId,
        build: BuildId,
        fetched: &AtomicU64,
    ) -> Result<(), BuildError> {
        let mut upload = None;
        let mut offset = 0;
        while offset < build.bytes
            && let Ok(PeerReply::Build(Some(chunk))) =
                convention.call(host, PeerRequest::Build(build, offset), CHUNK_WAIT).await
            && !chunk.0.is_empty()
        {
            offset += chunk.0.len() as u64;
            upload = Some(self.append(upload, chunk).await?);
            fetched.store(offset, Ordering::Relaxed);
        }
        match upload {
            Some(upload) if offset == build.bytes => self.keep(upload).await.map(drop),
            Some(upload) => self.on_disk(move |store| Ok(fs::remove_file(store.part(upload))?)).await,
            None => Ok(()),
        }
    }

    /// Removes the unpacked bundles that are neither in `needed` nor running.
    pub(crate) async fn sweep_unpacked(&self, needed: Vec<BuildId>) {
        let needed: Vec<_> = needed.into_iter().map(|build| self.unpacked(build)).collect();
        // The folder may not exist, or a bundle may be starting.
        drop(self.on_disk(move |store| Ok(unpacked::sweep(&store.folder.with_file_name(UNPACKED), &needed)?)).await);
    }

    /// Removes the old files that are not in `needed`.
    pub(crate) async fn sweep(&self, needed: Vec<BuildId>) {
        let swept = self.on_disk(move |store| {
            for file in fs::read_dir(&store.folder)?.flatten() {
                let is_old = file.metadata()?.modified()?.elapsed().is_ok_and(|age| age > KEPT_FOR);
                if is_old && needed.iter().all(|build| store.path(*build) != file.path()) {
                    fs::remove_file(file.path())?;
                }
            }
            Ok(())
        });
        // The folder may not exist. The next sweep retries any remaining files.
        drop(swept.await);
    }
}

fn examine(path: &Path) -> Result<(BuildId, Platform), BuildError> {
    let file = File::open(path)?;
    let bytes = file.metadata()?.len();
    let platform = Platform::of(&file, bytes)?;
    Ok((BuildId { hash: blake3::Hasher::new().update_reader(file)?.finalize().into(), bytes }, platform))
}
