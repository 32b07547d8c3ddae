//! `odeon drain HOST`, `odeon undrain HOST`, `odeon move TARGET HOST`.

use crate::{
    client::{AgentClient, INTERRUPTED},
    commands::{doctor::convention::many, lists::print_done},
    failure::{CommandFailure, CommandOutcome, ExitStatus},
    output,
    signals::StopSignals,
};
use odeon_protocol::{
    api::{DrainReport, EventKind, Moved, RecentQuery, request},
    limits::STOP_GRACE,
};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The interval between polls of a drain's progress.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The interval between progress lines.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// A move that takes less time has not waited for its actor, and so has not killed it.
const QUICK_MOVE: Duration = Duration::from_millis(500);
/// The time allowed for a query to reach the hosts, which measure its period from their own present.
const QUERY_DELAY: Duration = Duration::from_millis(200);

/// Prints the plan, then drains the host and waits until it is empty. If `timeout` is `None`, only prints the plan.
pub(crate) async fn drain(
    client: &AgentClient,
    host: &str,
    timeout: Option<Duration>,
    discard_unsaved: bool,
    as_json: bool,
) -> CommandOutcome {
    let timeout_ms = timeout.map(|timeout| u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX));
    let ask = |dry_run| client.call(request::Drain { host: host.to_owned(), timeout_ms, dry_run, discard_unsaved });
    let plan = ask(true).await?;
    let Some(timeout) = timeout else {
        print_done(&plan, as_json, &describe_plan(host, &plan));
        return Ok(());
    };
    if !as_json {
        output::line(describe_plan(host, &plan));
    }
    let mut stops = StopSignals::new()?;
    let began = Instant::now();
    let mut ask = async |dry_run| {
        tokio::select! {
            biased;
            report = ask(dry_run) => report,
            () = stops.next() => {
                output::note(format!("interrupted. {host} keeps draining until you run `odeon undrain {host}`"));
                std::process::exit(INTERRUPTED)
            }
        }
    };
    let mut report = ask(false).await?;
    let mut progressed = Instant::now();
    let mut reported = Instant::now();
    while report.moving + report.nameless > 0 {
        let left = format!("{} and {}", many(report.moving, "global name"), many(report.nameless, "anonymous actor"));
        if !report.draining {
            return Err(CommandFailure::failed(format!("drain: {host} was undrained or restarted during the drain")));
        }
        if progressed.elapsed() > timeout + 2 * STOP_GRACE {
            let text = format!(
                "drain: {host} still has {left}. A handler may be blocking its thread. Run `odeon workers restart` \
                 on that host to stop it"
            );
            return Err(CommandFailure::new(ExitStatus::TimedOut, text));
        }
        if reported.elapsed() >= PROGRESS_INTERVAL {
            output::note(format!("waiting for {left}"));
            reported = Instant::now();
        }
        sleep(POLL_INTERVAL).await;
        let before = std::mem::replace(&mut report, ask(true).await?).moving;
        if report.moving < before {
            progressed = Instant::now();
        }
    }
    report_losses(client, "drain", began.elapsed(), plan.anew > 0).await;
    print_outcome(host, plan, report, as_json)
}

/// Prints the result of a finished drain, and fails if actors have stayed.
fn print_outcome(host: &str, plan: DrainReport, report: DrainReport, as_json: bool) -> CommandOutcome {
    // An actor that became unsavable during the drain is not in the plan.
    let blocked = report.staying_names.iter().find(|stays| !plan.staying_names.contains(stays));
    if let Some(stays) = blocked.filter(|_| !report.unsaved.is_empty()) {
        return Err(CommandFailure::new(
            ExitStatus::Refused,
            format!("drain: {} is still on {host}: {}", stays.name, stays.why),
        ));
    }
    let report = DrainReport { anew: plan.anew, anew_names: plan.anew_names, unsaved: plan.unsaved, ..report };
    let moved = many(report.moved as usize, "global name");
    let text = format!("{moved} moved. {host} accepts no new actors until you run `odeon undrain {host}`");
    print_done(&report, as_json, &text);
    match report.staying {
        0 => Ok(()),
        staying => {
            let text = format!(
                "drain: {host} still has {} that no other host can run. Add a host that meets the requirements, or \
                 stop the actors",
                many(staying, "global name")
            );
            Err(CommandFailure::new(ExitStatus::Refused, text))
        }
    }
}

