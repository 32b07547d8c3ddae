//! The agent's configuration. It is plain data that is validated once, at startup.

use odeon_cluster::tiers::TierLimits;
pub use odeon_convention::Bind;
use odeon_convention::ConventionConfig;
use odeon_protocol::{
    control::Value,
    limits::{
        CAPABILITIES_MAX, CAPABILITY_KEY_BYTES_MAX, CAPABILITY_VALUE_BYTES_MAX, HOST_NAME_BYTES_MAX, SEEDS_MAX,
        WORKERS_MAX,
    },
};
use std::{
    collections::{BTreeMap, HashSet},
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

/// The default UDP port for traffic between agents.
pub const DEFAULT_PORT: u16 = 7400;
/// The default port of the HTTP interface.
pub const DEFAULT_HTTP_PORT: u16 = 7480;

/// The configuration of an agent. Only [`AgentConfig::name`] and [`AgentConfig::data`] are required, and [`AgentConfig::new`] sets all
/// other fields to their defaults.
#[derive(Clone, Debug)]
pub struct AgentConfig {
    /// The host's name in the convention (cluster). It has at most 64 bytes, which are letters, digits, `-`, `_` or `.`.
    ///
    /// Operators address the host by this name, as in `--on eu-1`, so the cluster refuses a second host with the same name.
    pub name: String,
    /// The data directory, which holds the key, the certificate, the name directory and the socket. Each agent needs its own.
    pub data: PathBuf,
    /// The UDP address on which to listen for other agents. If the default port is in use, the agent picks a free one. An explicitly
    /// requested port is never changed.
    pub listen: Bind,
    /// The `host:port` that other agents dial. If it is `None`, the agent learns its address from the first peer that it reaches.
    ///
    /// Set it behind NAT, or whenever the address that a peer sees is not the one that other agents can reach.
    pub advertise: Option<String>,
    /// The path of the Unix socket for clients. The default is `agent.sock` in [`AgentConfig::data`]. Unix limits the path to about 100
    /// bytes.
    pub socket: Option<PathBuf>,
    /// The address of the HTTP interface, or `None` to disable it. An address outside of loopback requires
    /// [`AgentConfig::http_token_file`].
    pub http: Option<Bind>,
    /// The file with the bearer token for HTTP. If it does not exist, it is created so that only its owner can read it.
    pub http_token_file: Option<PathBuf>,
    /// The same for a token that can neither change anything nor read states.
    pub http_read_token_file: Option<PathBuf>,
    /// The certificate chain for HTTPS, in PEM format.
    pub http_cert: Option<PathBuf>,
    /// The private key for HTTPS, in PEM format.
    pub http_key: Option<PathBuf>,
    /// Whether to form a new cluster. Exactly one agent of a cluster does this, once.
    ///
    /// If the data directory belongs to a cluster that this agent formed earlier, the agent resumes that cluster. If it is empty, the agent
    /// refuses to form a cluster while another agent responds at an address in [`AgentConfig::join`].
    pub bootstrap: bool,
    /// The `host:port` addresses of members to join through. One reachable member is enough.
    pub join: Vec<String>,
    /// The join token. Alternatively, use [`AgentConfig::token_file`].
    pub token: Option<String>,
    /// A file that contains the join token. If it does not exist yet, the agent waits for it.
    pub token_file: Option<PathBuf>,
    /// A file that contains the cluster's secret. The host joins with it instead of a token, and admits other hosts that have it.
    pub secret_file: Option<PathBuf>,
    /// The number of seeds in [`AgentConfig::join`]. They form a new cluster if all of them answer and none has data.
    pub expect: Option<usize>,
    /// The files in which the agent keeps a valid join token, each with its role (`voter`, `member` or `client`).
    pub token_out: Vec<(String, PathBuf)>,
    /// The host's capabilities, which are matched against requirements such as `gpu >= 1`.
    pub capabilities: BTreeMap<String, Value>,
    /// The worker executables to launch at startup.
    pub workers: Vec<WorkerCommand>,
    /// The addresses of the workers' listening sockets, by name. They override the addresses that the workers declare.
    pub worker_listen: BTreeMap<String, String>,
    /// The database that stores the states of durable actors. If it is `None`, the built-in store is used. It must be the same on every
    /// host.
    pub state: Option<odeon_store::PostgresUrl>,
    /// The backups that this host takes by itself.
    pub backups: Option<BackupSchedule>,
    /// Whether the host is a witness, which votes in the name directory's Raft group but runs no actors.
    pub witness: bool,
    /// Whether a worker may start although it seems to rename a stored field without `was`, which resets the value.
    pub allow_data_loss: bool,
    /// How long a surplus member of a troupe (pool) may be idle before it is retired. A shorter time frees memory sooner, and a longer time
    /// avoids restarting members under bursty load.
    pub troupe_idle: Duration,
    /// Whether this host automatically moves actors to hosts that have fewer actors or less work.
    pub rebalances: bool,
    /// When deactivated and dormant actors are archived.
    pub tiers: TierLimits,
    /// The IP address for workers' listeners that declare none. The default is `127.0.0.1`. Hosts that share a development machine each use
    /// their own loopback address.
    pub worker_host: Option<Ipv4Addr>,
    /// The OpenTelemetry collector that receives this host's spans. If it is `None`, this host neither begins nor exports traces.
    pub otlp_endpoint: Option<crate::observe::OtlpEndpoint>,
    /// The share of the HTTP asks without a `traceparent` header that begin a trace, from 0 to 1.
    pub trace_sample: f64,
    /// The lines that `odeon logs` shows for this host. The program that embeds the agent fills it.
    pub recent_log: crate::observe::RecentLog,
}

/// When and where a host writes backups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupSchedule {
    /// The time between two backups. It is at least a second, because the files are named after their time.
    pub interval: Duration,
    /// The folder, which is created if it is missing.
    pub folder: PathBuf,
    /// The number of this host's backups that are kept.
    pub keep: usize,
}

