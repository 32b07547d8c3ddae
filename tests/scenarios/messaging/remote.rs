//! Clients on machines without an agent.

use super::Cluster;
use crate::harness::{Convention, PATIENCE, Ran, executable, odeon, wait_for};
use odeon::{ExitCause, System, client::Admin};
use odeon_transport::remote::RemoteCluster;
use probe::{
    Add, Counter, Get,
    live::{Audience, Gather, LAST_WORDS, Speak, Speaker, TOPIC, Word},
};
use std::{
    collections::BTreeSet,
    process::{Command, Stdio},
};

/// Each command with the least role that may run it, or `local`. Those that would disturb the cluster name something that does not exist.
const COMMANDS: &[(&str, &str)] = &[
    ("client", "status"),
    ("client", "health"),
    ("client", "hosts"),
    ("client", "hosts --watch"),
    ("client", "names"),
    ("client", "actors"),
    ("client", "troupes"),
    ("client", "types"),
    ("client", "types probe.counter"),
    ("client", "top"),
    ("client", "capability list"),
    ("client", "create probe.counter --name a"),
    ("client", "ask a Get"),
    ("client", r#"tell a Add {"by":1}"#),
    ("client", "inspect a"),
    ("client", "reminders"),
    ("client", "reminders cancel none/1 key"),
    ("client", "tasks"),
    ("client", "tasks cancel none/1 key"),
    ("client", "deliveries"),
    ("client", "deliveries return none/1 1-1"),
    ("client", "subscribe news --count 0"),
    ("client", "dead-letters"),
    ("client", "stop a"),
    ("client", "stop none --kill"),
    ("client", "stop none --forget"),
    ("client", "delete none"),
    ("admin", "deploy none /dev/null"),
    ("admin", "apply APPLY"),
    ("admin", "rollback none"),
    ("admin", "rollback none --to 1"),
    ("admin", "undeploy none"),
    ("admin", "deployments"),
    ("admin", "deployments none --history"),
    ("admin", "workers"),
    ("admin", "workers stop w99"),
    ("admin", "workers restart w99"),
    ("admin", "logs"),
    ("admin", "events"),
    ("admin", "log-level"),
    ("admin", "links"),
    ("admin", "links close none"),
    ("admin", "token create --role admin"),
    ("admin", "token list"),
    ("admin", "token revoke 0"),
    ("admin", "capability set gpu=1"),
    ("admin", "capability unset gpu"),
    ("admin", "drain none"),
    ("admin", "undrain none"),
    ("admin", "evict none"),
    ("admin", "move none h1"),
    ("admin", "rebalance --dry-run"),
    ("admin", "state list"),
    ("admin", "state show none"),
    ("admin", "state export FOLDER/states.jsonl"),
    ("admin", "state import EXPORT --partial"),
    ("admin", "state adopt none"),
    ("local", "leave"),
    ("local", "run /bin/true"),
    ("backup", "backup FOLDER/remote --force"),
    ("local", "restore FOLDER/backup --data FOLDER/data --name h9"),
    ("local", "recover"),
    ("local", "doctor"),
    ("local", "agent"),
    ("local", "dev"),
    ("local", "demo"),
    ("local", "bench"),
];

/// These commands use no agent.
const WITHOUT_AGENT: [&str; 3] = ["new", "secret", "completions"];

fn remotely(address: &str, token: &str, words: &[&str]) -> Ran {
    let mut command = Command::new(executable("odeon"));
    command.args(["--remote", address]).args(words).env("ODEON_TOKEN", token).env_remove("ODEON_AGENT");
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // A command that runs until Ctrl-C also ends when its output is closed.
    child.stdout.take_if(|_| words.contains(&"--watch") || words == ["dead-letters"]);
    let output = child.wait_with_output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    Ran { code: output.status.code().unwrap(), out: text(output.stdout), err: text(output.stderr) }
}

#[test]
fn each_role_has_exactly_its_documented_rights() {
    let help = odeon(&["--help"]).out;
    let listed =
        help.split("Options:").next().unwrap().lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let covered = COMMANDS.iter().filter_map(|(_, words)| words.split(' ').next()).chain(WITHOUT_AGENT);
    assert_eq!(
        BTreeSet::from_iter(listed.filter(|name| !name.is_empty())),
        covered.collect(),
        "the table has every command"
    );

    let cluster = Cluster::start(1);
    let folder = tempfile::tempdir().unwrap();
    let address = &cluster.convention.agents[0].quic;
    let folder = folder.path().to_str().unwrap();
    std::fs::write(format!("{folder}/apply.toml"), "[none]\npath = \"apply.toml\"").unwrap();
    for (role, may_run) in [
        ("voter", &[][..]),
        ("member", &[]),
        ("client", &["client"]),
        ("backup", &["client", "backup"]),
        ("admin", &["client", "admin"]),
    ] {
        let token = cluster.convention.token(role);
        for (needs, words) in COMMANDS {
            let words = words
                .replace("APPLY", "FOLDER/apply.toml")
                .replace("EXPORT", concat!(env!("CARGO_MANIFEST_DIR"), "/data/2/export.jsonl"))
                .replace("FOLDER", folder);
            let ran = remotely(address, &token, &Vec::from_iter(words.split(' ')));
            let refusals = ["is not permitted", "only lets a host join", "works only on the agent's own host"];
            let is_refused = refusals.iter().any(|text| ran.err.contains(text));
            assert_eq!(is_refused, !may_run.contains(needs), "{role}: {words}: {ran:?}");
            assert!(if is_refused { ran.code == 6 } else { ![2, 3].contains(&ran.code) }, "{role}: {words}: {ran:?}");
        }
    }

    // The command line refuses these by itself, so they are sent directly.
    let link = cluster.run(RemoteCluster::new(address, &cluster.convention.token("admin")).unwrap().connect());
    let admin = cluster.run(Admin::over(link.unwrap())).unwrap();
    for request in [r#""run", "path": "/bin/true""#, &format!(r#""backup", "file": "{folder}/backup""#), r#""doctor""#]
    {
        let refusal = cluster.run(admin.admin(format!(r#"{{"command": {request}}}"#))).unwrap_err();
        assert!(refusal.text.ends_with("is not permitted"), "{request}: {refusal}");
    }
    let refusal = cluster.run(admin.read_backup(1)).unwrap_err();
    assert!(refusal.text.ends_with("is not permitted"), "{refusal}");
}

#[test]
fn only_a_valid_token_of_this_cluster_connects_and_a_member_host_creates_no_admin() {
    let mut convention = Convention::one(&[]);
    let other = Convention::one(&[]);
    let member = convention.token("member");
    convention.spawn(&member, &[]).ready();
    let made = |args: &[&str]| {
        convention.agents[0].json(&[&["token", "create", "--role", "client"], args].concat())["token"]
            .as_str()
            .unwrap()
            .to_owned()
    };
    let status = |token: &str| remotely(&convention.agents[1].quic, token, &["status"]);
    let revoked = made(&[]);
    let expired = made(&["--ttl", "1s"]);
    assert_eq!(status(&revoked).code, 0, "a host without the secrets asks the leader");
    convention.agents[0].json(&["token", "revoke", revoked.split('-').nth(3).unwrap()]);
    let wait_for_refusal = |token: &str, text: &str| {
        wait_for(text, || Some(status(token)).filter(|ran| ran.code == 6 && ran.err.contains(text)));
    };
    // This comes first, because creating the next token removes the expired one.
    wait_for_refusal(&expired, "has expired");
    let refused = [
        (revoked, "revoked"),
        (expired, "expired and was removed"),
        (made(&["--uses", "1"]), "--uses"),
        (other.token("admin"), "different cluster"),
    ];
    for (token, text) in refused {
        wait_for_refusal(&token, text);
    }
    assert_eq!(status("secret").code, 2);
    let escalated = convention.agents[1].odeon(&["token", "create", "--role", "admin"]);
    assert!(escalated.code != 0 && escalated.err.contains("admin token"), "{escalated:?}");
}

#[test]
fn a_client_reconnects_to_another_host_until_its_token_is_revoked() {
    let mut cluster = Cluster::start(3);
    let token = cluster.convention.token("client");
    let system = cluster.run(System::connect_remote(&cluster.convention.agents[2].quic, &token)).unwrap();
    let counter = cluster.create::<Counter>(&system, "h1");
    let speaker = cluster.create::<Speaker>(&system, "h2");
    let mut words = cluster.run(system.topic::<Word>(TOPIC).subscribe()).unwrap();
    let watch = system.watch(&speaker);
    cluster.run(counter.ask(Add { by: 5 })).unwrap();
    cluster.convention.agents[2].kill();
    assert_eq!(wait_for("the client to reconnect", || cluster.run(counter.ask(Get)).ok()).value, 5);
    wait_for("the subscription to be renewed", || {
        cluster.run(speaker.ask(Speak { count: 1, per_second: 1, bytes: 0 })).unwrap();
        words.try_next()
    })
    .unwrap();
    speaker.stop();
    assert_eq!(cluster.run(watch).actor, speaker.address());
    let watch = system.watch(&counter);
    cluster.convention.agents[0].json(&["token", "revoke", token.split('-').nth(3).unwrap()]);
    let error = wait_for("the client to be disconnected", || cluster.run(counter.ask(Get)).err());
    assert!(error.to_string().contains("revoked"), "{error}");
    cluster.run(system.stopping());
    assert!(matches!(cluster.run(watch).cause, ExitCause::WatchFailed(_)));
    cluster.run(async { while words.next().await.is_some() {} });
}

#[test]
fn a_client_leaves_an_evicted_host_and_subscribers_learn_what_it_lost() {
    let cluster = Cluster::start(3);
    let agents = &cluster.convention.agents;
    let token = cluster.convention.token("client");
    let remote = cluster.run(System::connect_remote(&agents[2].quic, &token)).unwrap();
    let local = cluster.client(0);
    let mut words = cluster.run(local.topic::<Word>(TOPIC).subscribe()).unwrap();
    let publish = |number| remote.topic(TOPIC).publish(Word { number, micros: 0, text: String::new() });
    // An actor that never finishes its handler keeps the evicted agent running for several seconds.
    cluster.run(cluster.create::<Audience>(&local, "h3").ask(Gather { listeners: 1, are_stuck: true })).unwrap();
    publish(0).unwrap();
    cluster.run(words.next()).unwrap().unwrap();
    agents[0].json(&["evict", "h3", "--force"]);
    wait_for("the evicted agent to stop its worker", || agents[2].log().contains("stopping 1 worker").then_some(()));
    assert_eq!(remotely(&format!("{},{}", agents[2].quic, agents[0].quic), &token, &["status"]).code, 0);
    let mut published = 1;
    let mut accounted = 1;
    wait_for("the client to use another host", || {
        published += u64::from(publish(published).is_ok());
        let reply = cluster.run(remote.named::<Counter>("any").ask(Get).timeout(PATIENCE / 20));
        reply.ok().filter(|counted| counted.host != "h3")
    });
    publish(published).unwrap();
    while accounted <= published {
        accounted += cluster.run(words.next()).unwrap().map_or_else(|missed| missed.count, |_| 1);
    }
    assert_eq!(accounted, published + 1);
}

#[test]
fn the_last_messages_of_a_program_that_exits_arrive() {
    const RUNS: u64 = 10;
    let cluster = Cluster::start(1);
    let mut words = cluster.run(cluster.client(0).topic::<Word>(TOPIC).subscribe()).unwrap();
    let mut program = Command::new(executable("probe"));
    program.args(["remote", &cluster.convention.agents[0].quic]).env("ODEON_TOKEN", cluster.convention.token("client"));
    (0..RUNS).for_each(|_| assert!(program.output().unwrap().status.success()));
    (0..RUNS * LAST_WORDS)
        .for_each(|count| assert_eq!(cluster.run(words.next()).unwrap().unwrap().number, count % LAST_WORDS));
}

#[test]
fn the_command_line_explains_that_its_token_has_expired() {
    let convention = Convention::one(&[]);
    let token = convention.agents[0].json(&["token", "create", "--role", "client", "--ttl", "3s"])["token"].take();
    let ran = remotely(&convention.agents[0].quic, token.as_str().unwrap(), &["subscribe", TOPIC]);
    assert!(ran.code == 6 && ran.err.contains("has expired"), "{ran:?}");
}
