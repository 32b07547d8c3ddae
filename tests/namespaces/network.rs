//! Network namespaces on one bridge, and cuts between two of them.

use serde_json::Value;
use std::process::Command;

/// The hosts' namespaces. A scenario may use fewer.
pub(crate) const HOSTS: [&str; 5] = ["h1", "h2", "h3", "h4", "h5"];

/// The namespace behind the router, and the name of the agent in it.
pub(crate) const INSIDE: &str = "inside";

/// The bandwidth of a slow link.
const SLOW_RATE: &str = "300mbit";
/// The size of a slow link's queue.
const SLOW_QUEUE: &str = "1mb";

/// The address of a host.
pub(crate) fn address(host: usize) -> String {
    format!("10.77.0.{}", host + 1)
}

/// See the module documentation. Gone when it is dropped.
#[derive(Debug)]
pub(crate) struct Network {
    hosts: &'static [&'static str],
}

impl Network {
    /// Creates this number of hosts, at most those in [`HOSTS`].
    pub(crate) fn new(hosts: usize) -> Self {
        let network = Self { hosts: &HOSTS[..hosts] };
        run("ip link add odeon type bridge");
        run("ip link set odeon up");
        for (number, host) in network.hosts.iter().enumerate() {
            let address = address(number);
            run(&format!("ip netns add {host}"));
            run(&format!("ip link add {host} type veth peer name eth0 netns {host}"));
            run(&format!("ip link set {host} master odeon up"));
            run(&format!("ip -n {host} address add {address}/24 dev eth0"));
            run(&format!("ip -n {host} link set eth0 up"));
            run(&format!("ip -n {host} link set lo up"));
            run(&format!("ip netns exec {host} nft add table inet cut"));
            run(&format!(
                "ip netns exec {host} nft add chain inet cut input {{ type filter hook input priority 0 ; }}"
            ));
        }
        network
    }

    /// Limits a host's outgoing traffic to [`SLOW_RATE`], and queues the excess. Every host sends its packets
    /// individually from now on, so that a cut counts the packets that it would drop on a real wire.
    pub(crate) fn slow_down(&self, host: usize) {
        for name in self.hosts {
            run(&format!("ip link set {name} gso_max_segs 1"));
            run(&format!("ip -n {name} link set eth0 gso_max_segs 1"));
        }
        run(&format!(
            "tc -n {0} qdisc add dev eth0 root tbf rate {SLOW_RATE} burst 32kb limit {SLOW_QUEUE}",
            HOSTS[host]
        ));
    }

    /// Makes a host accept only the packets of connections that it has opened itself, as firewalls and NAT do.
    pub(crate) fn wall_in(&self, host: usize) -> Cut<'_> {
        run(&format!(
            "ip netns exec {} nft add rule inet cut input ct state new udp dport 7400 counter drop",
            HOSTS[host]
        ));
        Cut(self)
    }

    /// Adds a second, empty network to a host, and points its default route there.
    pub(crate) fn add_network(&self, host: usize) {
        let host = HOSTS[host];
        run(&format!("ip -n {host} link add other type bridge"));
        run(&format!("ip -n {host} address add 10.79.0.1/24 dev other"));
        run(&format!("ip -n {host} link set other up"));
        run(&format!("ip -n {host} route add default dev other"));
    }

    /// Turns the namespace of a host without an agent into a NAT router, with [`INSIDE`] behind it. Packets from there
    /// get the router's address, and only replies get in.
    pub(crate) fn add_nat(&self, router: usize) {
        self.wall_in(router);
        let router = HOSTS[router];
        run_words(&["ip", "netns", "exec", router, "sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward"]);
        run(&format!("ip netns add {INSIDE}"));
        run(&format!("ip -n {router} link add {INSIDE} type veth peer name eth0 netns {INSIDE}"));
        run(&format!("ip -n {router} address add 10.78.0.1/24 dev {INSIDE}"));
        run(&format!("ip -n {router} link set {INSIDE} up"));
        run(&format!("ip -n {INSIDE} address add 10.78.0.2/24 dev eth0"));
        run(&format!("ip -n {INSIDE} link set eth0 up"));
        run(&format!("ip -n {INSIDE} link set lo up"));
        run(&format!("ip -n {INSIDE} route add default via 10.78.0.1"));
        let nft = format!("ip netns exec {router} nft");
        run(&format!("{nft} add table ip nat"));
        run(&format!("{nft} add chain ip nat out {{ type nat hook postrouting priority 100 ; }}"));
        run(&format!("{nft} add rule ip nat out oifname eth0 masquerade"));
    }

    /// Removes all cuts.
    pub(crate) fn heal(&self) {
        self.hosts.iter().for_each(|host| drop(run(&format!("ip netns exec {host} nft flush chain inet cut input"))));
    }

    /// Drops all packets between the two hosts of each pair, in both directions.
    pub(crate) fn cut(&self, pairs: &[(usize, usize)]) -> Cut<'_> {
        for (one, other) in pairs {
            self.block(*one, *other);
            self.block(*other, *one);
        }
        Cut(self)
    }

    /// Drops all packets from one host to another.
    pub(crate) fn block(&self, to: usize, from: usize) {
        run(&format!(
            "ip netns exec {} nft add rule inet cut input ip saddr {} counter drop",
            self.hosts[to],
            address(from)
        ));
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // Removal fails for parts that were never created. The link is removed first, because removing a namespace
        // takes time.
        for host in self.hosts.iter().chain([&INSIDE]) {
            drop(Command::new("ip").args(["link", "delete", host]).output());
            drop(Command::new("ip").args(["netns", "delete", host]).output());
        }
        drop(Command::new("ip").args(["link", "delete", "odeon"]).output());
    }
}

/// Hosts that are cut off from each other.
#[derive(Debug)]
pub(crate) struct Cut<'a>(&'a Network);

impl Cut<'_> {
    /// Returns the number of dropped packets that were addressed to a host.
    pub(crate) fn dropped(&self, host: usize) -> u64 {
        let rules = run(&format!("ip netns exec {} nft -j list chain inet cut input", HOSTS[host]));
        let rules: Value = serde_json::from_str(&rules).expect("nft prints JSON");
        let rules = rules["nftables"].as_array().expect("a list");
        let counters = rules.iter().filter_map(|item| item["rule"]["expr"].as_array()).flatten();
        counters.filter_map(|part| part["counter"]["packets"].as_u64()).sum()
    }

    /// Removes the cut.
    pub(crate) fn heal(self) {
        self.0.heal();
    }
}

/// Runs a system command whose arguments are separated by spaces.
#[track_caller]
pub(crate) fn run(line: &str) -> String {
    run_words(&line.split(' ').collect::<Vec<_>>())
}

#[track_caller]
fn run_words(words: &[&str]) -> String {
    let output = Command::new(words[0]).args(&words[1..]).output();
    let output = output.unwrap_or_else(|error| panic!("{words:?}: {error}"));
    assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}
