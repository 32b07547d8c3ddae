//! `odeon doctor`: checks a host for common problems and suggests fixes.
//!
//! The agent gathers facts ([`odeon_node::doctor`]), and the functions in this module evaluate them. If no agent is reachable, this process
//! runs the checks that do not need one.

mod alone;
pub(crate) mod convention;
mod machine;

use crate::{
    client::{AgentClient, parse_reply},
    failure::{CommandFailure, CommandOutcome, ExitStatus},
    output,
};
use odeon_node::doctor::DoctorFacts;
use odeon_node::problems;
use odeon_protocol::api::{Problem, ProblemKind, Stats, Status, StuckHandler, WorkerRow, request};
use serde_json::{Value, json};
use std::path::Path;

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Finding {
    what: &'static str,
    ok: bool,
    text: String,
}

impl Finding {
    fn good(what: &'static str, text: impl Into<String>) -> Self {
        Self { what, ok: true, text: text.into() }
    }

    /// Creates a finding that is marked `LOOK`. Its text should give the observation, the consequence and the fix.
    fn look(what: &'static str, text: impl Into<String>) -> Self {
        Self { what, ok: false, text: text.into() }
    }
}

/// Prints one line per finding, and fails if any is a problem. `socket` is the expected path of the agent's socket.
pub(crate) async fn run(client: Result<AgentClient, CommandFailure>, socket: &Path, as_json: bool) -> CommandOutcome {
    let (code, findings) = match client {
        Ok(client) => (ExitStatus::Failed, ask(&client).await?),
        Err(failure) => (failure.code, alone::look(&failure, socket).await),
    };
    print(&findings, as_json);
    match findings.iter().filter(|finding| !finding.ok).count() {
        0 => Ok(()),
        wrong => Err(CommandFailure::new(
            code,
            format!("doctor: found {}. See the lines marked LOOK", convention::many(wrong, "problem")),
        )),
    }
}

fn print(findings: &[Finding], as_json: bool) {
    if as_json {
        let items = findings.iter().map(|f| json!({ "what": f.what, "ok": f.ok, "text": f.text })).collect();
        output::json(&Value::Array(items));
    } else {
        for finding in findings {
            let mark = if finding.ok { "ok  " } else { "LOOK" };
            output::line(format!("{mark}  {:<20}{}", finding.what, finding.text));
        }
    }
}

async fn ask(client: &AgentClient) -> Result<Vec<Finding>, CommandFailure> {
    let facts: DoctorFacts = parse_reply(client.call(request::Doctor).await?)?;
    let mut findings = judge(&facts);
    // Workers come right after the agent, because a failing worker is the most common reason to run this command.
    findings.splice(1..1, workers(&client.call(request::Workers).await?));
    let stats: Stats = client.call(request::Stats).await?;
    findings.extend(stats.stuck.iter().map(stuck));
    add_problems(&mut findings, &client.call(request::Status).await?);
    Ok(findings)
}

fn stuck(handler: &StuckHandler) -> Finding {
    let Problem { cause, remedy, .. } = problems::host::stuck_handler(handler, 0);
    Finding::look("stuck handler", format!("{cause}. {remedy}"))
}

/// Adds the cluster's problems, apart from those that this command's own checks have described in more detail.
fn add_problems(findings: &mut Vec<Finding>, status: &Status) {
    let described: Vec<_> = findings.iter().filter(|finding| !finding.ok).map(|finding| finding.what).collect();
    for problem in &status.problems {
        let what = heading(problem.kind);
        if !described.contains(&what) || problem.host != status.host && problem.kind != ProblemKind::StuckHandler {
            findings.push(Finding::look(
                what,
                format!("{}. {}", super::status::with_age(problem), output::printable(&problem.remedy)),
            ));
        }
    }
}

const fn heading(kind: ProblemKind) -> &'static str {
    match kind {
        ProblemKind::Fork => "fork",
        ProblemKind::NoLeader => "leader",
        ProblemKind::StoreUnavailable => "states",
        ProblemKind::WorkerFailing | ProblemKind::BuildRefused | ProblemKind::RolloutStopped => "worker",
        ProblemKind::UnsavedStates => "unsaved states",
        ProblemKind::ChangesLost => "lost changes",
        ProblemKind::HostDown => "host",
        ProblemKind::HostSilent => "udp",
        ProblemKind::MissingLink => "links",
        ProblemKind::PinnedHostMissing => "pinned actors",
        ProblemKind::Replica => "replica",
        ProblemKind::DiskFull => "data directory",
        ProblemKind::SlowDisk => "disk writes",
        ProblemKind::StuckHandler => "stuck handler",
        ProblemKind::StuckDelivery => "stuck delivery",
        ProblemKind::StuckReminder => "stuck reminder",
        ProblemKind::StuckTask => "stuck task",
        ProblemKind::TableFailing | ProblemKind::LostRows | ProblemKind::OrphanedRows => "table",
        ProblemKind::StuckDeletion => "stuck deletion",
        ProblemKind::RejectedDelivery => "rejected delivery",
        ProblemKind::CancelledDeletion => "cancelled deletion",
        ProblemKind::Overloaded => "overloaded",
        ProblemKind::LargeState => "large state",
        ProblemKind::SchemaChange => "schema change",
        ProblemKind::OtherCluster | ProblemKind::SecretFile => "cluster",
        ProblemKind::BackupFailed => "backup",
        ProblemKind::Other => "problem",
    }
}

/// Reports each worker that is not running, with the cause.
fn workers(all: &[WorkerRow]) -> Vec<Finding> {
    let fault = |WorkerRow { name, state, restarts, why, .. }: &WorkerRow| {
        let starts = if *restarts == 0 { String::new() } else { format!(", started {} times", restarts + 1) };
        Some(Finding::look("worker", format!("{name} is {state}{starts}: {}", why.as_ref()?)))
    };
    let faults: Vec<_> = all.iter().filter_map(fault).collect();
    match (faults.is_empty(), all.len()) {
        (false, _) => faults,
        (true, 0) => Vec::new(),
        (true, count) => vec![Finding::good("workers", format!("{count} running"))],
    }
}

fn judge(facts: &DoctorFacts) -> Vec<Finding> {
    let mut findings = vec![Finding::good("agent", format!("running on {}, Odeon {}", facts.host, facts.version))];
    findings.extend(convention::judge(facts));
    findings.extend(facts.certificate.map(machine::certificate));
    findings.extend(facts.socket.iter().flat_map(machine::socket));
    findings.extend(facts.disk.iter().flat_map(machine::disk));
    findings.push(machine::open_files(facts.open_files));
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crash_looping_worker_is_reported() {
        let fine = WorkerRow { state: "running".into(), restarts: 1, ..WorkerRow::default() };
        let bad = WorkerRow { restarts: 3, why: Some("it ended before it said hello".into()), ..WorkerRow::default() };
        assert!(workers(&[]).is_empty());
        let found = workers(std::slice::from_ref(&fine));
        assert!(found.len() == 1 && found[0].ok && found[0].text == "1 running", "{found:?}");
        let found = workers(&[fine, bad]);
        assert_eq!(found.len(), 1);
        assert!(!found[0].ok && found[0].text.contains("started 4 times: it ended before"), "{found:?}");
    }
}
