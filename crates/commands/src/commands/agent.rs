//! `odeon agent`: runs this host's agent in the foreground.
//!
//! Flags take precedence over environment variables, followed by `--config FILE` and then the defaults. On SIGHUP, an agent with a
//! configuration file rereads the file and applies its capabilities.

use crate::{
    args::{AgentArgs, AgentSettings},
    client::AgentClient,
    commands::{settings, worker},
    failure::{CommandFailure, CommandOutcome, ExitStatus},
    orphans, signals,
    systemd::Systemd,
};
use odeon_node::{Agent, AgentConfig, AgentEnd, Interpreters, RecentLog, StartError, convention, identity};
use odeon_protocol::{erase::boxed, operator::OperatorCommand};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::{
    io::{Read, stdin},
    pin::pin,
    time::Duration,
};
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};

const PAUSE_FIRST: Duration = Duration::from_secs(1);
/// The longest backoff between start attempts. After that the agent exits, and leaves the decision to its supervisor.
const PAUSE_MAX: Duration = Duration::from_secs(32);

/// The default log filter. These libraries are noisy during normal operation, and the agent reports their errors itself.
const LOGGED: &str = "info,openraft=off,quinn=warn,rustls=off,tokio_postgres=warn";

/// The longest time that systemd waits for a host that has not been admitted yet.
const ADMISSION_WAIT: Duration = Duration::from_secs(5);

/// A signal within this time of the previous one counts as a duplicate.
const SAME_SIGNAL: Duration = Duration::from_millis(100);

/// Runs the agent until it exits or receives SIGTERM or SIGINT, which stop it gracefully. A second signal exits immediately. If the cluster
/// declares the agent dead because it was unreachable for too long, a new incarnation starts.
pub(crate) async fn run(args: AgentArgs) -> CommandOutcome {
    // Install the handlers first, because a signal can arrive as soon as the process is known to run.
    let mut stops = signals::StopSignals::new()?;
    let at_start = settings::read(&args)?;
    let mut process = settings::process_settings(&at_start)?;
    let recent_log = start_log(&process);
    log_panics();
    let pythons = process.python.all().await.map_err(|why| CommandFailure::usage(format!("agent: --python: {why}")))?;
    tokio::spawn(boxed(orphans::reap()));
    open_more_files();
    let mut input_ended = pin!(end_of_input(args.stop_on_eof)?);
    let embed = args.embed.clone();
    let mut hangups = signals::Hangups::new(args.config.is_some())?;
    let mut config = AgentConfig { recent_log, ..settings::agent_config(at_start.clone())? };
    super::state_file::check_data_directory(&config.data)?;
    // The backoff between automatic restarts. It is `None` for the first start, which is not retried.
    let mut pause = None;
    let mut systemd = Systemd::default();
    loop {
        let embedded = embed.as_deref().map(worker::built_in).transpose()?;
        let mut start = pin!(start(config.clone(), pythons.clone(), pause));
        let started = loop {
            tokio::select! {
                started = &mut start => break started?,
                () = stops.next() => return Ok(()),
                () = &mut input_ended => return Ok(()),
                // The token can take days to arrive, so do not hold up the machine's boot.
                () = sleep(ADMISSION_WAIT), if !systemd.sent_ready() => systemd.serves("waiting to join the cluster"),
            }
        };
        let Some(agent) = started else {
            pause = pause.map(|pause| pause * 2);
            continue;
        };
        let _embedded = match embedded {
            Some(worker) => Some(worker.attach(agent.connect()).await.map_err(CommandFailure::failed)?),
            None => None,
        };
        systemd.serves("serving, but still waiting for the cluster and for workers");
        let mut told = false;
        let ended = loop {
            tokio::select! {
                is_ready = agent.ready(), if !told => {
                    told = true;
                    if is_ready {
                        systemd.serves("ready");
                    }
                }
                ended = agent.wait() => break ended,
                () = stops.next() => return stop_gracefully(&agent, &mut stops, &process).await,
                () = &mut input_ended => return stop_gracefully(&agent, &mut stops, &process).await,
                () = hangups.next() => reload(&agent, &args, &at_start, &mut config, &mut process),
                level = agent.log_level() => odeon::log::filter(level.as_deref().or(process.log.as_deref())),
            }
        };
        match ended {
            Err(AgentEnd::BootOver) => {
                tracing::info!("restarting as a new incarnation");
                pause = Some(PAUSE_FIRST);
            }
            ended => return ended.map_err(|why| failure_of_end(&why)),
        }
    }
}

/// Starts logging, and returns the copy of the recent lines.
fn start_log(process: &settings::ProcessSettings) -> RecentLog {
    let recent = RecentLog::default();
    let copy = recent.clone();
    let tap: odeon::log::Tap = Box::new(move |level, target, text| copy.push(level, target, text));
    odeon::log::start_with_tap(process.log.as_deref(), LOGGED, process.log_format, Some(tap));
    recent
}

/// Starts an agent. After a failure that should be retried, sleeps for `pause` and returns `None`.
async fn start(
    config: AgentConfig,
    pythons: Interpreters,
    pause: Option<Duration>,
) -> Result<Option<Agent>, CommandFailure> {
    match (Agent::start_with_interpreters(config, pythons).await, pause) {
        (Err(error), Some(pause)) if pause <= PAUSE_MAX && failure(&error).code == ExitStatus::Failed => {
            tracing::error!(%error, "failed to start the agent; retrying in {pause:?}");
            sleep(pause).await;
            Ok(None)
        }
        (started, _) => started.map(Some).map_err(|error| failure(&error)),
    }
}

