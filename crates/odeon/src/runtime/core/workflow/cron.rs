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
    #[error(
        "the cron expression {0:?} has the step {1}, but a step starts again after {2} values. Use `remind_every` for that \
         interval, or list the times"
    )]
    Step(String, u32, u32),
}

/// Another build has saved the schedule.
#[cfg(not(feature = "cron"))]
#[derive(Debug, thiserror::Error)]
#[error("this program was built without the feature `cron` of the crate `odeon`")]
pub(super) struct CronError;

/// Returns the first time of a new schedule. A step such as `*/90` is refused, because it would mean "every hour".
#[cfg(feature = "cron")]
pub(super) fn first(schedule: &CronSchedule, now: UnixMillis) -> Result<UnixMillis, CronError> {
    const VALUES_FROM_WEEKDAY_TO_SECOND: [u32; 6] = [7, 12, 31, 24, 60, 60];
    for (field, values) in schedule.expression.split_whitespace().rev().zip(VALUES_FROM_WEEKDAY_TO_SECOND) {
        let mut steps = field.split(',').filter_map(|part| part.split_once('/')?.1.parse().ok());
        if let Some(step) = steps.find(|step| *step > values) {
            return Err(CronError::Step(schedule.expression.clone(), step, values));
        }
    }
    next(schedule, now)
}

#[cfg(not(feature = "cron"))]
pub(super) use next as first;

/// Returns the first time of the schedule after `now`.
#[cfg(feature = "cron")]
pub(super) fn next(CronSchedule { expression, zone }: &CronSchedule, now: UnixMillis) -> Result<UnixMillis, CronError> {
    use croner::parser::{CronParser, FixedTimeRule, Year};
    use jiff::{
        Timestamp,
        tz::{TimeZone, TimeZoneDatabase},
    };

    // As in Vixie cron, a list of hours such as `2,14` also fires once for each of them on the days when the clocks change.
    let parser = CronParser::builder()
        .year(Year::Disallowed)
        .sloppy_ranges(true)
        .fixed_time_rule(FixedTimeRule::NoWildcard)
        .build();
    let cron = parser.parse(expression).map_err(|why| CronError::Expression(expression.clone(), why))?;
    // The host's database may be newer, but some distributions leave out names such as `Asia/Calcutta`.
    let zone = TimeZone::get(zone)
        .or_else(|_| TimeZoneDatabase::bundled().get(zone))
        .map_err(|_| CronError::Zone(zone.clone()))?;
    let now = Timestamp::from_second((now / 1000).cast_signed()).ok();
    let next = now.and_then(|now| cron.find_next_occurrence(&now.to_zoned_datetime(zone), false).ok());
    next.map(|next| next.timestamp().as_millisecond().unsigned_abs())
        .ok_or_else(|| CronError::Never(expression.clone()))
}

#[cfg(not(feature = "cron"))]
pub(super) const fn next(_: &CronSchedule, _: UnixMillis) -> Result<UnixMillis, CronError> {
    Err(CronError)
}
