//! Builds the router from the table of routes, and looks up the access that a path needs.

mod table;
#[cfg(test)]
mod tests;

use super::{HttpState, dashboard, no_such_page};
use axum::{Router, routing::MethodRouter};
use std::sync::Arc;
pub(super) use table::{ASK, IDEMPOTENCY_KEY, ROUTES, TELL};

/// One method of one path.
pub(super) struct Route {
    /// In lower case, as in OpenAPI.
    pub(super) method: &'static str,
    /// The placeholder `{name}` stands for one segment. `{*name}` takes the rest of the path, including any later placeholders.
    path: &'static str,
    pub(super) access: Access,
    pub(super) summary: &'static str,
    /// The parameters in the query and the headers. A required one ends with `!`.
    pub(super) parameters: &'static [&'static str],
    pub(super) success: Success,
    handler: fn() -> MethodRouter<Arc<HttpState>>,
}

/// Who may use a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// Anyone, under any host name. These are the health probes, which reveal nothing sensitive.
    Open,
    /// A client with the read-only token or with full access.
    Read,
    /// Only a client with full access.
    Full,
}

/// The response of a route that has succeeded. The names are those in [`odeon_protocol::api::SCHEMAS`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Success {
    One(&'static str),
    List(&'static str),
    /// A list whose headers describe the entries that it lacks.
    Page(&'static str),
    /// Text of this media type.
    Text(&'static str),
    Created,
    Accepted,
    Asked,
    Told,
    Readiness,
}

impl Route {
    /// Returns the path as users see it.
    pub(super) fn documented_path(&self) -> String {
        self.path.replace('*', "")
    }

    /// Returns the path for axum, in which nothing may follow a wildcard.
    fn pattern(&self) -> String {
        match self.path.split_once("{*") {
            Some((prefix, _)) => format!("{prefix}{{*rest}}"),
            None => self.path.to_owned(),
        }
    }

    fn matches(&self, path: &str) -> bool {
        let Some((prefix, placeholder)) = self.path.split_once('{') else { return path == self.path };
        let Some(rest) = path.strip_prefix(prefix) else { return false };
        if placeholder.starts_with('*') {
            return !rest.is_empty();
        }
        let suffix = placeholder.split_once('}').map_or("", |(_, suffix)| suffix);
        rest.strip_suffix(suffix).is_some_and(|segment| !segment.is_empty() && !segment.contains('/'))
    }
}

/// Returns whether a route with this path has exactly this access.
pub(super) fn has_access(path: &str, access: Access) -> bool {
    ROUTES.iter().any(|route| route.access == access && route.matches(path))
}

pub(super) fn router() -> Router<Arc<HttpState>> {
    let mut router = dashboard::routes();
    for route in ROUTES {
        router = router.route(&route.pattern(), (route.handler)());
    }
    router.fallback(|| async { no_such_page() })
}
