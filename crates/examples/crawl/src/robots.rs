//! The rules of a site's robots.txt, as RFC 9309 defines them.

use crate::{
    fetcher::USER_AGENT,
    limits::{PAUSE_MAX, ROBOTS_AGE_MAX, ROBOTS_BYTES_MAX},
};
use percent_encoding::percent_decode_str;
use reqwest::Url;
use std::time::{Duration, SystemTime};
use texting_robots::Robot;

/// The error that is recorded for a forbidden URL.
pub(crate) const DISALLOWED: &str = "robots.txt disallows this URL";

pub(crate) struct Robots {
    rules: Robot,
    fetched: SystemTime,
}

impl Robots {
    pub(crate) fn new(body: &[u8], fetched: SystemTime) -> Result<Self, String> {
        let text = String::from_utf8_lossy(body);
        let mut lines: Vec<_> = text.split(['\n', '\r']).map(normalize).collect();
        if body.len() >= ROBOTS_BYTES_MAX {
            lines.pop(); // A truncated rule would match too much.
        }
        let rules = Robot::new(USER_AGENT, lines.join("\n").as_bytes());
        Ok(Self { rules: rules.map_err(|error| format!("its robots.txt cannot be parsed: {error}"))?, fetched })
    }

    pub(crate) fn is_valid(&self, now: SystemTime) -> bool {
        now < self.fetched + ROBOTS_AGE_MAX
    }

    pub(crate) fn allows(&self, url: &str) -> bool {
        let Ok(url) = Url::parse(url) else { return false };
        let path = url.query().map_or_else(|| url.path().to_owned(), |query| format!("{}?{query}", url.path()));
        // A rule has to encode these two characters to match them literally.
        self.rules.allowed(&normalize(&path).replace('*', "%2A").replace('$', "%24"))
    }

    /// Returns the `Crawl-delay`.
    pub(crate) fn delay(&self) -> Duration {
        let seconds = self.rules.delay.unwrap_or_default().min(PAUSE_MAX.as_secs_f32());
        Duration::try_from_secs_f32(seconds).unwrap_or_default()
    }
}

/// Gives equivalent percent-encodings one spelling, because the library compares rules and paths literally.
fn normalize(text: &str) -> String {
    let mut parts = text.split('%');
    let mut normal = parts.next().unwrap_or_default().to_owned();
    let mut is_query = normal.contains('?');
    for part in parts {
        match part.split_at_checked(2).filter(|(hex, _)| hex.bytes().all(|digit| digit.is_ascii_hexdigit())) {
            Some((hex, rest)) => {
                let escape = format!("%{}", hex.to_ascii_uppercase());
                let special: &[u8] = if is_query { b"*$#%" } else { b"*$#%/?" };
                match percent_decode_str(&escape).next() {
                    Some(byte) if byte.is_ascii_graphic() && !special.contains(&byte) => normal.push(byte.into()),
                    _ => normal += &escape,
                }
                normal += rest;
            }
            None => normal.extend(["%25", part]),
        }
        is_query |= part.contains('?');
    }
    normal
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_match_whatever_their_percent_encoding() {
        for (rule, path, is_allowed) in [
            ("/%7Eann", "/~ann/a", false),
            ("/~ann", "/%7eann", false),
            ("/caf%c3%a9", "/café", false),
            ("/ツ", "/%e3%83%84", false),
            ("/%62%61%7A", "/baz", false),
            ("/a?to=https://b", "/a?to=https%3A%2F%2Fb", false),
            ("/a{b}", "/a{b}", false),
            ("/a%20b", "/a b", false),
            ("/a-%2A.html", "/a-*.html", false),
            ("/a-%2A.html", "/a-b.html", true),
            ("/a-%24", "/a-$", false),
            ("/*.gif$", "/a/b.gif", false),
            ("/*.gif$", "/a/b.gift", true),
            ("/a%2Fb", "/a/b", true),
            ("/100%", "/100%25", false),
        ] {
            let text = format!("\u{feff}User-agent: *\rDisallow: {rule}\r");
            let robots = Robots::new(text.as_bytes(), SystemTime::UNIX_EPOCH).unwrap();
            assert_eq!(robots.allows(&format!("http://h{path}")), is_allowed, "{rule} and {path}");
            assert!(!robots.is_valid(SystemTime::UNIX_EPOCH + ROBOTS_AGE_MAX));
        }
    }
}
