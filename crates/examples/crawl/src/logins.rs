//! The user names and passwords of the start URLs.
//!
//! Every worker reads them from its own command line, so they never appear in a message, a state or a log.

use percent_encoding::percent_decode_str;
use reqwest::{RequestBuilder, Url};
use std::sync::OnceLock;

static LOGINS: OnceLock<Vec<Url>> = OnceLock::new();

pub(crate) fn remember(urls: &[Url]) {
    LOGINS.get_or_init(|| urls.iter().filter(|url| url.authority().contains('@')).cloned().collect());
}

/// Adds the login for the URL's host and port, if there is one. A login that was given for HTTPS is never sent over HTTP.
pub(crate) fn add_to(request: RequestBuilder, url: &Url) -> RequestBuilder {
    let applies = |login: &&Url| {
        (login.host(), login.port()) == (url.host(), url.port()) && ["https", login.scheme()].contains(&url.scheme())
    };
    let decode = |text| percent_decode_str(text).decode_utf8_lossy();
    match LOGINS.get().into_iter().flatten().find(applies) {
        Some(login) => request.basic_auth(decode(login.username()), login.password().map(decode)),
        None => request,
    }
}
