use super::*;
use crate::{placement::mix, testing::node};

fn hosts(names: &[u64]) -> Vec<HostShare> {
    (1..).zip(names).map(|(number, names)| HostShare { node: node(number), names: *names, cores: 2 }).collect()
}

/// A survey in which every actor can move to every host.
fn survey(hosts: &[HostShare], count: u64) -> Survey {
    let candidates = (0..count).map(|serial| Candidate { serial: Serial(serial), kind: 0, handled: Some(0) });
    Survey { kinds: vec![hosts.to_vec()], candidates: candidates.collect(), is_partial: false }
}

fn at(seconds: u64) -> Time {
    Time::ZERO + Duration::from_secs(seconds)
}

/// Runs every host's rounds for a minute. Returns how many actors each host has given away and received.
///
/// If `is_stale`, all hosts decide from the numbers at the beginning of each second.
fn run(hosts: &mut [HostShare], is_stale: bool) -> Vec<(u64, u64)> {
    let mut rebalancers: Vec<_> = hosts.iter().map(|_| Rebalancer::default()).collect();
    let mut totals = vec![(0, 0); hosts.len()];
    for second in 1..60 {
        let before = hosts.to_vec();
        for (from, rebalancer) in rebalancers.iter_mut().enumerate() {
            let me = hosts[from].node;
            let seen = if is_stale { before.clone() } else { hosts.to_vec() };
            if !rebalancer.is_round_due(has_surplus(me, &seen), at(second)) {
                continue;
            }
            let moves = rebalancer.round(me, &survey(&seen, hosts[from].names), at(second));
            assert!(moves.len() <= BATCH_MAX && (moves.is_empty() || second > SETTLE_TIME.as_secs()));
            for (_, to) in moves {
                let to = hosts.iter().position(|host| host.node == to).unwrap();
                (hosts[from].names, hosts[to].names) = (hosts[from].names - 1, hosts[to].names + 1);
                (totals[from].0, totals[to].1) = (totals[from].0 + 1, totals[to].1 + 1);
            }
        }
    }
    totals
}

#[test]
fn a_fourth_host_gets_about_a_quarter() {
    let mut hosts = hosts(&[3300, 3400, 3300, 0]);
    run(&mut hosts, false);
    assert!((2250..=2500).contains(&hosts[3].names), "{hosts:?}");
}

#[test]
fn any_cluster_becomes_even_and_no_host_both_gives_and_receives() {
    for seed in 0..100_u64 {
        let random = |index: u64, below: u64| mix(seed << 16 | index) % below;
        let host = |number| HostShare {
            node: node(number),
            names: random(2 * number, 4).min(1) * random(2 * number + 100, 2 + seed * 3),
            cores: 1 << random(2 * number + 1, 3),
        };
        let mut hosts: Vec<_> = (1..3 + random(0, 10)).map(host).collect();
        let totals = run(&mut hosts, seed % 2 == 0);
        assert!(totals.iter().all(|(given, received)| *given == 0 || *received == 0), "{seed}: {totals:?}");
        assert!(hosts.iter().all(|host| !has_surplus(host.node, &hosts)), "{seed}: {hosts:?}");
    }
}

#[test]
fn a_small_imbalance_moves_nothing() {
    for names in [&[5, 4, 0][..], &[1050, 1020, 930]] {
        assert!(run(&mut hosts(names), false).iter().all(|totals| *totals == (0, 0)));
    }
}

#[test]
fn deactivated_and_quiet_actors_go_first() {
    let mut rebalancer = Rebalancer::default();
    let mut survey = survey(&hosts(&[8, 0]), 8);
    survey.candidates[5].handled = Some(1000);
    assert!(rebalancer.is_round_due(true, at(1)) && rebalancer.round(node(1), &survey, at(1)).is_empty());
    let handled = [Some(9), Some(9), Some(2), Some(9), Some(9), Some(1001), Some(3), None];
    survey.candidates.iter_mut().zip(handled).for_each(|(actor, handled)| actor.handled = handled);
    rebalancer.request(at(2));
    let moved: Vec<_> = rebalancer.round(node(1), &survey, at(2)).into_iter().map(|(serial, _)| serial.0).collect();
    assert_eq!(moved, [7, 5, 2, 6]);
}

#[test]
fn an_actor_moves_only_among_the_hosts_that_can_run_it() {
    let all = hosts(&[30, 0, 0]);
    let mut survey = Survey { kinds: vec![all[..1].to_vec(), all[..2].to_vec()], ..survey(&all, 30) };
    survey.candidates[10..].iter_mut().for_each(|actor| actor.kind = 1);
    let moves = Rebalancer::default().plan(node(1), &survey, at(1));
    assert_eq!(moves, (10..25).map(|serial| (Serial(serial), node(2))).collect::<Vec<_>>());
}

#[test]
fn a_host_that_fails_to_start_actors_is_avoided_for_longer_each_time() {
    let mut rebalancer = Rebalancer::default();
    let survey = survey(&hosts(&[30, 0]), 30);
    for (failed, again) in [(0, 30), (30, 90)] {
        rebalancer.refused(node(2), at(failed));
        rebalancer.refused(node(2), at(failed + 1));
        assert!(rebalancer.plan(node(1), &survey, at(again - 1)).is_empty());
        assert_eq!(rebalancer.plan(node(1), &survey, at(again)).len(), 15);
    }
}

#[test]
fn a_request_ends_unless_it_is_repeated_and_does_not_raise_the_rate() {
    let mut rebalancer = Rebalancer::default();
    rebalancer.request(at(1));
    assert!(rebalancer.is_round_due(true, at(1)));
    rebalancer.request(at(1));
    assert!(!rebalancer.is_round_due(true, at(1)));
    assert!(rebalancer.is_requested(at(3)) && !rebalancer.is_requested(at(4)));
    rebalancer.end_request();
    assert!(!rebalancer.is_requested(at(2)));
}

#[test]
fn every_host_that_gets_no_actors_has_a_reason() {
    let mut rebalancer = Rebalancer::default();
    let survey = survey(&hosts(&[20, 0]), 20);
    let up = HostView { node: node(2), liveness: crate::Liveness::Up, ..HostView::default() };
    let cases = [
        (HostView { liveness: crate::Liveness::Suspect, ..up.clone() }, Exclusion::Unresponsive),
        (HostView { is_unsteady: true, ..up.clone() }, Exclusion::Unsteady),
        (HostView { is_disk_full: true, is_unsteady: true, ..up.clone() }, Exclusion::DiskFull),
    ];
    for (host, expected) in cases {
        assert_eq!(rebalancer.exclusion(&host, at(1)), Some(expected));
    }
    assert_eq!(rebalancer.exclusion(&up, at(1)), None);
    rebalancer.refused(node(2), at(1));
    assert_eq!(rebalancer.plan(node(1), &survey, at(11)), []);
    assert_eq!(rebalancer.exclusion(&up, at(11)), Some(Exclusion::FailedMove { seconds: 21 }));
    assert_eq!(rebalancer.exclusion(&up, at(31)), None);
}

#[test]
fn moves_by_load_count_towards_the_shares_of_names() {
    let mut survey = survey(&hosts(&[40, 0]), 40);
    let moves = LoadMoves { serials: (100..115).map(Serial).collect(), ..LoadMoves::default() };
    survey.assume(node(1), &LoadPlan::from([(node(2), moves)]));
    assert_eq!(Rebalancer::default().plan(node(1), &survey, at(1)).len(), 5);
}
