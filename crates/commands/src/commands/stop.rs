//! `odeon stop`: ends an actor, and reports a handler that keeps it from ending.

use crate::{
    client::{AgentClient, address},
    failure::{CommandFailure, CommandOutcome, ExitStatus},
    output,
};
use odeon_protocol::{
    api::{ActorDetail, StopReply, request},
    limits::HANDLER_STUCK,
};
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A killed actor that still occupies its thread after this time is reported.
const KILL_WAIT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) async fn run(
    client: &AgentClient,
    target: &str,
    kill: bool,
    discard_unsaved: bool,
    as_json: bool,
) -> CommandOutcome {
    let full = address(target)?.to_string();
    let reply = if kill {
        let before = client.call(request::Inspect { target: full.clone() }).await;
        let before = match before {
            Err(failure) if failure.code == ExitStatus::NotFound => return Err(failure),
            other => other.ok(),
        };
        let reply: StopReply = client.call(request::Kill { target: full }).await?;
        confirm_kill(client, target, before.map(|actor| actor.epoch)).await?;
        reply
    } else {
        let reply = client.call(request::Stop { target: full, discard_unsaved }).await?;
        report_stuck(client, target).await?;
        reply
    };
    if reply.unplaced {
        output::note(output::printable(&format!(
            "nothing was stopped, because {target} is waiting for a host. It starts as soon as a host can run it. \
             See `odeon status`"
        )));
    }
    if as_json {
        output::json(&json!(StopReply { stopping: target.to_owned(), ..reply }));
    }
    Ok(())
}

/// `odeon stop --forget`
pub(crate) async fn forget(client: &AgentClient, target: &str, as_json: bool) -> CommandOutcome {
    client.forget(target).await?;
    if as_json {
        output::json(&json!({ "forgotten": target }));
    }
    Ok(())
}

/// Returns `None` if the actor is gone.
async fn inspect(client: &AgentClient, target: &str) -> Option<ActorDetail> {
    client.call(request::Inspect { target: target.to_owned() }).await.ok()
}

async fn report_stuck(client: &AgentClient, target: &str) -> CommandOutcome {
    let Some(actor) = inspect(client, target).await else { return Ok(()) };
    let Some(handler) = actor.running.as_ref().filter(|handler| handler.for_ms > 0) else { return Ok(()) };
    // The report of a Thespian actor is up to a second old, so a short handler has probably returned.
    if actor.pid.is_some() && handler.for_ms < 1000 {
        return Ok(());
    }
    let advice = match (actor.pid, &actor.name) {
        (Some(_), None) => format!("To end it now, run {}", command_to_end(&actor)),
        _ => "Add --kill to end it now".to_owned(),
    };
    let text = format!("{target} stops after its handler, but {handler}. {advice}");
    if Duration::from_millis(handler.for_ms) < HANDLER_STUCK {
        output::note(output::printable(&text));
        return Ok(());
    }
    Err(CommandFailure::new(ExitStatus::TimedOut, format!("stop: {text}")))
}

/// Waits until the instance with this epoch no longer runs a handler.
///
/// A Thespian actor, which has a process id, has to exit, because the report of its handler can be a second old.
async fn confirm_kill(client: &AgentClient, target: &str, epoch: Option<u64>) -> CommandOutcome {
    let deadline = Instant::now() + KILL_WAIT;
    let remains = |actor: &ActorDetail| Some(actor.epoch) == epoch && (actor.running.is_some() || actor.pid.is_some());
    while let Some(actor) = inspect(client, target).await.filter(remains) {
        if Instant::now() >= deadline {
            let remedy = command_to_end(&actor);
            let cause = actor.running.map_or("its process does not respond".to_owned(), |handler| handler.to_string());
            let text = format!(
                "stop: {target} cannot be interrupted, because {cause}. It ends when the handler returns or awaits. To end it now, \
                 run {remedy}"
            );
            return Err(CommandFailure::new(ExitStatus::TimedOut, text));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Returns the command that ends the process of an actor.
fn command_to_end(actor: &ActorDetail) -> String {
    let worker = actor.worker.as_deref().unwrap_or_default();
    let host = actor.host.as_deref().unwrap_or_default();
    match actor.pid {
        Some(pid) => format!("`kill -9 {pid}` on {host}, which ends all actors of that process"),
        None => format!("`odeon workers restart {worker}` on {host}, which restarts the worker's other actors too"),
    }
}
