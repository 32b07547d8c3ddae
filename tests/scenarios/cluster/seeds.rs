//! Seeds form, join and repair a cluster with one command and a shared secret.

use crate::{
    harness::{Agent, executable, free_address, odeon, wait_for, wait_within},
    storage::{raise, until_replicated, value},
    workflows::unix_millis,
};
use std::{fs, time::Duration};
use tempfile::TempDir;

/// The addresses of three seeds, and a folder for their files.
struct Site {
    root: TempDir,
    addresses: [String; 3],
}

impl Site {
    fn new() -> Self {
        let site = Self {
            root: tempfile::tempdir().expect("a folder"),
            addresses: [(); 3].map(|()| free_address("127.0.0.1")),
        };
        site.write_secret("secret", &["new"]);
        site
    }

    fn path(&self, name: &str) -> String {
        self.root.path().join(name).display().to_string()
    }

    fn write_secret(&self, name: &str, command: &[&str]) {
        fs::write(self.path(name), odeon(&[&["secret"], command].concat()).out).expect("it can be written");
    }

    fn start(&self, name: &str, address: &str, secret: &str, more: &[&str]) -> Agent {
        let join = self.addresses.join(",");
        let secret = self.path(secret);
        let probe = executable("probe").display().to_string();
        let args = ["--join", &join, "--expect", "3", "--secret-file", &secret, "--worker", &probe];
        Agent::spawn_at(name, address, &self.root.path().join(name), &[&args, more].concat())
    }

    fn seed(&self, index: usize) -> Agent {
        self.start(&format!("h{}", index + 1), &self.addresses[index], "secret", &[])
    }

    fn form(&self) -> [Agent; 3] {
        let mut agents = [0, 1, 2].map(|index| self.seed(index));
        agents.iter_mut().for_each(Agent::ready);
        agents
    }
}

#[track_caller]
fn until_it_waits_for(agent: &Agent, reason: &str) {
    wait_for(reason, || agent.odeon(&["status"]).err.contains(reason).then_some(()));
}

fn wipe(agent: &mut Agent) {
    agent.kill();
    fs::remove_dir_all(&agent.data).expect("it exists");
}

#[test]
fn seeds_explain_each_mistake_and_form_one_cluster_once_it_is_corrected() {
    let site = Site::new();
    let h1 = site.seed(0);
    let h2 = site.seed(1);
    until_it_waits_for(&h1, "only 2 of the 3 seeds");
    until_it_waits_for(&h1, &format!("{}: no reply. Check that its agent runs, and that UDP port", site.addresses[2]));
    let h3 = site.start("h3", &site.addresses[2], "secret", &["--advertise", &free_address("127.0.0.1")]);
    until_it_waits_for(&h3, "Correct --advertise");
    drop(h3);
    site.write_secret("wrong", &["new"]);
    let h3 = site.start("h3", &site.addresses[2], "wrong", &[]);
    [&h1, &h3].into_iter().for_each(|agent| until_it_waits_for(agent, "it has a different secret"));
    fs::copy(site.path("secret"), site.path("wrong")).expect("it can be copied");
    let mut agents = [h1, h2, h3];
    agents.iter_mut().for_each(Agent::ready);
    assert_eq!(agents.iter().filter(|agent| agent.log().contains("formed a new cluster")).count(), 1);
    wait_for("failover", || (agents[0].json(&["status"])["failover"] == true).then_some(()));
}

#[test]
fn a_members_secret_admits_only_members_until_the_secret_is_replaced() {
    let site = Site::new();
    let seeds = site.form();
    site.write_secret("member", &["member", &site.path("secret")]);
    let mut h4 = site.start("h4", "127.0.0.1:0", "member", &[]);
    h4.ready();
    assert!(h4.odeon(&["token", "create"]).err.contains("cannot create a voter token"));
    fs::write(site.path("secret"), "junk").expect("it can be written");
    wait_for("the problem", || seeds[0].odeon(&["status"]).out.contains("cannot use the secret file").then_some(()));
    site.write_secret("secret", &["new"]);
    let mut h5 = site.start("h5", "127.0.0.1:0", "member", &[]);
    until_it_waits_for(&h5, "it has a different secret");
    site.write_secret("member", &["member", &site.path("secret")]);
    h5.ready();
}

