//! Parses the values of settings.

use crate::{failure::CommandFailure, from_environment};
use odeon_node::{capability, config::DEFAULT_PORT};
use odeon_protocol::{control::Value, duration};
use std::{
    collections::BTreeMap,
    io,
    net::{Ipv6Addr, SocketAddr, ToSocketAddrs},
    path::PathBuf,
    time::Duration,
};

/// Expands a leading `~`, which the shell does not do in `--data=~/x`.
pub(crate) fn at_home(path: PathBuf) -> PathBuf {
    let home = path.strip_prefix("~").ok().zip(from_environment::<PathBuf>("HOME")).map(|(rest, home)| home.join(rest));
    home.unwrap_or(path)
}

/// Completes one value of `--join`.
pub(crate) fn join_address(text: &str) -> String {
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

pub(super) fn resolve(flag: &str, text: &str, port: u16) -> Result<SocketAddr, CommandFailure> {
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

pub(super) fn duration_of(flag: &str, text: Option<&str>) -> Result<Option<Duration>, CommandFailure> {
    let parsed = text.map(duration::parse).transpose();
    parsed.map_err(|why| CommandFailure::usage(format!("agent: {flag}: {why}")))
}

pub(super) fn pairs(flag: &str, form: &str, texts: &[String]) -> Result<Vec<(String, String)>, CommandFailure> {
    let split = |text: &String| match text.split_once('=').map(|(key, value)| (key.trim(), value.trim())) {
        Some((key, value)) if !key.is_empty() && !value.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err(CommandFailure::usage(format!("agent: {flag} {text}: expected {form}"))),
    };
    texts.iter().map(split).collect()
}

/// Parses capabilities. Later entries replace earlier ones, so flags override the file.
pub(super) fn capabilities(texts: &[String]) -> Result<BTreeMap<String, Value>, CommandFailure> {
    let parse = |text: &String| {
        capability::parse(text).map_err(|error| CommandFailure::usage(format!("agent: --capability {text}: {error}")))
    };
    texts.iter().map(parse).collect()
}