/// Reads the settings again, and applies those that can change while the agent runs.
fn reload(
    agent: &Agent,
    args: &AgentArgs,
    at_start: &AgentSettings,
    config: &mut AgentConfig,
    process: &mut settings::ProcessSettings,
) {
    let new = match settings::read(args) {
        Ok(new) => new,
        Err(failure) => return log_failed_reload(&failure.text),
    };
    match valid_config(new.clone()) {
        Ok(new_config) => {
            let later = settings::needing_restart(at_start, &new);
            if !later.is_empty() {
                tracing::warn!("SIGHUP: restart the agent to apply the changes to {}", later.join(", "));
            }
            agent.configure_capabilities(new_config.capabilities.clone());
            config.capabilities = new_config.capabilities;
        }
        Err(failure) => log_failed_reload(&failure.text),
    }
    if let Ok(new_process) = settings::process_settings(&new) {
        if new_process.log != process.log {
            odeon::log::filter(new_process.log.as_deref());
        }
        *process = new_process;
    }
}

fn valid_config(new: AgentSettings) -> Result<AgentConfig, CommandFailure> {
    let config = settings::agent_config(new)?;
    config.validate().map_err(CommandFailure::usage)?;
    Ok(config)
}

fn log_failed_reload(why: &str) {
    tracing::error!(
        "SIGHUP: failed to reload the configuration: {why}. Only `log`, `stop_delay` and `leave_on_stop` may have changed"
    );
}

async fn stop_gracefully(
    agent: &Agent,
    stops: &mut signals::StopSignals,
    process: &settings::ProcessSettings,
) -> CommandOutcome {
    tracing::info!("stopping; send a second signal to exit immediately");
    Systemd::stopping();
    // Ignore an immediate duplicate, because `timeout` signals both the process and its group.
    let second = async {
        let _ = timeout(SAME_SIGNAL, stops.next()).await;
        stops.next().await;
    };
    let stop = async {
        agent.announce_stop();
        sleep(process.stop_delay).await;
        if process.leave_on_stop
            && let Err(failure) = leave(agent).await
        {
            tracing::warn!("failed to leave the cluster, so this host is still a member: {}", failure.text);
        }
        agent.stop().await;
    };
    tokio::select! {
        () = stop => Ok(()),
        () = second => Err(CommandFailure::failed("agent: stopped immediately, without waiting for running work")),
    }
}

async fn leave(agent: &Agent) -> CommandOutcome {
    let client = AgentClient::connect(agent.socket_path()).await?;
    client.send_with_progress(OperatorCommand::Leave { force: false, discard_unsaved: true }, "").await.map(drop)
}

/// Raises the soft limit on open files to the hard limit. The low default only protects programs that use `select`.
fn open_more_files() {
    let limit = getrlimit(Resource::Nofile);
    // The agent also works with the lower limit.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}

fn failure(error: &StartError) -> CommandFailure {
    let code = match error {
        StartError::Config(_) => ExitStatus::Usage,
        StartError::States(_)
        | StartError::Convention(
            convention::ConventionStartError::Refused(_)
            | convention::ConventionStartError::Data(identity::DataDirError::IdentityLost(_))
            | convention::ConventionStartError::NotFounder(_)
            | convention::ConventionStartError::Superseded(_)
            | convention::ConventionStartError::OtherConvention { .. }
            | convention::ConventionStartError::Formed { .. }
            | convention::ConventionStartError::TokenOfAnother { .. }
            | convention::ConventionStartError::NoTokenFile { .. },
        ) => ExitStatus::Refused,
        _ => ExitStatus::Failed,
    };
    CommandFailure::new(code, format!("agent: {error}"))
}

fn failure_of_end(why: &AgentEnd) -> CommandFailure {
    let code = match why {
        // A restart would fail again, or would displace the other agent.
        AgentEnd::NotMember
        | AgentEnd::Superseded
        | AgentEnd::Replaced
        | AgentEnd::OldCopy
        | AgentEnd::Forked
        | AgentEnd::VoterIsOldCopy => ExitStatus::Refused,
        _ => ExitStatus::Failed,
    };
    CommandFailure::new(code, format!("agent: {why}"))
}

/// Resolves at the end of standard input, or never if that is not asked for.
fn end_of_input(asked: bool) -> Result<impl Future<Output = ()>, CommandFailure> {
    let (sender, ended) = oneshot::channel::<()>();
    if asked {
        // Reading a pipe blocks; the thread ends with the input or with the process.
        let read = move || {
            let mut input = stdin().lock();
            while !matches!(input.read(&mut [0; 64]), Ok(0) | Err(_)) {}
            drop(sender);
        };
        std::thread::Builder::new().name("stdin".into()).spawn(read).map_err(CommandFailure::failed)?;
        return Ok(wait(ended, None));
    }
    Ok(wait(ended, Some(sender)))
}

async fn wait(ended: oneshot::Receiver<()>, kept: Option<oneshot::Sender<()>>) {
    // The sender never sends. It is dropped at the end of the input, or is held in `kept`.
    let _ = ended.await;
    drop(kept);
}

/// Sends panics to the log. The default hook writes directly to standard error, and would block on a slow reader.
fn log_panics() {
    std::panic::set_hook(Box::new(|panic| {
        tracing::error!("a part of the agent panicked: {}", panic.to_string().replace('\n', " "));
    }));
}
