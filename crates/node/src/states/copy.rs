//! Sees to this host's copy of all states: that it has what it is to have, wherever the directory moves copies.

use super::store::StateStore;
use crate::convention::ConventionHandle;
use odeon_cluster::{
    directory::{Answer, Command},
    states::{Filling, StateCopies, filling},
};
use odeon_protocol::{
    NodeId,
    peer::{PeerReply, PeerRequest},
};
use std::{collections::BTreeSet, time::Duration};
use tokio::time::{sleep, timeout};

/// After something that did not succeed.
const AGAIN: Duration = Duration::from_millis(500);
/// For another copy to read one page.
const PAGE: Duration = Duration::from_secs(5);

/// Runs until the store is closed.
pub(super) async fn run(convention: ConventionHandle, store: StateStore) {
    let closed = store.closed().clone();
    tokio::select! {
        () = keep(&convention, &store) => {}
        () = closed.cancelled() => {}
    }
}

async fn keep(convention: &ConventionHandle, store: &StateStore) {
    let mut changes = convention.changes();
    let mut seen = None;
    loop {
        changes.borrow_and_update();
        let copies = convention.directory(|directory| directory.state_copies().clone());
        let me = convention.me();
        let is_mine = copies.now.contains(&me) || copies.next.contains(&me);
        if !is_mine || seen.as_ref() == Some(&copies) {
            if changes.changed().await.is_err() {
                return;
            }
            continue;
        }
        if look_after(convention, store, &copies).await {
            seen = Some(copies);
        } else {
            drop(timeout(AGAIN, changes.changed()).await);
        }
    }
}

/// Does what this host has to do while copies are arranged like this; whether that is done.
async fn look_after(convention: &ConventionHandle, store: &StateStore, copies: &StateCopies) -> bool {
    let (me, number) = (convention.me(), copies.number);
    let mark = match store.follow(copies.clone()).await {
        Ok(mark) if mark.number == number => mark,
        // The disk knows more than this copy of the directory.
        Ok(_) => return false,
        Err(why) => {
            tracing::error!(%why, "this host cannot keep states of durable actors");
            return false;
        }
    };
    let is_read = match filling(copies, me, mark.is_whole) {
        Filling::NotAsked if copies.now.contains(&me) && !mark.is_whole => {
            if copies.next.is_empty() {
                tracing::warn!("this host has lost the states that it kept: it reads them from the others");
                let again = Command::KeepStates { number, on: copies.now.clone() };
                return convention.propose(again).await.is_ok();
            }
            return false;
        }
        Filling::NotAsked => return true,
        Filling::Done => true,
        Filling::Lost => {
            tracing::error!(
                "the states of durable actors that this host alone had are gone: they begin anew. If `states.redb` of its data \
                 directory was put aside, stop the agent and put it back"
            );
            true
        }
        Filling::Read { count, from } => read(convention, store, copies, (count, from)).await,
    };
    if !is_read {
        return false;
    }
    // A new copy marks its disk first: the directory's answer may be lost with the leader, and if most new copies then took themselves
    // for wiped, none could be filled again. Only by a directory that knows this start: a wiped host replays older arrangements.
    let boot = convention.boot();
    let is_new = !copies.now.contains(&me)
        && convention.directory(|directory| {
            let known = directory.state_copies();
            known.number == number
                && !known.filled.contains(&me)
                && directory.member(me).is_some_and(|own| own.boot == boot)
        });
    if is_new && !store.is_whole(number).await {
        return false;
    }
    // Any other disk counts only if the directory takes its word for this arrangement.
    match convention.propose(Command::StatesFilled { node: me, number }).await {
        Ok(Answer::Done) => store.is_whole(number).await,
        Ok(_) | Err(_) => false,
    }
}

/// Reads all that so many of the others have.
async fn read(
    convention: &ConventionHandle,
    store: &StateStore,
    copies: &StateCopies,
    (count, from): (usize, BTreeSet<NodeId>),
) -> bool {
    let mut read = 0;
    for copy in from {
        if read < count && read_one(convention, store, copies, copy).await {
            read += 1;
        }
    }
    read >= count
}

async fn read_one(convention: &ConventionHandle, store: &StateStore, copies: &StateCopies, copy: NodeId) -> bool {
    let (number, mut after, mut names) = (copies.number, None, 0_u64);
    loop {
        let request = PeerRequest::StatePage { number, after: after.clone(), is_list: false };
        let Ok(PeerReply::StatePage(Some(page))) = convention.call(copy, request, PAGE).await else { return false };
        let Some((last, _)) = page.last() else {
            tracing::info!(%copy, names, "states were read from another host");
            return true;
        };
        (after, names) = (Some(last.clone()), names + page.len() as u64);
        if !store.take_over(number, page).await {
            return false;
        }
        if convention.directory(|directory| directory.state_copies().number) != number {
            return false;
        }
        // Others have their turn.
        sleep(Duration::ZERO).await;
    }
}
