//! Fetches the states that another replica has and this one lacks.
//!
//! It sends the digests of its own ranges of names, gets the other replica's save ids for the ranges that differ, and reads only the states
//! that are newer.

use super::{
    Replica,
    error::MergeError,
    local::{LocalReplica, MergeTarget},
};
use crate::{
    engine::{Batch, EngineError, StatePage},
    observe,
};
use odeon_cluster::states::{CopyRecord, SaveId, StateSave, StateTable};
use odeon_protocol::{
    NodeId,
    limits::{STATE_REQUEST_BYTES, STATE_REQUESTS_MAX},
    peer::{PeerReply, PeerRequest},
    replica::{Differences, ReplicaReply, ReplicaRequest},
};
use std::{collections::VecDeque, sync::Arc, time::Duration};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Names with the sizes of their states.
type Wanted = VecDeque<(Arc<str>, u64)>;

/// Merges everything that `source` had when this was called. Returns the number of states that were fetched.
pub(super) async fn merge(replica: &Replica, source: NodeId, target: MergeTarget) -> Result<u64, MergeError> {
    let fetched = copy_newer(replica, source, target).await?;
    // A source that lost its disk meanwhile is not intact now, or has raised the number to be refilled.
    match observe::report_of(&replica.convention, source).await {
        Some(report) if observe::is_source(&report, target.number) => Ok(fetched),
        _ => Err(MergeError::Changed),
    }
}

/// Merges a replica that may have lost data, but can still have the only copy of a save.
pub(super) async fn merge_remains(replica: &Replica, source: NodeId) -> Result<(), MergeError> {
    let (_, target) = replica.writer.run(LocalReplica::duty).await?;
    // The lists that follow do not check that the source has the same view.
    read_records(replica, source, target.number, Vec::new()).await?;
    copy_newer(replica, source, target).await.map(drop)
}

async fn copy_newer(replica: &Replica, source: NodeId, target: MergeTarget) -> Result<u64, MergeError> {
    let purged_before = replica.view.borrow().record.generation.purged_before;
    let mut after = None;
    let mut fetched = 0;
    loop {
        let Differences { records: page, last } = next_differences(replica, source, target.number, after).await?;
        if last.is_none() {
            return Ok(fetched);
        }
        after = last;
        let compare = move |batch: &mut Batch<'_>, _| merge_heads(batch, &page, purged_before);
        let mut wanted = replica.writer.run(move |local| local.merge(target, compare)).await?;
        fetched += wanted.len() as u64;
        while !wanted.is_empty() {
            let saves = fetch(replica, source, target.number, &mut wanted).await?;
            let copy = move |batch: &mut Batch<'_>, _| saves.iter().try_for_each(|save| copy_if_newer(batch, save));
            replica.writer.run(move |local| local.merge(target, copy)).await?;
        }
    }
}

/// Returns the source's next records that this replica may lack.
async fn next_differences(
    replica: &Replica,
    source: NodeId,
    number: u64,
    after: Option<Arc<str>>,
) -> Result<Differences, MergeError> {
    let start = after.clone();
    let ranges = replica.writer.run(move |local| local.read(|states| states.range_digests(start.as_deref()))).await?;
    let request = match ranges.is_empty() {
        true => PeerRequest::StatePage { number, after, before: None, is_list: true },
        false => PeerRequest::Replica(ReplicaRequest::Differences { after, ranges }),
    };
    match call(replica, source, request).await? {
        PeerReply::Replica(ReplicaReply::Differences(found)) if found.last.is_some() => Ok(found),
        PeerReply::StatePage(Some(records)) => {
            Ok(Differences { last: records.last().map(|(name, _)| name.clone()), records })
        }
        _ => Err(MergeError::NoList),
    }
}

async fn call(replica: &Replica, source: NodeId, request: PeerRequest) -> Result<PeerReply, MergeError> {
    replica.convention.call(source, request, REQUEST_TIMEOUT).await.map_err(MergeError::Call)
}

/// Copies the promises and tombstones of a list, and returns the states that have to be fetched.
fn merge_heads(batch: &mut Batch<'_>, page: &StatePage, purged_before: u64) -> Result<Wanted, EngineError> {
    let mut wanted = Wanted::new();
    for (name, theirs) in page {
        let own = batch.record(name)?;
        let other = CopyRecord::from(theirs);
        if other.promised > own.promised.max(own.saved.epoch).max(other.saved.epoch) {
            batch.promise(name, other.promised)?;
        }
        match &theirs.save {
            Some(_) if other.saved <= own.saved => {}
            Some(_) if theirs.bytes > 0 => wanted.push_back((name.clone(), theirs.bytes)),
            // This replica has purged that tombstone already.
            Some(tombstone) if own.saved == SaveId::default() && (1..purged_before).contains(&tombstone.at) => {}
            Some(tombstone) => copy_if_newer(batch, tombstone)?,
            None => {}
        }
    }
    Ok(wanted)
}

fn copy_if_newer(batch: &mut Batch<'_>, save: &StateSave) -> Result<(), EngineError> {
    match batch.record(&save.name)?.saved < save.id {
        false => Ok(()),
        // A tombstone may have no time.
        true if save.at == 0 => batch.save(save),
        true => batch.copy(save),
    }
}

/// Reads as many of the wanted states as fit into one reply.
async fn fetch(
    replica: &Replica,
    source: NodeId,
    number: u64,
    wanted: &mut Wanted,
) -> Result<Vec<StateSave>, MergeError> {
    let mut total = 0;
    let fits = |(_, bytes): &&(Arc<str>, u64)| {
        let fits = total < STATE_REQUEST_BYTES as u64 / 2;
        total += bytes;
        fits
    };
    let names = wanted.iter().take(STATE_REQUESTS_MAX).take_while(fits);
    let records = read_records(replica, source, number, names.map(|(name, _)| name.clone()).collect()).await?;
    if records.is_empty() {
        return Err(MergeError::Unreadable);
    }
    wanted.drain(..records.len().min(wanted.len()));
    Ok(records.into_iter().filter_map(|(_, record)| record.save).collect())
}

async fn read_records(
    replica: &Replica,
    source: NodeId,
    number: u64,
    names: Vec<Arc<str>>,
) -> Result<StatePage, MergeError> {
    match call(replica, source, PeerRequest::Replica(ReplicaRequest::Records { number, names })).await? {
        PeerReply::Replica(ReplicaReply::Page(records)) => Ok(records),
        _ => Err(MergeError::Unreadable),
    }
}
