//! Hosts whose clocks are wrong, and a convention that was off for days. `faketime` shifts the wall clock of one process, but
//! not the monotonic clock that leases use.

use crate::{
    harness::{Agent, Convention, copy_of_data, executable, free_address, wait_for},
    workflows::{self, payments::Payments, tasks},
};
use odeon_protocol::checked_json;
use std::{
    path::{Path, PathBuf},
    process::Command,
};

/// Returns a script that runs `odeon` with its wall clock shifted by `offset`.
fn at(offset: &str, directory: &Path) -> PathBuf {
    let path = directory.join(format!("odeon{offset}"));
    let script = format!(
        "#!/bin/sh\nFAKETIME_DONT_FAKE_MONOTONIC=1 exec faketime -f {offset} {} \"$@\"\n",
        executable("odeon").display()
    );
    // A separate process writes the file. If this process did, a child that another test spawns meanwhile could inherit
    // the open file, which could then not be executed.
    let write = r#"printf %s "$1" >"$2" && chmod 755 "$2""#;
    let written = Command::new("sh").args(["-c", write, "sh", &script]).arg(&path).status();
    assert!(written.expect("a shell").success());
    path
}

#[test]
#[ignore = "needs faketime: .ci/long clocks"]
fn the_error_for_a_wrong_clock_shows_both_times() {
    let scripts = tempfile::tempdir().expect("a directory");
    let convention = Convention::one(&[]);
    let peer = convention.agents[0].quic.clone();
    let token = convention.token("voter");
    for (offset, says) in [("-9d", "the certificate is not valid before 20"), ("+9d", "the certificate expired at 20")]
    {
        let (name, ip, data) = convention.next_place();
        let program = at(offset, scripts.path());
        let args = ["--join", &peer, "--token", &token];
        let joiner = Agent::spawn_of(&program, &name, &format!("{ip}:0"), &data, &args);
        let line = wait_for("the clock to be named", || {
            joiner.log().lines().find(|line| line.contains(says)).map(str::to_owned)
        });
        assert!(line.contains("The clock of one of the two hosts is wrong") && line.contains("NTP"), "{line}");
        drop(joiner);
        std::fs::remove_dir_all(data).expect("it is gone");
    }
    let hosts = convention.agents[0].json(&["hosts"]);
    assert_eq!(hosts.as_array().map(Vec::len), Some(1), "{hosts}");
}

