//! Checks this host's membership in its convention (cluster).

use super::Finding;
use crate::output::span;
pub(crate) use odeon_node::problems::many;
use odeon_node::problems::{of_fork, store};
use odeon_node::{
    StoreStatus,
    convention::MissingLink,
    doctor::{DialBack, DoctorFacts, HostReport, Silence},
};
use std::collections::BTreeMap;

/// The maximum number of responding hosts or missing links that a finding lists.
const NAMED: usize = 8;
/// A longer round-trip time is reported as a problem, because between voters it delays every grant of a global name.
pub(crate) const FAR_US: u64 = 200_000;
/// A larger clock offset is reported as a problem.
const APART_US: u64 = 1_000_000;

pub(super) fn judge(facts: &DoctorFacts) -> Vec<Finding> {
    let mut findings = vec![leader(facts)];
    findings.extend(facts.hosts.iter().filter_map(|of| host(of, facts.leader.is_some())));
    findings.extend(peers(facts));
    findings.push(missing_links(facts));
    findings.push(advertised(facts));
    match facts.store.as_ref().map(replicas).filter(|problems| !problems.is_empty()) {
        Some(problems) => findings.extend(problems),
        None => findings.extend(database(facts).or_else(|| states(&facts.state_hosts))),
    }
    findings.extend(facts.schema_problems.iter().map(|problem| Finding::look("schema change", problem)));
    findings.extend(set_aside(&facts.set_aside));
    findings.extend(facts.unsaved.iter().map(unsaved));
    findings.push(clocks(&facts.hosts));
    findings.extend(distance(&facts.hosts));
    findings.push(versions(facts));
    findings
}

fn leader(facts: &DoctorFacts) -> Finding {
    match &facts.leader {
        Some(leader) => Finding::good("leader", leader.as_str()),
        None => Finding::look(
            "leader",
            "none, because no quorum of the voters is reachable. No global name can be granted. Start the missing \
             voters, and free up space on any voter whose disk is full. If they are permanently lost, see `odeon recover`",
        ),
    }
}

/// Reports a host that is not up. Eviction needs a leader, so it is suggested only if there is one.
fn host(host: &HostReport, is_led: bool) -> Option<Finding> {
    let HostReport { name, address, state, .. } = host;
    if matches!(state.as_str(), "up" | "left") {
        return None;
    }
    if state == "forked" {
        let fork = of_fork(name);
        return Some(Finding::look("fork", format!("{}. {}", fork.cause, fork.remedy)));
    }
    let why = host.silence.as_ref().map(|silence| format!(" ({})", describe_silence(silence))).unwrap_or_default();
    let advice = match state.as_str() {
        "draining" => "It accepts no new actors until you run `odeon undrain` or restart its agent".to_owned(),
        "joining" => "It has not been heard from yet. Wait, or check its agent's log".to_owned(),
        _ if is_led => {
            format!(
                "Start its agent, or allow UDP between the two hosts. If it is permanently lost, run `odeon evict \
                 {name}`"
            )
        }
        _ => "Start its agent, or allow UDP between the two hosts".to_owned(),
    };
    Some(Finding::look("host", format!("{name} at {address} is {state}{why}. {advice}")))
}

/// Describes why a host does not respond, for example `no reply within 5s; 3 failed dials in the last 12 s`.
fn describe_silence(silence: &Silence) -> String {
    match silence.dials {
        0 => silence.why.clone(),
        dials => {
            format!("{}; {} in the last {}", silence.why, many(dials as usize, "failed dial"), span(silence.seconds))
        }
    }
}

/// Checks that the other hosts respond, which requires UDP in both directions.
fn peers(facts: &DoctorFacts) -> Vec<Finding> {
    let what = "udp";
    let asked = facts.hosts.iter().filter(|host| host.asked);
    let (silent, answer): (Vec<&HostReport>, Vec<&HostReport>) = asked.partition(|host| host.silence.is_some());
    // A host that is not up is already reported by `host`.
    let blocked: Vec<Finding> =
        silent.iter().filter(|host| host.state == "up" || host.state == "draining").map(|host| blocked(host)).collect();
    match (silent.is_empty(), answer.is_empty()) {
        (true, true) => {
            vec![Finding::good(what, format!("listening on {} (there are no other hosts)", facts.listens_on))]
        }
        (false, true) => {
            let text = format!(
                "no other host responds: {}. Either all their agents are stopped, or UDP is blocked on this host. \
                 Allow outgoing UDP to these addresses, and incoming UDP to {}",
                silent.iter().map(|host| seen(host)).collect::<Vec<_>>().join(", "),
                facts.listens_on,
            );
            vec![Finding::look(what, text)]
        }
        _ if !blocked.is_empty() => blocked,
        _ => vec![Finding::good(what, answering(&answer, silent.len() + answer.len(), facts.not_asked))],
    }
}

