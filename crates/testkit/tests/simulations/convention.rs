//! Simulates agents under faults. `ODEON_SHOW=info` shows the agents' logs.

use odeon_protocol::planted;
use odeon_testkit::{
    convention::{self, ConventionFault, ConventionReport, FAULTS, OPERATIONS},
    seeds,
};
use std::{collections::BTreeMap, env, thread, time::Duration};

pub(crate) fn show() {
    if let Some(level) = env::var("ODEON_SHOW").ok().and_then(|level| level.parse::<tracing::Level>().ok()) {
        // Another test may have set the subscriber already.
        let _ = tracing_subscriber::fmt().without_time().with_ansi(false).with_max_level(level).try_init();
    }
}

#[test]
fn every_guarantee_holds_and_all_agree_in_the_end() {
    show();
    let first = |found: &convention::ConventionBroken| format!("{}: {}", found.seed, found.what);
    let reports = seeds::run_all(&seeds::asked(), convention::run, |found| found.story.len(), first);
    let sum = |of: fn(&ConventionReport) -> u64| reports.iter().map(of).sum::<u64>();
    let mut lost: Vec<u64> = reports.iter().map(|report| report.leases_lost).collect();
    lost.sort_unstable();
    let median = lost[lost.len() / 2];
    println!(
        "{} seeds: {} s, {} grants, {} asks answered, {} failed, {} leases lost (median {median}), {} leaders, \
         {} boots over, {} faults; sum {:x}",
        reports.len(),
        sum(|report| report.seconds),
        sum(|report| report.grants),
        sum(|report| report.answered),
        sum(|report| report.failed),
        sum(|report| report.leases_lost),
        sum(|report| report.leaders),
        sum(|report| report.boots_over),
        sum(|report| report.faults.values().sum()),
        reports.iter().fold(0, |all, report| all ^ report.sum)
    );
    assert!(reports.iter().all(|run| run.seconds >= 60 && run.faults.values().sum::<u64>() >= 5));
    assert!(reports.len() < 500 || median >= 3 && sum(|report| report.boots_over) > 0);
    let has_met = |fault: &ConventionFault| reports.iter().any(|report| report.faults.contains_key(fault));
    assert!(reports.len() < 500 || FAULTS.iter().all(has_met), "some fault has not come");
}

#[test]
fn a_seed_reproduces_its_run() {
    // The last two seeds once were not reproducible. In them, a host lost its disk just as another host's clock was
    // read, or as its leader stepped down.
    for seed in seeds::cases(0..6).into_iter().chain([362, 1240]) {
        assert_eq!(convention::run(seed).unwrap(), convention::run(seed).unwrap());
    }
}

/// No host was cut off from a majority, because all hosts were cut off.
#[test]
fn no_host_is_declared_dead_in_an_outage_of_the_whole_network() {
    show();
    for (seed, seconds) in seeds::cases((0..6).zip([1, 5, 20, 40, 40, 90])) {
        let report = convention::outage(seed, Duration::from_secs(seconds)).unwrap_or_else(|broken| panic!("{broken}"));
        assert_eq!(report.boots_over, 0, "seed {seed}, {seconds} s");
    }
}

#[test]
fn a_host_that_reaches_all_but_the_leader_loses_nothing() {
    show();
    for (seed, seconds) in seeds::cases((0..12).zip([1, 5, 20, 45].into_iter().cycle())) {
        let lasts = Duration::from_secs(seconds);
        let report = convention::cut_from_leader(seed, lasts).unwrap_or_else(|broken| panic!("{broken}"));
        assert_eq!(report.boots_over, 0, "seed {seed}, {seconds} s");
    }
}

#[test]
fn a_cluster_forms_again_after_a_short_or_long_shutdown() {
    const HOUR: u64 = 3600;
    show();
    for (seed, seconds) in seeds::cases((0..8).zip([1, 5, 20, 60, HOUR, 24 * HOUR, 72 * HOUR, 72 * HOUR])) {
        convention::down_and_up(seed, Duration::from_secs(seconds)).unwrap_or_else(|found| panic!("{found}"));
    }
}