#[test]
#[ignore = "needs faketime: .ci/long clocks"]
fn a_cluster_that_was_off_for_nine_days_forms_again() {
    let scripts = tempfile::tempdir().expect("a directory");
    let probe = executable("probe");
    let worker = ["--worker", probe.to_str().expect("UTF-8")];
    let mut convention = Convention::start(3, &worker);
    assert_eq!(convention.agents[0].odeon(&["tell", "probe.counter/kept", "Add", r#"{"by": 2}"#]).code, 0);
    wait_for("the name to be there", || {
        (convention.agents[2].ask("probe.counter/kept", "Get", "")["value"] == 2).then_some(())
    });
    convention.agents.iter_mut().for_each(Agent::kill);
    let later = at("+9d", scripts.path());
    convention.agents.iter_mut().for_each(|agent| agent.again_as(&later, &worker));
    convention.agents.iter_mut().for_each(Agent::ready);
    for agent in &convention.agents {
        assert_eq!(agent.json(&["hosts"]).as_array().map(Vec::len), Some(3));
        wait_for("all to be up", || {
            let hosts = agent.json(&["hosts"]);
            hosts.as_array().expect("a list").iter().all(|host| host["state"] == "up").then_some(())
        });
        // The name is still declared, and its actor restarted with empty state.
        assert_eq!(agent.ask("probe.counter/kept", "Get", "")["value"], 0);
    }
}

#[test]
#[ignore = "needs faketime: .ci/long clocks"]
fn a_host_whose_clock_has_jumped_fires_no_reminder_early() {
    let scripts = tempfile::tempdir().expect("a directory");
    let mut convention = workflows::start(3, &[]);
    let due = workflows::unix_millis() + 3_600_000;
    workflows::set_alarm(&convention.agents[2], "a", due);
    assert!(convention.agents[2].stop());
    convention.agents[2].again_as(&at("+2h", scripts.path()), &[]);
    convention.agents[2].ready();
    let ahead = &convention.agents[2];
    wait_for("the clock to be named", || ahead.log().contains("ahead of the voters' clocks").then_some(()));
    for key in ["a", "b"] {
        let name = format!("probe.alarm/{key}");
        wait_for("the actor to run on that host", || {
            workflows::read(ahead, &name, "Rings");
            (ahead.odeon(&["move", &name, "h3"]).code == 0).then_some(())
        });
    }
    workflows::set_alarm(ahead, "b", workflows::unix_millis() + 300);
    wait_for("the near reminder", || (workflows::read(ahead, "probe.alarm/b", "Rings")["rings"] == 1).then_some(()));
    assert!(workflows::read(ahead, "probe.alarm/b", "Rings")["late_ms"].as_u64() < Some(60_000));
    assert_eq!(workflows::read(ahead, "probe.alarm/a", "Rings")["rings"], 0);
}

#[test]
#[ignore = "needs faketime: .ci/long clocks"]
fn the_idempotency_keys_of_earlier_formats_are_honoured_within_their_day() {
    assert_key_is_honoured("3", 1_798_586_092);
    assert_key_is_honoured("4", 1_799_090_245);
}

fn assert_key_is_honoured(format: &str, used_at_seconds: u64) {
    let data = copy_of_data(format);
    let probe = format!("{} workflows v1", executable("probe").display());
    let offset = (used_at_seconds + 3600).cast_signed() - (workflows::unix_millis() / 1000).cast_signed();
    let program = at(&format!("{offset:+}"), data.path());
    let quic = free_address("127.0.9.3");
    let mut agent = Agent::spawn_of(&program, "h1", &quic, &data.path().join("h1"), &["--worker", &probe]);
    agent.ready();
    let repeated = agent.json(&["ask", "probe.careful/keyed", "Raise", r#"{"by": 7}"#, "--idempotency-key", "once"]);
    assert_eq!((repeated, crate::storage::value(&agent, "keyed")), (7.into(), 8.into()));
}

#[test]
#[ignore = "needs faketime: .ci/long clocks"]
fn an_upgrade_finishes_although_all_certificates_have_expired() {
    let scripts = tempfile::tempdir().expect("a directory");
    let mut convention = Convention::start(3, &[]);
    let token = convention.token("member");
    convention.spawn(&token, &[]).ready();
    wait_for("three voters", || (convention.agents[0].json(&["status"])["failover"] == true).then_some(()));
    convention.agents.iter_mut().for_each(Agent::kill);
    let later = at("+9d", scripts.path());
    for agent in &mut convention.agents {
        let path = agent.data.join("identity.json");
        let record = std::fs::read(&path).expect("it is there");
        let mut earlier = checked_json::from_slice::<serde_json::Value>(&record).expect("it is intact").value;
        earlier["version"] = 1.into();
        std::fs::write(path, earlier.to_string()).expect("it is writable");
        agent.again_as(&later, &[]);
    }
    convention.agents.iter_mut().for_each(Agent::ready);
}

/// Restarts some of three hosts with a shifted clock while a task waits for its retry.
fn assert_cluster_survives(offset: &str, shifted_hosts: usize) {
    let scripts = tempfile::tempdir().expect("a directory");
    let payments = Payments::start(1, 100);
    let mut convention = tasks::start_orders(3, &payments, &[]);
    convention.agents[0].ask("probe.order/a", "Pay", r#"{"number": 0}"#);
    wait_for("a failed attempt", || convention.agents[0].json(&["tasks"])[0]["error"].as_str().map(drop));
    let program = at(offset, scripts.path());
    convention.agents[..shifted_hosts].iter_mut().for_each(|agent| assert!(agent.stop()));
    convention.agents[..shifted_hosts].iter_mut().for_each(|agent| agent.again_as(&program, &[]));
    convention.agents.iter_mut().for_each(Agent::ready);
    let [first, _, last] = &mut convention.agents[..] else { unreachable!() };
    let has_failover = |agent: &Agent| (agent.json(&["status"])["failover"] == true).then_some(());
    wait_for("a failover to be possible", || has_failover(first));
    assert_eq!(first.json(&["tasks"])[0]["name"], "probe.order/a", "{offset} on {shifted_hosts}");
    let calls = payments.state().calls;
    wait_for("a retry", || (payments.state().calls > calls).then_some(()));

    assert!(last.stop());
    last.again(&[]);
    last.ready();
    wait_for("the host to rejoin", || has_failover(first).and_then(|()| has_failover(last)));
}

#[test]
#[ignore = "needs faketime: .ci/long clocks"]
fn hosts_rejoin_and_retries_continue_after_all_clocks_were_set_back() {
    assert_cluster_survives("-2h", 3);
}

mod slow {
    #[test]
    #[ignore = "needs faketime: .ci/long clocks"]
    fn hosts_rejoin_and_retries_continue_with_any_shift_of_one_clock_or_all() {
        for offset in ["-10m", "+10m", "-2h", "+2h", "-2d", "+2d"] {
            [1, 3].into_iter().for_each(|hosts| super::assert_cluster_survives(offset, hosts));
        }
    }
}