/// A worker executable and its arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkerCommand {
    /// The executable.
    pub path: PathBuf,
    /// Its arguments.
    pub args: Vec<String>,
}

impl WorkerCommand {
    /// Parses `PATH [ARGS]` by splitting it at spaces. Quotes group words, and a backslash escapes the next character.
    ///
    /// # Errors
    /// Returns `ConfigError::Worker` if the text is empty or a quote is not closed.
    pub fn parse(text: &str) -> Result<Self, ConfigError> {
        let bad = |why| ConfigError::Worker { text: text.to_owned(), why };
        let mut words = split_words(text).ok_or_else(|| bad("a quote is not closed"))?.into_iter();
        let path = words.next().ok_or_else(|| bad("no executable is given"))?;
        Ok(Self { path: path.into(), args: words.collect() })
    }

    /// Returns the executable's file name.
    #[must_use]
    pub fn name(&self) -> String {
        self.path
            .file_name()
            .map_or_else(|| self.path.display().to_string(), |name| name.to_string_lossy().into_owned())
    }
}

fn split_words(text: &str) -> Option<Vec<String>> {
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut quote = None;
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match (quote, character) {
            (Some(open), _) if character == open => quote = None,
            (None, '\'' | '"') => {
                quote = Some(character);
                word.get_or_insert_default();
            }
            (None | Some('"'), '\\') => word.get_or_insert_default().push(characters.next()?),
            (None, _) if character.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(character),
        }
    }
    words.extend(word);
    quote.is_none().then_some(words)
}