fn leaders_disk(fault: ConventionFault, lasts: &[u64]) {
    show();
    for (seed, seconds) in seeds::cases((0..).zip(lasts)) {
        let report = convention::stuck_disk(seed, fault, Duration::from_secs(*seconds));
        let report = report.unwrap_or_else(|found| panic!("{found}"));
        assert_eq!(report.boots_over, 0, "seed {seed}, {seconds} s");
    }
}

#[test]
fn a_leader_whose_disk_is_full_is_replaced() {
    leaders_disk(ConventionFault::FullDisk, &[10, 20, 40, 60]);
}

#[test]
fn voters_on_two_continents_keep_their_leases_and_their_leader() {
    show();
    for seed in seeds::cases(0..6) {
        let report = convention::far_apart(seed).unwrap_or_else(|found| panic!("{found}"));
        assert!(report.grants > 12 && report.failed * 20 < report.answered, "seed {seed}: {report:?}");
    }
}

#[test]
fn a_leader_whose_disk_hangs_keeps_its_lease_under_its_successor() {
    leaders_disk(ConventionFault::SlowDisk, &[3, 5, 8, 12, 18, 25]);
}

#[test]
fn a_lost_voter_is_replaced_but_a_briefly_absent_one_is_not() {
    show();
    for seed in seeds::cases(0..8) {
        convention::voters_lost(seed).unwrap_or_else(|found| panic!("{found}"));
    }
}

#[test]
fn a_voter_whose_disk_stays_full_is_replaced() {
    show();
    for seed in seeds::cases(0..4) {
        let report = convention::voter_full(seed).unwrap_or_else(|found| panic!("{found}"));
        assert_eq!(report.boots_over, 0, "seed {seed}");
    }
}

#[test]
fn a_host_that_has_lost_its_disk_rejoins_as_a_new_one() {
    show();
    for seed in seeds::cases(0..40) {
        convention::disks_lost(seed).unwrap_or_else(|found| panic!("{found}"));
    }
}

#[test]
fn a_former_leader_does_not_reject_a_newly_admitted_host() {
    show();
    for seed in seeds::cases(0..8) {
        convention::admission_past_a_former_leader(seed).unwrap_or_else(|found| panic!("{found}"));
    }
}

#[test]
fn a_childs_exit_during_a_partition_is_reported_afterwards() {
    show();
    for seed in seeds::cases(0..12) {
        convention::ends_unheard(seed, seed % 2 == 1).unwrap_or_else(|found| panic!("{found}"));
    }
}

#[test]
fn a_dead_incarnation_cannot_reconnect() {
    show();
    for seed in seeds::cases(0..8) {
        convention::wakes_too_late(seed).unwrap_or_else(|found| panic!("{found}"));
    }
}

#[test]
fn links_to_a_dead_incarnation_are_closed_immediately() {
    show();
    for seed in seeds::cases(0..8) {
        convention::immediate_restarts(seed).unwrap_or_else(|found| panic!("{found}"));
    }
}

#[test]
fn every_guarantee_holds_with_standbys() {
    show();
    for (seed, hosts) in seeds::cases((0..12).zip([4, 6, 7].into_iter().cycle())) {
        convention::run_of(seed, hosts).unwrap_or_else(|found| panic!("{found}"));
    }
}

#[test]
fn each_planted_fault_is_found() {
    // Each search has its own thread, because a planted fault is thread-local.
    let search = |fault| thread::spawn(move || (fault, seeds::first_to_find(fault, convention::run)));
    let searches: Vec<_> = planted::OF_LEASES.into_iter().map(search).collect();
    for search in searches {
        let (fault, (seed, found)) = search.join().expect("it is found");
        println!("{fault:?}: found by seed {seed}: {}", found.what);
    }
}

