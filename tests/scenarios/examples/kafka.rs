//! `flights` with librdkafka's mock broker. `.ci/long kafka` builds the example with the feature that these tests need.

use super::flights::{collate, cut_off, flights_file, get, start};
use crate::harness::{PATIENCE, executable, free_address, http, wait_for, wait_within};
use serde_json::{Value, json};
use std::{
    io::{BufRead, BufReader, Read},
    net::{TcpListener, TcpStream},
    ops::Range,
    path::Path,
    process::{Child, Command, Stdio},
};

/// A process of `flights`, and the address that it serves. It is killed when it is dropped.
struct Flights(Child, String);

impl Drop for Flights {
    fn drop(&mut self) {
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}

fn flights() -> Command {
    Command::new(executable("flights"))
}

impl Flights {
    fn broker() -> Self {
        let mut child =
            flights().arg("mock-broker").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("a broker");
        let line = BufReader::new(child.stdout.take().expect("a pipe")).lines().next();
        Self(child, line.expect("an address").expect("text"))
    }

    /// Runs a consumer without an agent.
    fn consumer(brokers: &str, data: &Path, args: &[&str]) -> Self {
        let address = free_address("127.0.0.1");
        let child =
            flights().args(["--brokers", brokers, "--http", &address]).args(args).env("ODEON_DATA", data).spawn();
        let consumer = Self(child.expect("a consumer"), address);
        wait_for("its port", || TcpStream::connect(&consumer.1).ok());
        consumer
    }

    /// Publishes flights with these numbers to this broker.
    fn publish(&self, numbers: Range<u32>, tail: impl Fn(u32) -> String, delay: u32, args: &[&str]) {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let rows: String = numbers.map(|n| format!("2013-01-{},{},{n},{delay}\n", 1 + n / 20_000, tail(n))).collect();
        std::fs::write(&file, format!("date,tailnum,flight,dep_delay\n{rows}")).expect("room");
        let replay = flights().arg("replay").arg(file.path()).args(["--brokers", &self.1]).args(args).status();
        assert!(replay.expect("it starts").success());
    }