/// Reports pairs of hosts anywhere in the cluster that cannot reach each other. Their actors cannot exchange messages.
fn missing_links(facts: &DoctorFacts) -> Finding {
    let what = "links";
    let link = |link: &MissingLink| format!("{} cannot reach {} (for {})", link.from, link.to, span(link.seconds));
    let links: Vec<String> = facts.missing_links.iter().take(NAMED).map(link).collect();
    if links.is_empty() {
        return Finding::good(what, "no host reports that it cannot reach a host that is up");
    }
    let text = format!(
        "{}. Other hosts can reach them, so they appear to be up, but messages between them are returned. Allow UDP \
         between these hosts in both directions",
        links.join(", ")
    );
    Finding::look(what, text)
}

/// Reports a host that other hosts consider up, but that does not respond to this host.
fn blocked(host: &HostReport) -> Finding {
    let text = format!(
        "{}, although it is reported as up. Either its agent has just stopped, UDP is blocked between the two hosts, \
         or that address leads to another machine from here. Allow UDP in both directions, or start its agent with \
         --advertise HOST:PORT",
        seen(host)
    );
    Finding::look("udp", text)
}

fn answering(answer: &[&HostReport], asked: usize, not_asked: usize) -> String {
    let names: Vec<&str> = answer.iter().take(NAMED).map(|host| host.name.as_str()).collect();
    let more = if names.len() < answer.len() { ", …" } else { "" };
    let left_out = if not_asked > 0 { format!(" ({not_asked} not checked)") } else { String::new() };
    let others = many(asked + not_asked, "other host");
    format!("{} of {others} responded: {}{more}{left_out}", answer.len(), names.join(", "))
}

fn seen(host: &HostReport) -> String {
    let why = host.silence.as_ref().map_or_else(String::new, describe_silence);
    format!("{} at {} does not respond ({why})", host.name, host.address)
}

/// Checks that other hosts can dial this host's advertised address.
fn advertised(facts: &DoctorFacts) -> Finding {
    let what = "advertised address";
    let address = &facts.address;
    let tried: Vec<&DialBack> = facts.dialled_back.iter().filter(|dial| dial.address.is_some()).collect();
    let failed: Vec<String> = tried
        .iter()
        .filter_map(|dial| Some(format!("{} dialled {}: {}", dial.by, dial.address.as_ref()?, dial.failed.as_ref()?)))
        .collect();
    if !failed.is_empty() {
        let text = format!(
            "this host is not reachable at {address}{} ({}). Other hosts can reach it only over connections that it \
             dialled itself, so any restart can make it unreachable. Allow incoming UDP to {}, or start the agent with \
             --advertise HOST:PORT and a reachable address",
            if failed.len() < tried.len() { " from some hosts" } else { "" },
            failed.join("; "),
            facts.listens_on,
        );
        return Finding::look(what, text);
    }
    if !tried.is_empty() {
        let by: Vec<&str> = tried.iter().map(|dial| dial.by.as_str()).collect();
        return Finding::good(what, format!("{address} is reachable (dialled from a new port by {})", by.join(", ")));
    }
    let why = facts.dialled_back.iter().find_map(|dial| Some(format!("{}: {}", dial.by, dial.failed.as_ref()?)));
    let why = why.unwrap_or_else(|| "no other host is available to dial it".to_owned());
    Finding::good(what, format!("{address} was not tested ({why})"))
}

fn database(facts: &DoctorFacts) -> Option<Finding> {
    let kept = Finding::good("states", format!("stored in {}", facts.database.as_ref()?));
    Some(facts.database_fault.as_ref().map_or(kept, |fault| Finding::look("states", fault)))
}

fn unsaved(of: &odeon_protocol::state::UnsavedStates) -> Finding {
    let count = many(of.count as usize, "actor");
    let since = crate::output::span(of.seconds);
    Finding::look("unsaved states", format!("{count} of type {} not saved for {since}: {}", of.type_name, of.why))
}

/// Returns the problems of the built-in store.
fn replicas(store: &StoreStatus) -> Vec<Finding> {
    let problems = store.replicas.iter().filter_map(store::problem).map(|problem| Finding::look("replica", problem));
    let mut findings: Vec<_> = problems.collect();
    let advice = store::advice(store);
    if !findings.is_empty() || advice.is_some() {
        let advice = advice.unwrap_or_else(|| store::CATCHES_UP.to_owned());
        findings.insert(0, Finding::look("states", format!("{}. {advice}", store::summary(store))));
    }
    findings
}

