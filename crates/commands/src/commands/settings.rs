//! Builds an [`AgentConfig`] from flags, environment variables and the configuration file.

use crate::{args::AgentArgs, failure::CommandFailure, from_environment, python, toml_errors};
use clap::Args;
use odeon::client::state_directory;
use odeon_node::{
    capability,
    config::{AgentConfig, BackupSchedule, Bind, DEFAULT_HTTP_PORT, DEFAULT_PORT, WorkerCommand},
    identity,
};
use odeon_protocol::{control::Value, duration};
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    ffi::OsString,
    fmt::Display,
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs},
    path::{Path, PathBuf},
    time::Duration,
};

/// The default of `--backup-keep`.
const BACKUPS_KEPT: usize = 24;

/// The file's keys: those of the flags, with underscores or dashes.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct File {
    name: Option<String>,
    listen: Option<String>,
    advertise: Option<String>,
    data: Option<PathBuf>,
    socket: Option<PathBuf>,
    http: Option<String>,
    bootstrap: Option<bool>,
    join: Texts,
    token: Option<String>,
    #[serde(alias = "token-file")]
    token_file: Option<PathBuf>,
    #[serde(alias = "secret-file")]
    secret_file: Option<PathBuf>,
    expect: Option<usize>,
    #[serde(alias = "token-out")]
    token_out: Texts,
    #[serde(alias = "http-token-file")]
    http_token_file: Option<PathBuf>,
    #[serde(alias = "http-read-token-file")]
    http_read_token_file: Option<PathBuf>,
    #[serde(alias = "http-cert")]
    http_cert: Option<PathBuf>,
    #[serde(alias = "http-key")]
    http_key: Option<PathBuf>,
    #[serde(alias = "stop-delay")]
    stop_delay: Option<String>,
    #[serde(alias = "backup-every")]
    backup_every: Option<String>,
    #[serde(alias = "backup-to")]
    backup_to: Option<PathBuf>,
    #[serde(alias = "backup-keep")]
    backup_keep: Option<usize>,
    capability: CapabilitySettings,
    worker: Texts,
    python: Texts,
    #[serde(alias = "worker-listen")]
    worker_listen: Texts,
    #[serde(alias = "worker-host")]
    worker_host: Option<Ipv4Addr>,
    state: Option<String>,
    rebalance: Option<toml::Value>,
    #[serde(alias = "archive-after")]
    archive_after: Option<String>,
    #[serde(alias = "dormant-max")]
    dormant_max: Option<usize>,
    #[serde(alias = "otlp-endpoint")]
    otlp_endpoint: Option<String>,
    #[serde(alias = "trace-sample")]
    trace_sample: Option<f64>,
    witness: Option<bool>,
    #[serde(alias = "allow-data-loss")]
    allow_data_loss: Option<bool>,
    #[serde(alias = "leave-on-stop")]
    leave_on_stop: Option<bool>,
    log: Option<String>,
    #[serde(alias = "log-format")]
    log_format: Option<String>,
}

/// Returns whether a key is a setting of the agent. Below `[capability]`, it would be mistaken for a capability.
fn is_setting(key: &str) -> bool {
    let flag = key.replace('_', "-");
    let agent = AgentArgs::augment_args(clap::Command::new("agent"));
    agent.get_arguments().any(|argument| !argument.is_hide_set() && argument.get_long() == Some(&flag))
}

/// The values of a repeatable flag, in any of the forms that the file allows.
#[derive(Debug, Default, Deserialize)]
#[serde(from = "SettingValue")]
struct Texts(Vec<String>);

#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a string, a list of strings, or a table")]
enum SettingValue {
    One(String),
    Several(Vec<String>),
    /// Each entry stands for `KEY=VALUE`.
    Table(BTreeMap<String, toml::Value>),
}

impl From<SettingValue> for Texts {
    fn from(written: SettingValue) -> Self {
        Self(match written {
            SettingValue::One(text) => vec![text],
            SettingValue::Several(texts) => texts,
            SettingValue::Table(table) => table.iter().map(|(key, value)| format!("{key}={}", bare(value))).collect(),
        })
    }
}

/// Capabilities, each as `K=V`. A quoted value in a table is always a string, even if it looks like a number.
#[derive(Debug, Default, Deserialize)]
#[serde(from = "SettingValue")]
struct CapabilitySettings {
    texts: Vec<String>,
    /// A key of the table that is not a capability.
    misplaced: Option<String>,
}

