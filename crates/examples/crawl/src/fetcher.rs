//! The troupe (pool) of fetchers. Each member makes one request at a time.
//!
//! A redirect is treated as a page with one link, so that its target is checked like any other URL.

use crate::{
    limits::{
        COOKIE_BYTES_MAX, COOKIES_MAX, LINK_BYTES_MAX, LINKS_MAX, PAGE_BYTES_MAX, REDIRECTS_MAX, ROBOTS_BYTES_MAX,
    },
    links, logins,
    page::{Page, Trouble, Visit},
};
use odeon::prelude::*;
use reqwest::{
    Client, Url,
    header::{CONTENT_TYPE, COOKIE, DATE, LOCATION, REFRESH, RETRY_AFTER, SET_COOKIE},
    redirect::Policy,
};
use std::{sync::LazyLock, time::SystemTime};

/// Identifies the crawler to servers and in their robots.txt.
pub(crate) const USER_AGENT: &str = "odeon-crawl";

/// All members in a process share these connection pools.
static FOR_PAGES: LazyLock<reqwest::Result<Client>> = LazyLock::new(|| client(Policy::none()));
/// RFC 9309 requires following the redirects of a robots.txt, even to another host.
static FOR_ROBOTS: LazyLock<reqwest::Result<Client>> = LazyLock::new(|| {
    client(Policy::custom(|hop| if hop.previous().len() > REDIRECTS_MAX.into() { hop.stop() } else { hop.follow() }))
});

fn client(redirects: Policy) -> reqwest::Result<Client> {
    #[expect(deprecated, reason = "Odeon has already compiled this provider")]
    let provider = rustls::crypto::ring::default_provider();
    // This fails for the second client, because the first has installed it.
    drop(provider.install_default());
    Client::builder().user_agent(USER_AGENT).redirect(redirects).referer(false).no_proxy().build()
}

#[message(reply = Fetched, idempotent, internal)]
pub(crate) struct Fetch {
    pub(crate) visit: Visit,
    pub(crate) timeout: Duration,
    /// The value of the `Cookie` header.
    pub(crate) cookies: String,
    pub(crate) is_robots: bool,
}

#[message(internal)]
#[derive(Default)]
pub(crate) struct Fetched {
    pub(crate) page: Page,
    pub(crate) set_cookies: Vec<String>,
    /// The body, if a robots.txt was requested.
    pub(crate) robots: Option<Vec<u8>>,
}

#[derive(Default)]
pub(crate) struct Fetcher;

#[actor("crawl.fetcher", troupe(max = 64, idle = 64))]
impl Fetcher {
    async fn fetch(&mut self, fetch: Fetch) -> odeon::Result<Fetched> {
        let client = if fetch.is_robots { &*FOR_ROBOTS } else { &*FOR_PAGES };
        let client = client.as_ref().map_err(|error| Error::other(odeon::chain(error)))?;
        let url = fetch.visit.url.parse().map_err(Error::other)?;
        let page = Page { visit: fetch.visit.clone(), ..Page::default() };
        let mut fetched = Fetched { page, robots: fetch.is_robots.then(Vec::new), ..Fetched::default() };
        if let Err(error) = get(client, &url, &fetch, &mut fetched).await {
            fetched.page.trouble = Some(if error.is_connect() { Trouble::Unreachable } else { Trouble::Broken });
            fetched.page.error = Some(match error.is_timeout() {
                true => format!("no complete response within {:?}", fetch.timeout),
                false => odeon::chain(&error.without_url()),
            });
        }
        Ok(fetched)
    }
}

async fn get(client: &Client, url: &Url, fetch: &Fetch, fetched: &mut Fetched) -> reqwest::Result<()> {
    let mut request = logins::add_to(client.get(url.clone()), url).timeout(fetch.timeout);
    if !fetch.cookies.is_empty() {
        request = request.header(COOKIE, &fetch.cookies);
    }
    let mut response = request.send().await?;
    let headers = |name| {
        response.headers().get_all(name).into_iter().map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned())
    };
    if response.url().origin() == url.origin() {
        let cookies = headers(SET_COOKIE).filter(|cookie| cookie.len() <= COOKIE_BYTES_MAX);
        fetched.set_cookies = cookies.take(COOKIES_MAX).collect();
    }
    let page = &mut fetched.page;
    let status = response.status();
    let kind = headers(CONTENT_TYPE).next().unwrap_or_default();
    page.status = Some(status.as_u16());
    page.has_cookies = !fetch.cookies.is_empty() || !fetched.set_cookies.is_empty();
    page.retry_after = headers(RETRY_AFTER).next().and_then(|value| retry_after(&value, headers(DATE).next()));
    page.trouble = match status.as_u16() {
        429 => Some(Trouble::RateLimited),
        502..=504 => Some(Trouble::Unavailable),
        500.. => Some(Trouble::ServerError),
        _ => None,
    };
    let target = match status.as_u16() {
        200..300 => headers(REFRESH).next().and_then(|value| links::refresh_target(&value).map(str::to_owned)),
        300..400 => headers(LOCATION).next(),
        _ => None,
    };
    page.links.extend(target.and_then(|to| url.join(&to).ok()).and_then(links::plain));
    page.error = (!status.is_success() && page.links.is_empty()).then(|| status.to_string());

    let mut body = Vec::new();
    let most = if fetch.is_robots { ROBOTS_BYTES_MAX } else { PAGE_BYTES_MAX };
    while body.len() <= most
        && let Some(chunk) = response.chunk().await?
    {
        body.extend_from_slice(&chunk);
        page.bytes = body.len().min(most);
    }
    let is_cut = body.len() > most;
    body.truncate(most);
    if fetch.is_robots {
        // A robots.txt that does not exist allows everything.
        fetched.robots = Some(if status.is_success() { body } else { Vec::new() });
        return Ok(());
    }
    if status.is_success() && (kind.is_empty() || kind.to_ascii_lowercase().contains("html")) {
        page.links = links::of_html(url, &kind, &body, std::mem::take(&mut page.links));
    }
    if is_cut || page.links.len() >= LINKS_MAX || page.link_bytes() >= LINK_BYTES_MAX {
        page.error = Some(format!("too large: the limits are {most} bytes and {LINKS_MAX} links per page"));
    }
    Ok(())
}

/// Parses a `Retry-After` header. A date is compared with the server's own `Date`, because its clock may differ from ours.
fn retry_after(value: &str, date: Option<String>) -> Option<Duration> {
    value.trim().parse().ok().map(Duration::from_secs).or_else(|| {
        let now = date.and_then(|date| httpdate::parse_http_date(&date).ok()).unwrap_or_else(SystemTime::now);
        httpdate::parse_http_date(value).ok()?.duration_since(now).ok()
    })
}