impl AgentConfig {
    /// Creates a configuration with default values. It neither bootstraps nor joins a cluster.
    #[must_use]
    pub fn new(name: impl Into<String>, data: impl Into<PathBuf>) -> Self {
        Self {
            name: name.into(),
            data: data.into(),
            listen: Bind::default_at(Ipv4Addr::UNSPECIFIED, DEFAULT_PORT),
            advertise: None,
            socket: None,
            http: Some(Bind::default_at(Ipv4Addr::LOCALHOST, DEFAULT_HTTP_PORT)),
            http_token_file: None,
            http_read_token_file: None,
            http_cert: None,
            http_key: None,
            bootstrap: false,
            join: Vec::new(),
            token: None,
            token_file: None,
            secret_file: None,
            expect: None,
            token_out: Vec::new(),
            capabilities: BTreeMap::new(),
            workers: Vec::new(),
            worker_listen: BTreeMap::new(),
            state: None,
            backups: None,
            witness: false,
            allow_data_loss: false,
            troupe_idle: Duration::from_secs(30),
            rebalances: true,
            tiers: TierLimits::default(),
            worker_host: None,
            otlp_endpoint: None,
            trace_sample: 0.01,
            recent_log: crate::observe::RecentLog::default(),
        }
    }

    /// Returns the settings of the cluster layer.
    #[must_use]
    pub fn convention(&self) -> ConventionConfig {
        ConventionConfig {
            name: self.name.clone(),
            data: self.data.clone(),
            listen: self.listen.clone(),
            advertise: self.advertise.clone(),
            bootstrap: self.bootstrap,
            join: self.join.clone(),
            token: self.token.clone(),
            token_file: self.token_file.clone(),
            secret_file: self.secret_file.clone(),
            expect: self.expect,
            token_out: self.token_out.clone(),
            witness: self.witness,
        }
    }

    /// Returns the path of the Unix socket for clients.
    #[must_use]
    pub fn socket_path(&self) -> PathBuf {
        self.socket.clone().unwrap_or_else(|| self.data.join("agent.sock"))
    }

    /// Validates the configuration without side effects.
    ///
    /// # Errors
    /// Returns the `ConfigError` for the first problem found.
    pub fn validate(&self) -> Result<(), ConfigError> {
        check_host_name(&self.name)?;
        self.check_http()?;
        if let Some((role, _)) =
            self.token_out.iter().find(|(role, _)| !matches!(&**role, "voter" | "member" | "client"))
        {
            return Err(ConfigError::Role(role.clone()));
        }
        if self.witness && !self.workers.is_empty() {
            return Err(ConfigError::WitnessWithWorkers);
        }
        if self.workers.len() > WORKERS_MAX {
            return Err(ConfigError::Workers(self.workers.len()));
        }
        let addresses = self.join.iter().map(|address| ("--join", address));
        let addresses = addresses.chain(self.advertise.iter().map(|address| ("--advertise", address)));
        if let Some((flag, address)) = addresses.into_iter().find(|(_, address)| !has_port(address)) {
            return Err(ConfigError::Address { flag, address: address.clone() });
        }
        if self.backups.as_ref().is_some_and(|backups| backups.interval.as_secs() == 0 || backups.keep == 0) {
            return Err(ConfigError::BackupSchedule);
        }
        self.check_seeds()?;
        self.check_paths()?;
        check_capabilities(&self.capabilities)
    }

    fn check_http(&self) -> Result<(), ConfigError> {
        let Some(Bind { address, .. }) = self.http else { return Ok(()) };
        match (&self.http_token_file, &self.http_cert, &self.http_key) {
            (None, ..) if !address.ip().is_loopback() => Err(ConfigError::HttpToken(address)),
            (_, Some(_), None) => Err(ConfigError::Needs("--http-cert", "--http-key")),
            (_, None, Some(_)) => Err(ConfigError::Needs("--http-key", "--http-cert")),
            _ => Ok(()),
        }
    }

    fn check_seeds(&self) -> Result<(), ConfigError> {
        match self.expect {
            Some(_) if self.bootstrap => Err(ConfigError::ExpectWithBootstrap),
            Some(_) if self.secret_file.is_none() => Err(ConfigError::Needs("--expect", "--secret-file")),
            Some(2..) if self.join.is_empty() => Err(ConfigError::Needs("--expect", "--join")),
            // With more addresses than seeds, two groups of them could each form a cluster.
            Some(count) if !(self.join.len().max(1)..=SEEDS_MAX).contains(&count) => Err(ConfigError::Expect(count)),
            _ => Ok(()),
        }
    }

