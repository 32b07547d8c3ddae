//! The arguments and the settings of `odeon agent`.
//!
//! A field of [`AgentSettings`] declares a setting's flag, its variable, its key in the file and its row in `docs/settings.md`. A field is
//! an `Option` or a `Vec`, so that it can be left unset. A name with an underscore needs its spelling with hyphens as an `alias`.

use super::layers::{Switch, any_value, capabilities, layered, repeated};
use clap::Args;
use serde::Deserialize;
use std::{net::Ipv4Addr, path::PathBuf};

/// `odeon agent`
#[derive(Debug, Clone, Args)]
pub(crate) struct AgentArgs {
    #[command(flatten)]
    pub(crate) settings: AgentSettings,
    /// Stop when standard input ends (used by `odeon dev`, so that no agent outlives it).
    #[arg(long, hide = true)]
    pub(crate) stop_on_eof: bool,
    /// Run a built-in worker inside the agent's process (used by `odeon bench`).
    #[arg(long, hide = true, value_name = "NAME")]
    pub(crate) embed: Option<String>,
    /// Read these settings from a TOML file. Flags and environment variables take precedence. No file is read unless you name one.
    #[arg(long, value_name = "FILE", env = "ODEON_CONFIG")]
    pub(crate) config: Option<PathBuf>,
}

