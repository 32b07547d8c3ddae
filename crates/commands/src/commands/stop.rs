//! `odeon stop`: ends an actor, and reports a handler that keeps it from ending.

use crate::{
    client::{AgentClient, address},
    failure::{CommandFailure, CommandOutcome, ExitStatus},
    output,
};
use odeon_protocol::{
    api::{ActorDetail, RunningHandler, StopReply, request},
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

/// Returns the actor and its handler, if one is running. The actor may be gone, and an older agent cannot tell.
async fn running(client: &AgentClient, target: &str) -> Option<(RunningHandler, ActorDetail)> {
    let mut actor: ActorDetail = client.call(request::Inspect { target: target.to_owned() }).await.ok()?;
    Some((actor.running.take()?, actor))
}

async fn report_stuck(client: &AgentClient, target: &str) -> CommandOutcome {
    let Some((handler, _)) = running(client, target).await.filter(|(handler, _)| handler.for_ms > 0) else {
        return Ok(());
    };
    let text = format!("{target} stops after its handler, but {handler}. Add --kill to end it now");
    if Duration::from_millis(handler.for_ms) < HANDLER_STUCK {
        output::note(output::printable(&text));
        return Ok(());
    }
    Err(CommandFailure::new(ExitStatus::TimedOut, format!("stop: {text}")))
}

/// Waits until the instance with this epoch no longer runs a handler.
async fn confirm_kill(client: &AgentClient, target: &str, epoch: Option<u64>) -> CommandOutcome {
    let deadline = Instant::now() + KILL_WAIT;
    while let Some((handler, actor)) = running(client, target).await.filter(|(_, actor)| Some(actor.epoch) == epoch) {
        if Instant::now() >= deadline {
            let (worker, host) = (actor.worker.unwrap_or_default(), actor.host.unwrap_or_default());
            let remedy = match actor.pid {
                Some(pid) => format!("`kill -9 {pid}` on {host}, which ends all actors of that process"),
                None => {
                    format!("`odeon workers restart {worker}` on {host}, which restarts the worker's other actors too")
                }
            };
            let text = format!(
                "stop: {target} cannot be interrupted, because {handler}. It ends when the handler returns or awaits. To end it now, \
                 run {remedy}"
            );
            return Err(CommandFailure::new(ExitStatus::TimedOut, text));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