    fn check_paths(&self) -> Result<(), ConfigError> {
        // sockaddr_un holds 108 bytes, the closing zero included.
        let socket = self.socket_path();
        if socket.as_os_str().len() > 107 {
            return Err(ConfigError::SocketPath(socket));
        }
        let mut seen = HashSet::new();
        match self.token_out.iter().find(|(_, path)| !seen.insert(path)) {
            Some((_, path)) => Err(ConfigError::TokenOutTwice(path.clone())),
            None => Ok(()),
        }
    }
}

/// Whether it is `host:port`; an IPv6 address is in brackets.
fn has_port(address: &str) -> bool {
    let Some((host, port)) = address.rsplit_once(':') else { return false };
    let is_host = !host.is_empty() && (!host.contains(':') || host.starts_with('[') && host.ends_with(']'));
    is_host && port.parse::<u16>().is_ok_and(|port| port != 0)
}

fn check_host_name(name: &str) -> Result<(), ConfigError> {
    let fits = !name.is_empty()
        && name.len() <= HOST_NAME_BYTES_MAX
        && name.chars().all(|character| character.is_ascii_alphanumeric() || "-_.".contains(character));
    if fits { Ok(()) } else { Err(ConfigError::HostName(name.to_owned())) }
}

fn check_capabilities(capabilities: &BTreeMap<String, Value>) -> Result<(), ConfigError> {
    if capabilities.len() > CAPABILITIES_MAX {
        return Err(ConfigError::Capabilities(capabilities.len()));
    }
    for (key, value) in capabilities {
        let long_value = matches!(value, Value::Text(text) if text.len() > CAPABILITY_VALUE_BYTES_MAX);
        if key.is_empty() || key.len() > CAPABILITY_KEY_BYTES_MAX || long_value {
            return Err(ConfigError::Capability(key.chars().take(80).collect()));
        }
    }
    Ok(())
}