#[test]
fn every_durable_actor_meets_its_guarantee() {
    show();
    let first = |found: &convention::ConventionBroken| format!("{}: {}", found.seed, found.what);
    let reports = seeds::run_all(&seeds::asked(), convention::durable_actors, |found| found.story.len(), first);
    let (answered, grants) = reports.iter().fold((0, 0), |sum, run| (sum.0 + run.answered, sum.1 + run.grants));
    println!("{} seeds: {answered} asks answered by {grants} instances", reports.len());
    assert!(reports.iter().all(|run| run.answered > 50 && run.grants > 15));
}

#[test]
fn each_planted_fault_of_durable_actors_is_found() {
    for fault in planted::OF_DURABLE_ACTORS {
        let (seed, found) = seeds::first_to_find(fault, convention::durable_actors);
        println!("{fault:?}: found by seed {seed}: {}", found.what);
    }
}

#[test]
fn no_tier_loses_a_state_or_repeats_an_epoch() {
    show();
    let first = |found: &convention::ConventionBroken| format!("{}: {}", found.seed, found.what);
    let reports = seeds::run_all(&seeds::asked(), convention::tiers, |found| found.story.len(), first);
    let (answered, grants) = reports.iter().fold((0, 0), |sum, run| (sum.0 + run.answered, sum.1 + run.grants));
    println!("{} seeds: {answered} asks answered under {grants} grants", reports.len());
    assert!(reports.iter().all(|run| run.answered >= 42));
}

#[test]
fn each_planted_fault_of_tiers_is_found() {
    for fault in planted::OF_TIERS {
        let (seed, found) = seeds::first_to_find(fault, convention::tiers);
        println!("{fault:?}: found by seed {seed}: {}", found.what);
        assert!(found.what.contains("saver"), "{}", found.what);
    }
}

#[test]
fn workflows_take_effect_exactly_once_and_in_order() {
    show();
    let first = |found: &convention::ConventionBroken| format!("{}: {}", found.seed, found.what);
    let reports = seeds::run_all(&seeds::asked(), convention::workflows, |found| found.story.len(), first);
    println!("{} seeds: {} orders acknowledged", reports.len(), reports.iter().map(|run| run.answered).sum::<u64>());
    assert!(reports.iter().all(|run| run.answered > 10));
}

#[test]
fn every_watcher_gets_exactly_one_terminated_and_subscribers_learn_of_every_gap() {
    show();
    let first = |found: &convention::ConventionBroken| format!("{}: {}", found.seed, found.what);
    let reports = seeds::run_all(&seeds::asked(), convention::live_messaging, |found| found.story.len(), first);
    println!("{} seeds: {} watches ended", reports.len(), reports.iter().map(|run| run.answered).sum::<u64>());
    assert!(reports.iter().all(|run| run.answered > 10));
}

#[test]
fn each_planted_fault_of_workflows_is_found() {
    let symptoms = ["has not committed it", "has taken effect twice", "was never committed"];
    for (fault, symptom) in planted::OF_WORKFLOWS.into_iter().zip(symptoms) {
        // A fault can break several guarantees. Only the check that is meant for it counts.
        let run = |seed| match convention::workflows(seed) {
            Err(found) if found.what.contains(symptom) => Err(found),
            _ => Ok(()),
        };
        let (seed, found) = seeds::first_to_find(fault, run);
        println!("{fault:?}: found by seed {seed}: {}", found.what);
        assert!(convention::workflows(seed).is_ok(), "seed {seed} also fails without the fault");
    }
}

#[test]
fn accepted_work_finishes_after_the_faults_have_ended() {
    show();
    let first = |found: &convention::ConventionBroken| format!("{}: {}", found.seed, found.what);
    let reports = seeds::run_all(&seeds::asked(), convention::progress, |found| found.story.len(), first);
    let accepted: u64 = reports.iter().map(|run| run.answered).sum();
    println!("{} seeds: {accepted} packages finished", reports.len());
    assert!(accepted > 400 * reports.len() as u64);
}

