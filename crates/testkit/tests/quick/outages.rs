//! The models of delayed packets and of absent hosts.

use odeon_protocol::Time;
use odeon_testkit::convention::{AwayHost, Paths};
use std::{net::SocketAddr, time::Duration};

#[test]
fn nothing_overtakes_a_packet_that_is_late() {
    let host = |number| SocketAddr::from(([10, 0, 0, number], 7400));
    let mut paths = Paths::default();
    let way = (host(1), host(2));
    let at = |millis| Time::ZERO + Duration::from_millis(millis);
    paths.late.insert(way, Duration::from_millis(100));
    assert_eq!(paths.leaves_at(way, at(10)), at(110));
    assert_eq!(paths.leaves_at((host(2), host(1)), at(10)), at(10));
    paths.late.clear();
    assert_eq!([20, 110, 111].map(|now| paths.leaves_at(way, at(now))), [110, 110, 111].map(at));
    assert!(paths.behind.is_empty());
}

fn at(seconds: u64) -> Time {
    Time::ZERO + Duration::from_secs(seconds)
}

#[test]
fn an_absence_still_counts_shortly_after_the_host_returns() {
    let mut away = AwayHost::default();
    let mut before = Time::ZERO;
    for (seconds, is_away, lasts) in [
        (10, true, 0),
        (41, true, 31),
        (41, false, 31),
        // The host returns for long enough to be noticed, and is absent again before its death is logged.
        (45, true, 31),
        (46, false, 31),
        (50, false, 31),
        (52, false, 0),
        (60, true, 0),
        (61, false, 1),
        // The return was so brief that the same absence continues.
        (62, true, 2),
        (90, true, 30),
    ] {
        away.add_time_with_leader(at(seconds).since(before));
        before = at(seconds);
        away.update(is_away, before);
        assert_eq!(away.lasts(before).as_secs(), lasts, "at {seconds}");
    }
}

#[test]
fn an_absence_expires_only_while_there_is_a_leader() {
    let mut away = AwayHost::default();
    away.update(true, at(10));
    away.update(false, at(40));
    assert_eq!(away.lasts(at(100)).as_secs(), 30);
    away.add_time_with_leader(Duration::from_secs(11));
    assert_eq!(away.lasts(at(111)), Duration::ZERO);
}