layered! {
    /// The settings of an agent, as flags, variables or a file give them.
    #[derive(Debug, Clone, Default, Args, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub(crate) struct AgentSettings {
        /// The host's name in the cluster [default: the name in the data directory, else the machine's host name].
        ///
        /// It has up to 64 ASCII letters, digits, hyphens, underscores and dots.
        #[arg(long, env = "ODEON_NAME")]
        pub(crate) name: Option<String>,
        /// The UDP address for QUIC connections from other agents. Port 0 picks a free port [default: 0.0.0.0:7400].
        #[arg(long, value_name = "ADDR", env = "ODEON_LISTEN")]
        pub(crate) listen: Option<String>,
        /// The host:port at which other agents reach this one [default: as seen by the host that it joins, else the listen address].
        #[arg(long, value_name = "ADDR", env = "ODEON_ADVERTISE")]
        pub(crate) advertise: Option<String>,
        /// The data directory, for the host's key and certificate, the name directory and the states [default: $XDG_STATE_HOME/odeon, else
        /// ~/.local/state/odeon].
        #[arg(long, value_name = "DIR", env = "ODEON_DATA")]
        pub(crate) data: Option<PathBuf>,
        /// The Unix socket for commands and clients [default: agent.sock in the data directory].
        ///
        /// The path can have up to 107 bytes.
        #[arg(long, value_name = "PATH", env = "ODEON_SOCKET")]
        pub(crate) socket: Option<PathBuf>,
        /// The address for messages over HTTP, metrics and health checks, or `off` [default: 127.0.0.1:7480].
        #[arg(long, value_name = "ADDR", env = "ODEON_HTTP")]
        pub(crate) http: Option<String>,
        /// Form a new cluster. This is refused if the data directory is empty and an agent is reachable at a --join address.
        #[arg(long, env = "ODEON_BOOTSTRAP", switch())]
        pub(crate) bootstrap: Option<bool>,
        /// The address of any host of the cluster to join.
        ///
        /// Repeat the flag, or separate several addresses with commas.
        #[arg(long, value_name = "ADDR", value_delimiter = ',', env = "ODEON_JOIN")]
        #[serde(deserialize_with = "repeated")]
        pub(crate) join: Vec<String>,
        /// The join token [env: ODEON_TOKEN].
        ///
        /// Prefer the variable or a token file, because every user of the host can read a process's arguments.
        #[arg(long, value_name = "T", conflicts_with = "token_file")]
        pub(crate) token: Option<String>,
        /// A file with the join token. The agent waits until it exists [env: ODEON_TOKEN_FILE].
        #[arg(long, value_name = "F")]
        #[serde(alias = "token-file")]
        pub(crate) token_file: Option<PathBuf>,
        /// A file with the secret from `odeon secret`. The host joins with it instead of a token, and admits others that have it.
        #[arg(long, value_name = "F", env = "ODEON_SECRET_FILE")]
        #[serde(alias = "secret-file")]
        pub(crate) secret_file: Option<PathBuf>,
        /// The number of seeds in --join. They form a new cluster if all of them answer and none has data.
        #[arg(long, value_name = "N", env = "ODEON_EXPECT")]
        pub(crate) expect: Option<usize>,
        /// Keep a valid join token for this role in this file.
        ///
        /// The role is `voter`, `member` or `client`. Repeat the flag, or separate several pairs with commas.
        #[arg(long, value_name = "ROLE=FILE", value_delimiter = ',', env = "ODEON_TOKEN_OUT")]
        #[serde(alias = "token-out", deserialize_with = "repeated")]
        pub(crate) token_out: Vec<String>,
        /// A file with the bearer token for HTTP. It is created if it is absent. It is required unless --http is a loopback address.
        #[arg(long, value_name = "F", env = "ODEON_HTTP_TOKEN_FILE")]
        #[serde(alias = "http-token-file")]
        pub(crate) http_token_file: Option<PathBuf>,
        /// A file with a second token, which opens the metrics, the lists and the dashboard, but changes nothing and reads no state.
        #[arg(long, value_name = "F", env = "ODEON_HTTP_READ_TOKEN_FILE")]
        #[serde(alias = "http-read-token-file")]
        pub(crate) http_read_token_file: Option<PathBuf>,
        /// Serve HTTPS with this certificate chain in PEM format. Certificates and tokens are read again when they change.
        #[arg(long, value_name = "F", env = "ODEON_HTTP_CERT")]
        #[serde(alias = "http-cert")]
        pub(crate) http_cert: Option<PathBuf>,
        /// The private key of --http-cert in PEM format.
        #[arg(long, value_name = "F", env = "ODEON_HTTP_KEY")]
        #[serde(alias = "http-key")]
        pub(crate) http_key: Option<PathBuf>,
        /// A capability of this host, whose value is a boolean, a number or a string [env: ODEON_CAPABILITY].
        ///
        /// Repeat the flag for several capabilities. The variable separates them with commas, but a comma in a flag is part of the value.
        #[arg(long, value_name = "K=V")]
        #[serde(deserialize_with = "capabilities")]
        pub(crate) capability: Vec<String>,
        /// A worker to run, with its arguments, or `off`. `odeon deploy` is the safer way to run one.
        ///
        /// The worker is an executable or a Python script. Repeat the flag for several workers. The variable names only one.
        #[arg(long, value_name = "'PATH [ARGS]'", env = "ODEON_WORKER")]
        #[serde(deserialize_with = "repeated")]
        pub(crate) worker: Vec<String>,
        /// A Python interpreter for workers, or `off` [default: those of the virtualenv and in PATH].
        ///
        /// With `off`, the host runs no deployed Python programs. `odeon run` and `odeon deploy` read the variable too.
        #[arg(long, value_name = "PATH", value_delimiter = ',', env = "ODEON_PYTHON")]
        #[serde(deserialize_with = "repeated")]
        pub(crate) python: Vec<String>,
        /// A listening socket that the agent binds and its workers inherit.
        ///
        /// A web server in a worker can use it. Repeat the flag, or separate several pairs with commas.
        #[arg(long, value_name = "NAME=ADDR", value_delimiter = ',', env = "ODEON_WORKER_LISTEN")]
        #[serde(alias = "worker-listen", deserialize_with = "repeated")]
        pub(crate) worker_listen: Vec<String>,
        /// Store the states of durable actors in Postgres. Use the same database on every host [default: on the voters' disks].
        #[arg(long, value_name = "postgres://…", env = "ODEON_STATE", hide_env_values = true)]
        pub(crate) state: Option<String>,
        /// Write a backup into --backup-to at this interval, for example `1h`.
        ///
        /// The interval is at least `1s`.
        #[arg(long, value_name = "DURATION", env = "ODEON_BACKUP_EVERY")]
        #[serde(alias = "backup-every")]
        pub(crate) backup_every: Option<String>,
        /// The folder for scheduled backups.
        ///
        /// The agent creates it if it is missing.
        #[arg(long, value_name = "DIR", env = "ODEON_BACKUP_TO")]
        #[serde(alias = "backup-to")]
        pub(crate) backup_to: Option<PathBuf>,
        /// How many of this host's scheduled backups to keep [default: 24].
        #[arg(long, value_name = "N", env = "ODEON_BACKUP_KEEP")]
        #[serde(alias = "backup-keep")]
        pub(crate) backup_keep: Option<usize>,
        /// Whether this host moves actors to hosts that have fewer actors or less work: `on` or `off` [default: on].
        ///
        /// `odeon rebalance` also works with `off`.
        #[arg(long, value_name = "on|off", env = "ODEON_REBALANCE")]
        #[serde(deserialize_with = "any_value")]
        pub(crate) rebalance: Option<String>,
        /// Archive a durable actor when it has been deactivated for this long [default: 1h].
        #[arg(long, value_name = "DURATION", env = "ODEON_ARCHIVE_AFTER")]
        #[serde(alias = "archive-after")]
        pub(crate) archive_after: Option<String>,
        /// Archive the oldest deactivated actors when this host has more than this many. The leader also limits the dormant names to this
        /// number [default: 20000].
        #[arg(long, value_name = "COUNT", env = "ODEON_DORMANT_MAX")]
        #[serde(alias = "dormant-max")]
        pub(crate) dormant_max: Option<usize>,
        /// Export traces of asks to this OpenTelemetry collector, for example `http://127.0.0.1:4318` [default: no traces].
        #[arg(long, value_name = "URL", env = "ODEON_OTLP_ENDPOINT")]
        #[serde(alias = "otlp-endpoint")]
        pub(crate) otlp_endpoint: Option<String>,
        /// The share of HTTP asks without a `traceparent` header that begin a trace, from 0 to 1 [default: 0.01].
        #[arg(long, value_name = "SHARE", env = "ODEON_TRACE_SAMPLE")]
        #[serde(alias = "trace-sample")]
        pub(crate) trace_sample: Option<f64>,
        /// Vote, but run no actors. It needs a voter's token.
        ///
        /// A witness cannot have workers.
        #[arg(long, env = "ODEON_WITNESS", switch())]
        pub(crate) witness: Option<bool>,
        /// Accept a worker that would lose stored values, or fail to read them.
        ///
        /// Remove the setting after one start. A standalone program reads the variable too.
        #[arg(long, env = "ODEON_ALLOW_DATA_LOSS", switch())]
        #[serde(alias = "allow-data-loss")]
        pub(crate) allow_data_loss: Option<bool>,
        /// The log filter: a level, or several `TARGET=LEVEL` separated by commas [default: $RUST_LOG, else info].
        #[arg(long, value_name = "FILTER", env = "ODEON_LOG")]
        pub(crate) log: Option<String>,
        /// The log format: `text` or `json` [default: text].
        #[arg(long, value_name = "FORMAT", env = "ODEON_LOG_FORMAT")]
        #[serde(alias = "log-format")]
        pub(crate) log_format: Option<String>,
        /// After SIGTERM or SIGINT, keep serving for this long while /readyz fails, so that load balancers can react [default: 0s].
        #[arg(long, value_name = "DURATION", env = "ODEON_STOP_DELAY")]
        #[serde(alias = "stop-delay")]
        pub(crate) stop_delay: Option<String>,
        /// Leave the cluster when the agent stops. Use it for hosts that never return, for example in an autoscaling group.
        #[arg(long, env = "ODEON_LEAVE_ON_STOP", switch())]
        #[serde(alias = "leave-on-stop")]
        pub(crate) leave_on_stop: Option<bool>,
        /// Bind the workers' declared loopback addresses on this one instead. Use 0.0.0.0 in a container [default: 127.0.0.1].
        #[arg(long, value_name = "IP", env = "ODEON_WORKER_HOST")]
        #[serde(alias = "worker-host")]
        pub(crate) worker_host: Option<Ipv4Addr>,
    }
}