/// The reason why a configuration is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The host name is invalid.
    #[error("the host name {0:?} is invalid. Use 1 to 64 letters, digits, '-', '_' or '.'")]
    HostName(String),
    /// The HTTP interface would be reachable from other hosts without a token.
    #[error(
        "HTTP on {0} would be reachable from other hosts without a token. Set --http-token-file, or use a loopback \
         address"
    )]
    HttpToken(SocketAddr),
    /// The first option has no effect without the second.
    #[error("{0} needs {1} too")]
    Needs(&'static str, &'static str),
    /// Both ways to form a cluster were chosen.
    #[error("--expect and --bootstrap are two ways to form a cluster. Remove one of them")]
    ExpectWithBootstrap,
    /// The number of seeds is out of range, or is below the number of their addresses.
    #[error("--expect {0} is invalid. Use the number of hosts in --join, which can be 1 to {SEEDS_MAX}")]
    Expect(usize),
    /// The interval or the number of backups is too small.
    #[error("--backup-every must be at least 1s, and --backup-keep at least 1")]
    BackupSchedule,
    /// An address has no port.
    #[error("{flag} {address:?} is not a valid address. Use host:port, with an IPv6 address in brackets")]
    Address {
        /// The option that has the address.
        flag: &'static str,
        /// The address as it was given.
        address: String,
    },
    /// A token role is unknown.
    #[error("{0:?} is not a role. Use voter, member or client")]
    Role(String),
    /// A witness has workers, although it cannot run actors.
    #[error("a witness cannot run actors. Remove either --worker or --witness")]
    WitnessWithWorkers,
    /// Too many workers.
    #[error("{0} workers exceed the limit of {WORKERS_MAX}")]
    Workers(usize),
    /// The socket's path is too long for Unix.
    #[error("the socket path {} is longer than 107 bytes. Choose a shorter one with --socket", .0.display())]
    SocketPath(PathBuf),
    /// Two tokens would be written to the same file.
    #[error("--token-out names the file {} twice", .0.display())]
    TokenOutTwice(PathBuf),
    /// Too many capabilities.
    #[error("{0} capabilities exceed the limit of {CAPABILITIES_MAX}")]
    Capabilities(usize),
    /// A capability's key or value is too long.
    #[error("capability {0:?} is invalid. A key must have 1 to 64 bytes, and a value at most 256")]
    Capability(String),
    /// A worker's command line cannot be parsed.
    #[error("cannot parse the worker command {text:?}: {why}")]
    Worker {
        /// The command line as it was given.
        text: String,
        /// What is wrong with it.
        why: &'static str,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config() -> AgentConfig {
        AgentConfig::new("eu-1", "/tmp/eu-1")
    }

    #[test]
    fn the_defaults_are_valid() {
        assert_eq!(config().validate(), Ok(()));
    }

    #[test]
    fn each_mistake_is_named() {
        let check = |change: fn(&mut AgentConfig), expected: &str| {
            let mut config = config();
            change(&mut config);
            let text = config.validate().expect_err(expected).to_string();
            assert!(text.contains(expected), "{text:?} does not say {expected:?}");
        };
        check(|config| config.name = "two words".into(), "host name");
        check(|config| config.name.clear(), "host name");
        check(|config| config.http_cert = Some("cert".into()), "--http-key");
        check(|config| config.expect = Some(3), "--secret-file");
        check(|config| (config.expect, config.bootstrap) = (Some(3), true), "--bootstrap");
        for expect in [0, 1, SEEDS_MAX + 1] {
            let join = vec!["a:1".into(), "b:1".into()];
            let secret_file = Some("secret".into());
            let config = AgentConfig { expect: Some(expect), join, secret_file, ..config() };
            assert_eq!(config.validate(), Err(ConfigError::Expect(expect)));
        }
        check(|config| config.http = Some(Bind::asked(([0, 0, 0, 0], 80).into())), "--http-token-file");
        check(|config| config.token_out = vec![("boss".into(), "f".into())], "boss");
        for address in ["10.0.0.1", "seed", "seed:0", ":7400", "::1:7400", "seed:port", ""] {
            let config = AgentConfig { join: vec!["seed:7400".into(), address.into()], ..config() };
            assert!(matches!(config.validate(), Err(ConfigError::Address { flag: "--join", .. })), "{address:?}");
            let config = AgentConfig { advertise: Some(address.into()), ..config };
            assert!(config.validate().is_err());
        }
        for address in ["10.0.0.1:7400", "seed.example:7400", "[::1]:7400"] {
            let config = AgentConfig { join: vec![address.into()], advertise: Some(address.into()), ..config() };
            assert_eq!(config.validate(), Ok(()));
        }
        check(|config| config.socket = Some("x".repeat(200).into()), "--socket");
        check(|config| drop(config.capabilities.insert(String::new(), Value::Bool(true))), "capability");
        check(
            |config| (config.witness, config.workers) = (true, vec![WorkerCommand { path: "w".into(), args: vec![] }]),
            "witness",
        );
    }

    #[test]
    fn a_worker_command_is_split_like_a_shell_would() {
        let parse = |text| WorkerCommand::parse(text).map(|command| (command.path.display().to_string(), command.args));
        assert_eq!(parse("poll"), Ok(("poll".into(), vec![])));
        assert_eq!(
            parse(" './my poll' --a  \"b c\" ''"),
            Ok(("./my poll".into(), vec!["--a".into(), "b c".into(), String::new()]))
        );
        assert_eq!(parse(r"a\ b c"), Ok(("a b".into(), vec!["c".into()])));
        assert!(parse("").is_err());
        assert!(parse("'open").is_err());
    }

    #[test]
    fn only_a_default_port_has_a_fallback() {
        assert!(config().listen.fallback().is_some());
        assert_eq!(Bind::asked(([127, 0, 0, 1], 7400).into()).fallback(), None);
    }
}
