//! A URL that is to be fetched, and the outcome of fetching it.

use odeon::prelude::*;

#[data]
#[derive(Clone, Default)]
pub(crate) struct Visit {
    pub(crate) url: String,
    /// The number of consecutive redirects that led to this URL.
    pub(crate) redirects: u8,
    /// The number of attempts that have failed.
    pub(crate) failures: u8,
}

#[data]
#[derive(Clone, Default)]
pub(crate) struct Page {
    pub(crate) visit: Visit,
    /// The HTTP status, or `None` if there was no response.
    pub(crate) status: Option<u16>,
    pub(crate) bytes: usize,
    pub(crate) links: Vec<String>,
    pub(crate) error: Option<String>,
    /// Set if the error is temporary.
    pub(crate) trouble: Option<Trouble>,
    pub(crate) retry_after: Option<Duration>,
    /// Whether the request or the response had cookies.
    pub(crate) has_cookies: bool,
}

/// The kinds of temporary errors.
#[data]
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Trouble {
    /// No connection could be made.
    Unreachable,
    /// The status 429.
    RateLimited,
    /// The status 502, 503 or 504.
    Unavailable,
    /// The response was late, incomplete or not HTTP.
    Broken,
    /// Any other status of 500 or higher.
    ServerError,
}

impl Page {
    pub(crate) fn redirect(&self) -> Option<&String> {
        self.links.first().filter(|_| matches!(self.status, Some(300..400)))
    }

    /// Returns whether this run should try again. Errors that are never the page's fault do not use up its attempts.
    pub(crate) fn should_retry(&self) -> bool {
        match self.trouble {
            Some(Trouble::Unreachable | Trouble::RateLimited) => true,
            Some(Trouble::Unavailable) => self.visit.failures < 7,
            Some(Trouble::Broken) => self.visit.failures < 2,
            Some(Trouble::ServerError) | None => false,
        }
    }

    pub(crate) fn link_bytes(&self) -> usize {
        self.links.iter().map(String::len).sum()
    }
}
