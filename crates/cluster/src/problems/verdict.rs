//! Judges whether the data is safe, and whether the hosts tolerate a failure.

use super::many;
use odeon_protocol::api::{
    ClusterVerdict, DatabaseStatus, ProblemKind, StateStore, Status, StoreStatus, VerdictFinding, VerdictTone,
};

/// Judges a status that already has its problems.
#[must_use]
pub fn of(status: &Status) -> ClusterVerdict {
    let states = match &status.states {
        None => finding(VerdictTone::Good, "None yet", "no durable state has been stored yet", ""),
        Some(StateStore::Database(database)) => of_database(database),
        Some(StateStore::BuiltIn(store)) => of_replicas(store),
    };
    ClusterVerdict { states, hosts: of_hosts(status) }
}

fn finding(tone: VerdictTone, label: &str, clause: &str, advice: &str) -> VerdictFinding {
    VerdictFinding { tone, label: label.to_owned(), clause: clause.to_owned(), advice: advice.to_owned() }
}

fn of_database(database: &DatabaseStatus) -> VerdictFinding {
    if database.available {
        return finding(VerdictTone::Good, "In Postgres", "states are being saved to Postgres", "");
    }
    let fault = database.fault.as_deref().unwrap_or("Postgres is unavailable").trim_end_matches('.');
    let advice = format!("{fault}. Changes since the last save exist only in memory.");
    finding(VerdictTone::Bad, "Not saving", "states cannot be saved to Postgres", &advice)
}

fn of_replicas(store: &StoreStatus) -> VerdictFinding {
    if store.awaits_import {
        let advice = "Durable actors do not start until you run `odeon state import FILE` or `odeon state adopt HOST`.";
        return finding(VerdictTone::Bad, "Not restored", "the saved states have not been restored", advice);
    }
    if !store.recoverable {
        let advice = "The replicas that are up may lack committed saves. Restart the other replicas, and keep their data \
                      directories.";
        return finding(VerdictTone::Bad, "At risk", "saved states are at risk", advice);
    }
    if !store.available {
        let advice =
            "Committed saves are intact, but newer changes exist only in memory. `odeon status` shows the replicas.";
        return finding(VerdictTone::Bad, "Not saving", "states cannot be saved right now", advice);
    }
    if store.may_lose == 0 {
        let advice = if store.hosts.len() == 1 {
            "The states have only one replica. Add hosts with `odeon token create --role voter`, or run `odeon backup` \
             regularly."
        } else {
            "Committed saves are intact, but too few replicas are healthy to tolerate a failure. `odeon status` shows \
             the replicas."
        };
        return finding(VerdictTone::Warn, "No redundancy", "saved states may not survive the loss of a host", advice);
    }
    let clause = format!("saved states would survive the loss of {}", many(store.may_lose, "host"));
    finding(VerdictTone::Good, "Safe", &clause, "")
}

fn of_hosts(status: &Status) -> Vec<VerdictFinding> {
    let mut findings = Vec::new();
    if status.up < status.hosts && status.problems.iter().all(|problem| problem.kind != ProblemKind::HostDown) {
        let verb = if status.up == 1 { "is" } else { "are" };
        let clause = format!("{} of {} {verb} up", status.up, many(status.hosts, "host"));
        findings.push(finding(VerdictTone::Warn, "Hosts missing", &clause, ""));
    }
    // `failover` also covers the state store, which has its own finding.
    let lacks_redundancy = matches!(&status.states, Some(StateStore::BuiltIn(store)) if store.may_lose == 0);
    if status.leader.is_some() && !status.failover && !lacks_redundancy {
        let advice = "It would lose its quorum if a voter failed. `odeon status` lists the voters.";
        findings.push(finding(VerdictTone::Warn, "No failover", "the cluster has no failover", advice));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::api::Problem;

    fn with_store(store: &StoreStatus) -> Status {
        let states = Some(StateStore::BuiltIn(store.clone()));
        Status { leader: Some("h1".to_owned()), hosts: 3, up: 3, states, ..Status::default() }
    }

    #[test]
    fn the_most_serious_condition_of_the_store_decides() {
        let label = |store: &StoreStatus| of(&with_store(store)).states.label;
        let mut store = StoreStatus { available: true, recoverable: true, may_lose: 1, ..StoreStatus::default() };
        assert_eq!(of(&with_store(&store)).states.clause, "saved states would survive the loss of 1 host");
        store.may_lose = 0;
        assert_eq!(label(&store), "No redundancy");
        store.available = false;
        assert_eq!(label(&store), "Not saving");
        store.recoverable = false;
        assert_eq!(label(&store), "At risk");
        store.awaits_import = true;
        assert_eq!(label(&store), "Not restored");
    }

    #[test]
    fn the_findings_about_hosts_repeat_neither_a_problem_nor_the_store() {
        let clauses = |status: &Status| Vec::from_iter(of(status).hosts.into_iter().map(|finding| finding.clause));
        let mut status = Status { up: 2, ..with_store(&StoreStatus::default()) };
        assert_eq!(clauses(&status), ["2 of 3 hosts are up"]);
        status.problems.push(Problem::new(ProblemKind::HostDown, "h3", "", ""));
        status.states = None;
        assert_eq!(clauses(&status), ["the cluster has no failover"]);
    }
}