    fn wait_for_totals(&self, are_right: impl Fn(&Value) -> bool) -> Value {
        let totals = || serde_json::from_str(&http(&self.1, "GET /totals", "").1).ok();
        wait_within(PATIENCE * 4, "the totals", || totals().filter(&are_right))
    }
}

fn fifty_aircraft(number: u32) -> String {
    format!("N{}", number % 50)
}

fn warns(totals: &Value, text: &str) -> bool {
    totals["warnings"].to_string().contains(text)
}

#[test]
#[ignore = "needs Kafka support: .ci/long kafka"]
fn flights_of_a_topic_are_counted_once_through_three_kills_and_a_partition() {
    let broker = Flights::broker();
    assert!(flights().args(["replay", &flights_file(), "--brokers", &broker.1]).status().unwrap().success());
    collate(&format!("--brokers {}", broker.1), 3, true);
}

#[test]
#[ignore = "needs Kafka support: .ci/long kafka"]
fn a_host_that_is_cut_off_loses_its_partitions_and_undoes_no_correction() {
    let broker = Flights::broker();
    let (convention, _) = start(&format!("--brokers {}", broker.1));
    broker.publish(0..100, fifty_aircraft, 0, &[]);
    wait_for("the first flights", || (get(&convention.agents[0], "/totals")["flights"] == 100).then_some(()));
    let holder = convention.agents[0].json(&["names", "--type", "flights.partition"])[0]["host"].clone();
    let (cut, others): (Vec<_>, Vec<_>) = convention.agents.iter().partition(|agent| holder == agent.name);
    let expected = json!({ "flights": 600, "aircraft": 50, "delayed": 600 });
    cut_off(cut[0], || {
        let began = std::time::Instant::now();
        [0, 20].into_iter().for_each(|delay| broker.publish(0..600, fifty_aircraft, delay, &[]));
        wait_for("the other hosts to read all partitions", || (get(others[0], "/totals") == expected).then_some(()));
        println!("the corrections were counted {:.1?} after the cut", began.elapsed());
    });
    // Later events show that everything before them has been handled.
    wait_for("the host to rejoin", || (get(cut[0], "/totals")["flights"] == 600).then_some(()));
    broker.publish(600..700, fifty_aircraft, 0, &[]);
    let totals =
        wait_for("the last flights", || Some(get(cut[0], "/totals")).filter(|totals| totals["flights"] == 700));
    assert_eq!(totals["delayed"], 600);
}

#[test]
#[ignore = "needs Kafka support: .ci/long kafka"]
fn every_copy_reads_the_whole_topic_and_offsets_stay_with_their_states() {
    let broker = Flights::broker();
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    broker.publish(0..600, fifty_aircraft, 0, &["-X", "compression.codec=zstd"]);
    let first = Flights::consumer(&broker.1, folders[0].path(), &[]);
    first.wait_for_totals(|totals| totals["flights"] == 600);
    let second = Flights::consumer(&broker.1, folders[1].path(), &[]);
    broker.publish(600..700, fifty_aircraft, 0, &[]);
    for copy in [first, second] {
        copy.wait_for_totals(|totals| *totals == json!({ "flights": 700, "aircraft": 50, "delayed": 0 }));
    }
    // The saved offsets mean nothing to another broker.
    let other = Flights::broker();
    other.publish(1000..2000, fifty_aircraft, 0, &[]);
    Flights::consumer(&other.1, folders[0].path(), &[])
        .wait_for_totals(|totals| totals["flights"] == 1700 && warns(totals, "replaced"));
}

#[test]
#[ignore = "needs Kafka support: .ci/long kafka"]
fn a_placeholder_tail_number_does_not_stop_the_stream() {
    let broker = Flights::broker();
    broker.publish(0..33_000, |_| "UNKNOW".to_owned(), 0, &[]);
    broker.publish(33_000..33_100, fifty_aircraft, 0, &[]);
    let data = tempfile::tempdir().unwrap();
    let consumer = Flights::consumer(&broker.1, data.path(), &[]);
    consumer.wait_for_totals(|totals| *totals == json!({ "flights": 33_100, "aircraft": 51, "delayed": 0 }));
    wait_for("the placeholder to list all its flights", || {
        let aircraft: Value = serde_json::from_str(&http(&consumer.1, "GET /aircraft/UNKNOW", "").1).ok()?;
        (aircraft["flights"].as_array()?.len() == 33_000).then_some(())
    });
}

#[test]
#[ignore = "needs Kafka support: .ci/long kafka"]
fn events_that_retention_has_deleted_cause_a_warning() {
    // The mock broker keeps 5 MiB of each partition, and these events all go to one.
    let broker = Flights::broker();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("date,tailnum,flight,dep_delay\n{}", "2013-01-01,N1,7,0\n".repeat(40_000))).unwrap();
    assert!(flights().arg("replay").arg(file.path()).args(["--brokers", &broker.1]).status().unwrap().success());
    let data = tempfile::tempdir().unwrap();
    Flights::consumer(&broker.1, data.path(), &[])
        .wait_for_totals(|totals| totals["flights"] == 1 && warns(totals, "before they were read"));
}

#[test]
#[ignore = "needs Kafka support: .ci/long kafka"]
fn client_settings_apply_and_a_silent_broker_causes_a_warning() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    silent.set_nonblocking(true).unwrap();
    let settings = ["security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-256", "sasl.username=a", "sasl.password=b"];
    let args = settings.map(|setting| ["-X", setting]).concat();
    let data = tempfile::tempdir().unwrap();
    let consumer = Flights::consumer(&silent.local_addr().unwrap().to_string(), data.path(), &args);
    let mut stream = wait_for("a connection", || silent.accept().ok()).0;
    let mut first = [0];
    stream.set_read_timeout(Some(PATIENCE)).and_then(|()| stream.read_exact(&mut first)).unwrap();
    assert_eq!(first, [0x16], "a TLS handshake");
    consumer.wait_for_totals(|totals| warns(totals, "cannot read the topic"));

    let refused = flights().args(["--http", "nowhere", "-X", "sasl.pasword=secret"]).output().unwrap();
    let error = String::from_utf8_lossy(&refused.stderr);
    assert!(error.contains("-X sasl.pasword") && !error.contains("secret"), "{error}");
}
