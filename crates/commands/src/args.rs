//! The definitions of the command-line arguments. The commands are implemented in `commands/`.

mod actors;
mod agent;
pub(crate) mod deploy;
mod develop;
pub(crate) mod help;
pub(crate) mod layers;
mod names;
pub(crate) mod observe;
mod state;

pub(crate) use actors::{
    AskArgs, DeleteArgs, DeliveriesArgs, DeliveryCommand, ReminderCommand, RemindersArgs, TaskCommand, TasksArgs,
    TellArgs,
};
pub(crate) use agent::{AgentArgs, AgentSettings};
pub(crate) use develop::{DevArgs, NewArgs};
use observe::{Level, ListArgs, RecentArgs};
pub(crate) use state::StateCommand;

use clap::{Args, Parser, Subcommand};
use clap_complete::Shell;
use odeon_protocol::duration;
use std::{path::PathBuf, time::Duration};

/// Odeon runs actors across machines. Start an agent on each host, join the agents into a convention (cluster), and deploy your
/// workers.
#[derive(Debug, Parser)]
#[command(name = "odeon", version, propagate_version = true)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Flags that every command takes, anywhere on the line.
#[derive(Debug, Clone, Args)]
pub(crate) struct Global {
    /// The Unix socket of the agent to connect to [env: ODEON_AGENT].
    #[arg(long, global = true, value_name = "PATH")]
    pub(crate) agent: Option<PathBuf>,
    /// Connect to this host of a running `odeon dev`.
    #[arg(long, global = true, value_name = "NAME", conflicts_with = "agent")]
    pub(crate) host: Option<String>,
    /// Connect to an agent on another machine, or to the first of several that responds [env: ODEON_REMOTE].
    #[arg(long, global = true, value_name = "HOST:PORT,...")]
    pub(crate) remote: Option<String>,
    /// The token for --remote, with the role client, admin or backup [env: ODEON_TOKEN].
    #[arg(long, global = true, value_name = "T")]
    pub(crate) token: Option<String>,
    /// Print the result as one JSON document. Errors still go to standard error as text.
    #[arg(long, global = true)]
    pub(crate) json: bool,
}

