//! Serves the files of the dashboard, which are compiled into the binary. They use the same `/v1` routes as any other client.

use super::{HttpError, HttpState, no_such_page};
use axum::{
    Router,
    extract::Path,
    http::header,
    response::{IntoResponse, Redirect, Response},
    routing::get,
};
use std::sync::Arc;

/// Allows only the agent's own scripts, styles and routes, and forbids the DOM functions that parse a string as HTML.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

macro_rules! files {
    ($($name:literal),* $(,)?) => { &[$(($name, include_str!(concat!("dashboard/", $name)))),*] };
}

const FILES: &[(&str, &str)] = files![
    "api.js",
    "app.js",
    "chart.js",
    "dom.js",
    "editor.js",
    "feed.js",
    "filters.js",
    "format.js",
    "health.js",
    "icon.svg",
    "index.html",
    "json.js",
    "login.js",
    "map.js",
    "page-actor.js",
    "page-actors.js",
    "page-cluster.js",
    "page-deployments.js",
    "page-overview.js",
    "page-recent.js",
    "page-types.js",
    "rows.js",
    "schema.js",
    "send.js",
    "style.css",
    "tables.js",
    "widgets.js"
];

pub(super) fn routes() -> Router<Arc<HttpState>> {
    // The target is relative, so that it also works behind a proxy with a prefix.
    let redirect = || async { Redirect::temporary("ui/") };
    Router::new()
        .route("/", get(redirect))
        .route("/ui", get(redirect))
        .route("/ui/", get(|| async { file("index.html") }))
        .route("/ui/{name}", get(|Path(name): Path<String>| async move { file(&name) }))
}

fn file(name: &str) -> Result<Response, HttpError> {
    let (_, text) = FILES.iter().find(|(known, _)| *known == name).ok_or_else(no_such_page)?;
    let kind = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    let headers = [
        (header::CONTENT_TYPE, kind),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::CACHE_CONTROL, "no-cache"),
    ];
    Ok((headers, *text).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_file_of_the_folder_is_served() {
        let folder = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/src/http/dashboard")).unwrap();
        let found: BTreeSet<_> = folder.map(|file| file.unwrap().file_name().into_string().unwrap()).collect();
        assert_eq!(found, FILES.iter().map(|(name, _)| (*name).to_owned()).collect());
    }

    #[test]
    fn no_script_parses_a_string_as_html() {
        for (name, text) in FILES {
            for sink in [".innerHTML", ".outerHTML", "insertAdjacentHTML", "document.write", "eval("] {
                assert!(!text.contains(sink), "{name} uses {sink}");
            }
        }
    }
}
