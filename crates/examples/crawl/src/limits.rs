//! The crawler's limits.

use std::time::Duration;

/// A robots.txt is truncated to this size. RFC 9309 requires at least 500 KiB.
pub(crate) const ROBOTS_BYTES_MAX: usize = 512 << 10;
/// A robots.txt is fetched again after this time, as RFC 9309 requires.
pub(crate) const ROBOTS_AGE_MAX: Duration = Duration::from_secs(24 * 3600);
/// A page is truncated to this size after it has been decompressed.
pub(crate) const PAGE_BYTES_MAX: usize = 10 << 20;
/// The maximum number of links extracted from one page.
pub(crate) const LINKS_MAX: usize = 20_000;
/// The maximum total size of the links of one page, and of the pages in one message.
pub(crate) const LINK_BYTES_MAX: usize = 4 << 20;
/// Longer URLs are ignored.
pub(crate) const URL_BYTES_MAX: usize = 2048;
/// The maximum number of consecutive redirects.
pub(crate) const REDIRECTS_MAX: u8 = 10;
/// A path that repeats a segment more often than this is treated as endless.
pub(crate) const REPEATS_MAX: usize = 5;
/// The maximum number of cookies per site.
pub(crate) const COOKIES_MAX: usize = 180;
/// Longer `Set-Cookie` headers are ignored.
pub(crate) const COOKIE_BYTES_MAX: usize = 4096;
/// The longest delay between two requests that a server can demand.
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(300);