/// What to do.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run this host's agent.
    ///
    /// It runs until SIGTERM or SIGINT. The first host needs --bootstrap, and the others need --join and a token. After that, the data
    /// directory is enough to rejoin.
    Agent(Box<AgentArgs>),
    /// Print a script that completes commands in a shell.
    Completions {
        /// The shell.
        shell: Shell,
    },
    /// Write a manual page for each command into a folder.
    #[command(hide = true)]
    Man {
        /// The folder.
        folder: PathBuf,
    },
    /// Create the secret with which hosts form and join a cluster.
    #[command(subcommand)]
    Secret(SecretCommand),
    /// Create, list or revoke tokens.
    #[command(subcommand)]
    Token(TokenCommand),
    /// Show the leader, the voters, the state replicas, and whether the cluster tolerates a failure.
    Status,
    /// List the hosts of the cluster.
    Hosts {
        /// List the hosts, and then print each change until Ctrl-C. With --json it prints one document per line.
        #[arg(long)]
        watch: bool,
        /// Include the hosts that have left or were evicted.
        #[arg(long, conflicts_with = "watch")]
        all: bool,
    },
    /// List the global names and their hosts.
    Names(ListArgs),
    /// List the actors of all hosts.
    Actors(ListArgs),
    /// List the troupes (pools) whose address is on this host, with their members.
    Troupes(ListArgs),
    /// List, stop or restart this host's worker processes.
    Workers {
        #[command(subcommand)]
        command: Option<WorkersCommand>,
    },
    /// List the actor types of this host's workers, or describe one type.
    Types {
        /// Show this type's messages with their fields, their replies and an example command.
        #[arg(value_name = "TYPE")]
        name: Option<String>,
    },
    /// Show the message rates, errors and latencies of all hosts, and the busiest actors.
    Top {
        /// Refresh the figures every two seconds until Ctrl-C. With --json it prints one document per line.
        #[arg(long)]
        watch: bool,
    },
    /// Show what one actor is doing, its mailbox, its timers, its failures and its saved state.
    ///
    /// It sends the actor no message, so it also works for an actor that is stuck.
    Inspect {
        /// The actor's global name or address.
        target: String,
    },
    /// Print the messages of a topic until Ctrl-C, as one JSON document per line.
    Subscribe {
        /// The topic.
        topic: String,
        /// Exit after this many messages.
        #[arg(long, value_name = "N")]
        count: Option<u64>,
    },
    /// Print the recent log lines of all hosts.
    Logs {
        #[command(flatten)]
        recent: RecentArgs,
        /// Show only the lines of this level or a more severe one.
        #[arg(long)]
        level: Option<Level>,
    },
    /// Print the recent changes of the cluster, and who caused them.
    Events(RecentArgs),
    /// List or change this host's capabilities.
    #[command(subcommand)]
    Capability(CapabilityCommand),
    /// List or close this host's data connections to other hosts.
    Links {
        #[command(subcommand)]
        command: Option<LinksCommand>,
    },
    /// Start a worker on this host only.
    ///
    /// To run a worker on all hosts and to upgrade it safely, use `odeon deploy`.
    Run {
        /// The worker's executable or Python script.
        path: PathBuf,
        /// The worker's arguments.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Roll out a worker to all hosts, without downtime.
    ///
    /// It first prints a plan of what will happen to states, messages and actors. Then the hosts switch one after the other, and
    /// durable actors keep their states. Settings that you omit stay as they were.
    Deploy(Box<deploy::DeployArgs>),
    /// List the deployments, their versions, and the progress of each host.
    Deployments {
        /// Show only this deployment.
        name: Option<String>,
        /// List its recent rollouts.
        #[arg(long, requires = "name")]
        history: bool,
    },
    /// Abort a rollout, or return to the previous version.
    ///
    /// It skips the versions that were rolled back before, unless --to names one.
    Rollback {
        /// The deployment.
        name: String,
        /// Return to this version of `odeon deployments NAME --history`.
        #[arg(long, value_name = "VERSION")]
        to: Option<u64>,
        #[command(flatten)]
        rollout: deploy::RolloutArgs,
    },
    /// Deploy the workers that a TOML file declares.
    Apply {
        /// The file. It has a table for each deployment, with `path` and optionally `requires`, `args`, `env`, `listen` and `memory`.
        file: PathBuf,
        #[command(flatten)]
        rollout: deploy::RolloutArgs,
    },
    /// Stop a deployment's workers on all hosts.
    ///
    /// Its global names and their states stay. Its history is erased.
    Undeploy {
        /// The deployment.
        name: String,
        /// Proceed even if actors have changes that cannot be saved. They continue from their last save.
        #[arg(long)]
        discard_unsaved: bool,
    },
    /// Create a Rust or Python project with a durable actor, a test and Compose files.
    New(NewArgs),
    /// Run a cluster on this machine until Ctrl-C, for development.
    Dev(DevArgs),
    /// Create an actor, and print its address.
    Create(CreateArgs),
    /// Send a message to an actor, and print its reply as JSON.
    Ask(AskArgs),
    /// Send a message to an actor without waiting for a reply.
    ///
    /// The command fails if the message is returned within half a second, for example because its handler has failed.
    Tell(TellArgs),
    /// List, show, export and import the stored states of durable actors.
    #[command(subcommand)]
    State(StateCommand),
    /// Print the messages that are returned on any host, until Ctrl-C.
    ///
    /// With --json it prints one document per line.
    DeadLetters,
    /// Stop an actor after it has handled the messages in its mailbox.
    Stop {
        /// The actor's global name or address.
        target: String,
        /// Free a dormant or unplaced global name, and delete its arguments and its stored state.
        #[arg(long)]
        forget: bool,
        /// End the actor at once, even in the middle of a handler. Changes that are not saved are lost.
        #[arg(long, conflicts_with = "forget")]
        kill: bool,
        /// Proceed even if actors have changes that cannot be saved. They continue from their last save.
        #[arg(long)]
        discard_unsaved: bool,
    },
    /// Delete an actor's state and free its global name.
    ///
    /// A running actor first handles the messages in its mailbox, and finishes its deliveries.
    Delete(DeleteArgs),
    /// List the reminders of durable actors, the next one first.
    Reminders(RemindersArgs),
    /// List the unfinished tasks of durable actors, the oldest first.
    Tasks(TasksArgs),
    /// List the unfinished deliveries of durable actors, the oldest first.
    Deliveries(DeliveriesArgs),
    /// Move a host's actors to other hosts.
    ///
    /// The host accepts no new actors until you run `odeon undrain` or restart its agent.
    Drain {
        /// The host's name.
        #[arg(value_name = "HOST")]
        name: String,
        /// Stop the actors that have not left after this time.
        #[arg(long, default_value = "60s", value_parser = duration::parse)]
        timeout: Duration,
        /// Only print what would happen.
        #[arg(long)]
        dry_run: bool,
        /// The same as --discard-unsaved.
        #[arg(long)]
        force: bool,
        /// Proceed even if actors have changes that cannot be saved. They continue from their last save.
        #[arg(long)]
        discard_unsaved: bool,
    },
    /// Let a drained host accept actors again.
    Undrain {
        /// The host's name.
        #[arg(value_name = "HOST")]
        name: String,
    },
    /// Move an actor with a global name to another host.
    Move {
        /// The global name.
        target: String,
        /// The host to move it to.
        #[arg(value_name = "HOST")]
        to: String,
        /// Proceed even if actors have changes that cannot be saved. They continue from their last save.
        #[arg(long)]
        discard_unsaved: bool,
    },
    /// Spread durable and stateless actors over the hosts, by their number and their load.
    ///
    /// Hosts do this by themselves, unless their agents run with `--rebalance off`.
    Rebalance {
        /// Only print the plan.
        #[arg(long)]
        dry_run: bool,
    },
    /// Remove a host from the cluster permanently.
    ///
    /// The command waits until the state replica of that host has been replaced.
    Evict {
        /// The host's name.
        #[arg(value_name = "HOST")]
        name: String,
        /// Evict at once, even if the states of durable actors become unavailable.
        #[arg(long)]
        force: bool,
        /// Proceed even if actors have changes that cannot be saved. They continue from their last save.
        #[arg(long)]
        discard_unsaved: bool,
    },
    /// Remove this host from the cluster permanently.
    ///
    /// The command moves its state replica to other hosts, and then stops its agent.
    Leave {
        /// Leave at once, even if the states of durable actors become unavailable.
        #[arg(long)]
        force: bool,
        /// Proceed even if actors have changes that cannot be saved. They continue from their last save.
        #[arg(long)]
        discard_unsaved: bool,
    },
    /// Make this host the only voter, after quorum is permanently lost or the files of the last host are damaged.
    ///
    /// Run it on a surviving voter or standby, and stop its agent first.
    Recover(RecoverArgs),
    /// Write the names, the states and the deployed builds to one file.
    ///
    /// Run it on a voter or a standby. The file contains private keys, so protect every copy.
    Backup {
        /// The file, or `-` for standard output.
        file: PathBuf,
        /// Overwrite an existing file.
        #[arg(long)]
        force: bool,
        /// Leave the states of durable actors out.
        #[arg(long)]
        without_states: bool,
        /// Take it even if no quorum is reachable. It may then lack acknowledged changes.
        #[arg(long)]
        without_quorum: bool,
    },
    /// Create a data directory from a backup, when no voter is left.
    Restore(RestoreArgs),
    /// Start three hosts, load survey data, kill one host, and check that no count was lost.
    Demo(DemoArgs),
    /// Measure latency and throughput on this machine.
    Bench(BenchArgs),
    /// Set this agent's log filter until it restarts.
    LogLevel {
        /// A level such as `debug`, or a filter as for `odeon agent --log`. Omit it to restore the original filter.
        level: Option<String>,
    },
    /// Check this host and its cluster for problems, and suggest fixes.
    Doctor,
    /// Exit with 0 if the agent is ready, for health checks.
    Health,
    /// A worker that is built in.
    #[command(hide = true)]
    Worker {
        /// `poll`, `bench-driver`, `bench-echo` or `bench-durable`.
        name: String,
    },
}