fn set_aside(files: &[String]) -> Option<Finding> {
    let text = format!(
        "the data directory has old replicas that are never read again: {}. Remove them when you no longer need them",
        files.join(", ")
    );
    (!files.is_empty()).then(|| Finding::good("old replicas", text))
}

/// Checks that the states of durable actors are stored on more than one host.
fn states(hosts: &[String]) -> Option<Finding> {
    let what = "states";
    match hosts {
        [] => None,
        [host] => {
            let text = format!(
                "stored only on {host}, so they would be lost with its disk. Add another host, using a token from \
                 `odeon token create --role voter`"
            );
            Some(Finding::look(what, text))
        }
        _ => Some(Finding::good(what, format!("stored on {}", hosts.join(", ")))),
    }
}

/// Checks the round-trip time to the farthest host. High latency slows down grants of names and the detection of a lost leader.
fn distance(hosts: &[HostReport]) -> Option<Finding> {
    let far = hosts.iter().filter_map(|host| Some((host, host.clock?.round_trip_us)));
    let (host, longest) = far.max_by_key(|(_, round_trip)| *round_trip)?;
    let name = &host.name;
    let ms = longest as f64 / 1e3;
    if longest <= FAR_US {
        return Some(Finding::good("distance", format!("{ms:.1} ms round-trip time to {name}, the farthest host")));
    }
    let text = format!(
        "the round-trip time to {name} is {ms:.0} ms. Between voters, this delays every grant of a \
         global name, and above 400 ms they consider each other lost. Choose voters that are near each other"
    );
    Some(Finding::look("distance", text))
}

fn clocks(hosts: &[HostReport]) -> Finding {
    let what = "clocks";
    // The measurement is accurate to half the round-trip time, so only the offset beyond that counts.
    let known: Vec<(&HostReport, i64, u64)> = hosts
        .iter()
        .filter_map(|host| {
            let clock = host.clock?;
            Some((host, clock.ahead_us, clock.ahead_us.unsigned_abs().saturating_sub(clock.round_trip_us / 2)))
        })
        .collect();
    let apart: Vec<String> = known
        .iter()
        .filter(|(_, _, sure)| *sure > APART_US)
        .map(|(host, ahead, _)| {
            let side = if *ahead > 0 { "ahead of" } else { "behind" };
            format!("{} is {} {side} this host", host.name, span(ahead.unsigned_abs() / 1_000_000))
        })
        .collect();
    if !apart.is_empty() {
        let text = format!(
            "{}. Certificates and join tokens depend on the time of day and may be rejected. Leases do not, so global \
             names are safe. Synchronize the clocks of all hosts with NTP (chrony, systemd-timesyncd)",
            apart.join(", ")
        );
        return Finding::look(what, text);
    }
    match known.iter().map(|(.., sure)| sure / 1000).max() {
        Some(most) => Finding::good(
            what,
            format!("within {most} ms of this host's clock ({} compared)", many(known.len(), "other host")),
        ),
        None => Finding::good(what, "no other host's clock could be compared"),
    }
}

fn versions(facts: &DoctorFacts) -> Finding {
    let what = "versions";
    let mut runs: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    runs.entry(&facts.version).or_default().push(&facts.host);
    for host in &facts.hosts {
        if let Some(version) = &host.version {
            runs.entry(version).or_default().push(&host.name);
        }
    }
    let known: usize = runs.values().map(Vec::len).sum();
    let all = facts.hosts.iter().filter(|host| host.asked).count() + facts.not_asked + 1;
    // These hosts respond, but did not report a version.
    let starting = facts.hosts.iter().filter(|host| host.asked && host.silence.is_none() && host.version.is_none());
    let starting: Vec<&str> = starting.map(|host| host.name.as_str()).collect();
    if runs.len() == 1 && starting.is_empty() {
        return Finding::good(what, format!("Odeon {} on {known} of {}", facts.version, many(all, "host")));
    }
    let mut each: Vec<String> =
        runs.iter().map(|(version, hosts)| format!("Odeon {version} on {}", hosts.join(", "))).collect();
    if !starting.is_empty() {
        each.push(format!("unknown on {} (still starting)", starting.join(", ")));
    }
    let text = format!("{}. This is expected during a rolling upgrade. Upgrade the remaining hosts", each.join("; "));
    Finding::look(what, text)
}

#[cfg(test)]
mod tests;
