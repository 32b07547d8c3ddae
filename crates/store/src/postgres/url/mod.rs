//! Connection settings, read the way libpq reads them: from the URL, then a service file, then `PG*` variables.

mod error;
mod parameters;
mod passfile;
mod servers;
mod syntax;
#[cfg(test)]
mod tests;

pub use error::UrlError;
pub(super) use parameters::Parameters;
pub(super) use servers::Server;

use super::{socket::SocketOptions, tls::TlsSettings};
use nix::unistd::{Uid, User};
use parameters::Environment;
use std::{env, fmt, path::PathBuf, str::FromStr, sync::Arc, time::Duration};
use tokio_postgres::{Config, config::ChannelBinding};

/// The default of `connect_timeout`.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

/// A Postgres connection URL, such as `postgres://user:password@host:port,other/database?sslmode=verify-full`.
///
/// Parsing takes missing settings from libpq's environment variables. `Display` and `Debug` show only the first server
/// and the database.
#[derive(Clone, PartialEq, Eq)]
pub struct PostgresUrl {
    pub(super) settings: Arc<Settings>,
}

/// The validated parameters. Files are read again for each connection, so they can be replaced while the agent runs.
#[derive(PartialEq, Eq)]
pub(super) struct Settings {
    pub(super) servers: Vec<Server>,
    pub(super) starts_at_random_server: bool,
    /// The time that each address gets to accept a connection, authenticate it and answer a first query.
    pub(super) connect_timeout: Duration,
    pub(super) socket: SocketOptions,
    pub(super) tls: TlsSettings,
    /// The user, password, database and session options.
    login: Config,
    passfile: Option<PathBuf>,
}

impl FromStr for PostgresUrl {
    type Err = UrlError;

    fn from_str(text: &str) -> Result<Self, UrlError> {
        let environment = |name: &str| match name {
            // This falls back to the user database if the variable is not set.
            "HOME" => env::home_dir()?.into_os_string().into_string().ok(),
            _ => env::var_os(name).map(|value| value.to_string_lossy().into_owned()),
        };
        Self::parse(text, &environment)
    }
}

impl PostgresUrl {
    fn parse(text: &str, environment: Environment<'_>) -> Result<Self, UrlError> {
        let mut parameters = syntax::parse(text.trim())?;
        parameters.add_defaults(environment)?;
        // A bare `postgres://` is more likely an unset shell variable than a request for the default database.
        if ["host", "hostaddr", "port", "dbname", "user"].iter().all(|name| parameters.get(name).is_none()) {
            return Err(UrlError::Empty);
        }
        refuse_unsupported(&parameters)?;
        let seconds = parameters.number::<i32>("connect_timeout")?.filter(|seconds| *seconds > 0);
        let balances = parameters.choice("load_balance_hosts", &[("disable", false), ("random", true)])?;
        let settings = Settings {
            servers: Server::list(&parameters)?,
            starts_at_random_server: balances == Some(true),
            connect_timeout: seconds.map_or(CONNECT_TIMEOUT, |seconds| Duration::from_secs(seconds.max(2) as u64)),
            socket: socket_options(&parameters)?,
            tls: TlsSettings::new(&parameters)?,
            login: login(&parameters)?,
            passfile: parameters.path("passfile", ".pgpass"),
        };
        Ok(Self { settings: Arc::new(settings) })
    }
}

impl Settings {
    /// Returns the login for one server. It reads the password file if no password was given.
    pub(super) fn login(&self, server: &Server) -> Config {
        let mut login = self.login.clone();
        if let (None, Some(file)) = (login.get_password(), &self.passfile) {
            let port = server.port.to_string();
            let user = self.login.get_user().unwrap_or_default();
            if let Some(password) = passfile::lookup(file, [server.name_in_passfile(), &port, self.database(), user]) {
                login.password(password);
            }
        }
        login
    }

    fn database(&self) -> &str {
        self.login.get_dbname().unwrap_or_default()
    }
}

/// Refuses requirements that Odeon cannot meet, so that it never connects on weaker terms than the user asked for.
fn refuse_unsupported(parameters: &Parameters) -> Result<(), UrlError> {
    parameters.choice("gssencmode", &[("disable", ()), ("prefer", ())])?;
    // Odeon always looks for a server that accepts writes, which satisfies each of these.
    let writable = ["any", "read-write", "primary", "prefer-standby"].map(|word| (word, ()));
    parameters.choice("target_session_attrs", &writable)?;
    match parameters.get("require_auth") {
        Some(_) => Err(UrlError::Invalid("require_auth", "is not supported. Use channel_binding=require")),
        None => Ok(()),
    }
}

fn login(parameters: &Parameters) -> Result<Config, UrlError> {
    let own_name = || User::from_uid(Uid::effective()).ok().flatten().map(|user| user.name);
    let user = parameters.get("user").map(str::to_owned).or_else(own_name);
    let user = user.ok_or(UrlError::NoUser)?;
    let application = parameters.get("application_name").or(parameters.get("fallback_application_name"));
    let bindings = [
        ("disable", ChannelBinding::Disable),
        ("prefer", ChannelBinding::Prefer),
        ("require", ChannelBinding::Require),
    ];
    let mut login = Config::new();
    login
        .dbname(parameters.get("dbname").unwrap_or(&user))
        .user(user)
        .application_name(application.unwrap_or("odeon"))
        .channel_binding(parameters.choice("channel_binding", &bindings)?.unwrap_or(ChannelBinding::Prefer));
    if let Some(password) = parameters.get("password") {
        login.password(password);
    }
    if let Some(options) = parameters.get("options") {
        login.options(options);
    }
    Ok(login)
}

fn socket_options(parameters: &Parameters) -> Result<SocketOptions, UrlError> {
    // Zero selects the system's default.
    let positive = |name| parameters.number::<u32>(name).map(|number| number.filter(|number| *number > 0));
    let seconds = |name| positive(name).map(|number| number.map(|seconds| Duration::from_secs(seconds.into())));
    Ok(SocketOptions {
        keepalives: parameters.number::<i32>("keepalives")? != Some(0),
        keepalives_idle: seconds("keepalives_idle")?,
        keepalives_interval: seconds("keepalives_interval")?,
        keepalives_count: positive("keepalives_count")?,
        user_timeout_millis: positive("tcp_user_timeout")?,
        peer: parameters.get("requirepeer").map(str::to_owned),
    })
}

impl fmt::Display for PostgresUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let server = self.settings.servers.first().map(Server::to_string).unwrap_or_default();
        write!(f, "postgres://{server}/{}", self.settings.database())
    }
}

impl fmt::Debug for PostgresUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
