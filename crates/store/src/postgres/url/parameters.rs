//! libpq's connection parameters, and their defaults from a service file and the environment.

use super::UrlError;
use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    str::FromStr,
};

/// Every parameter, with the environment variable that supplies its default.
const KNOWN: [(&str, Option<&str>); 40] = [
    ("application_name", Some("PGAPPNAME")),
    ("channel_binding", Some("PGCHANNELBINDING")),
    ("connect_timeout", Some("PGCONNECT_TIMEOUT")),
    ("dbname", Some("PGDATABASE")),
    ("fallback_application_name", None),
    ("gssencmode", Some("PGGSSENCMODE")),
    ("host", Some("PGHOST")),
    ("hostaddr", Some("PGHOSTADDR")),
    ("keepalives", None),
    ("keepalives_count", None),
    ("keepalives_idle", None),
    ("keepalives_interval", None),
    ("load_balance_hosts", Some("PGLOADBALANCEHOSTS")),
    ("options", Some("PGOPTIONS")),
    ("passfile", Some("PGPASSFILE")),
    ("password", Some("PGPASSWORD")),
    ("port", Some("PGPORT")),
    ("require_auth", Some("PGREQUIREAUTH")),
    ("requirepeer", Some("PGREQUIREPEER")),
    ("service", Some("PGSERVICE")),
    ("ssl_max_protocol_version", Some("PGSSLMAXPROTOCOLVERSION")),
    ("ssl_min_protocol_version", Some("PGSSLMINPROTOCOLVERSION")),
    ("sslcert", Some("PGSSLCERT")),
    ("sslcertmode", Some("PGSSLCERTMODE")),
    ("sslcrl", Some("PGSSLCRL")),
    ("sslcrldir", Some("PGSSLCRLDIR")),
    ("sslkey", Some("PGSSLKEY")),
    ("sslmode", Some("PGSSLMODE")),
    ("sslnegotiation", Some("PGSSLNEGOTIATION")),
    ("sslrootcert", Some("PGSSLROOTCERT")),
    ("sslsni", Some("PGSSLSNI")),
    ("target_session_attrs", Some("PGTARGETSESSIONATTRS")),
    ("tcp_user_timeout", None),
    ("user", Some("PGUSER")),
    // These are accepted and have no effect.
    ("client_encoding", None),
    ("gssdelegation", None),
    ("gsslib", None),
    ("krbsrvname", None),
    ("sslcompression", None),
    ("sslpassword", None),
];

/// Looks up an environment variable.
pub(super) type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Returns the name if it is that of a parameter.
pub(super) fn known(name: &str) -> Option<&'static str> {
    KNOWN.iter().map(|(known, _)| *known).find(|known| *known == name)
}

/// Parameter values by name. It does not implement `Debug`, because it can hold a password.
#[derive(Default)]
pub(in crate::postgres) struct Parameters {
    values: BTreeMap<&'static str, String>,
    home: Option<PathBuf>,
}

impl Parameters {
    pub(super) fn set(&mut self, name: &'static str, value: String) {
        self.values.insert(name, value);
    }

    /// Fills in missing parameters, first from the service file and then from the environment.
    pub(super) fn add_defaults(&mut self, environment: Environment<'_>) -> Result<(), UrlError> {
        self.home = environment("HOME").map(PathBuf::from);
        let names_roots = self.get("sslrootcert").is_some();
        let service = self.values.get("service").cloned().or_else(|| environment("PGSERVICE"));
        if let Some(service) = service.filter(|service| !service.is_empty()) {
            self.add_service(&service, environment)?;
        }
        for (name, variable) in KNOWN {
            if let Some(value) = variable.and_then(environment) {
                self.values.entry(name).or_insert(value);
            }
        }
        // libpq's default would fall back to plain text if the server fails the check that the URL asks for.
        if names_roots && self.get("sslmode").is_none() {
            self.set("sslmode", "verify-ca".to_owned());
        }
        if environment("PGREQUIRESSL").is_some_and(|value| value.starts_with('1')) {
            self.values.entry("sslmode").or_insert_with(|| "require".to_owned());
        }
        Ok(())
    }

    fn add_service(&mut self, service: &str, environment: Environment<'_>) -> Result<(), UrlError> {
        let own = environment("PGSERVICEFILE").map(PathBuf::from).or_else(|| self.in_home(".pg_service.conf"));
        let system = environment("PGSYSCONFDIR").unwrap_or_else(|| "/etc/postgresql-common".to_owned());
        for file in own.into_iter().chain([Path::new(&system).join("pg_service.conf")]) {
            let text = match fs::read_to_string(&file) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                read => read.map_err(|error| UrlError::ServiceFile(file.clone(), error))?,
            };
            let mut lines = (1..).zip(text.lines().map(str::trim));
            if !lines.any(|(_, line)| line == format!("[{service}]")) {
                continue;
            }
            let section = lines.take_while(|(_, line)| !line.starts_with('['));
            for (number, line) in section.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
                let entry = line.split_once('=').and_then(|(name, value)| Some((known(name)?, value)));
                let (name, value) = entry.ok_or_else(|| UrlError::ServiceLine(file.clone(), number))?;
                self.values.entry(name).or_insert_with(|| value.to_owned());
            }
            return Ok(());
        }
        Err(UrlError::UnknownService(service.to_owned()))
    }

    /// Returns the value. An empty value selects the built-in default, so it is `None` too.
    pub(in crate::postgres) fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(super) fn number<T: FromStr>(&self, name: &'static str) -> Result<Option<T>, UrlError> {
        let parse = |value: &str| value.trim().parse().map_err(|_| UrlError::Invalid(name, "must be a number"));
        self.get(name).map(parse).transpose()
    }

    /// Returns the meaning of a parameter that has a fixed set of values.
    pub(in crate::postgres) fn choice<T: Copy>(
        &self,
        name: &'static str,
        choices: &[(&str, T)],
    ) -> Result<Option<T>, UrlError> {
        let Some(value) = self.get(name) else { return Ok(None) };
        match choices.iter().find(|(word, _)| word.eq_ignore_ascii_case(value)) {
            Some((_, meaning)) => Ok(Some(*meaning)),
            None => {
                let words = choices.iter().map(|(word, _)| (*word).to_owned()).collect();
                Err(UrlError::NotAChoice(name, words))
            }
        }
    }

    /// Returns the path in a parameter, or `default` below the home directory.
    pub(in crate::postgres) fn path(&self, name: &str, default: &str) -> Option<PathBuf> {
        self.get(name).map(PathBuf::from).or_else(|| self.in_home(default))
    }

    fn in_home(&self, path: &str) -> Option<PathBuf> {
        self.home.as_ref().map(|home| home.join(path))
    }
}

/// Names a parameter together with its environment variable, because a wrong value may come from either.
pub(super) fn describe(name: &str) -> String {
    match KNOWN.iter().find(|(known, _)| *known == name) {
        Some((_, Some(variable))) => format!("{name} ({variable})"),
        _ => name.to_owned(),
    }
}
