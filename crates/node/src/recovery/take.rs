//! Takes a backup while the agent runs.

use super::{
    archive::{Section, count_states},
    output::{BackupTarget, Output},
};
use crate::builds::BuildStore;
use odeon_convention::ConventionHandle;
use odeon_protocol::{Reason, api::BackupReport, control::Refusal, deployment::BuildId};
use odeon_store::{Progress, StateCut, StateKeeper};
use std::sync::atomic::AtomicU64;

/// The options of a backup.
pub(crate) struct BackupRequest {
    pub(crate) target: BackupTarget,
    pub(crate) without_states: bool,
    /// Whether to accept a backup that may lack committed states or names.
    pub(crate) without_quorum: bool,
}

/// Writes the directory, the states and the builds of the deployments to one file or stream.
pub(crate) async fn take_backup(
    convention: &ConventionHandle,
    states: &StateKeeper,
    builds: &BuildStore,
    request: BackupRequest,
    progress: &Progress,
) -> Result<BackupReport, Refusal> {
    let BackupRequest { target, without_states, without_quorum } = request;
    let directory =
        || async { convention.backup().await.map_err(|why| Refusal::new(Reason::NoQuorum, why.to_string())) };
    // This fails on a host that has no log, before any replica is paused.
    directory().await?;
    if !without_states && states.awaits_import() {
        let text = "the state store is waiting for an import, so the backup would have no states. To accept that, run \
                    `odeon backup --without-states`";
        return Err(Refusal::new(Reason::NoQuorum, text));
    }
    let file = target.path().to_owned();
    let mut output = Output::open(target).await?;
    let cut = match without_states || states.is_unused() {
        true => None,
        false => {
            Some(states.cut().await.map_err(|why| Refusal::new(Reason::NoQuorum, format!("backup failed: {why}")))?)
        }
    };
    // The directory is taken after the states, so that it has their names.
    let (backup, fresh) = directory().await?;
    let names = backup.names();
    let hosts = backup.hosts();
    let mut needed = backup.directory.needed_builds();
    let is_consistent = cut.as_ref().map(StateCut::is_consistent);
    if !without_quorum && (!fresh || is_consistent == Some(false)) {
        let text = "no quorum of the voters or of the state replicas is reachable, so the backup could lack acknowledged \
                    changes. To accept that, run `odeon backup --without-quorum`";
        return Err(Refusal::new(Reason::NoQuorum, text));
    }
    output.write(Section::Directory(Box::new(backup))).await?;
    let count = match cut {
        Some(cut) => Some(write_states(&mut output, cut, progress).await?),
        None => None,
    };
    needed.sort_unstable_by_key(|build| build.hash);
    needed.dedup();
    let mut missing = Vec::new();
    for build in &needed {
        progress.set(format!("writing build {build}"));
        match builds.fetch(convention, *build, &AtomicU64::new(0)).await {
            Ok(_) => write_build(&mut output, builds, *build).await?,
            Err(_) => missing.push(build.to_string()),
        }
    }
    Ok(BackupReport {
        bytes: output.finish().await?,
        file,
        names,
        hosts,
        fresh,
        states: count,
        consistent: is_consistent,
        builds: needed.len() - missing.len(),
        missing_builds: missing,
    })
}

async fn write_states(output: &mut Output, mut cut: StateCut, progress: &Progress) -> Result<u64, Refusal> {
    output.write(Section::BeginStates { is_consistent: cut.is_consistent() }).await?;
    let total = cut.states().map(|total| format!(" of {total}")).unwrap_or_default();
    let mut count = 0;
    loop {
        let page =
            cut.next_page().await.map_err(|why| Refusal::new(Reason::Unreachable, format!("backup failed: {why}")))?;
        if page.is_empty() {
            return Ok(count);
        }
        count += count_states(&page);
        let bytes = output.write(Section::States(page)).await?;
        progress.set(format!("{count}{total} states written, {} MB", bytes / 1_000_000));
    }
}

async fn write_build(output: &mut Output, builds: &BuildStore, build: BuildId) -> Result<(), Refusal> {
    let mut offset = 0;
    while offset < build.bytes {
        let chunk = builds.chunk(build, offset).await.filter(|chunk| !chunk.0.is_empty());
        let chunk =
            chunk.ok_or_else(|| Refusal::new(Reason::Failed, format!("backup failed: cannot read build {build}")))?;
        offset += chunk.0.len() as u64;
        output.write(Section::Build(build, chunk)).await?;
    }
    Ok(())
}
