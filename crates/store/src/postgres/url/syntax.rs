//! Splits a connection URL into libpq parameters.
//!
//! Errors never quote a value, because a password with an unescaped character can end up in any part of the URL.

use super::{
    UrlError,
    parameters::{self, Parameters},
};
use odeon_protocol::state::unhex;

/// Parses `postgres://[USER[:PASSWORD]@][HOST][:PORT][,...][/DATABASE][?NAME=VALUE[&...]]`.
pub(super) fn parse(url: &str) -> Result<Parameters, UrlError> {
    let rest = ["postgres://", "postgresql://"].iter().find_map(|scheme| url.strip_prefix(scheme));
    let (location, query) = split_query(rest.ok_or(UrlError::Scheme)?);
    let (authority, database) = location.split_once('/').unwrap_or((location, ""));
    let (credentials, servers) = authority.rsplit_once('@').unwrap_or(("", authority));
    if credentials.is_empty() && servers.contains(':') && database.contains('@') {
        return Err(UrlError::Ambiguous);
    }
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    let (hosts, ports) = split_servers(servers)?;

    let mut found = Parameters::default();
    let parts = [("user", user), ("password", password), ("host", &hosts), ("port", &ports), ("dbname", database)];
    for (name, value) in parts.into_iter().filter(|(_, value)| !value.is_empty()) {
        found.set(name, decode(value)?);
    }
    add_query(&mut found, query)?;
    Ok(found)
}

/// A `?` starts the query unless it is part of a password.
fn split_query(text: &str) -> (&str, &str) {
    let authority = text.split('/').next().unwrap_or(text);
    let credentials_end = authority.find('@').unwrap_or(0);
    let starts_query = |at: &usize| {
        let first_name = text[at + 1..].split_once('=').map(|(name, _)| name);
        *at >= credentials_end || first_name.is_some_and(|name| parameters::known(name).is_some())
    };
    let start = text.match_indices('?').map(|(at, _)| at).find(starts_query);
    start.map_or((text, ""), |at| (&text[..at], &text[at + 1..]))
}

/// Turns `one:1,[::1]:2` into the lists `one,::1` and `1,2`.
fn split_servers(servers: &str) -> Result<(String, String), UrlError> {
    let mut hosts = Vec::new();
    let mut ports = Vec::new();
    for server in servers.split(',') {
        let (host, port) = match server.strip_prefix('[').map(|rest| rest.split_once(']')) {
            None => server.split_once(':').unwrap_or((server, "")),
            Some(Some((host, port))) if !host.is_empty() && (port.is_empty() || port.starts_with(':')) => {
                (host, port.get(1..).unwrap_or_default())
            }
            Some(_) => return Err(UrlError::Ipv6),
        };
        hosts.push(host);
        ports.push(port);
    }
    Ok((hosts.join(","), ports.join(",")))
}

fn add_query(found: &mut Parameters, query: &str) -> Result<(), UrlError> {
    let mut follows_password = false;
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').ok_or(UrlError::QueryPair)?;
        let name = decode(name)?;
        let value = decode(value)?;
        match (name.as_str(), value.as_str()) {
            ("ssl", "true") | ("requiressl", "1") => found.set("sslmode", "require".to_owned()),
            ("requiressl", "0") => found.set("sslmode", "prefer".to_owned()),
            _ => match parameters::known(&name) {
                Some(name) => found.set(name, value),
                None if follows_password => {
                    return Err(UrlError::UnknownAfterPassword);
                }
                None => return Err(UrlError::UnknownParameter(name)),
            },
        }
        follows_password |= name.ends_with("password");
    }
    Ok(())
}

/// Decodes `%XX`. A `%` without two hexadecimal digits stands for itself.
fn decode(text: &str) -> Result<String, UrlError> {
    let mut pieces = text.split('%');
    let mut bytes = pieces.next().unwrap_or_default().as_bytes().to_vec();
    for piece in pieces {
        let (decoded, rest) = match piece.get(..2).and_then(unhex) {
            Some(byte) => (byte, &piece[2..]),
            None => (vec![b'%'], piece),
        };
        bytes.extend(decoded);
        bytes.extend(rest.bytes());
    }
    let text = String::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
    text.ok_or(UrlError::Encoding)
}
