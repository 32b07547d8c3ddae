//! The commands of the `odeon` program, which runs an agent or sends requests to one. This crate is not a stable API.

mod args;
mod client;
mod commands;
mod connection;
mod failure;
mod local_hosts;
mod logs;
mod orphans;
mod output;
mod python;
#[cfg(test)]
mod reference;
mod signals;
mod systemd;
mod toml_errors;

use args::{Cli, Command, StateCommand};
use clap::FromArgMatches;
use client::AgentClient;
use commands::{
    agent, backup, bench, capability, dead_letters, demo, deploy, deployments, dev, doctor, drain, hosts, inspect,
    lists, manual, membership, messages, new, recent, recovery, state, stop, token, top, types, worker,
};
use connection::{connect, socket, system};
use failure::{CommandFailure, CommandOutcome, ExitStatus};
use std::{
    ffi::{OsStr, OsString},
    process::ExitCode,
    time::Duration,
};

/// How long to wait for running tasks after a command has finished.
const SHUTDOWN_WAIT: Duration = Duration::from_secs(1);

/// Runs the command in the arguments of this process.
pub fn main() -> ExitCode {
    let matches = without_empty_variables(args::help::command()).get_matches();
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let ended = run(cli);
    odeon::log::flush();
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

/// Treats empty environment variables as unset, because Compose files often define them that way.
fn without_empty_variables(command: clap::Command) -> clap::Command {
    let is_empty = |variable: &OsStr| std::env::var_os(variable).is_some_and(|value| value.is_empty());
    command
        .mut_args(|arg| if arg.get_env().is_some_and(is_empty) { arg.env(None) } else { arg })
        .mut_subcommands(without_empty_variables)
}

fn run(cli: Cli) -> CommandOutcome {
    match &cli.command {
        Command::Completions { shell } => return manual::completions(*shell),
        Command::Man { folder } => return manual::pages(folder),
        Command::New(args) => return new::run(args, cli.global.json),
        Command::Secret(command) => return commands::secret::run(command, cli.global.json),
        _ => {}
    }
    // A worker brings its own runtime.
    if let Command::Worker { name } = &cli.command {
        return worker::run(name);
    }
    let threads = if matches!(cli.command, Command::Bench(_)) { 2 } else { 1 };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads)
        .enable_all()
        .build()
        .map_err(|error| CommandFailure::failed(format!("cannot start the runtime: {error}")))?;
    // Run on the main thread, which lives as long as the process. A child's parent-death signal is tied to the thread that spawned it.
    let outcome = runtime.block_on(dispatch(cli));
    // Without a timeout, a call that is blocked on a disk or a name server would prevent the exit.
    runtime.shutdown_timeout(SHUTDOWN_WAIT);
    outcome
}

async fn dispatch(cli: Cli) -> CommandOutcome {
    let Cli { mut global, command } = cli;
    // With only `odeon dev` running, the host whose entries are wanted is also the one to connect to.
    if let Command::Logs { recent, .. } | Command::Events(recent) = &command
        && global.host.is_none()
        && global.agent.is_none()
        && connection::remote(&global).is_none()
        && !odeon::client::socket_path().exists()
        && local_hosts::dev_runs()
    {
        global.host.clone_from(&recent.of_host);
    }
    let json = global.json;
    match command {
        // `odeon agent` and `odeon dev` ignore ODEON_REMOTE, but the others could be mistaken for acting on the remote cluster.
        Command::Agent(_) | Command::Dev(_) | Command::Demo(_) | Command::Bench(_) if global.remote.is_some() => {
            Err(only_local())
        }
        Command::Doctor | Command::Recover(_) | Command::Restore(_) | Command::Run { .. }
            if connection::remote(&global).is_some() =>
        {
            Err(only_local())
        }
        Command::State(StateCommand::Adopt { store })
            if store.contains([':', '=', '/']) && connection::remote(&global).is_some() =>
        {
            Err(only_local())
        }
        Command::Agent(args) => agent::run(*args).await,
        Command::Dev(args) => dev::run(args, json).await,
        Command::Demo(args) => demo::run(args, json).await,
        Command::Bench(args) => bench::run(args, json).await,
        Command::Doctor => doctor::run(connect(&global).await, &socket(&global), json).await,
        Command::Recover(args) => recovery::recover(args, json).await,
        Command::Backup { file, force, without_states, without_quorum } => {
            let is_remote = connection::remote(&global).is_some();
            let options = backup::BackupOptions { force, without_states, without_quorum, is_remote };
            backup::backup(&connect(&global).await?, &file, options, json).await
        }
        Command::Restore(args) => backup::restore(args, json).await,
        Command::Worker { name } => worker::run(&name),
        Command::State(StateCommand::Adopt { store }) if store.contains([':', '=', '/']) => {
            state::adopt_database(&store, json).await
        }
        Command::Deploy(args) => {
            let (name, path) = args.name_and_path().map_err(CommandFailure::usage)?;
            deploy::deploy(&system(&global).await?, name, path, *args, json).await
        }
        Command::Rollback { name, to, rollout } => {
            deploy::rollback(&system(&global).await?, name, to, &rollout, json).await
        }
        Command::Apply { file, rollout } => deploy::apply(&system(&global).await?, &file, &rollout, json).await,
        Command::DeadLetters => dead_letters::run(system(&global).await?, json).await,
        Command::Hosts { watch: true, .. } => hosts::watch(system(&global).await?, json).await,
        other => talk(&connect(&global).await?, other, json).await,
    }
}

