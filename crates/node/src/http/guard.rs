//! Access control for the HTTP interface.
//!
//! - A bearer token is required outside of loopback. The read-only token opens only the routes with [`Access::Read`].
//! - An agent without a token serves only its own user and root.
//! - If no token is required, an unknown `Host` header is refused. Otherwise a web page in the operator's browser could reach the agent under
//!   its own domain name (DNS rebinding). IP addresses are accepted.
//! - A POST must either be JSON, or have no body and not come from a web page. This prevents cross-site requests, because a page cannot
//!   send JSON to another origin without permission.

use super::{
    credentials::Credentials,
    error::HttpError,
    routes::{Access, has_access},
    socket_owner,
};
use axum::http::{HeaderMap, Method, StatusCode, header};
use rustix::process::geteuid;
use std::{
    io,
    net::{IpAddr, SocketAddr},
};
use tokio::net::TcpStream;

/// What a request may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rights {
    Read,
    Full,
}

/// The sender of a request. Handlers find it in the request's extensions.
#[derive(Clone, Copy, Debug)]
pub(super) struct Caller {
    pub(super) rights: Rights,
    pub(super) ip: IpAddr,
}

/// The user of this machine who has opened a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LocalUser {
    /// The agent's own user, or root.
    Trusted,
    Other,
    Unknown,
}

/// The other end of a connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Peer {
    pub(super) ip: IpAddr,
    pub(super) user: LocalUser,
}

/// The access rules of one HTTP interface.
#[derive(Default)]
pub(super) struct AccessRules {
    /// Names under which the agent may be addressed.
    pub(super) names: Vec<String>,
    pub(super) credentials: Credentials,
}

fn user_of(stream: &TcpStream, client: SocketAddr) -> io::Result<LocalUser> {
    let owner = socket_owner::of(client, stream.local_addr()?)?;
    Ok(if owner.is_root() || owner == geteuid() { LocalUser::Trusted } else { LocalUser::Other })
}

impl AccessRules {
    /// Identifies the client of a new connection. Its user matters only to an agent without a token.
    pub(super) fn identify(&self, stream: &TcpStream, client: SocketAddr) -> Peer {
        let user = match self.credentials.token {
            Some(_) => LocalUser::Unknown,
            None => user_of(stream, client).unwrap_or(LocalUser::Unknown),
        };
        Peer { ip: client.ip().to_canonical(), user }
    }

    /// Returns the rights of a request, or why it is not allowed.
    pub(super) fn check(
        &self,
        user: LocalUser,
        method: &Method,
        path: &str,
        headers: &HeaderMap,
    ) -> Result<Rights, HttpError> {
        // Health probes can use any host name, and these endpoints reveal nothing sensitive.
        if has_access(path, Access::Open) {
            return Ok(Rights::Read);
        }
        let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
        if self.credentials.token.is_none() && !self.knows(host) {
            let text = format!(
                "the Host header {host:?} does not match this agent. Use its IP address or its name, or set --http-token-file"
            );
            return Err(HttpError::new(StatusCode::MISDIRECTED_REQUEST, "unknown_host", text));
        }
        let only_reads = matches!(*method, Method::GET | Method::HEAD);
        // The files of the dashboard contain no data, and include its login page.
        if only_reads && (matches!(path, "/" | "/ui") || path.starts_with("/ui/")) {
            return Ok(Rights::Read);
        }
        let rights = self.rights(user, headers)?;
        if rights == Rights::Read && !(only_reads && has_access(path, Access::Read)) {
            let text = "the read-only token does not permit this. Use the token in --http-token-file";
            return Err(HttpError::new(StatusCode::FORBIDDEN, "read_only", text));
        }
        let json = headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).is_some_and(|kind| {
            kind.split(';').next().unwrap_or_default().trim().eq_ignore_ascii_case("application/json")
        });
        let bare = !headers.contains_key(header::CONTENT_TYPE)
            && !headers.contains_key(header::ORIGIN)
            && !headers.contains_key("sec-fetch-site");
        if method == Method::POST && !json && !bare {
            let text = "the Content-Type must be application/json";
            return Err(HttpError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "content_type", text));
        }
        Ok(rights)
    }

    fn rights(&self, user: LocalUser, headers: &HeaderMap) -> Result<Rights, HttpError> {
        let Credentials { token, read_token, .. } = &self.credentials;
        // If both files have the same token by mistake, it only reads.
        if read_token.as_ref().is_some_and(|token| has_token(headers, &token.get())) {
            Ok(Rights::Read)
        } else if token.as_ref().map_or(user == LocalUser::Trusted, |token| has_token(headers, &token.get())) {
            Ok(Rights::Full)
        } else if token.is_none() && read_token.is_none() {
            let cause = match user {
                LocalUser::Unknown => "the agent cannot tell which user has opened this connection",
                _ => "this agent serves only its own user and root",
            };
            let text = format!("{cause}. To admit others, start it with --http-token-file or --http-read-token-file");
            Err(HttpError::new(StatusCode::FORBIDDEN, "other_user", text))
        } else {
            let text = "a valid bearer token is required. See --http-token-file";
            Err(HttpError::new(StatusCode::UNAUTHORIZED, "token", text))
        }
    }

    pub(super) fn knows(&self, host: &str) -> bool {
        let name = match host.rsplit_once(':') {
            Some((name, port)) if port.chars().all(|digit| digit.is_ascii_digit()) => name,
            _ => host,
        };
        let bare = name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(name);
        bare.parse::<IpAddr>().is_ok()
            || name.eq_ignore_ascii_case("localhost")
            || self.names.iter().any(|known| known.eq_ignore_ascii_case(name))
    }
}

