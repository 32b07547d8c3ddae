//! Cross-process benchmarks, in which a driver sends to actors in another process or on another host.

use super::{Figure, RUNS, by_http};
use crate::{
    args::CreateArgs,
    client::AgentClient,
    failure::{CommandFailure, CommandOutcome, ExitStatus},
    local_hosts::{LocalHosts, Plan},
};
use odeon_node::problems::store;
use odeon_protocol::api::{StateStore, StoreStatus, request};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long to wait for the hosts to learn each other's actor types.
const KNOWN_WAIT: Duration = Duration::from_secs(20);
/// How long to wait for three voters with complete replicas.
const REPLICAS_WAIT: Duration = Duration::from_secs(30);
/// Added to the length of a run to give its timeout.
const PATIENCE: Duration = Duration::from_secs(60);
const WARM_UP: Duration = Duration::from_millis(300);
const POLL: Duration = Duration::from_millis(50);

/// Where the driver and the receivers run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    /// Two workers of one host.
    Host,
    /// Workers of two hosts.
    Hosts,
    /// In the agents of two hosts.
    Embedded,
    /// Workers of three voters. The driver runs on the first, and the durable actors on the other two.
    Durable,
}

/// What is measured.
#[derive(Clone, Copy, Debug)]
pub(super) enum MeasuredKind {
    /// Tells, as fast as they are accepted.
    Tell,
    /// Tells with strings of this many bytes.
    TellText(usize),
    /// Tells to ten thousand actors.
    TellCrowd,
    /// Asks, one at a time.
    Ask,
    /// Sequential asks while `holders` handlers block their threads by sleeping or computing.
    AskBeside { holders: usize, computes: bool },
    /// A thousand asks at once.
    AskMany,
    /// Asks to global names that are new, one at a time.
    AskNew,
    /// Asks by HTTP, several at once.
    AskByHttp,
    /// Asks that change the state of a running durable actor, one at a time.
    Change,
    /// Asks that reactivate a durable actor, one at a time.
    Wake,
    /// Asks that start a new durable actor, 500 at once.
    StartNew,
}

impl Layout {
    fn plan(self) -> Result<Plan, CommandFailure> {
        let executable = std::env::current_exe().map_err(CommandFailure::failed)?;
        let worker = |name: &str| format!("'{}' worker {name}", executable.display());
        let plan = match self {
            Self::Host => {
                Plan { hosts: 1, workers: vec![worker("bench-driver"), worker("bench-echo")], ..Plan::default() }
            }
            Self::Hosts => Plan {
                hosts: 2,
                workers_of: vec![(1, worker("bench-driver")), (2, worker("bench-echo"))],
                ..Plan::default()
            },
            Self::Embedded => Plan {
                hosts: 2,
                embedded: vec![(1, "bench-driver".to_owned()), (2, "bench-echo".to_owned())],
                ..Plan::default()
            },
            Self::Durable => Plan {
                hosts: 3,
                workers_of: vec![
                    (1, worker("bench-driver")),
                    (2, worker("bench-durable")),
                    (3, worker("bench-durable")),
                ],
                forces_built_in_store: true,
                ..Plan::default()
            },
        };
        Ok(plan)
    }

    /// Returns the driver's actor type, and a measurement that shows whether the driver can reach its receivers.
    const fn driver_and_trial(self) -> (&'static str, MeasuredKind) {
        match self {
            Self::Host | Self::Hosts | Self::Embedded => ("bench.driver", MeasuredKind::Ask),
            Self::Durable => ("bench.driver.durable", MeasuredKind::Change),
        }
    }

    /// Returns the length of a measured run.
    fn run_length(self, seconds: u64) -> Duration {
        let length = Duration::from_secs(seconds);
        if self == Self::Durable { length / 3 } else { length }
    }

    const fn host_of_echo(self) -> &'static str {
        if matches!(self, Self::Host) { "h1" } else { "h2" }
    }
}

impl MeasuredKind {
    const fn message(self) -> &'static str {
        match self {
            Self::Tell => "Tell",
            Self::TellText(_) => "TellText",
            Self::TellCrowd => "TellCrowd",
            Self::Ask => "AskOne",
            Self::AskBeside { .. } => "AskBeside",
            Self::AskMany => "AskMany",
            Self::AskNew => "AskNew",
            Self::AskByHttp => "Ping",
            Self::Change => "Change",
            Self::Wake => "Wake",
            Self::StartNew => "StartNew",
        }
    }

    /// Metrics and their units.
    const fn metrics(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Tell | Self::TellText(_) | Self::TellCrowd | Self::AskMany | Self::StartNew => &[("rate", "1/s")],
            Self::Ask | Self::AskNew | Self::Change | Self::Wake => &[("p50", "µs"), ("p99", "µs")],
            Self::AskBeside { .. } => &[("p50", "µs"), ("p99", "µs"), ("p99_inside", "µs")],
            Self::AskByHttp => &[("rate", "1/s"), ("p50", "µs"), ("p99", "µs")],
        }
    }
}