fn only_local() -> CommandFailure {
    CommandFailure::new(
        ExitStatus::Refused,
        "this command works only on the agent's own host. Run it there, without --remote and ODEON_REMOTE",
    )
}

/// Runs the commands that send requests to the agent.
async fn talk(client: &AgentClient, mut command: Command, json: bool) -> CommandOutcome {
    for name in command.actor_names() {
        client.use_stored_name(name).await;
    }
    match command {
        Command::Token(command) => token::run(client, command, json).await,
        Command::Status => commands::status::run(client, json).await,
        Command::Hosts { all, .. } => lists::hosts(client, all, json).await,
        Command::Names(list) => lists::names(client, list.query(), json).await,
        Command::Actors(list) => lists::actors(client, list.query(), json).await,
        Command::Troupes(list) => lists::troupes(client, list.query(), json).await,
        Command::Top { watch } => top::run(client, watch, json).await,
        Command::Inspect { target } => inspect::run(client, target, json).await,
        Command::Logs { recent, level } => recent::logs(client, recent.query(level), recent.follow, json).await,
        Command::Events(recent) => recent::events(client, recent.query(None), recent.follow, json).await,
        Command::Workers { command } => lists::workers(client, command, json).await,
        Command::Types { name: None } => lists::types(client, json).await,
        Command::Types { name: Some(name) } => types::describe(client, name, json).await,
        Command::Links { command } => lists::links(client, command, json).await,
        Command::State(command) => state::run(client, command, json).await,
        Command::Capability(command) => capability::run(client, command, json).await,
        Command::Run { path, args } => membership::run(client, &path, &args, json).await,
        Command::Create(args) => messages::create(client, args, json).await,
        Command::Ask(args) => match messages::ask(client, args).await {
            Err(failure) => Err(client.explain(failure).await),
            Ok(()) => Ok(()),
        },
        Command::Delete(args) => commands::delete::run(client, args, json).await,
        Command::Deliveries(args) => commands::deliveries::run(client, args, json).await,
        Command::Reminders(args) => commands::reminders::run(client, args, json).await,
        Command::Tasks(args) => commands::tasks::run(client, args, json).await,
        Command::Tell(args) => messages::tell(client, args, json).await,
        Command::Subscribe { topic, count } => commands::subscribe::run(client, &topic, count).await,
        Command::LogLevel { level } => membership::log_level(client, level, json).await,
        Command::Stop { target, forget: true, .. } => stop::forget(client, &target, json).await,
        Command::Stop { target, kill, discard_unsaved, .. } => {
            stop::run(client, &target, kill, discard_unsaved, json).await
        }
        Command::Evict { name, force, discard_unsaved } => {
            membership::evict(client, &name, force, discard_unsaved, json).await
        }
        Command::Drain { name, timeout, dry_run, force, discard_unsaved } => {
            drain::drain(client, &name, (!dry_run).then_some(timeout), force || discard_unsaved, json).await
        }
        Command::Undrain { name } => drain::undrain(client, name, json).await,
        Command::Rebalance { dry_run } => commands::rebalance::run(client, dry_run, json).await,
        Command::Move { target, to, discard_unsaved } => {
            drain::move_name(client, target, to, discard_unsaved, json).await
        }
        Command::Deployments { name: Some(name), history: true } => deployments::history(client, name, json).await,
        Command::Deployments { name, .. } => deployments::list(client, name, json).await,
        Command::Undeploy { name, discard_unsaved } => deploy::undeploy(client, name, discard_unsaved, json).await,
        Command::Leave { force, discard_unsaved } => membership::leave(client, force, discard_unsaved, json).await,
        Command::Health => membership::health(client, json).await,
        Command::Agent(_)
        | Command::Dev(_)
        | Command::Demo(_)
        | Command::Bench(_)
        | Command::Doctor
        | Command::Recover(_)
        | Command::Restore(_)
        | Command::Backup { .. }
        | Command::Deploy(_)
        | Command::Rollback { .. }
        | Command::Apply { .. }
        | Command::DeadLetters
        | Command::Completions { .. }
        | Command::Man { .. }
        | Command::New { .. }
        | Command::Secret(_)
        | Command::Worker { .. } => Ok(()),
    }
}

/// Reads a variable directly. This is needed for conflicting flags, because clap treats a variable like a flag that was typed.
fn from_environment<T: From<OsString>>(variable: &str) -> Option<T> {
    std::env::var_os(variable).filter(|value| !value.is_empty()).map(T::from)
}
