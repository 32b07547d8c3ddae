use super::*;
use odeon_node::doctor::ClockReport;

/// A healthy host.
fn well(name: &str) -> HostReport {
    HostReport {
        name: name.into(),
        address: format!("{name}:7400"),
        state: "up".into(),
        asked: true,
        silence: None,
        version: Some("0.1.0".into()),
        clock: Some(ClockReport { ahead_us: 400, round_trip_us: 300 }),
    }
}

fn silent(name: &str, state: &str) -> HostReport {
    let silence = Silence { why: "no reply within 5s".into(), dials: 3, seconds: 14 };
    HostReport { state: state.into(), silence: Some(silence), version: None, clock: None, ..well(name) }
}

fn dialled(by: &str, failed: Option<&str>) -> DialBack {
    DialBack { by: by.into(), address: Some("h1:7400".into()), failed: failed.map(str::to_owned) }
}

/// The facts of a healthy host in a cluster of three.
fn facts() -> DoctorFacts {
    DoctorFacts {
        host: "h1".into(),
        version: "0.1.0".into(),
        leader: Some("h2".into()),
        listens_on: "0.0.0.0:7400".into(),
        address: "h1:7400".into(),
        hosts: vec![well("h2"), well("h3")],
        dialled_back: vec![dialled("h2", None), dialled("h3", None)],
        ..DoctorFacts::default()
    }
}

/// Asserts that exactly these findings are marked `LOOK`, and that each contains the given strings.
#[track_caller]
fn check(facts: &DoctorFacts, looks: &[(&str, &[&str])]) {
    let findings = judge(facts);
    let found: Vec<&Finding> = findings.iter().filter(|finding| !finding.ok).collect();
    assert_eq!(found.len(), looks.len(), "{found:#?}");
    for (finding, (what, parts)) in found.into_iter().zip(looks) {
        assert_eq!(finding.what, *what, "{finding:?}");
        let lacks = parts.iter().find(|part| !finding.text.contains(**part));
        assert_eq!(lacks, None, "{finding:?}");
    }
}

#[track_caller]
fn text_of(facts: &DoctorFacts, what: &str) -> String {
    judge(facts).into_iter().find(|finding| finding.what == what).expect("there is such a finding").text
}

#[test]
fn a_healthy_host_has_no_problems() {
    check(&facts(), &[]);
    assert_eq!(text_of(&facts(), "udp"), "2 of 2 other hosts responded: h2, h3");
    assert_eq!(text_of(&facts(), "advertised address"), "h1:7400 is reachable (dialled from a new port by h2, h3)");
    assert_eq!(text_of(&facts(), "clocks"), "within 0 ms of this host's clock (2 other hosts compared)");
    assert_eq!(text_of(&facts(), "versions"), "Odeon 0.1.0 on 3 of 3 hosts");
}

#[test]
fn a_single_host_has_no_problems() {
    let alone = DoctorFacts { hosts: Vec::new(), dialled_back: Vec::new(), ..facts() };
    check(&alone, &[]);
    assert_eq!(text_of(&alone, "advertised address"), "h1:7400 was not tested (no other host is available to dial it)");
}

#[test]
fn no_leader() {
    check(&DoctorFacts { leader: None, ..facts() }, &[("leader", &["no quorum", "Start the missing voters"])]);
}

#[test]
fn a_host_that_is_down_is_named_once() {
    let facts = DoctorFacts { hosts: vec![well("h2"), silent("h3", "down")], ..facts() };
    let parts = ["h3 at h3:7400 is down", "no reply within 5s; 3 failed dials in the last 14 s", "odeon evict h3"];
    check(&facts, &[("host", &parts)]);
    assert_eq!(text_of(&facts, "udp"), "1 of 2 other hosts responded: h2");
    assert_eq!(text_of(&facts, "versions"), "Odeon 0.1.0 on 2 of 3 hosts");
}

#[test]
fn other_states_have_their_advice() {
    for (state, advice) in [("draining", "accepts no new actors"), ("joining", "Wait"), ("suspect", "Start its agent")]
    {
        let facts =
            DoctorFacts { hosts: vec![well("h2"), HostReport { state: state.into(), ..well("h3") }], ..facts() };
        check(&facts, &[("host", &[state, advice])]);
    }
}

#[test]
fn a_host_that_is_up_but_unreachable_suggests_a_firewall() {
    let facts = DoctorFacts { hosts: vec![well("h2"), silent("h3", "up")], ..facts() };
    check(&facts, &[("udp", &["h3 at h3:7400", "reported as up", "UDP is blocked between the two", "--advertise"])]);
}

