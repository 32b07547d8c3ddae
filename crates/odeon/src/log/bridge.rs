//! Turns the records of the `log` crate into `tracing` events.
//!
//! The events of `tracing-log` show their targets only with a feature of `tracing-subscriber`. That feature also changes the program's own
//! calls of `init`, so Odeon does not enable it.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use tracing::{
    Callsite, Event, Level, Metadata,
    callsite::{DefaultCallsite, Identifier},
    dispatcher,
    field::{FieldSet, Value},
    level_filters::LevelFilter,
    metadata::Kind,
};

/// Records with further targets get the target `log`, because the metadata of a target is never freed.
const TARGETS_MAX: usize = 4096;

static CALLSITE: DefaultCallsite = DefaultCallsite::new(&METADATA);
static METADATA: Metadata<'static> = metadata("log", Level::INFO);
static BRIDGE: Bridge = Bridge(Mutex::new(BTreeMap::new()));

/// Installs the logger, unless the program has one or wants to install one later. Returns whether it did.
pub(super) fn install() -> bool {
    let is_off = std::env::var_os("ODEON_LOG_BRIDGE").is_some_and(|value| value == "off");
    !is_off && log::set_logger(&BRIDGE).inspect(|()| follow_filter()).is_ok()
}

/// Lets the macros of `log` skip the levels that the current filter never passes.
pub(super) fn follow_filter() {
    let most = log::Level::iter().filter(|level| level_of(*level) <= LevelFilter::current()).max();
    log::set_max_level(most.map_or(log::LevelFilter::Off, |level| level.to_level_filter()));
}

fn level_of(level: log::Level) -> Level {
    match level {
        log::Level::Error => Level::ERROR,
        log::Level::Warn => Level::WARN,
        log::Level::Info => Level::INFO,
        log::Level::Debug => Level::DEBUG,
        log::Level::Trace => Level::TRACE,
    }
}

const fn metadata(target: &str, level: Level) -> Metadata<'_> {
    let callsite: &'static dyn Callsite = &CALLSITE;
    Metadata::new(
        "log record",
        target,
        level,
        None,
        None,
        None,
        FieldSet::new(&["message"], Identifier(callsite)),
        Kind::EVENT,
    )
}

/// The logger, with the metadata for each target and level. An event needs metadata that is `'static`.
struct Bridge(Mutex<BTreeMap<(String, Level), &'static Metadata<'static>>>);

impl Bridge {
    fn lasting_metadata(&self, target: &str, level: Level) -> &'static Metadata<'static> {
        let mut known = self.0.lock();
        let mut key = (target.to_owned(), level);
        if known.len() >= TARGETS_MAX && !known.contains_key(&key) {
            key.0 = METADATA.target().to_owned();
        }
        known.entry(key).or_insert_with_key(|(target, _)| Box::leak(Box::new(metadata(target.clone().leak(), level))))
    }
}

impl log::Log for Bridge {
    fn enabled(&self, record: &log::Metadata<'_>) -> bool {
        dispatcher::get_default(|subscriber| subscriber.enabled(&metadata(record.target(), level_of(record.level()))))
    }

    fn log(&self, record: &log::Record<'_>) {
        if self.enabled(record.metadata()) {
            let metadata = self.lasting_metadata(record.target(), level_of(record.level()));
            let Some(message) = metadata.fields().iter().next() else { return };
            Event::dispatch(metadata, &metadata.fields().value_set(&[(&message, Some(record.args() as &dyn Value))]));
        }
    }

    fn flush(&self) {}
}