impl From<SettingValue> for CapabilitySettings {
    fn from(written: SettingValue) -> Self {
        let SettingValue::Table(table) = written else {
            return Self { texts: Texts::from(written).0, misplaced: None };
        };
        let is_misplaced =
            |(key, value): &(&String, &toml::Value)| is_setting(key) || value.is_array() || value.is_table();
        let misplaced = table.iter().find(is_misplaced).map(|(key, _)| key.clone());
        let text = |(key, value): (&String, &toml::Value)| match value {
            toml::Value::String(text) => format!("{key}={}", Value::Text(text.clone())),
            other => format!("{key}={other}"),
        };
        Self { texts: table.iter().map(text).collect(), misplaced }
    }
}

/// Merges the flags, the environment variables and the configuration file.
///
/// # Errors
/// Returns a usage error if the file is unreadable, a key is unknown or a value cannot be parsed.
pub(crate) fn read(args: AgentArgs) -> Result<AgentConfig, CommandFailure> {
    let file = args.config.as_deref().map(read_file).transpose()?.unwrap_or_default();
    let backups = backups(&args, &file)?;
    let data = args.data.or(file.data).map(at_home).or_else(state_directory).ok_or_else(|| {
        CommandFailure::usage(
            "agent: HOME is not set, so there is no default data directory. Specify one with --data DIR",
        )
    })?;
    // A host that already has a data directory keeps its name.
    let name = args.name.or(file.name).or_else(|| identity::host_of(&data)).map_or_else(machine_name, Ok)?;
    let mut config = AgentConfig { backups, ..AgentConfig::new(name, data) };
    if let Some(text) = args.listen.or(file.listen) {
        config.listen = Bind::asked(resolve("--listen", &text, DEFAULT_PORT)?);
    }
    match args.http.or(file.http).as_deref() {
        None => {}
        Some("off") => config.http = None,
        Some(text) => config.http = Some(Bind::asked(resolve("--http", text, DEFAULT_HTTP_PORT)?)),
    }
    let state = args.state.or(file.state).map(|url| url.parse()).transpose();
    config.state = state.map_err(|why| CommandFailure::usage(format!("agent: --state: {why}")))?;
    config.rebalances = match args.rebalance.or_else(|| file.rebalance.map(|value| bare(&value))).as_deref() {
        None | Some("on" | "true") => true,
        Some("off" | "false") => false,
        Some(other) => return Err(CommandFailure::usage(format!("agent: --rebalance {other}: expected on or off"))),
    };
    let archive_after = duration_of("--archive-after", args.archive_after.or(file.archive_after))?;
    config.tiers.archive_after = archive_after.unwrap_or(config.tiers.archive_after);
    config.tiers.dormant_max = args.dormant_max.or(file.dormant_max).unwrap_or(config.tiers.dormant_max);
    read_tracing(&mut config, args.otlp_endpoint.or(file.otlp_endpoint), args.trace_sample.or(file.trace_sample))?;
    config.advertise = args.advertise.or(file.advertise);
    config.socket = args.socket.or(file.socket).map(at_home);
    config.bootstrap = args.bootstrap.or(file.bootstrap).unwrap_or(false);
    config.allow_data_loss = args.allow_data_loss.or(file.allow_data_loss).unwrap_or(false);
    config.witness = args.witness.or(file.witness).unwrap_or(false);
    let named = or_else(args.join, file.join.0);
    let named = named.iter().flat_map(|text| text.split(',')).map(str::trim).filter(|text| !text.is_empty());
    config.join = named.map(join_address).collect();
    let tokens = [
        (args.token, args.token_file),
        (from_environment("ODEON_TOKEN").map(lossy_string), from_environment("ODEON_TOKEN_FILE")),
        (file.token, file.token_file),
    ];
    let given = tokens.into_iter().find(|(token, file)| token.is_some() || file.is_some());
    let (token, token_file) = given.unwrap_or_default();
    config.token = token;
    config.token_file = token_file.map(at_home);
    config.secret_file = args.secret_file.or(file.secret_file).map(at_home);
    config.expect = args.expect.or(file.expect);
    config.http_token_file = args.http_token_file.or(file.http_token_file).map(at_home);
    config.http_read_token_file = args.http_read_token_file.or(file.http_read_token_file).map(at_home);
    config.http_cert = args.http_cert.or(file.http_cert).map(at_home);
    config.http_key = args.http_key.or(file.http_key).map(at_home);
    let token_out = pairs("--token-out", "ROLE=FILE", &or_else(args.token_out, file.token_out.0))?;
    config.token_out = token_out.into_iter().map(|(role, path)| (role, at_home(path.into()))).collect();
    let variable = from_environment("ODEON_CAPABILITY").map(split_at_commas).unwrap_or_default();
    config.capabilities = capabilities(&[file.capability.texts, or_else(args.capability, variable)].concat())?;
    let worker_listen = or_else(args.worker_listen, file.worker_listen.0);
    config.worker_listen = pairs("--worker-listen", "NAME=ADDR", &worker_listen)?.into_iter().collect();
    config.worker_host = args.worker_host.or(file.worker_host);
    let search = python::Search::new(or_else(args.python, file.python.0));
    config.workers = workers(&or_else(args.worker, file.worker.0), &search)?;
    Ok(config)
}