fn describe_plan(host: &str, plan: &DrainReport) -> String {
    let mut lines = vec![format!("{host}: {} will move", many(plan.moving, "global name"))];
    if let restarting @ 1.. = plan.anew {
        lines.push(format!(
            "  {restarting} will restart with empty state (neither durable nor stateless): {}",
            plan.anew_names.join(", ")
        ));
    }
    if let deactivated @ 1.. = plan.deactivated {
        lines.push(format!("  {} will also leave, by becoming dormant", many(deactivated, "deactivated actor")));
    }
    if let nameless @ 1.. = plan.nameless {
        lines.push(format!(
            "  {} will stop: troupe members immediately, others after --timeout",
            many(nameless, "anonymous actor")
        ));
    }
    for type_name in &plan.unserved_troupes {
        lines.push(format!(
            "  troupes of {type_name} will be unavailable until you undrain the host, because no other host can run their \
             members"
        ));
    }
    for unsaved in &plan.unsaved {
        let actors = unsaved.count;
        let type_name = &unsaved.type_name;
        let why = &unsaved.why;
        lines.push(format!("  {actors} of type {type_name} will lose changes that cannot be saved: {why}"));
    }
    for stays in &plan.staying_names {
        lines.push(format!("  {} cannot move: {}", stays.name, stays.why));
    }
    if plan.pinned.count > 0 {
        lines.push(format!("  pinned actors cannot start while {host} is drained or gone: {}", plan.pinned));
    }
    lines.join("\n")
}

pub(crate) async fn undrain(client: &AgentClient, host: String, as_json: bool) -> CommandOutcome {
    let text = format!("{host} accepts new actors again");
    print_done(&client.call_json(request::Undrain { host }).await?, as_json, &text);
    Ok(())
}

pub(crate) async fn move_name(
    client: &AgentClient,
    target: String,
    host: String,
    discard_unsaved: bool,
    as_json: bool,
) -> CommandOutcome {
    let text = format!("{target} is on {host}");
    let mut stops = StopSignals::new()?;
    let began = Instant::now();
    let mut moving = std::pin::pin!(client.call(request::Move { target, host, discard_unsaved }));
    let moved: Moved = loop {
        tokio::select! {
            biased;
            moved = &mut moving => break moved?,
            () = stops.next() => {
                output::note("interrupted. A move that has begun continues. See `odeon names`");
                std::process::exit(INTERRUPTED)
            }
            () = sleep(PROGRESS_INTERVAL) => output::note("waiting for the actor to move"),
        }
    };
    report_losses(client, "move", began.elapsed(), moved.anew).await;
    let note = if moved.anew {
        ". It restarted with empty state, because its type is neither durable nor stateless"
    } else {
        ""
    };
    print_done(&moved, as_json, &format!("{text}{note}"));
    Ok(())
}

/// Prints the losses that were recorded during a command.
///
/// An actor that does not stop in time is killed. One that restarts with empty state may have failed to save by its own means.
async fn report_losses(client: &AgentClient, command: &str, duration: Duration, restarts_empty: bool) {
    if duration < QUICK_MOVE && !restarts_empty {
        return;
    }
    let since_ms = u64::try_from((duration + QUERY_DELAY).as_millis()).ok();
    let query = RecentQuery { since_ms, ..RecentQuery::default() };
    let events = client.call(request::Events(query)).await.map(|page| page.items).unwrap_or_default();
    for event in events.iter().filter(|event| event.kind == EventKind::ChangesLost) {
        output::note(output::printable(&format!("during the {command}, {}", event.detail)));
    }
}
