//! `odeon inspect`: shows one actor.

use crate::{
    client::{AgentClient, address},
    failure::CommandOutcome,
    output,
};
use odeon_protocol::api::{ActorDetail, DeliveryRow, TaskRow, WorkflowDetail, request};
use serde_json::Value;

/// A longer value of a field is cut.
const VALUE_CHARS_MAX: usize = 200;

pub(crate) async fn run(client: &AgentClient, target: String, as_json: bool) -> CommandOutcome {
    address(&target)?;
    let actor: ActorDetail = client.call(request::Inspect { target }).await?;
    if as_json {
        output::json(&actor);
        return Ok(());
    }
    for (head, lines) in sections(&actor) {
        for (number, line) in lines.iter().enumerate() {
            output::line(format!("{:<10}{}", if number == 0 { head } else { "" }, output::printable(line)));
        }
    }
    Ok(())
}

fn sections(actor: &ActorDetail) -> Vec<(&'static str, Vec<String>)> {
    let host = actor.host.iter().map(|host| match &actor.worker {
        Some(worker) => format!("{host}, worker {worker}"),
        None => host.clone(),
    });
    // Only a worker knows these figures.
    let figure = |number: u64| actor.worker.iter().map(|_| number.to_string()).collect();
    let senders = actor.senders.iter().map(|queued| {
        format!(
            "{} of {} from {}",
            queued.count,
            queued.message,
            queued.sender.as_deref().unwrap_or("HTTP, the command line or other code of its worker")
        )
    });
    let timers = actor.timers.iter().map(|timer| {
        let every =
            timer.every_ms.map(|every| format!(", then every {}", output::millis(every as f64))).unwrap_or_default();
        format!("{} in {}{every}", timer.message, output::millis(timer.due_in_ms as f64))
    });
    let failures = actor.last_failures.iter().map(|failure| {
        let verb = if failure.panicked { "panicked" } else { "failed" };
        format!("{}  {} {verb}: {}", output::utc(failure.time), failure.message, failure.error)
    });
    vec![
        ("actor", vec![actor.name.clone().unwrap_or_else(|| actor.address.clone())]),
        ("type", vec![actor.type_name.clone()]),
        ("name", actor.local_name.iter().map(|name| format!("{name}, in its actor system")).collect()),
        ("host", host.collect()),
        ("process", actor.pid.iter().map(u32::to_string).collect()),
        ("epoch", actor.name.iter().map(|_| actor.epoch.to_string()).collect()),
        ("status", vec![actor.status.describe().to_owned()]),
        ("handler", actor.running.iter().map(ToString::to_string).collect()),
        ("handled", figure(actor.handled)),
        ("mailbox", figure(actor.mailbox)),
        ("senders", senders.collect()),
        ("timers", timers.collect()),
        ("reminders", actor.workflow.iter().flat_map(reminders).collect()),
        ("outbox", actor.workflow.iter().flat_map(deliveries).collect()),
        ("tasks", actor.workflow.iter().flat_map(tasks).collect()),
        ("workflow", actor.workflow.iter().flat_map(other_workflow_facts).collect()),
        ("failures", failures.collect()),
        ("state", actor.state.iter().flat_map(fields).collect()),
        ("note", actor.notes.clone()),
    ]
}

fn reminders(workflow: &WorkflowDetail) -> Vec<String> {
    let lines = workflow.reminders.iter().map(|row| {
        let cron = row.cron.as_ref().zip(row.zone.as_ref()).map(|(cron, zone)| format!(", then at {cron:?} in {zone}"));
        let every = row
            .every_ms
            .map(|every| format!(", then every {}", output::millis(every as f64)))
            .or(cron)
            .unwrap_or_default();
        let retry = row.retry_at.map(|at| format!(", next attempt at {}", output::utc(at))).unwrap_or_default();
        let failed = failed(row.failures, row.error.as_deref());
        format!("{}: {} at {}{every}{retry}{failed}", row.key, row.message, output::utc(row.due))
    });
    lines.chain(more(workflow.reminders.len(), workflow.reminder_count)).collect()
}

fn deliveries(workflow: &WorkflowDetail) -> Vec<String> {
    let line = |row: &DeliveryRow| {
        if row.rejected {
            let why = row.error.as_deref().unwrap_or_default();
            return format!("{} to {} ({}) was rejected: {why}", row.message, row.to, row.id);
        }
        let age = row.age_ms.map(|age| format!(" ({}, made {} ago)", row.id, output::span(age / 1000)));
        format!(
            "{} to {}{}{}",
            row.message,
            row.to,
            age.unwrap_or_default(),
            failed(row.failures, row.error.as_deref())
        )
    };
    workflow.deliveries.iter().map(line).chain(more(workflow.deliveries.len(), workflow.delivery_count)).collect()
}

fn tasks(workflow: &WorkflowDetail) -> Vec<String> {
    let line = |TaskRow { key, message, id, status, attempts, age_ms, retry_at, error, skipped_runs, .. }: &TaskRow| {
        let retry = retry_at.map(|at| format!(", continues at {}", output::utc(at))).unwrap_or_default();
        let error = error.as_ref().map(|error| format!(". Last error: {error}")).unwrap_or_default();
        let status = status.describe();
        let age = output::span(age_ms / 1000);
        let skipped = if *skipped_runs > 0 { format!(", skipped runs: {skipped_runs}") } else { String::new() };
        format!("{key}: {message} ({id}, made {age} ago), attempt {attempts}, {status}{retry}{skipped}{error}")
    };
    workflow.tasks.iter().map(line).chain(more(workflow.tasks.len(), workflow.task_count)).collect()
}

fn failed(failures: u32, error: Option<&str>) -> String {
    let times = if failures == 1 { "once".to_owned() } else { format!("{failures} times") };
    error.map(|error| format!(". It has failed {times}: {error}")).unwrap_or_default()
}

fn more(shown: usize, total: usize) -> Option<String> {
    (total > shown).then(|| if shown == 0 { format!("{total} waiting") } else { format!("and {} more", total - shown) })
}

fn other_workflow_facts(workflow: &WorkflowDetail) -> Vec<String> {
    let facts = [
        workflow.deleting.then(|| "it is deleted as soon as its deliveries and tasks have finished".to_owned()),
        workflow.deletion_cancelled.as_ref().map(|cause| format!("its deletion was cancelled, because {cause}")),
        workflow.expires.map(|at| format!("it expires at {} unless it receives a message", output::utc(at))),
        (workflow.receipts > 0).then(|| format!("receipts of deliveries: {}", workflow.receipts)),
        (workflow.idempotency_keys > 0).then(|| format!("idempotency keys: {}", workflow.idempotency_keys)),
    ];
    facts.into_iter().flatten().collect()
}

fn fields(state: &Value) -> Vec<String> {
    let short = |value: &Value| {
        let text = value.to_string();
        match text.char_indices().nth(VALUE_CHARS_MAX) {
            Some((end, _)) => format!("{}… (--json shows all)", &text[..end]),
            None => text,
        }
    };
    match state.as_object() {
        Some(fields) => fields.iter().map(|(name, value)| format!("{name}: {}", short(value))).collect(),
        None => vec![short(state)],
    }
}