/// `odeon recover`
#[derive(Debug, Args)]
pub(crate) struct RecoverArgs {
    /// The host's data directory [default: the same as for `odeon agent`].
    #[arg(long, value_name = "DIR", env = "ODEON_DATA")]
    pub(crate) data: Option<PathBuf>,
    /// The host's name, if its identity.json is lost.
    #[arg(long, env = "ODEON_NAME")]
    pub(crate) name: Option<String>,
    /// Do not ask for confirmation.
    #[arg(long)]
    pub(crate) yes: bool,
    /// Recover even if this host can still reach a quorum, or if the cluster was already recovered without it.
    #[arg(long)]
    pub(crate) force: bool,
}

/// `odeon restore`
#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// The backup, or `-` for standard input.
    pub(crate) file: PathBuf,
    /// The data directory to create. It has to be empty or absent.
    #[arg(long, value_name = "DIR", env = "ODEON_DATA")]
    pub(crate) data: PathBuf,
    /// The host's name in the cluster.
    #[arg(long, env = "ODEON_NAME")]
    pub(crate) name: String,
    /// Restore even if a voter is still reachable. The restored cluster replaces it, and it stops.
    #[arg(long)]
    pub(crate) force: bool,
    /// Also look for running hosts at these addresses, besides those in the backup.
    #[arg(long, value_name = "ADDR", value_delimiter = ',', env = "ODEON_JOIN")]
    pub(crate) join: Vec<String>,
    /// Leave the backup's states out. Durable actors then wait for `odeon state import` or `odeon state adopt`.
    #[arg(long)]
    pub(crate) without_states: bool,
    /// If the cluster used Postgres, write the states to this database, unless it already has states.
    #[arg(long, value_name = "postgres://…", env = "ODEON_STATE", hide_env_values = true)]
    pub(crate) state: Option<String>,
}

