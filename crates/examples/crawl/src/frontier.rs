//! The URLs that have been seen, and those that remain to be fetched. The archive rebuilds this from its database when it starts.

use crate::{
    CrawlPlan,
    links::site_of,
    page::{Page, Trouble, Visit},
};
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

pub(crate) struct Frontier {
    /// The hosts that are crawled, over both HTTP and HTTPS. Each includes its port, unless that is the default.
    hosts: BTreeSet<String>,
    max_pages: usize,
    pub(crate) sites: BTreeMap<String, SiteUrls>,
}

#[derive(Default)]
pub(crate) struct SiteUrls {
    seen: HashMap<String, Seen>,
    /// A visit stays here until its page is stored, so a crash of the site's actor loses no page.
    pub(crate) queue: VecDeque<Visit>,
    /// Whether the site has more pages than the plan allows.
    pub(crate) is_cut: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Seen {
    Once,
    /// The URL has responded with a redirect, which may depend on a cookie.
    AsRedirect,
    Twice,
}

/// A change that the database has to make.
pub(crate) enum Change {
    Store(Page),
    /// Remove the result for this URL, because it will be fetched again.
    Forget(String),
}

impl Frontier {
    pub(crate) fn new(plan: &CrawlPlan) -> Self {
        let hosts = plan.urls.iter().map(|url| host_of(url).to_owned()).collect();
        Self { hosts, max_pages: plan.max_pages as usize, sites: BTreeMap::new() }
    }

    /// Notes a URL that an earlier run has visited.
    pub(crate) fn skip(&mut self, url: String) {
        self.sites.entry(site_of(&url).to_owned()).or_default().seen.insert(url, Seen::Once);
    }

    /// Queues a URL if it is new and on a crawled host.
    ///
    /// `is_only_link` is true for the target of a redirect. Such a link also adds its host, if that differs from a crawled one only in `www.`.
    pub(crate) fn add(&mut self, url: &str, is_only_link: bool, redirects: u8) {
        let bare = |host: &str| host.strip_prefix("www.").unwrap_or(host).to_owned();
        if is_only_link && self.hosts.iter().any(|host| bare(host) == bare(host_of(url))) {
            self.hosts.insert(host_of(url).to_owned());
        }
        if !self.hosts.contains(host_of(url)) {
            return;
        }
        let site = self.sites.entry(site_of(url).to_owned()).or_default();
        if site.seen.contains_key(url) {
            return;
        }
        site.is_cut |= site.seen.len() >= self.max_pages;
        if !site.is_cut {
            site.seen.insert(url.to_owned(), Seen::Once);
            site.queue.push_back(Visit { url: url.to_owned(), redirects, failures: 0 });
        }
    }

    /// Ends a visit, and queues the page's links. A page that arrives twice is stored once.
    pub(crate) fn visited(&mut self, mut page: Page) -> Vec<Change> {
        let Some(site) = self.sites.get_mut(site_of(&page.visit.url)) else { return Vec::new() };
        let Some(at) = site.queue.iter().position(|visit| visit.url == page.visit.url) else { return Vec::new() };
        site.queue.remove(at);
        if page.should_retry() {
            page.visit.failures += u8::from(matches!(page.trouble, Some(Trouble::Unavailable | Trouble::Broken)));
            site.queue.push_back(page.visit);
            return Vec::new();
        }
        let target = page.redirect().cloned();
        if let Some(seen @ Seen::Once) = site.seen.get_mut(&page.visit.url).filter(|_| target.is_some()) {
            *seen = Seen::AsRedirect;
        }
        let redirects = if target.is_some() { page.visit.redirects + 1 } else { 0 };
        page.links.iter().for_each(|link| self.add(link, page.links.len() == 1, redirects));
        if let Some(to) = target.as_ref().filter(|to| !self.hosts.contains(host_of(to))) {
            page.error = Some(format!("redirects to {to}, which is outside the crawled sites"));
        }
        let again = target.filter(|to| page.has_cookies && self.revisit(to, redirects));
        [Change::Store(page)].into_iter().chain(again.map(Change::Forget)).collect()
    }

    /// Queues a redirect for a second time, because some sites set a cookie and then redirect back to the page that was requested.
    fn revisit(&mut self, url: &str, redirects: u8) -> bool {
        let Some(site) = self.sites.get_mut(site_of(url)) else { return false };
        let Some(seen @ Seen::AsRedirect) = site.seen.get_mut(url) else { return false };
        *seen = Seen::Twice;
        site.queue.push_back(Visit { url: url.to_owned(), redirects, failures: 0 });
        true
    }

    /// Returns the number of URLs that have been visited, and the number that have been seen.
    pub(crate) fn progress(&self) -> (u64, u64) {
        let sum = |of: fn(&SiteUrls) -> usize| self.sites.values().map(of).sum::<usize>() as u64;
        (sum(|site| site.seen.len() - site.queue.len()), sum(|site| site.seen.len()))
    }
}

fn host_of(url: &str) -> &str {
    site_of(url).rsplit('/').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    /// Crawls a web that is given as a function from a URL to its status and links. Returns the URLs that were fetched.
    fn crawl(start: &str, has_cookies: bool, web: impl Fn(&str) -> (u16, Vec<&'static str>)) -> Vec<String> {
        let mut frontier = Frontier::new(&CrawlPlan::parse_from(["crawl", start, "--out", "pages"]));
        frontier.add(start, false, 0);
        let mut fetched = Vec::new();
        while let Some(visit) = frontier.sites.values().find_map(|site| site.queue.front()).cloned() {
            let (status, links) = web(&visit.url);
            fetched.push(visit.url.clone());
            let links = links.into_iter().map(str::to_owned).collect();
            frontier.visited(Page { visit, status: Some(status), links, has_cookies, ..Page::default() });
        }
        fetched
    }

    #[test]
    fn a_redirect_to_www_adds_that_host_but_an_ordinary_link_does_not() {
        let web = |url: &str| match url {
            "http://a.test/" => (301, vec!["https://www.a.test/"]),
            "https://www.a.test/" => (200, vec!["https://www.a.test/1", "https://b.a.test/"]),
            _ => (200, vec!["http://www.b.test/", "http://c.test/"]),
        };
        assert_eq!(
            crawl("http://a.test/", false, web),
            ["http://a.test/", "https://www.a.test/", "https://www.a.test/1"]
        );
        assert_eq!(crawl("http://b.test/", false, web), ["http://b.test/"]);
    }

    #[test]
    fn a_redirect_loop_is_followed_twice_with_cookies_and_once_without() {
        let web = |url: &str| (302, vec![if url == "http://h/" { "http://h/login" } else { "http://h/" }]);
        assert_eq!([false, true].map(|has_cookies| crawl("http://h/", has_cookies, web).len()), [2, 4]);
    }
}