#[test]
fn no_reply_from_any_host_suggests_a_local_firewall() {
    let facts = DoctorFacts { hosts: vec![silent("h2", "up"), silent("h3", "suspect")], ..facts() };
    check(
        &facts,
        &[("host", &["h3"]), ("udp", &["no other host responds", "h2:7400", "h3:7400", "UDP is blocked on this host"])],
    );
}

#[test]
fn hosts_that_were_not_asked_are_counted() {
    let left_out = HostReport { state: "down".into(), asked: false, version: None, clock: None, ..well("h9") };
    let facts = DoctorFacts { hosts: vec![well("h2"), left_out], not_asked: 40, ..facts() };
    check(&facts, &[("host", &["h9 at h9:7400 is down"])]);
    assert_eq!(text_of(&facts, "udp"), "1 of 41 other hosts responded: h2 (40 not checked)");
    assert_eq!(text_of(&facts, "versions"), "Odeon 0.1.0 on 2 of 42 hosts");
}

#[test]
fn an_unreachable_advertised_address_is_reported() {
    let fails = |by| dialled(by, Some("no reply within 2s"));
    let parts = ["h2 dialled h1:7400: no reply within 2s", "Allow incoming UDP to 0.0.0.0:7400", "--advertise"];
    let some = DoctorFacts { dialled_back: vec![fails("h2"), dialled("h3", None)], ..facts() };
    check(&some, &[("advertised address", &[&parts[..], &["not reachable at h1:7400 from some hosts (h2"]].concat())]);
    let all = DoctorFacts { dialled_back: vec![fails("h2"), fails("h3")], ..facts() };
    check(&all, &[("advertised address", &[&parts[..], &["not reachable at h1:7400 (h2", "h3 dialled"]].concat())]);
}

#[test]
fn a_dial_that_was_not_made_proves_nothing() {
    let busy = DialBack { by: "h2".into(), address: None, failed: Some("it is busy dialling other hosts".into()) };
    let facts = DoctorFacts { dialled_back: vec![busy.clone()], ..facts() };
    check(&facts, &[]);
    assert!(text_of(&facts, "advertised address").contains("not tested (h2: it is busy dialling other hosts"));
    let reached = DoctorFacts { dialled_back: vec![busy, dialled("h3", None)], ..facts };
    assert!(text_of(&reached, "advertised address").contains("by h3"));
}

#[test]
fn clock_skew_is_reported_with_its_direction() {
    let with = |ahead_us, round_trip_us| {
        let clock = Some(ClockReport { ahead_us, round_trip_us });
        DoctorFacts { hosts: vec![well("h2"), HostReport { clock, ..well("h3") }], ..facts() }
    };
    check(
        &with(5_200_000, 1000),
        &[("clocks", &["h3 is 5 s ahead of this host", "Certificates", "Leases do not", "NTP"])],
    );
    check(&with(-90_000_000, 1000), &[("clocks", &["h3 is 90 s behind this host"])]);
    check(&with(-900_000, 1000), &[]);
    // Half the round trip may explain it.
    check(&with(1_400_000, 1_000_000), &[("distance", &["round-trip time to h3 is 1000 ms", "near each other"])]);
}

#[test]
fn differing_versions_are_reported() {
    let newer = HostReport { version: Some("0.2.0".into()), ..well("h3") };
    let parts = ["Odeon 0.1.0 on h1, h2;", "Odeon 0.2.0 on h3.", "upgrade"];
    check(&DoctorFacts { hosts: vec![well("h2"), newer], ..facts() }, &[("versions", &parts)]);
}

#[test]
fn a_host_without_a_version_is_reported() {
    let starting = HostReport { version: None, clock: None, ..well("h3") };
    let parts = ["Odeon 0.1.0 on h1, h2;", "unknown on h3 (still starting", "upgrade"];
    check(&DoctorFacts { hosts: vec![well("h2"), starting], ..facts() }, &[("versions", &parts)]);
}

#[test]
fn states_on_a_single_disk_are_reported() {
    let kept_on =
        |hosts: &[&str]| DoctorFacts { state_hosts: hosts.iter().map(ToString::to_string).collect(), ..facts() };
    check(&kept_on(&["h1", "h2", "h3"]), &[]);
    check(&kept_on(&["h1"]), &[("states", &["only on h1", "odeon token create --role voter"])]);
}