fn has_token(headers: &HeaderMap, token: &str) -> bool {
    let given = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let given =
        given.and_then(|value| value.split_once(' ')).filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
    let given = given.map_or("", |(_, given)| given);
    // Compare in constant time.
    let differs = given.bytes().zip(token.bytes()).fold(0, |differs, (one, other)| differs | (one ^ other));
    given.len() == token.len() && differs == 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::credentials::open_token;
    use axum::response::IntoResponse;

    fn refused(guard: &AccessRules, method: &Method, path: &str, headers: &[(&'static str, &str)]) -> Option<u16> {
        refused_for(LocalUser::Trusted, guard, method, path, headers)
    }

    fn refused_for(
        user: LocalUser,
        guard: &AccessRules,
        method: &Method,
        path: &str,
        headers: &[(&'static str, &str)],
    ) -> Option<u16> {
        let mut map = HeaderMap::new();
        headers.iter().for_each(|(name, value)| drop(map.insert(*name, value.parse().unwrap())));
        guard.check(user, method, path, &map).err().map(|error| error.into_response().status().as_u16())
    }

    fn guard(token: Option<&str>) -> AccessRules {
        let token = token.map(|token| {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, token).unwrap();
            open_token("--http-token-file", file.path()).unwrap()
        });
        AccessRules { names: vec!["eu-1".into()], credentials: Credentials { token, ..Credentials::default() } }
    }

    #[test]
    fn only_known_hosts_are_served_without_a_token() {
        for (host, expected) in [
            ("127.0.0.1:7480", None),
            ("[::1]:7480", None),
            ("localhost", None),
            ("EU-1:7480", None),
            ("evil.example", Some(421)),
            ("", Some(421)),
        ] {
            assert_eq!(refused(&guard(None), &Method::GET, "/v1/status", &[("host", host)]), expected, "{host:?}");
            assert_eq!(refused(&guard(None), &Method::GET, "/healthz", &[("host", host)]), None, "{host:?}");
            let headers = [("host", host), ("authorization", "Bearer secret")];
            assert_eq!(refused(&guard(Some("secret")), &Method::GET, "/v1/status", &headers), None, "{host:?}");
        }
        assert_eq!(refused(&guard(None), &Method::GET, "/readyz", &[]), None);
    }

    #[test]
    fn the_token_is_required_except_for_health_probes() {
        let guard = guard(Some("secret"));
        let get = |path, headers: &[(&'static str, &str)]| {
            let headers: Vec<_> = [("host", "localhost")].iter().chain(headers).copied().collect();
            refused(&guard, &Method::GET, path, &headers)
        };
        assert_eq!(get("/v1/status", &[]), Some(401));
        assert_eq!(get("/v1/status", &[("authorization", "Bearer secreT")]), Some(401));
        assert_eq!(get("/v1/status", &[("authorization", "Basic secret")]), Some(401));
        assert_eq!(get("/v1/status", &[("authorization", "Bearer secret")]), None);
        assert_eq!(get("/v1/status", &[("authorization", "bearer secret")]), None);
        assert_eq!(get("/healthz", &[]), None);
        assert_eq!(
            ["/", "/ui/", "/ui/app.js", "/uix", "/openapi.json"].map(|path| get(path, &[])),
            [None, None, None, Some(401), Some(401)]
        );
    }

    #[test]
    fn other_users_need_a_token() {
        let mut with_read_token = guard(Some("read"));
        with_read_token.credentials.read_token = with_read_token.credentials.token.take();
        for user in [LocalUser::Other, LocalUser::Unknown] {
            let get = |guard: &AccessRules, path, authorization| {
                refused_for(user, guard, &Method::GET, path, &[("host", "localhost"), ("authorization", authorization)])
            };
            let paths = ["/healthz", "/ui/", "/metrics", "/v1/logs"];
            assert_eq!(paths.map(|path| get(&guard(None), path, "Bearer ")), [None, None, Some(403), Some(403)]);
            assert_eq!(paths.map(|path| get(&with_read_token, path, "")), [None, None, Some(401), Some(401)]);
            assert_eq!(paths.map(|path| get(&with_read_token, path, "Bearer read")), [None, None, None, Some(403)]);
            assert_eq!(paths.map(|path| get(&guard(Some("full")), path, "Bearer full")), [None; 4]);
        }
        assert_eq!(refused(&with_read_token, &Method::GET, "/v1/logs", &[("host", "localhost")]), None);
    }

    #[test]
    fn a_form_post_from_a_web_page_is_refused() {
        let post = |headers: &[(&'static str, &str)]| {
            let headers: Vec<_> = [("host", "localhost")].iter().chain(headers).copied().collect();
            refused(&guard(None), &Method::POST, "/v1/tell/a/b", &headers)
        };
        assert_eq!(post(&[("content-type", "application/json; charset=utf-8")]), None);
        assert_eq!(post(&[]), None);
        assert_eq!(post(&[("content-type", "text/plain")]), Some(415));
        assert_eq!(post(&[("origin", "http://evil.example")]), Some(415));
    }
}
