//! Access control for the HTTP interface.
//!
//! - An unknown `Host` header is refused. Otherwise a web page in the operator's browser could reach the agent under its own domain name
//!   (DNS rebinding). IP addresses are accepted.
//! - A bearer token is required outside of loopback.
//! - A POST must either be JSON, or have no body and not come from a web page. This prevents cross-site requests, because a page cannot
//!   send JSON to another origin without permission.

use super::error::HttpError;
use axum::http::{HeaderMap, Method, StatusCode, header};
use odeon_convention::text_of;
use std::{
    fs::OpenOptions,
    io::{self, Write as _},
    net::IpAddr,
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
};

/// The access rules of one HTTP interface.
#[derive(Debug)]
pub(super) struct AccessRules {
    /// Names under which the agent may be addressed.
    pub(super) names: Vec<String>,
    /// The bearer token, if one is required.
    pub(super) token: Option<String>,
}

impl AccessRules {
    /// Returns the error for a request that is not allowed.
    pub(super) fn refuses(&self, method: &Method, path: &str, headers: &HeaderMap) -> Option<HttpError> {
        let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
        // Health probes can use any host name, and these endpoints reveal nothing sensitive.
        let open = matches!(path, "/healthz" | "/readyz");
        if !open && !self.knows(host) {
            let text = format!("the Host header {host:?} does not match this agent. Use its IP address or its name");
            return Some(HttpError::new(StatusCode::MISDIRECTED_REQUEST, "unknown_host", text));
        }
        // The files of the dashboard contain no data, and include its login page.
        let is_static = method == Method::GET && (matches!(path, "/" | "/ui") || path.starts_with("/ui/"));
        if !open && !is_static && !self.token.as_ref().is_none_or(|token| has_token(headers, token)) {
            let text = "a valid bearer token is required. See --http-token-file";
            return Some(HttpError::new(StatusCode::UNAUTHORIZED, "token", text));
        }
        let json = headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).is_some_and(|kind| {
            kind.split(';').next().unwrap_or_default().trim().eq_ignore_ascii_case("application/json")
        });
        let bare = !headers.contains_key(header::CONTENT_TYPE)
            && !headers.contains_key(header::ORIGIN)
            && !headers.contains_key("sec-fetch-site");
        if method == Method::POST && !json && !bare {
            let text = "the Content-Type must be application/json";
            return Some(HttpError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "content_type", text));
        }
        None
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

/// Reads the token from the file. If the file does not exist, creates it with a random token.
pub(crate) fn token(path: &Path) -> io::Result<String> {
    match text_of(path) {
        Ok(text) if !text.trim().is_empty() => return Ok(text.trim().to_owned()),
        Ok(_) => {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the file is empty. Remove it, or write a token to it",
            ));
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    let token: String = (0..4).map(|_| format!("{:016x}", rand::random::<u64>())).collect();
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    writeln!(file, "{token}")?;
    Ok(token)
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::response::IntoResponse;

    fn refused(guard: &AccessRules, method: &Method, path: &str, headers: &[(&'static str, &str)]) -> Option<u16> {
        let mut map = HeaderMap::new();
        headers.iter().for_each(|(name, value)| drop(map.insert(*name, value.parse().unwrap())));
        guard.refuses(method, path, &map).map(|error| error.into_response().status().as_u16())
    }

    fn guard(token: Option<&str>) -> AccessRules {
        AccessRules { names: vec!["eu-1".into()], token: token.map(str::to_owned) }
    }

    #[test]
    fn only_known_hosts_are_served() {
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

    #[test]
    fn the_token_is_created_once() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");
        let made = token(&path).unwrap();
        assert_eq!(made.len(), 64);
        assert_eq!(token(&path).unwrap(), made);
    }
}
