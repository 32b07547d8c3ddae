//! A host that cannot be admitted yet waits, and reports the reason.

use crate::harness::{Agent, Convention, wait_for, wait_within};
use std::{fs, path::Path, time::Duration};

fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

#[test]
fn an_agent_waits_for_a_valid_token_file_and_the_doctor_reports_it() {
    let convention = Convention::one(&[]);
    let (name, ip, data) = convention.next_place();
    let file = data.with_extension("token");
    let here = convention.agents[0].quic.clone();
    let old = convention.token("member");
    let id = convention.agents[0].json(&["token", "list"])[0]["id"].as_str().expect("an id").to_owned();
    assert_eq!(convention.agents[0].odeon(&["token", "revoke", &id]).code, 0);
    fs::write(&file, old).expect("it can be written");
    let args = ["--join", &here, "--token-file", text(&file)];
    let mut joiner = Agent::spawn_at(&name, &format!("{ip}:0"), &data, &args);
    let said = wait_for("the doctor to say what is waited for", || {
        let said = joiner.odeon(&["doctor"]).out;
        said.contains("waiting to join the cluster").then_some(said)
    });
    assert!(said.contains("token") && !said.contains("--bootstrap"), "{said}");
    let status = joiner.odeon(&["status"]);
    assert!(status.code == 3 && status.err.contains("waiting to join the cluster"), "{status:?}");
    fs::write(&file, convention.token("member")).expect("it can be written");
    joiner.ready();
    assert!(!joiner.odeon(&["doctor"]).out.contains("to be admitted"), "it has joined");
}

#[test]
fn a_host_that_lost_its_data_rejoins_under_its_name() {
    let mut convention = Convention::start(3, &[]);
    let token = convention.token("voter");
    let peer = convention.agents[0].quic.clone();
    let join = ["--join", &peer, "--token", &token];
    let id = |convention: &Convention| {
        let hosts = convention.agents[0].json(&["hosts"]);
        let hosts = hosts.as_array().expect("hosts").clone();
        let there = hosts.into_iter().find(|host| host["name"] == "h3" && host["state"] == "up");
        there.map(|host| host["id"].clone())
    };
    let before = id(&convention).expect("h3 is up");
    let name = "h3";
    let ip = "127.0.0.1:0";
    let data = tempfile::tempdir().expect("a directory");
    // Another agent cannot take the name of a running host.
    let mut other = Agent::spawn_at(name, ip, data.path(), &join);
    let refused = other.ends();
    assert!(refused.code == 6 && refused.err.contains("is already a member. Start this agent"), "{refused:?}");

    convention.agents[2].kill();
    fs::remove_dir_all(&convention.agents[2].data).expect("it is there");
    convention.agents[2].again(&join);
    let after =
        wait_within(Duration::from_secs(90), "the new host", || id(&convention).filter(|after| *after != before));
    assert_ne!(after, before);
    convention.agents[2].ready();
    assert!(convention.agents[2].log().contains("Its name becomes available when it is declared dead"));
}