#[test]
fn one_wiped_seed_replaces_itself_and_two_form_no_second_cluster() {
    let site = Site::new();
    let [mut h1, mut h2, mut h3] = site.form();
    raise(&h1, "a", 7);
    until_replicated(&h1, 3);
    wipe(&mut h1);
    // A container or a pod returns with another IP address.
    h1 = site.start("h1", "127.0.0.2:0", "secret", &[]);
    until_it_waits_for(&h1, "a host named h1 is already a member");
    wait_within(Duration::from_secs(90), "the replacement", || (h1.odeon(&["health"]).code == 0).then_some(()));
    until_replicated(&h1, 3);
    assert_eq!(value(&h1, "a"), 7);
    assert!(h1.odeon(&["events"]).out.contains("the new host h1, which replaces it"));

    wipe(&mut h1);
    wipe(&mut h2);
    let wiped = [site.seed(0), site.seed(1)];
    until_it_waits_for(&wiped[0], "see `odeon recover`");
    h3.kill();
    wiped.iter().for_each(|agent| until_it_waits_for(agent, "only 2 of the 3 seeds"));
}

#[test]
fn a_second_cluster_at_a_join_address_is_a_problem_while_it_exists() {
    let site = Site::new();
    let start = |index: usize, args: &[&str]| {
        let name = format!("h{index}");
        let mut agent = Agent::spawn_at(&name, &site.addresses[index], &site.root.path().join(&name), args);
        agent.ready();
        agent
    };
    let first = start(0, &["--bootstrap", "--join", &site.addresses[..2].join(",")]);
    let second = start(1, &["--bootstrap"]);
    let is_reported = || first.json(&["status"])["problems"][0]["kind"] == "other_cluster";
    wait_for("the problem", || is_reported().then_some(()));
    drop(second);
    // A seed that is waiting belongs to no cluster.
    let waiting = site.seed(1);
    until_it_waits_for(&waiting, "no readable --secret-file");
    wait_for("the problem to end", || (!is_reported()).then_some(()));
}

#[test]
fn a_second_machine_with_the_name_of_a_member_replaces_it_only_after_an_eviction() {
    let site = Site::new();
    let elsewhere = Site::new();
    let [h1, h2, mut h3] = site.form();
    let elsewhere = Site { addresses: site.addresses.clone(), ..elsewhere };
    let start_twin = || elsewhere.start("h3", "127.0.0.2:0", &site.path("secret"), &[]);
    until_it_waits_for(&start_twin(), "another machine has been running under the name h3");
    raise(&h1, "a", 7);
    until_replicated(&h1, 3);
    h3.kill();
    let is_dead = || [&h1, &h2].iter().any(|agent| agent.log().contains("host declared dead"));
    wait_within(Duration::from_secs(90), "the host to be declared dead", || is_dead().then_some(()));
    // This is the first status since the kill, but the problem is older.
    let asked = unix_millis();
    let status = h1.json(&["status"]);
    let replica = status["problems"].as_array().into_iter().flatten().find(|problem| problem["kind"] == "replica");
    assert!(replica.and_then(|problem| problem["since"].as_u64()).is_some_and(|since| since < asked), "{status}");
    let mut twin = start_twin();
    until_it_waits_for(&twin, "another machine has been running under the name h3");
    wait_for("the eviction", || (h1.odeon(&["evict", "h3"]).code == 0).then_some(()));
    twin.ready();
}

#[test]
fn seeds_that_have_all_lost_their_data_learn_of_the_old_cluster_from_a_survivor() {
    let site = Site::new();
    let mut seeds = site.form();
    site.write_secret("member", &["member", &site.path("secret")]);
    let mut h4 = site.start("h4", "127.0.0.1:0", "member", &[]);
    h4.ready();
    seeds.iter_mut().for_each(wipe);
    let seeds = site.form();
    for agent in [&h4, &seeds[0]] {
        let is_reported = || agent.json(&["status"])["problems"][0]["kind"] == "other_cluster";
        wait_within(Duration::from_secs(60), "the problem", || is_reported().then_some(()));
    }
}
