//! The arguments of `odeon agent`.

use clap::{Args, builder::BoolishValueParser};
use std::{net::Ipv4Addr, path::PathBuf};

/// `odeon agent`
#[derive(Debug, Clone, Args)]
pub(crate) struct AgentArgs {
    /// The host's name in the cluster [default: the name in the data directory, else the machine's host name].
    #[arg(long, env = "ODEON_NAME")]
    pub(crate) name: Option<String>,
    /// The UDP address for QUIC. Port 0 picks a free port [default: 0.0.0.0:7400].
    #[arg(long, value_name = "ADDR", env = "ODEON_LISTEN")]
    pub(crate) listen: Option<String>,
    /// The address at which other agents reach this one [default: as seen by the host that it joins, else the listen address].
    #[arg(long, value_name = "ADDR", env = "ODEON_ADVERTISE")]
    pub(crate) advertise: Option<String>,
    /// The data directory, for the host's key, the name directory and the states [default: $XDG_STATE_HOME/odeon, else
    /// ~/.local/state/odeon].
    #[arg(long, value_name = "DIR", env = "ODEON_DATA")]
    pub(crate) data: Option<PathBuf>,
    /// The Unix socket for commands and clients [default: agent.sock in the data directory].
    #[arg(long, value_name = "PATH", env = "ODEON_SOCKET")]
    pub(crate) socket: Option<PathBuf>,
    /// The address for messages over HTTP, metrics and health checks, or `off` [default: 127.0.0.1:7480].
    #[arg(long, value_name = "ADDR", env = "ODEON_HTTP")]
    pub(crate) http: Option<String>,
    /// Form a new cluster. This is refused if the data directory is empty and an agent is reachable at a --join address.
    #[arg(
        long,
        env = "ODEON_BOOTSTRAP",
        value_name = "BOOL",
        value_parser = BoolishValueParser::new(),
        hide_possible_values = true,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true"
    )]
    pub(crate) bootstrap: Option<bool>,
    /// The address of any host of the cluster to join.
    #[arg(long, value_name = "ADDR", value_delimiter = ',', env = "ODEON_JOIN")]
    pub(crate) join: Vec<String>,
    /// The join token [env: ODEON_TOKEN].
    #[arg(long, value_name = "T", conflicts_with = "token_file")]
    pub(crate) token: Option<String>,
    /// A file with the join token. The agent waits until it exists [env: ODEON_TOKEN_FILE].
    #[arg(long, value_name = "F")]
    pub(crate) token_file: Option<PathBuf>,
    /// A file with the secret from `odeon secret`. The host joins with it instead of a token, and admits others that have it.
    #[arg(long, value_name = "F", env = "ODEON_SECRET_FILE")]
    pub(crate) secret_file: Option<PathBuf>,
    /// The number of seeds in --join. They form a new cluster if all of them answer and none has data.
    #[arg(long, value_name = "N", env = "ODEON_EXPECT")]
    pub(crate) expect: Option<usize>,
    /// Keep a valid join token for this role in this file.
    #[arg(long, value_name = "ROLE=FILE", value_delimiter = ',', env = "ODEON_TOKEN_OUT")]
    pub(crate) token_out: Vec<String>,
    /// A file with the bearer token for HTTP. It is created if it is absent. It is required unless --http is a loopback address.
    #[arg(long, value_name = "F", env = "ODEON_HTTP_TOKEN_FILE")]
    pub(crate) http_token_file: Option<PathBuf>,
    /// The same for a token that opens the metrics, the lists and the dashboard, but changes nothing and reads no state.
    #[arg(long, value_name = "F", env = "ODEON_HTTP_READ_TOKEN_FILE")]
    pub(crate) http_read_token_file: Option<PathBuf>,
    /// Serve HTTPS with this certificate chain in PEM format. Certificates and tokens are read again when they change.
    #[arg(long, value_name = "F", env = "ODEON_HTTP_CERT")]
    pub(crate) http_cert: Option<PathBuf>,
    /// The private key of --http-cert in PEM format.
    #[arg(long, value_name = "F", env = "ODEON_HTTP_KEY")]
    pub(crate) http_key: Option<PathBuf>,
    /// A capability of this host, whose value is a boolean, a number or a string [env: ODEON_CAPABILITY, separated by commas].
    #[arg(long, value_name = "K=V")]
    pub(crate) capability: Vec<String>,
    /// A worker to run, with its arguments, or `off`. `odeon deploy` is the safer way to run one.
    #[arg(long, value_name = "'PATH [ARGS]'", env = "ODEON_WORKER")]
    pub(crate) worker: Vec<String>,
    /// A Python interpreter for workers, or `off` [default: those of the virtualenv and in PATH].
    #[arg(long, value_name = "PATH", value_delimiter = ',', env = "ODEON_PYTHON")]
    pub(crate) python: Vec<String>,
    /// A listening socket that the agent binds and its workers inherit.
    #[arg(long, value_name = "NAME=ADDR", value_delimiter = ',', env = "ODEON_WORKER_LISTEN")]
    pub(crate) worker_listen: Vec<String>,
    /// Store the states of durable actors in Postgres. Use the same database on every host [default: on the voters' disks].
    #[arg(long, value_name = "postgres://…", env = "ODEON_STATE", hide_env_values = true)]
    pub(crate) state: Option<String>,
    /// Write a backup into --backup-to at this interval, for example `1h`.
    #[arg(long, value_name = "DURATION", env = "ODEON_BACKUP_EVERY")]
    pub(crate) backup_every: Option<String>,
    /// The folder for scheduled backups.
    #[arg(long, value_name = "DIR", env = "ODEON_BACKUP_TO")]
    pub(crate) backup_to: Option<PathBuf>,
    /// How many of this host's scheduled backups to keep [default: 24].
    #[arg(long, value_name = "N", env = "ODEON_BACKUP_KEEP")]
    pub(crate) backup_keep: Option<usize>,
    /// Whether this host moves actors to hosts that have fewer actors or less work: `on` or `off` [default: on].
    #[arg(long, value_name = "on|off", env = "ODEON_REBALANCE")]
    pub(crate) rebalance: Option<String>,
    /// Archive a durable actor when it has been deactivated for this long [default: 1h].
    #[arg(long, value_name = "DURATION", env = "ODEON_ARCHIVE_AFTER")]
    pub(crate) archive_after: Option<String>,
    /// Archive the oldest deactivated actors when this host has more than this many. The leader also limits the dormant names to
    /// this number [default: 20000].
    #[arg(long, value_name = "COUNT", env = "ODEON_DORMANT_MAX")]
    pub(crate) dormant_max: Option<usize>,
    /// Export traces of asks to this OpenTelemetry collector, for example `http://127.0.0.1:4318` [default: no traces].
    #[arg(long, value_name = "URL", env = "ODEON_OTLP_ENDPOINT")]
    pub(crate) otlp_endpoint: Option<String>,
    /// The share of HTTP asks without a `traceparent` header that begin a trace, from 0 to 1 [default: 0.01].
    #[arg(long, value_name = "SHARE", env = "ODEON_TRACE_SAMPLE")]
    pub(crate) trace_sample: Option<f64>,
    /// Vote, but run no actors. It needs a voter's token.
    #[arg(
        long,
        env = "ODEON_WITNESS",
        value_name = "BOOL",
        value_parser = BoolishValueParser::new(),
        hide_possible_values = true,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true"
    )]
    pub(crate) witness: Option<bool>,
    /// Accept a worker that would lose stored values, or fail to read them.
    #[arg(
        long,
        env = "ODEON_ALLOW_DATA_LOSS",
        value_name = "BOOL",
        value_parser = BoolishValueParser::new(),
        hide_possible_values = true,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true"
    )]
    pub(crate) allow_data_loss: Option<bool>,
    /// The log filter: a level, or several `MODULE=LEVEL` separated by commas [default: $RUST_LOG, else info].
    #[arg(long, value_name = "FILTER", env = "ODEON_LOG")]
    pub(crate) log: Option<String>,
    /// The log format: `text` or `json` [default: text].
    #[arg(long, value_name = "FORMAT", env = "ODEON_LOG_FORMAT")]
    pub(crate) log_format: Option<String>,
    /// After SIGTERM, keep serving for this long while /readyz fails, so that load balancers can react [default: 0s].
    #[arg(long, value_name = "DURATION", env = "ODEON_STOP_DELAY")]
    pub(crate) stop_delay: Option<String>,
    /// Leave the cluster when the agent stops. Use it for hosts that never return, such as temporary containers.
    #[arg(long, env = "ODEON_LEAVE_ON_STOP", value_parser = BoolishValueParser::new(), hide_possible_values = true,
          value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) leave_on_stop: Option<bool>,
    /// Stop when standard input ends (used by `odeon dev`, so that no agent outlives it).
    #[arg(long, hide = true)]
    pub(crate) stop_on_eof: bool,
    /// Run a built-in worker inside the agent's process (used by `odeon bench`).
    #[arg(long, hide = true, value_name = "NAME")]
    pub(crate) embed: Option<String>,
    /// Bind the workers' declared loopback addresses on this one instead. Use 0.0.0.0 in a container.
    #[arg(long, value_name = "IP", env = "ODEON_WORKER_HOST")]
    pub(crate) worker_host: Option<Ipv4Addr>,
    /// Read these settings from a TOML file. Flags and environment variables take precedence.
    #[arg(long, value_name = "FILE", env = "ODEON_CONFIG")]
    pub(crate) config: Option<PathBuf>,
}
