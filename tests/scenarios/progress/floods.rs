//! Floods the thread that serves HTTP, routes frames and receives the cluster's packets.

use super::*;
use std::{
    io::{self, Write},
    net::TcpStream,
    thread,
    time::{Duration, Instant},
};

const FLOOD: Duration = Duration::from_secs(30);
const CONNECTIONS: usize = 200;
const LARGE_SENDERS: usize = 3;
const ACTORS: usize = 9;

/// Sends asks without waiting for their replies. Returns the bytes of the responses.
fn flood(address: &str, key: usize, until: Instant) -> u64 {
    let mut requests = TcpStream::connect(address).unwrap();
    let mut responses = requests.try_clone().unwrap();
    let head = format!("POST /v1/ask/probe.saver/{key}/Tally HTTP/1.1\r\nhost: localhost\r\n");
    let many = format!("{head}\r\n").repeat(20);
    // A small buffer lets the flood end in time.
    rustix::net::sockopt::set_socket_send_buffer_size(&requests, 4096).unwrap();
    thread::scope(|scope| {
        let read = scope.spawn(move || io::copy(&mut responses, &mut io::sink()));
        while Instant::now() < until {
            requests.write_all(many.as_bytes()).unwrap();
        }
        requests.write_all(format!("{head}connection: close\r\n\r\n").as_bytes()).unwrap();
        read.join().unwrap().unwrap()
    })
}

#[test]
#[ignore = "long: .ci/long progress"]
fn a_flood_of_requests_and_large_messages_costs_no_lease_and_no_probe() {
    let address = &free_address("127.0.0.1");
    // Otherwise the load would move actors, and only a lost lease should change their epochs.
    let mut convention = Convention::one(&["--http", address, "--rebalance", "off"]);
    let token = convention.token("voter");
    (0..2).for_each(|_| convention.spawn(&token, &["--rebalance", "off"]).ready());
    let h1 = &convention.agents[0];
    deploy(h1);
    let names = Vec::from_iter((0..ACTORS).map(|key| format!("probe.saver/{key}")));
    names.iter().for_each(|name| drop(read(h1, name, "Tally")));
    let epochs = || Vec::from_iter(names.iter().map(|name| h1.json(&["inspect", name])["epoch"].clone()));
    let before = (h1.json(&["status"])["leader"].clone(), epochs());
    let large = &format!("{{{}\"bytes\": 1}}", " ".repeat(8 << 20));
    let until = Instant::now() + FLOOD;
    let mut slowest = Duration::ZERO;
    thread::scope(|scope| {
        let floods = Vec::from_iter((0..CONNECTIONS).map(|at| scope.spawn(move || flood(address, at % ACTORS, until))));
        for key in 0..LARGE_SENDERS {
            scope.spawn(move || {
                while Instant::now() < until {
                    let (status, body) =
                        http(address, &format!("POST /v1/ask/probe.saver/{key}/Pad?timeout=30s"), large);
                    assert_eq!(status, 200, "{body}");
                }
            });
        }
        while Instant::now() < until {
            for probe in ["GET /healthz", "GET /readyz"] {
                let began = Instant::now();
                assert_eq!(http(address, probe, "").0, 200, "{probe}");
                slowest = slowest.max(began.elapsed());
            }
        }
        assert!(floods.into_iter().all(|flood| flood.join().unwrap() > 10_000), "every connection is served");
    });
    println!("the slowest probe took {slowest:?}");
    assert!(slowest < Duration::from_secs(1), "Kubernetes gives a probe one second, but it took {slowest:?}");
    assert_eq!((h1.json(&["status"])["leader"].clone(), epochs()), before);
}
