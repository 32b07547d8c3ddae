//! The arguments that select a part of a list, of the log or of the events.

use clap::{Args, ValueEnum};
use odeon_protocol::{
    api::{ListQuery, LogLevel, RecentQuery, SortKey},
    duration,
};
use std::time::Duration;

/// Selects a part of a list.
#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// List only the entries of this actor type.
    #[arg(long = "type", value_name = "TYPE")]
    pub(crate) type_name: Option<String>,
    /// List only the entries whose name contains this text.
    #[arg(long, value_name = "TEXT")]
    search: Option<String>,
    /// List at most this many entries.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
    /// Begin after this name, to get the next page.
    #[arg(long, value_name = "NAME")]
    after: Option<String>,
    /// The order. Only actors can be sorted by `mailbox` and `handled`, which put the largest first.
    #[arg(long)]
    sort: Option<Order>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Order {
    Name,
    Mailbox,
    Handled,
}

impl ListArgs {
    /// Returns the query, or `None` if no flag was given.
    pub(crate) fn query(self) -> Option<ListQuery> {
        let sort = self.sort.map(|order| match order {
            Order::Name => SortKey::Name,
            Order::Mailbox => SortKey::Mailbox,
            Order::Handled => SortKey::Handled,
        });
        let limit = self.limit.map(|limit| limit as usize);
        let query = ListQuery { type_name: self.type_name, search: self.search, sort, after: self.after, limit };
        (query != ListQuery::default()).then_some(query)
    }
}

/// Selects log lines or events.
#[derive(Debug, Args)]
pub(crate) struct RecentArgs {
    /// Continue to print new entries until Ctrl-C. With --json it prints one document per line.
    #[arg(short, long)]
    pub(crate) follow: bool,
    /// Show only the entries of this last period, such as `10m` or `1h`.
    #[arg(long, value_parser = duration::parse)]
    since: Option<Duration>,
    /// Show only the entries that this host has recorded.
    #[arg(long = "host", value_name = "NAME")]
    pub(crate) of_host: Option<String>,
    /// Show only the entries about this actor.
    #[arg(long, value_name = "NAME")]
    pub(crate) actor: Option<String>,
    /// Show at most this many of the newest entries.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    limit: u32,
    /// Takes the id of the global `--host`, so that clap does not add that flag here too. It still works before the command's name.
    #[arg(id = "host", long = "dev-host", hide = true)]
    _dev_host: Option<String>,
}

/// The least severe level that is shown.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Level {
    Error,
    Warn,
    Info,
    Debug,
    Trace,
}

impl RecentArgs {
    pub(crate) fn query(&self, level: Option<Level>) -> RecentQuery {
        let level = level.map(|level| match level {
            Level::Error => LogLevel::Error,
            Level::Warn => LogLevel::Warn,
            Level::Info => LogLevel::Info,
            Level::Debug => LogLevel::Debug,
            Level::Trace => LogLevel::Trace,
        });
        RecentQuery {
            since_ms: self.since.map(|since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX)),
            host: self.of_host.clone(),
            actor: self.actor.as_deref().map(|actor| actor.strip_prefix("odeon:name/").unwrap_or(actor).to_owned()),
            level,
            limit: Some(self.limit as usize),
        }
    }
}