/// Measures these paths of one layout, on hosts that are started for it and stopped after it.
pub(super) async fn measure(
    layout: Layout,
    paths: &[(&str, MeasuredKind)],
    seconds: u64,
    figures: &mut Vec<Figure>,
) -> CommandOutcome {
    let root = tempfile::Builder::new().prefix("odeon-bench-").tempdir().map_err(CommandFailure::failed)?;
    let mut hosts = LocalHosts::start(&layout.plan()?, root.path()).await?;
    let measured = measure_on(&hosts, layout, paths, seconds, figures).await;
    if layout == Layout::Durable {
        // A graceful stop would first try to move thousands of durable actors to the other hosts.
        for host in &mut hosts.all {
            host.kill().await;
        }
    }
    hosts.stop().await;
    measured.map_err(|failure| {
        let logs = root.keep();
        CommandFailure::new(failure.code, format!("{}. The agents' logs are in {}", failure.text, logs.display()))
    })
}

async fn measure_on(
    hosts: &LocalHosts,
    layout: Layout,
    paths: &[(&str, MeasuredKind)],
    seconds: u64,
    figures: &mut Vec<Figure>,
) -> CommandOutcome {
    let client = hosts.all[0].client().await?;
    let driver = driver(&client, layout).await?;
    if layout == Layout::Durable {
        // The store gets its replicas only after the driver's trial run has started a durable actor.
        wait_for_replicas(&client, hosts.all.len()).await?;
    }
    for (name, kind) in paths {
        eprintln!("measuring {name}");
        let mut runs = Vec::new();
        for number in 0..=RUNS {
            let length = if number == 0 { WARM_UP } else { layout.run_length(seconds) };
            runs.push(match kind {
                MeasuredKind::AskByHttp => by_http::run(&client, hosts.all[0].http, length).await?,
                _ => run(&client, &driver, layout, *kind, length).await?,
            });
        }
        runs.remove(0);
        figures.extend(kind.metrics().iter().map(|(metric, unit)| {
            let values = runs.iter().filter_map(|run| run[*metric].as_f64()).collect();
            Figure::of(name, metric, unit, values)
        }));
    }
    Ok(())
}

/// Waits until the cluster tolerates the loss of a host, and the built-in store has `count` complete replicas.
async fn wait_for_replicas(client: &AgentClient, count: usize) -> CommandOutcome {
    let deadline = Instant::now() + REPLICAS_WAIT;
    loop {
        let status = client.call(request::Status).await?;
        let states = match status.states {
            Some(StateStore::BuiltIn(store)) => store,
            Some(StateStore::Database(_)) | None => StoreStatus::default(),
        };
        let has_all = states.hosts.len() == count && states.moving_to.is_empty();
        let is_complete = states.available && states.replicas.iter().all(|replica| replica.complete);
        if has_all && is_complete && status.failover {
            return Ok(());
        }
        if Instant::now() > deadline {
            let summary = store::summary(&states);
            let text =
                format!("bench: timed out waiting for {count} voters with complete replicas (states: {summary})");
            return Err(CommandFailure::new(ExitStatus::TimedOut, text));
        }
        sleep(POLL).await;
    }
}

/// Returns the arguments that create an anonymous actor of this type.
pub(super) fn anonymous(type_name: &str) -> CreateArgs {
    CreateArgs {
        type_name: type_name.to_owned(),
        args: None,
        name: None,
        requires: None,
        on: None,
        wait: Duration::ZERO,
    }
}

/// Creates the driver, and returns its address once a trial run succeeds. This can take a while, because hosts learn each other's types by
/// gossip.
async fn driver(client: &AgentClient, layout: Layout) -> Result<String, CommandFailure> {
    let (type_name, trial) = layout.driver_and_trial();
    let args = anonymous(type_name);
    let deadline = Instant::now() + KNOWN_WAIT;
    let mut driver = None;
    loop {
        let failure = match &driver {
            None => match client.create(&args, None).await {
                Ok(created) => {
                    driver = Some(created.address);
                    continue;
                }
                Err(failure) => failure,
            },
            Some(driver) => match run(client, driver, layout, trial, Duration::from_millis(10)).await {
                Ok(_) => return Ok(driver.clone()),
                Err(failure) => failure,
            },
        };
        if Instant::now() > deadline {
            return Err(CommandFailure::new(
                ExitStatus::TimedOut,
                format!("bench: the hosts did not discover each other in time: {}", failure.text),
            ));
        }
        sleep(POLL).await;
    }
}

async fn run(
    client: &AgentClient,
    driver: &str,
    layout: Layout,
    kind: MeasuredKind,
    length: Duration,
) -> Result<Value, CommandFailure> {
    let ms = u64::try_from(length.as_millis()).unwrap_or(u64::MAX);
    let mut fields = json!({ "host": layout.host_of_echo(), "ms": ms });
    match kind {
        MeasuredKind::TellText(bytes) => fields["bytes"] = bytes.into(),
        MeasuredKind::AskBeside { holders, computes } => {
            fields["holders"] = holders.into();
            fields["computes"] = computes.into();
        }
        // The cluster chooses the hosts of durable actors.
        MeasuredKind::Change | MeasuredKind::Wake | MeasuredKind::StartNew => fields = json!({ "ms": ms }),
        _ => {}
    }
    let answer = client.ask(driver, kind.message(), &fields.to_string(), length + PATIENCE).await?;
    serde_json::from_str(&answer).map_err(CommandFailure::failed)
}