/// `odeon secret …`
#[derive(Debug, Subcommand)]
pub(crate) enum SecretCommand {
    /// Print a new secret. Hosts that have it can vote, deploy and read the cluster's keys.
    New,
    /// Print the secret with which a host joins only as a member.
    Member {
        /// The file with the output of `odeon secret new`.
        file: PathBuf,
    },
}

/// `odeon token …`
#[derive(Debug, Subcommand)]
pub(crate) enum TokenCommand {
    /// Create a token for joining hosts or for remote clients.
    ///
    /// It prints the token on standard output, and a command that uses it on standard error.
    Create {
        /// Hosts join as a voter, which can read the cluster's keys and can deploy, or as a member. With --remote, a client can use
        /// actors, an admin can also deploy and operate the cluster, and `backup` can also take backups.
        #[arg(long, default_value = "voter", value_parser = ["voter", "member", "client", "admin", "backup"])]
        role: String,
        /// How long it is valid.
        #[arg(long, default_value = "24h", value_parser = some_time)]
        ttl: Duration,
        /// How many hosts can join with it [default: no limit].
        #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
        uses: Option<u32>,
    },
    /// List the valid tokens, without their secrets.
    List,
    /// Revoke a token.
    Revoke {
        /// The token's id, as `odeon token list` shows it.
        id: String,
    },
}

/// `odeon workers …`
#[derive(Debug, Subcommand)]
pub(crate) enum WorkersCommand {
    /// Stop all processes of a worker gracefully and do not start them again.
    Stop {
        /// The worker's id, such as `w1`. `odeon workers` shows it.
        id: String,
        /// Proceed even if actors have changes that cannot be saved. They continue from their last save.
        #[arg(long)]
        discard_unsaved: bool,
    },
    /// Stop all processes of a worker gracefully and start them again.
    Restart {
        /// The worker's id, such as `w1`. `odeon workers` shows it.
        id: String,
        /// Proceed even if actors have changes that cannot be saved. They continue from their last save.
        #[arg(long)]
        discard_unsaved: bool,
    },
}

