//! Finds the next time of a cron schedule.

use odeon_cluster::workflow::{CronSchedule, UnixMillis};

/// Why a schedule has no next time.
#[cfg(feature = "cron")]
#[derive(Debug, thiserror::Error)]
pub(super) enum CronError {
    #[error(
        "{0:?} is not a valid cron expression ({1}). Its fields are the minute, hour, day, month and weekday, as in \"0 9 * * MON-FRI\""
    )]
    Expression(String, croner::errors::CronError),
    #[error("there is no time zone {0:?}. Use a name such as \"Europe/Berlin\" or \"UTC\"")]
    Zone(String),
    #[error("the cron expression {0:?} matches no future date")]
    Never(String),
}

/// Another build has saved the schedule.
#[cfg(not(feature = "cron"))]
#[derive(Debug, thiserror::Error)]
#[error("this program was built without the feature `cron` of the crate `odeon`")]
pub(super) struct CronError;

/// Returns the first time of the schedule after `now`.
#[cfg(feature = "cron")]
pub(super) fn next(CronSchedule { expression, zone }: &CronSchedule, now: UnixMillis) -> Result<UnixMillis, CronError> {
    use croner::parser::{CronParser, FixedTimeRule, Year};
    use jiff::{Timestamp, tz::TimeZone};

    // As in Vixie cron, a list of hours such as `2,14` also fires once for each of them on the days when the clocks change.
    let parser = CronParser::builder().year(Year::Disallowed).fixed_time_rule(FixedTimeRule::NoWildcard).build();
    let cron = parser.parse(expression).map_err(|why| CronError::Expression(expression.clone(), why))?;
    let zone = TimeZone::get(zone).map_err(|_| CronError::Zone(zone.clone()))?;
    let now = Timestamp::from_second((now / 1000).cast_signed()).ok();
    let next = now.and_then(|now| cron.find_next_occurrence(&now.to_zoned_datetime(zone), false).ok());
    next.map(|next| next.timestamp().as_millisecond().unsigned_abs())
        .ok_or_else(|| CronError::Never(expression.clone()))
}

#[cfg(not(feature = "cron"))]
pub(super) const fn next(_: &CronSchedule, _: UnixMillis) -> Result<UnixMillis, CronError> {
    Err(CronError)
}
