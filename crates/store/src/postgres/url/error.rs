//! The errors of connection settings.

use super::parameters::describe;
use std::{io, path::PathBuf};

/// Why the settings for Postgres are invalid. No message quotes a value from the URL, because it may be part of a password.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum UrlError {
    /// The text is not a Postgres URL.
    #[error("expected postgres://USER:PASSWORD@HOST/DATABASE")]
    Scheme,
    /// Neither the URL nor the environment names a server.
    #[error("the URL names no host or database. Expected postgres://USER:PASSWORD@HOST/DATABASE")]
    Empty,
    /// It is unclear where the password ends.
    #[error("the URL is ambiguous. Write `/` in a password as %2F, and `@` in a database name as %40")]
    Ambiguous,
    /// An address in brackets is malformed.
    #[error("expected an IPv6 address in the form [ADDRESS] or [ADDRESS]:PORT")]
    Ipv6,
    /// A part of the query has no value.
    #[error("expected NAME=VALUE. Write `&` in a value as %26")]
    QueryPair,
    /// A parameter is unknown, and may be the rest of a password.
    #[error("an unknown parameter follows the password. Write `&` in a password as %26")]
    UnknownAfterPassword,
    /// A parameter is unknown.
    #[error("unknown parameter `{0}`")]
    UnknownParameter(String),
    /// A value cannot be decoded.
    #[error("a percent-encoded value contains %00 or is not UTF-8")]
    Encoding,
    /// There is no user to log in as.
    #[error("the agent's user has no name. Put a user in the URL, or set PGUSER")]
    NoUser,
    /// A parameter, and the rule that its value breaks.
    #[error("{} {}", describe(.0), .1)]
    Invalid(&'static str, &'static str),
    /// A parameter has none of these values.
    #[error("{} must be one of: {}", describe(.0), .1.join(", "))]
    NotAChoice(&'static str, Vec<String>),
    /// The system's roots are combined with a mode that allows plain text.
    #[error("sslrootcert=system needs sslmode=verify-full")]
    SystemRootsUnverified,
    /// Direct TLS is combined with a mode that allows plain text.
    #[error("sslnegotiation=direct needs sslmode=require or stronger")]
    DirectWithoutTls,
    /// No version of TLS is allowed.
    #[error("ssl_min_protocol_version is higher than ssl_max_protocol_version")]
    NoTlsVersion,
    /// A service file cannot be read.
    #[error("cannot read {}: {}", .0.display(), .1)]
    ServiceFile(PathBuf, io::Error),
    /// A line of a service file is invalid.
    #[error("{}, line {}: expected a known PARAMETER=VALUE", .0.display(), .1)]
    ServiceLine(PathBuf, usize),
    /// No service file defines the service.
    #[error("the service `{0}` is not defined. Add it to ~/.pg_service.conf, or set PGSERVICEFILE")]
    UnknownService(String),
}