/// `odeon capability …`
#[derive(Debug, Subcommand)]
pub(crate) enum CapabilityCommand {
    /// Set capabilities until the agent restarts.
    ///
    /// Actors whose requirement this host no longer meets are stopped.
    Set {
        /// A key and its value, which is a boolean, a number or a string.
        #[arg(required = true, value_name = "K=V")]
        pairs: Vec<String>,
    },
    /// Remove capabilities until the agent restarts.
    ///
    /// Actors whose requirement this host no longer meets are stopped. The capability stays removed, whatever its source, until it is
    /// set again.
    Unset {
        /// The keys to remove.
        #[arg(required = true, value_name = "K")]
        keys: Vec<String>,
    },
    /// List this host's capabilities, and the source of each.
    List,
}

/// `odeon links …`
#[derive(Debug, Subcommand)]
pub(crate) enum LinksCommand {
    /// Close the data connection to a host, to simulate a fault.
    ///
    /// The next connection resumes where this one has ended.
    Close {
        /// The host's name.
        #[arg(value_name = "HOST")]
        name: String,
    },
}

/// `odeon create`
#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// The actor's type, such as `probe.counter`.
    pub(crate) type_name: String,
    /// The actor's arguments as JSON.
    pub(crate) args: Option<String>,
    /// Give the actor this global name.
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Run it only on a host that meets this requirement, such as `gpu >= 1 && zone == "eu-1"`.
    #[arg(long, value_name = "EXPR")]
    pub(crate) requires: Option<String>,
    /// Run it only on this host.
    #[arg(long, value_name = "HOST")]
    pub(crate) on: Option<String>,
    /// How long to wait if no host meets the requirement.
    #[arg(long, default_value = "0s", value_parser = duration::parse)]
    pub(crate) wait: Duration,
}

/// `odeon demo`
#[derive(Debug, Args)]
pub(crate) struct DemoArgs {
    /// The number of hosts.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..=9))]
    pub(crate) hosts: u8,
    /// Keep the cluster running at the end, and print its URLs.
    #[arg(long)]
    pub(crate) stay: bool,
}

/// `odeon bench`
#[derive(Debug, Args)]
pub(crate) struct BenchArgs {
    /// The benchmarks to run, such as `host.ask` or the whole group `host` [default: all].
    #[arg(value_name = "PATH")]
    pub(crate) paths: Vec<String>,
    /// The duration of each run. The `durable` benchmarks use a third of it.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=600))]
    pub(crate) seconds: u64,
    /// Compare the results with those in this file, which an earlier `odeon bench --json` has printed.
    #[arg(long, value_name = "FILE")]
    pub(crate) compare: Option<PathBuf>,
    /// Measure paths of one process in this one.
    #[arg(long, hide = true)]
    pub(crate) here: bool,
}

/// Parses a duration that is not zero.
fn some_time(text: &str) -> Result<Duration, String> {
    match duration::parse(text).map_err(|error| error.to_string())? {
        Duration::ZERO => Err("the duration has to be greater than zero".to_owned()),
        some => Ok(some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_well_formed() {
        Cli::command().debug_assert();
    }

    #[test]
    fn global_flags_are_accepted_in_any_position() {
        let cli = Cli::parse_from(["odeon", "ask", "c1", "--json", "Get", "--agent", "/s"]);
        assert!(cli.global.json);
        assert_eq!(cli.global.agent, Some("/s".into()));
    }

    #[test]
    fn host_selects_the_agent_before_the_command_logs_and_the_lines_after_it() {
        let hosts = |line: &str| {
            let Cli { global, command: Command::Logs { recent, .. } } = Cli::parse_from(line.split(' ')) else {
                panic!()
            };
            [global.host, recent.of_host].map(Option::unwrap_or_default)
        };
        assert_eq!(hosts("odeon --host h1 logs"), ["h1", ""]);
        assert_eq!(hosts("odeon --host h1 logs --host h2"), ["h1", "h2"]);
        assert_eq!(hosts("odeon logs --host h2 --agent /s"), ["", "h2"]);
    }
}
