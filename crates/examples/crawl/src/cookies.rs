//! The cookies of one site. They last as long as the site's actor runs.

use crate::limits::COOKIES_MAX;
use cookie_store::{CookieStore, RawCookie};
use reqwest::Url;

#[derive(Default)]
pub(crate) struct Cookies(CookieStore);

impl Cookies {
    /// Applies the `Set-Cookie` headers of a response. Further ones are ignored once the limit is reached.
    pub(crate) fn store(&mut self, url: &str, headers: &[String]) {
        let Ok(url) = Url::parse(url) else { return };
        for cookie in headers.iter().filter_map(|header| RawCookie::parse(header).ok()) {
            if self.0.iter_any().count() < COOKIES_MAX {
                // Browsers ignore invalid cookies too.
                let _ = self.0.insert_raw(&cookie, &url);
            }
        }
    }

    /// Returns the value of the `Cookie` header for a request.
    pub(crate) fn header(&self, url: &str) -> String {
        let Ok(url) = Url::parse(url) else { return String::new() };
        self.0.get_request_values(&url).map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join("; ")
    }
}