#[test]
fn each_planted_stall_is_found() {
    for fault in planted::OF_PROGRESS {
        let (seed, found) = seeds::first_to_find(fault, convention::progress);
        println!("{fault:?}: found by seed {seed}: {}", found.what);
        assert!(found.what.contains("have stalled"), "{}", found.what);
    }
    let (seed, found) = seeds::first_to_find(planted::Fault::LeadershipWaitsForDisk, convention::slow_disks);
    println!("LeadershipWaitsForDisk: found by seed {seed}: {}", found.what);
}

#[test]
fn slow_disks_cost_neither_the_leader_nor_a_lease() {
    show();
    let first = |found: &convention::ConventionBroken| format!("{}: {}", found.seed, found.what);
    seeds::run_all(&seeds::asked(), convention::slow_disks, |found| found.story.len(), first);
}

#[test]
fn a_voter_with_a_slow_disk_wins_against_one_with_a_shorter_log() {
    show();
    for seed in seeds::cases(0..24) {
        convention::slow_successor(seed).unwrap_or_else(|found| panic!("{found}"));
    }
}

#[test]
fn a_leader_with_the_only_slow_disk_hands_over() {
    show();
    for seed in seeds::cases(0..12) {
        convention::slow_leader(seed).unwrap_or_else(|found| panic!("{found}"));
    }
}

#[test]
fn rebalancing_refills_a_host_and_loses_nothing() {
    show();
    let first = |found: &convention::ConventionBroken| format!("{}: {}", found.seed, found.what);
    let reports = seeds::run_all(&seeds::asked(), convention::rebalancing, |found| found.story.len(), first);
    assert!(reports.iter().all(|run| run.answered > 500));
}

#[test]
fn a_rollout_ends_with_one_version_and_all_acknowledged_changes() {
    show();
    let first = |found: &convention::ConventionBroken| format!("{}: {}", found.seed, found.what);
    let reports = seeds::run_all(&seeds::asked(), convention::deployments, |found| found.story.len(), first);
    println!("{} seeds: {} asks answered", reports.len(), reports.iter().map(|run| run.answered).sum::<u64>());
    assert!(reports.iter().all(|run| run.answered > 5));
}

#[test]
fn a_rollout_with_siblings_ends_with_all_processes_of_one_version() {
    show();
    let first = |found: &convention::ConventionBroken| format!("{}: {}", found.seed, found.what);
    let reports =
        seeds::run_all(&seeds::asked(), convention::deployments_with_siblings, |found| found.story.len(), first);
    assert!(reports.iter().all(|run| run.answered > 5));
}

#[test]
fn a_barrier_that_overtakes_replies_is_found() {
    let (seed, found) = seeds::first_to_find(planted::Fault::FenceBeforeSave, convention::deployments);
    println!("FenceBeforeSave: found by seed {seed}: {}", found.what);
    assert!(found.what.contains("was lost with its process"), "{seed}: {}", found.what);
}

#[test]
fn no_operation_loses_a_state() {
    show();
    let first = |found: &convention::ConventionBroken| format!("{}: {}", found.seed, found.what);
    let reports = seeds::run_all(&seeds::asked(), convention::operators, |found| found.story.len(), first);
    let count = |operation| reports.iter().filter_map(|report| report.operations.get(operation)).sum::<u64>();
    let counts: BTreeMap<_, _> = OPERATIONS.iter().map(|operation| (operation, count(operation))).collect();
    println!(
        "{} seeds: {} asks answered, {counts:?}",
        reports.len(),
        reports.iter().map(|run| run.answered).sum::<u64>()
    );
    assert!(reports.len() < 500 || counts.values().all(|count| *count >= 20), "some operation is hardly tested");
}

#[test]
fn each_planted_fault_of_operations_is_found() {
    // Few of these runs depend on an old disk, so the faster simulation of states looks for that fault.
    for fault in planted::OF_OPERATIONS.into_iter().filter(|fault| *fault != planted::Fault::OldDiskIsTrusted) {
        let (seed, found) = seeds::first_to_find(fault, convention::operators);
        println!("{fault:?}: found by seed {seed}: {}", found.what);
        assert!(!found.what.contains("panicked"), "an invariant must find it");
    }
}
