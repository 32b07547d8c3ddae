//! Scenarios on three hosts, each in its own network namespace. They cover cut and closed links, killed workers, slow
//! receivers, an isolated host, a firewall and a full disk. One scenario injects random faults on five hosts.
//! `tests/namespaces/run.sh` runs them.
//!
//! ```text
//! h1  sends: probe.relay, probe.crowd     h2  receives: probe.sequence     h3  leads
//!  └────────────────────── one bridge, 10.77.0.1 … 3 ──────────────────────┘
//! ```
//!
//! The third host is the leader, so that a cut between the first two does not affect their leases.

mod capabilities;
mod chaos;
mod crowd;
mod cuts;
mod disk;
mod failover;
#[path = "../harness/mod.rs"]
#[expect(dead_code, reason = "the other test targets use the rest")]
mod harness;
mod isolated;
mod large;
mod memory;
mod million;
mod network;
mod remote;
mod slow;
mod state_disks;
mod walls;
mod world;

/// Prints what a scenario measured.
fn figures(line: &str) {
    println!("\n  {line}");
}

/// Returns whether the full form is running.
fn full() -> bool {
    match std::env::var("ODEON_NAMESPACES").as_deref() {
        Ok("short") => false,
        Ok("full") => true,
        _ => panic!("run it by tests/namespaces/run.sh, which gives it namespaces"),
    }
}