fn backups(args: &AgentArgs, file: &File) -> Result<Option<BackupSchedule>, CommandFailure> {
    let interval = duration_of("--backup-every", args.backup_every.as_ref().or(file.backup_every.as_ref()).cloned())?;
    let folder = args.backup_to.as_ref().or(file.backup_to.as_ref()).cloned().map(at_home);
    match (interval, folder, args.backup_keep.or(file.backup_keep)) {
        (Some(interval), Some(folder), keep) => {
            Ok(Some(BackupSchedule { interval, folder, keep: keep.unwrap_or(BACKUPS_KEPT) }))
        }
        (None, None, None) => Ok(None),
        _ => Err(CommandFailure::usage("agent: scheduled backups need both --backup-every and --backup-to")),
    }
}

fn duration_of(flag: &str, text: Option<String>) -> Result<Option<Duration>, CommandFailure> {
    let parsed = text.as_deref().map(duration::parse).transpose();
    parsed.map_err(|why| CommandFailure::usage(format!("agent: {flag}: {why}")))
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

/// Returns the changed settings that take effect only after a restart.
pub(crate) fn needing_restart(now: &AgentConfig, new: &AgentConfig) -> Vec<&'static str> {
    let same = [
        ("name", now.name == new.name),
        ("listen", now.listen == new.listen),
        ("advertise", now.advertise == new.advertise),
        ("data", now.data == new.data),
        ("socket", now.socket == new.socket),
        ("http", now.http == new.http),
        ("bootstrap", now.bootstrap == new.bootstrap),
        ("join", now.join == new.join),
        ("token", now.token == new.token),
        ("token_file", now.token_file == new.token_file),
        ("secret_file", now.secret_file == new.secret_file),
        ("expect", now.expect == new.expect),
        ("worker_host", now.worker_host == new.worker_host),
        ("token_out", now.token_out == new.token_out),
        ("http_token_file", now.http_token_file == new.http_token_file),
        ("http_read_token_file", now.http_read_token_file == new.http_read_token_file),
        ("http_cert", now.http_cert == new.http_cert),
        ("http_key", now.http_key == new.http_key),
        ("the backup schedule", now.backups == new.backups),
        ("worker", now.workers == new.workers),
        ("worker_listen", now.worker_listen == new.worker_listen),
        ("state", now.state == new.state),
        ("rebalance", now.rebalances == new.rebalances),
        ("archive_after", now.tiers.archive_after == new.tiers.archive_after),
        ("dormant_max", now.tiers.dormant_max == new.tiers.dormant_max),
        ("otlp_endpoint", now.otlp_endpoint == new.otlp_endpoint),
        ("trace_sample", now.trace_sample == new.trace_sample),
        ("allow_data_loss", now.allow_data_loss == new.allow_data_loss),
        ("witness", now.witness == new.witness),
    ];
    same.into_iter().filter(|(_, same)| !same).map(|(name, _)| name).collect()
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

/// Reads the [`ProcessSettings`] from the flags and the configuration file.
///
/// # Errors
/// Returns a usage error if the file cannot be read or parsed, or if the log format is unknown.
pub(crate) fn process_settings(args: &AgentArgs) -> Result<ProcessSettings, CommandFailure> {
    let file = args.config.as_deref().map(read_file).transpose()?.unwrap_or_default();
    let log_format = match args.log_format.clone().or(file.log_format).as_deref() {
        None | Some("text") => odeon::log::Format::Text,
        Some("json") => odeon::log::Format::Json,
        Some(other) => {
            return Err(CommandFailure::usage(format!("agent: --log-format {other}: expected text or json")));
        }
    };
    let leave_on_stop = args.leave_on_stop.or(file.leave_on_stop).unwrap_or(false);
    let python = python::Search::new(or_else(args.python.clone(), file.python.0));
    let stop_delay = duration_of("--stop-delay", args.stop_delay.clone().or(file.stop_delay))?.unwrap_or_default();
    Ok(ProcessSettings { log: args.log.clone().or(file.log), log_format, leave_on_stop, stop_delay, python })
}

/// Converts lossily. A token that is not valid UTF-8 is then rejected as an invalid token.
fn lossy_string(text: OsString) -> String {
    text.to_string_lossy().into_owned()
}

/// Splits an environment variable at commas. In a flag, a comma is part of the value.
fn split_at_commas(text: OsString) -> Vec<String> {
    lossy_string(text).split(',').map(str::to_owned).collect()
}

fn or_else<T>(first: Vec<T>, second: Vec<T>) -> Vec<T> {
    if first.is_empty() { second } else { first }
}

fn read_file(path: &Path) -> Result<File, CommandFailure> {
    let text = std::fs::read_to_string(path)
        .map_err(|error| CommandFailure::usage(format!("agent: --config {}: {error}", path.display())))?;
    let text = text.trim_start_matches('\u{feff}');
    let wrong = |why: String| CommandFailure::usage(format!("agent: --config {}, {why}", path.display()));
    let file: File = toml::from_str(text).map_err(|error| wrong(toml_errors::explain(&error, text)))?;
    if let Some(key) = &file.capability.misplaced {
        let is_there =
            |(_, line): &(usize, &str)| line.trim_start().trim_start_matches(['"', '\'']).starts_with(&**key);
        // The key is below its section header, so use its last occurrence.
        let line = text.lines().enumerate().filter(is_there).last().map_or(1, |(number, _)| number + 1);
        return Err(wrong(format!(
            "line {line}: {key:?} is not a capability. Put settings above the first [section]. For a capability with the name \
             of a setting, write `capability = [\"{key}=VALUE\"]` there"
        )));
    }
    Ok(file)
}

/// Expands a leading `~`, which the shell does not do in `--data=~/x`.
pub(super) fn at_home(path: PathBuf) -> PathBuf {
    let home = path.strip_prefix("~").ok().zip(from_environment::<PathBuf>("HOME")).map(|(rest, home)| home.join(rest));
    home.unwrap_or(path)
}

/// Completes one value of `--join`.
pub(super) fn join_address(text: &str) -> String {
    with_port(text, DEFAULT_PORT)
}

/// Appends `port` to an address that has none.
fn with_port(text: &str, port: u16) -> String {
    if text.parse::<Ipv6Addr>().is_ok() {
        return format!("[{text}]:{port}");
    }
    let says_none = !text.contains(':') || text.starts_with('[') && text.ends_with(']');
    if says_none && !text.is_empty() { format!("{text}:{port}") } else { text.to_owned() }
}

fn machine_name() -> Result<String, CommandFailure> {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    if name.is_empty() {
        Err(CommandFailure::usage("agent: this machine has no host name. Set one with --name"))
    } else {
        Ok(name)
    }
}

fn resolve(flag: &str, text: &str, port: u16) -> Result<SocketAddr, CommandFailure> {
    let failure = |error: io::Error| match error.kind() {
        io::ErrorKind::InvalidInput => CommandFailure::usage(format!(
            "agent: {flag} {text}: {error}. Use host:port, with an IPv6 address in brackets"
        )),
        // A supervisor repeats the start after this exit code, and the name server may be up by then.
        _ => CommandFailure::failed(format!(
            "agent: {flag} {text}: {error}. Check the name in host:port, or use an IP address"
        )),
    };
    let mut found = with_port(text.trim(), port).to_socket_addrs().map_err(failure)?;
    found.next().ok_or_else(|| failure(io::Error::other("no such host")))
}

fn pairs(flag: &str, form: &str, texts: &[String]) -> Result<Vec<(String, String)>, CommandFailure> {
    let split = |text: &String| match text.split_once('=').map(|(key, value)| (key.trim(), value.trim())) {
        Some((key, value)) if !key.is_empty() && !value.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err(CommandFailure::usage(format!("agent: {flag} {text}: expected {form}"))),
    };
    texts.iter().map(split).collect()
}

/// Parses capabilities. Later entries replace earlier ones, so flags override the file.
fn capabilities(texts: &[String]) -> Result<BTreeMap<String, Value>, CommandFailure> {
    let parse = |text: &String| {
        capability::parse(text).map_err(|error| CommandFailure::usage(format!("agent: --capability {text}: {error}")))
    };
    texts.iter().map(parse).collect()
}

pub(super) fn bare(value: &toml::Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::{Cli, Command};
    use clap::Parser;

    fn parsed(line: &[&str]) -> Result<AgentConfig, CommandFailure> {
        let line = ["odeon", "agent"].iter().chain(line);
        match Cli::try_parse_from(line).expect("the line parses").command {
            Command::Agent(args) => read(*args),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn flags_override_the_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("odeon.toml");
        std::fs::write(&path, "name = 'file'\nhttp = 'off'\n[capability]\ngpu = 2\nzone = 'eu-1'\n").unwrap();
        let path = path.to_str().unwrap();
        let config = parsed(&["--config", path, "--name", "flag", "--capability", "gpu=3"]).unwrap();
        assert_eq!(config.name, "flag");
        assert_eq!(config.http, None);
        let shown: Vec<String> = config.capabilities.iter().map(|(key, value)| format!("{key} {value:?}")).collect();
        assert_eq!(shown, ["gpu Micros(3000000)", "zone Text(\"eu-1\")"]);
    }

    #[test]
    fn the_file_may_have_texts_lists_and_tables() {
        let of = |text: &str| {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("odeon.toml");
            std::fs::write(&path, text).unwrap();
            parsed(&["--config", path.to_str().unwrap()]).map_err(|failure| failure.text)
        };
        let briefly =
            of("join = 'a:1,b:2'\nworker = 'probe --x'\ntoken-out = 'voter=/t'\ncapability = ['gpu=2', 'ssd']");
        let at_length = of(
            "join = ['a:1', 'b:2']\nworker = ['probe --x']\ntoken_out = { voter = '/t' }\n[capability]\ngpu = 2\nssd = true",
        );
        assert_eq!(format!("{briefly:?}"), format!("{at_length:?}"));
        assert_eq!(briefly.unwrap().join, ["a:1", "b:2"]);
        let wrong = of("name = 'x'\njoin = 7").unwrap_err();
        assert!(wrong.contains("line 2: expected a string, a list of strings, or a table"), "{wrong}");
    }

    fn of_file(text: &str) -> Result<AgentConfig, String> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("odeon.toml");
        std::fs::write(&path, text).unwrap();
        parsed(&["--config", path.to_str().unwrap()]).map_err(|failure| failure.text)
    }

    #[test]
    fn a_setting_below_a_section_is_not_taken_for_a_capability() {
        for (text, key) in [
            ("name = 'x'\n[capability]\ngpu = 2\nlisten = '127.0.0.1:1'\n", "listen"),
            ("name = 'x'\n[capability]\ngpu = 2\ntoken-file = '/t'\n", "token-file"),
            ("name = 'x'\n[capability]\ngpu = 2\nlist = ['a']\n", "list"),
        ] {
            let wrong = of_file(text).unwrap_err();
            assert!(wrong.contains("line 4") && wrong.contains(key) && wrong.contains("above"), "{wrong}");
        }
    }

    #[test]
    fn every_key_of_the_file_is_refused_below_the_capabilities() {
        // The error for an unknown key lists the known ones.
        let known = toml::from_str::<File>("unknown = 1").unwrap_err().to_string();
        let keys: Vec<_> = known.split('`').skip(3).step_by(2).collect();
        assert!(keys.contains(&"backup_every") && keys.contains(&"http-cert") && keys.contains(&"state"), "{known}");
        for key in keys {
            let wrong = of_file(&format!("[capability]\n{key} = '1h'")).unwrap_err();
            assert!(wrong.contains("is not a capability"), "{key}: {wrong}");
        }
        assert!(of_file("capability = ['state=ohio']").unwrap().capabilities.contains_key("state"));
    }

    #[test]
    fn a_quoted_value_is_a_string() {
        let config = of_file("\u{feff}[capability]\ncuda = \"12.10\"\nbuild = '007'\nx = 'true'\ngpu = 2\n").unwrap();
        let shown: Vec<_> = config.capabilities.iter().map(|(key, value)| format!("{key}={value}")).collect();
        assert_eq!(shown, ["build=\"007\"", "cuda=\"12.10\"", "gpu=2", "x=\"true\""]);
    }

    #[test]
    fn addresses_are_accepted_in_their_usual_forms() {
        let config = parsed(&["--join", "10.0.0.1, b:7, ::1,[fe80::1], ,c"]).unwrap();
        assert_eq!(config.join, ["10.0.0.1:7400", "b:7", "[::1]:7400", "[fe80::1]:7400", "c:7400"]);
        let config = parsed(&["--listen", "127.0.0.1", "--http=::1", "--worker-listen", "a=x:1, b=x:2"]).unwrap();
        assert_eq!(config.listen.address.to_string(), "127.0.0.1:7400");
        assert_eq!(config.http.unwrap().address.to_string(), "[::1]:7480");
        assert_eq!(config.worker_listen["b"], "x:2");
    }

    #[test]
    fn a_tilde_is_the_home_folder() {
        let home: PathBuf = from_environment("HOME").expect("tests run at home");
        assert_eq!(parsed(&["--data=~/odeon"]).unwrap().data, home.join("odeon"));
        assert_eq!(at_home("/a/~".into()), PathBuf::from("/a/~"));
    }

    #[test]
    fn a_flag_can_turn_off_a_switch_of_the_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("odeon.toml");
        std::fs::write(&path, "bootstrap = true\nwitness = true\n").unwrap();
        let file: &[&str] = &["--config", path.to_str().unwrap()];
        let cases: [(&[&str], _); 3] = [
            (&[], (true, true)),
            (&["--bootstrap", "--witness=no"], (true, false)),
            (&["--witness", "--bootstrap=0"], (false, true)),
        ];
        for (flags, expected) in cases {
            let config = parsed(&[file, flags].concat()).unwrap();
            assert_eq!((config.bootstrap, config.witness), expected, "{flags:?}");
        }
    }

    #[test]
    fn a_comma_is_a_part_of_a_capability() {
        let config = parsed(&["--capability", "note=a,b"]).unwrap();
        assert_eq!(format!("{:?}", config.capabilities), r#"{"note": Text("a,b")}"#);
    }

    #[test]
    fn settings_that_need_a_restart_are_named() {
        let now = parsed(&["--capability", "gpu=1", "--worker", "probe"]).unwrap();
        let new = parsed(&["--capability", "gpu=2", "--worker", "poll", "--http", "off"]).unwrap();
        assert_eq!(needing_restart(&now, &new), ["http", "worker"]);
        assert!(needing_restart(&now, &now).is_empty());
    }

    #[test]
    fn each_mistake_names_flag_and_form() {
        for (line, expected) in [
            (["--capability", "=2"], "--capability =2"),
            (["--worker-listen", "poll"], "NAME=ADDR"),
            (["--token-out", "voter"], "ROLE=FILE"),
            (["--listen", "no where:1"], "host:port"),
            (["--config", "/does/not/exist.toml"], "exist.toml"),
        ] {
            let failure = parsed(&line).unwrap_err();
            assert!(failure.text.contains(expected), "{}", failure.text);
        }
    }

    /// The fuzz target for the configuration file. It does not resolve addresses, so it needs no name server.
    fn file(bytes: &[u8]) {
        let Ok(text) = std::str::from_utf8(bytes) else { return };
        let Ok(file) = toml::from_str::<File>(text) else { return };
        if let Ok(all) = capabilities(&file.capability.texts) {
            assert!(all.iter().all(|(key, value)| capability::parse(&format!("{key}={value}")).is_ok()));
        }
        file.worker.0.iter().for_each(|worker| drop(WorkerCommand::parse(worker)));
    }

    #[test]
    fn no_file_makes_it_panic() {
        let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fuzz/corpus");
        odeon_testkit::fuzz::run(&corpus, ("agent_config", file));
    }

    #[test]
    fn unknown_keys_of_the_file_are_refused() {
        assert!(toml::from_str::<File>("nmae = 'x'").unwrap_err().to_string().contains("nmae"));
    }
}
