//! Checks the merged settings, and converts them to what the agent uses.

use super::values::{at_home, capabilities, duration_of, join_address, pairs, resolve};
use crate::{args::AgentSettings, failure::CommandFailure, python};
use odeon::client::state_directory;
use odeon_node::{
    config::{AgentConfig, BackupSchedule, Bind, DEFAULT_HTTP_PORT, DEFAULT_PORT, WorkerCommand},
    identity,
};
use std::{fmt::Display, time::Duration};

/// The default of `--backup-keep`.
const BACKUPS_KEPT: usize = 24;

/// Builds the agent's configuration.
///
/// # Errors
/// Returns a usage error if a value cannot be parsed.
pub(crate) fn agent_config(settings: AgentSettings) -> Result<AgentConfig, CommandFailure> {
    let backups = backups(&settings)?;
    let data = settings.data.map(at_home).or_else(state_directory).ok_or_else(|| {
        CommandFailure::usage(
            "agent: HOME is not set, so there is no default data directory. Specify one with --data DIR",
        )
    })?;
    // A host that already has a data directory keeps its name.
    let name = settings.name.or_else(|| identity::host_of(&data)).map_or_else(machine_name, Ok)?;
    let mut config = AgentConfig {
        advertise: settings.advertise,
        socket: settings.socket.map(at_home),
        bootstrap: settings.bootstrap.unwrap_or(false),
        join: join_addresses(&settings.join),
        token: settings.token,
        token_file: settings.token_file.map(at_home),
        secret_file: settings.secret_file.map(at_home),
        expect: settings.expect,
        http_token_file: settings.http_token_file.map(at_home),
        http_read_token_file: settings.http_read_token_file.map(at_home),
        http_cert: settings.http_cert.map(at_home),
        http_key: settings.http_key.map(at_home),
        witness: settings.witness.unwrap_or(false),
        allow_data_loss: settings.allow_data_loss.unwrap_or(false),
        worker_host: settings.worker_host,
        backups,
        ..AgentConfig::new(name, data)
    };
    if let Some(text) = settings.listen {
        config.listen = Bind::asked(resolve("--listen", &text, DEFAULT_PORT)?);
    }
    match settings.http.as_deref() {
        None => {}
        Some("off") => config.http = None,
        Some(text) => config.http = Some(Bind::asked(resolve("--http", text, DEFAULT_HTTP_PORT)?)),
    }
    let state = settings.state.map(|url| url.parse()).transpose();
    config.state = state.map_err(|why| CommandFailure::usage(format!("agent: --state: {why}")))?;
    config.rebalances = match settings.rebalance.as_deref() {
        None | Some("on" | "true") => true,
        Some("off" | "false") => false,
        Some(other) => return Err(CommandFailure::usage(format!("agent: --rebalance {other}: expected on or off"))),
    };
    let archive_after = duration_of("--archive-after", settings.archive_after.as_deref())?;
    config.tiers.archive_after = archive_after.unwrap_or(config.tiers.archive_after);
    config.tiers.dormant_max = settings.dormant_max.unwrap_or(config.tiers.dormant_max);
    read_tracing(&mut config, settings.otlp_endpoint, settings.trace_sample)?;
    let token_out = pairs("--token-out", "ROLE=FILE", &settings.token_out)?;
    config.token_out = token_out.into_iter().map(|(role, path)| (role, at_home(path.into()))).collect();
    config.capabilities = capabilities(&settings.capability)?;
    config.worker_listen = pairs("--worker-listen", "NAME=ADDR", &settings.worker_listen)?.into_iter().collect();
    config.workers = workers(&settings.worker, &python::Search::new(settings.python))?;
    Ok(config)
}

fn join_addresses(texts: &[String]) -> Vec<String> {
    let addresses = texts.iter().flat_map(|text| text.split(',')).map(str::trim);
    addresses.filter(|text| !text.is_empty()).map(join_address).collect()
}

fn backups(settings: &AgentSettings) -> Result<Option<BackupSchedule>, CommandFailure> {
    let interval = duration_of("--backup-every", settings.backup_every.as_deref())?;
    let folder = settings.backup_to.clone().map(at_home);
    match (interval, folder, settings.backup_keep) {
        (Some(interval), Some(folder), keep) => {
            Ok(Some(BackupSchedule { interval, folder, keep: keep.unwrap_or(BACKUPS_KEPT) }))
        }
        (None, None, None) => Ok(None),
        _ => Err(CommandFailure::usage("agent: scheduled backups need both --backup-every and --backup-to")),
    }
}

fn workers(texts: &[String], search: &python::Search) -> Result<Vec<WorkerCommand>, CommandFailure> {
    let wrong = |why: &dyn Display| CommandFailure::usage(format!("agent: --worker: {why}"));
    let read = |text: &String| {
        let command = WorkerCommand::parse(text).map_err(|error| wrong(&error))?;
        python::worker_command(command, search).map_err(|error| wrong(&error))
    };
    texts.iter().filter(|worker| *worker != "off").map(read).collect()
}

fn read_tracing(config: &mut AgentConfig, endpoint: Option<String>, share: Option<f64>) -> Result<(), CommandFailure> {
    let endpoint = endpoint.map(|url| url.parse()).transpose();
    config.otlp_endpoint = endpoint.map_err(|why| CommandFailure::usage(format!("agent: --otlp-endpoint: {why}")))?;
    config.trace_sample = share.unwrap_or(config.trace_sample);
    if !(0.0..=1.0).contains(&config.trace_sample) {
        return Err(CommandFailure::usage("agent: --trace-sample: expected a number from 0 to 1"));
    }
    Ok(())
}

fn machine_name() -> Result<String, CommandFailure> {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    if name.is_empty() {
        Err(CommandFailure::usage("agent: this machine has no host name. Set one with --name"))
    } else {
        Ok(name)
    }
}

/// The settings that the `agent` command applies itself, outside of [`AgentConfig`].
#[derive(Debug)]
pub(crate) struct ProcessSettings {
    /// The log filter.
    pub(crate) log: Option<String>,
    pub(crate) log_format: odeon::log::Format,
    pub(crate) leave_on_stop: bool,
    pub(crate) stop_delay: Duration,
    pub(crate) python: python::Search,
}

/// Builds the [`ProcessSettings`].
///
/// # Errors
/// Returns a usage error if the log format or the stop delay is invalid.
pub(crate) fn process_settings(settings: &AgentSettings) -> Result<ProcessSettings, CommandFailure> {
    let log_format = match settings.log_format.as_deref() {
        None | Some("text") => odeon::log::Format::Text,
        Some("json") => odeon::log::Format::Json,
        Some(other) => {
            return Err(CommandFailure::usage(format!("agent: --log-format {other}: expected text or json")));
        }
    };
    Ok(ProcessSettings {
        log: settings.log.clone(),
        log_format,
        leave_on_stop: settings.leave_on_stop.unwrap_or(false),
        stop_delay: duration_of("--stop-delay", settings.stop_delay.as_deref())?.unwrap_or_default(),
        python: python::Search::new(settings.python.clone()),
    })
}
