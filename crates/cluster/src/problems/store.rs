//! Describes the state store and its problems.

use super::many;
use odeon_protocol::api::{Problem, ProblemKind, ReplicaStatus, StateStore, StoreStatus};

/// The remedy for a store that repairs itself.
pub const CATCHES_UP: &str = "A replica catches up automatically once its host is up and its disk works";

/// Returns the problems of a store. A complete replica that is a few saves behind is normal under load.
#[must_use]
pub fn problems(store: &StateStore) -> Vec<Problem> {
    let unavailable = |cause, remedy: &str| Problem::new(ProblemKind::StoreUnavailable, "states", cause, remedy);
    let store = match store {
        StateStore::BuiltIn(store) => store,
        StateStore::Database(store) => {
            let cause = store.fault.iter().map(|fault| format!("the states cannot be saved to Postgres: {fault}"));
            return cause
                .map(|cause| unavailable(cause, "Saves resume by themselves once Postgres is available"))
                .collect();
        }
    };
    let advice = advice(store);
    let remedy = advice.as_deref().unwrap_or(CATCHES_UP);
    let whole = (!store.hosts.is_empty() && (!store.available || store.awaits_import))
        .then(|| unavailable(format!("the states are {}", summary(store)), remedy));
    let impaired = store.replicas.iter().filter(|replica| !replica.up || !replica.complete || replica.fault.is_some());
    let replicas = impaired.filter_map(|replica| {
        Some(Problem::new(
            ProblemKind::Replica,
            &replica.host,
            format!("the state replica on {}", problem(replica)?),
            remedy,
        ))
    });
    whole.into_iter().chain(replicas).collect()
}

/// Returns where the states are, and which failures they tolerate.
#[must_use]
pub fn summary(store: &StoreStatus) -> String {
    let hosts = store.hosts.join(", ");
    let kept = match (store.hosts.len(), store.may_lose) {
        (0, _) => "the replicas are being set up".to_owned(),
        _ if store.awaits_import => format!("on {hosts}: UNAVAILABLE until they are imported or adopted"),
        _ if !store.available => format!("on {hosts}: UNAVAILABLE, because too few replicas are complete and writable"),
        (1, _) => format!("only on {hosts}: they would be lost with its disk"),
        (_, 0) => format!("on {hosts}: no further host may be lost"),
        (2, 1) => format!("on {hosts}: each of the two has every committed save"),
        (_, 1) => format!("on {hosts}: they survive the loss of any one host"),
        (_, count) => format!("on {hosts}: they survive the loss of any {count} hosts"),
    };
    if store.moving_to.is_empty() { kept } else { format!("{kept}; moving to {}", store.moving_to.join(", ")) }
}

/// Returns what is wrong with a replica.
#[must_use]
pub fn problem(replica: &ReplicaStatus) -> Option<String> {
    let ReplicaStatus { host, behind, .. } = replica;
    let behind = behind.unwrap_or(0) as usize;
    Some(match &replica.fault {
        _ if !replica.up => format!("{host} does not respond"),
        Some(fault) => format!("{host} cannot write: {fault}"),
        None if replica.lost_data => format!("{host} has lost data and has to be refilled"),
        None if !replica.complete && behind <= 1 => format!("{host} is starting or being filled"),
        None if !replica.complete => format!("{host} is being filled, and lacks at least {behind} states"),
        None if behind > 0 => format!("{host} is catching up, and lacks at least {}", many(behind, "save")),
        None => return None,
    })
}

/// Returns what an operator has to do, if the store cannot repair itself.
#[must_use]
pub fn advice(store: &StoreStatus) -> Option<String> {
    if store.awaits_import {
        let host = store.hosts.first().map_or("HOST", String::as_str);
        return Some(format!(
            "The cluster was restored without its states. Run `odeon state import FILE`, or accept the store as it is \
             with `odeon state adopt {host}`"
        ));
    }
    if store.recoverable {
        return None;
    }
    // A replica that cannot open its files reports no states, although it may have all of them.
    if let Some(failed) = store.replicas.iter().find(|replica| replica.fault.is_some() && !replica.lost_data) {
        return Some(format!(
            "Free up space on {} or repair its disk, and keep its files. Its replica then continues by itself",
            failed.host
        ));
    }
    // A replica that has just started does not serve yet.
    if store.replicas.iter().all(|replica| replica.up && !replica.lost_data) {
        return None;
    }
    let best =
        store.replicas.iter().filter(|replica| replica.up).max_by_key(|replica| (replica.complete, replica.states));
    let adopt = best.map_or_else(
        || "restore a backup".to_owned(),
        |best| {
            let ReplicaStatus { host, states, .. } = best;
            let is_alone = store.replicas.iter().filter(|replica| replica.up).count() == 1;
            let others = if is_alone { "" } else { " and the newer saves of the others" };
            let states = many(*states as usize, "state");
            format!("continue with the {states} on {host}{others} by running `odeon state adopt {host}`")
        },
    );
    Some(match store.replicas.iter().all(|replica| replica.up) {
        true if store.replicas.len() == 1 => format!("The only replica has lost data. Restore a backup, or {adopt}"),
        true => format!("Too many replicas have lost data. Put their files back, restore a backup, or {adopt}"),
        false if best.is_none() => format!("Start the hosts that are down. If they are permanently lost, {adopt}"),
        false => {
            format!(
                "Start the hosts that are down. If they are permanently lost, {adopt}. If they were a majority of the \
                 voters, `odeon recover` must come first"
            )
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(host: &str, complete: bool) -> ReplicaStatus {
        let states = if complete { 9 } else { 0 };
        ReplicaStatus {
            host: host.into(),
            up: true,
            complete,
            lost_data: !complete,
            states,
            ..ReplicaStatus::default()
        }
    }

    #[test]
    fn a_replica_that_cannot_open_its_files_has_not_lost_data() {
        let full = ReplicaStatus { fault: Some("no space".into()), lost_data: false, ..replica("h1", false) };
        let store = StoreStatus { replicas: vec![full], ..StoreStatus::default() };
        assert!(advice(&store).unwrap().starts_with("Free up space on h1"));
    }

    #[test]
    fn a_replica_that_is_starting_is_not_offered_for_adoption() {
        let starting = ReplicaStatus { lost_data: false, ..replica("h1", false) };
        assert_eq!(advice(&StoreStatus { replicas: vec![starting], ..StoreStatus::default() }), None);
    }

    #[test]
    fn a_store_without_a_quorum_names_the_replica_to_adopt() {
        let replicas = vec![replica("h1", false), replica("h2", true), replica("h3", false)];
        let store =
            StoreStatus { hosts: ["h1", "h2", "h3"].map(String::from).into(), replicas, ..StoreStatus::default() };
        assert!(summary(&store).contains("UNAVAILABLE"));
        assert!(
            advice(&store)
                .unwrap()
                .ends_with("9 states on h2 and the newer saves of the others by running `odeon state adopt h2`")
        );
        let found = problems(&StateStore::BuiltIn(store.clone()));
        assert!(found.len() == 3 && found.iter().all(|problem| problem.remedy.contains("adopt h2")), "{found:?}");
        assert_eq!(advice(&StoreStatus { recoverable: true, ..store }), None);
    }
}
