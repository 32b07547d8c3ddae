//! `odeon evict HOST`, `odeon leave`, `odeon run PATH`, `odeon health`, `odeon log-level LEVEL`.

use crate::{
    client::AgentClient,
    commands::lists::print_done,
    failure::{CommandFailure, CommandOutcome, ExitStatus},
    output, python,
};
use odeon_node::WorkerCommand;
use odeon_protocol::api::{BuildReview, Health, PinnedNames, RunReply, WorkerRow, request};
use std::{path::Path, time::Duration};
use tokio::time::{Instant, sleep};

/// `odeon run` waits this long for a worker to start and to be reviewed.
const REVIEW_WAIT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Removes a host from the cluster permanently.
pub(crate) async fn evict(
    client: &AgentClient,
    host: &str,
    force: bool,
    discard_unsaved: bool,
    as_json: bool,
) -> CommandOutcome {
    let (evicted, done) = client
        .operation(request::Evict { host: host.to_owned(), force, discard_unsaved }, &format!("evict {host}"))
        .await?;
    let tokens = "it can still join as a new host if it has the secret or a valid join token. See `odeon token list`";
    print_done(
        &done,
        as_json,
        &format!("{host} is no longer a member. It cannot rejoin with its old key, but {tokens}"),
    );
    warn_of_pinned(&evicted.pinned);
    Ok(())
}

/// Removes this host from its cluster.
pub(crate) async fn leave(client: &AgentClient, force: bool, discard_unsaved: bool, as_json: bool) -> CommandOutcome {
    let (left, done) = client.operation(request::Leave { force, discard_unsaved }, "leave").await?;
    print_done(&done, as_json, "this host has left the cluster, and its agent is stopping");
    warn_of_pinned(&left.pinned);
    Ok(())
}

fn warn_of_pinned(pinned: &PinnedNames) {
    if pinned.count > 0 {
        output::note(format!("pinned actors cannot run until a host joins under the same name: {pinned}"));
    }
}

/// Starts a worker under the running agent.
pub(crate) async fn run(client: &AgentClient, path: &Path, args: &[String], as_json: bool) -> CommandOutcome {
    let absolute = std::path::absolute(path).map_err(|error| {
        CommandFailure::usage(format!("run: {}: {error}. Specify the path of an executable", path.display()))
    })?;
    let command = WorkerCommand { path: absolute, args: args.to_vec() };
    let command = python::worker_command(command, &python::Search::from_environment())
        .map_err(|why| CommandFailure::usage(format!("run: {why}")))?;
    let (RunReply { id, .. }, done) =
        client.call_with_json(request::Run { path: command.path, args: command.args }).await?;
    await_start(client, &id).await?;
    print_done(&done, as_json, &format!("worker {id} runs {}", path.display()));
    Ok(())
}

/// Fails if a new worker does not start. A worker whose build is refused is also stopped.
async fn await_start(client: &AgentClient, id: &str) -> CommandOutcome {
    let deadline = Instant::now() + REVIEW_WAIT;
    while Instant::now() < deadline {
        let workers: Vec<WorkerRow> = client.call(request::Workers).await?;
        let Some(worker) = workers.iter().find(|worker| worker.id == id) else { return Ok(()) };
        if let Err(refused) = check_build("run", worker) {
            // It would keep the host from being ready.
            client.call(request::StopWorker { id: id.to_owned(), discard_unsaved: false }).await?;
            return Err(refused);
        }
        if let Some(why) = worker.why.as_ref().filter(|_| worker.state == "waiting") {
            // It is not stopped, because the cause may be temporary, such as a database that is still starting.
            return Err(CommandFailure::failed(format!(
                "run: worker {id} is not running: {why}. The agent keeps restarting it until you run `odeon workers stop {id}`"
            )));
        }
        if worker.review.is_none() && worker.state != "starting" {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
    output::note(format!("worker {id} is not ready yet. `odeon workers` shows whether its build is accepted"));
    Ok(())
}

/// Fails if a worker's build is refused.
pub(crate) fn check_build(subject: &str, worker: &WorkerRow) -> CommandOutcome {
    let WorkerRow { id, review: Some(BuildReview::Refused), why: Some(why), .. } = worker else { return Ok(()) };
    Err(CommandFailure::new(ExitStatus::Refused, format!("{subject}: worker {id}: {why}")))
}

/// Sets the agent's log filter, or restores the original one.
pub(crate) async fn log_level(client: &AgentClient, level: Option<String>, as_json: bool) -> CommandOutcome {
    if let Some(wrong) = level.as_deref().and_then(odeon::log::fault) {
        return Err(CommandFailure::usage(format!("log-level: {wrong}")));
    }
    let done = client.call_json(request::LogLevel { level: level.clone() }).await?;
    let text = level
        .map_or_else(|| "restored the original log filter".to_owned(), |level| format!("log filter set to {level}"));
    print_done(&done, as_json, &text);
    Ok(())
}

/// Succeeds if the agent is ready.
pub(crate) async fn health(client: &AgentClient, as_json: bool) -> CommandOutcome {
    let health: Health = client.call(request::Health).await?;
    if !health.ready {
        let why = health.waiting_for.unwrap_or_default();
        return Err(CommandFailure::failed(format!("health: not ready: {why}. The agent's log has details")));
    }
    print_done(&health, as_json, "ready");
    Ok(())
}
