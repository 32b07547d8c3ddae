//! [`Schema`] and [`FromKey`] for the types of `uuid`, `chrono`, `time` and `jiff`, each behind the Cargo feature of that name.
//!
//! Every type keeps the serialized form that its own crate defines, so that a field that was `opaque` can be migrated.

use crate::{Error, Fingerprint, FromKey, Result, Schema, ShapeWriter, data::key::check_spelling};

/// Implements [`Schema`] for types that serialize like another type. The names are stored in shapes, so they never change.
macro_rules! serialized_as {
    ($($type:ty = $name:literal as $plain:ty;)*) => {$(
        impl Schema for $type {
            const FINGERPRINT: u64 = Fingerprint::leaf($name);
            fn shape(shape: &mut ShapeWriter) {
                shape.library($name, <$plain>::shape);
            }
        }
    )*};
}

/// Implements [`FromKey`] with a function that parses a key, and one that returns the canonical key of a value.
#[cfg(any(feature = "chrono", feature = "jiff", feature = "time"))]
macro_rules! keys {
    ($($type:ty = $parse:expr, $spell:expr;)*) => {$(
        impl FromKey for $type {
            fn from_key(key: &str) -> Result<Self> {
                let parse: fn(&str) -> Result<Self, _> = $parse;
                let spell: fn(&Self) -> String = $spell;
                let value = parse(key)
                    .map_err(|error| Error::other(format!("the key {key:?} is not a {}: {error}", stringify!($type))))?;
                check_spelling(key, &spell(&value)).map(|()| value)
            }
        }
    )*};
}

#[cfg(feature = "uuid")]
mod uuid_types {
    use super::*;

    serialized_as! { uuid::Uuid = "uuid::Uuid" as Vec<u8>; }

    /// Accepts only the form with hyphens and lowercase letters.
    impl FromKey for uuid::Uuid {
        fn from_key(key: &str) -> Result<Self> {
            let id: Self =
                key.parse().map_err(|error| Error::other(format!("the key {key:?} is not a UUID: {error}")))?;
            check_spelling(key, &id.to_string()).map(|()| id)
        }
    }
}

#[cfg(feature = "chrono")]
mod chrono_types {
    use super::*;
    use chrono::{DateTime, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime, SecondsFormat, TimeDelta, Utc, Weekday};

    serialized_as! {
        DateTime<Utc> = "chrono::DateTime<Utc>" as String;
        DateTime<FixedOffset> = "chrono::DateTime<FixedOffset>" as String;
        NaiveDate = "chrono::NaiveDate" as String;
        NaiveTime = "chrono::NaiveTime" as String;
        NaiveDateTime = "chrono::NaiveDateTime" as String;
        TimeDelta = "chrono::TimeDelta" as (i64, i32);
        Weekday = "chrono::Weekday" as String;
    }
    keys! {
        DateTime<Utc> = str::parse, |time| time.to_rfc3339_opts(SecondsFormat::AutoSi, true);
        DateTime<FixedOffset> = str::parse, |time| time.to_rfc3339_opts(SecondsFormat::AutoSi, true);
        NaiveDate = str::parse, ToString::to_string;
        NaiveTime = str::parse, ToString::to_string;
        NaiveDateTime = str::parse, |local| format!("{}T{}", local.date(), local.time());
    }
}

#[cfg(feature = "jiff")]
mod jiff_types {
    use super::*;
    use jiff::{SignedDuration, Span, Timestamp, ZonedDateTime, civil};

    serialized_as! {
        Timestamp = "jiff::Timestamp" as String;
        ZonedDateTime = "jiff::ZonedDateTime" as String;
        civil::Date = "jiff::civil::Date" as String;
        civil::Time = "jiff::civil::Time" as String;
        civil::DateTime = "jiff::civil::DateTime" as String;
        Span = "jiff::Span" as String;
        SignedDuration = "jiff::SignedDuration" as String;
    }
    keys! {
        Timestamp = str::parse, ToString::to_string;
        ZonedDateTime = str::parse, ToString::to_string;
        civil::Date = str::parse, ToString::to_string;
        civil::Time = str::parse, ToString::to_string;
        civil::DateTime = str::parse, ToString::to_string;
    }
}

#[cfg(feature = "time")]
mod time_types {
    use super::*;
    use time::{
        Date, Duration, OffsetDateTime, PrimitiveDateTime, Time, UtcDateTime, UtcOffset,
        format_description::well_known::Iso8601,
    };

    serialized_as! {
        Date = "time::Date" as (i32, u16);
        Time = "time::Time" as (u8, u8, u8, u32);
        PrimitiveDateTime = "time::PrimitiveDateTime" as (i32, u16, u8, u8, u8, u32);
        UtcDateTime = "time::UtcDateTime" as (i32, u16, u8, u8, u8, u32);
        UtcOffset = "time::UtcOffset" as (i8, i8, i8);
        Duration = "time::Duration" as (i64, i32);
        OffsetDateTime = "time::OffsetDateTime" as OffsetDateTimeParts;
    }
    keys! {
        Date = |key| Date::parse(key, &Iso8601::DEFAULT), ToString::to_string;
        Time = |key| Time::parse(key, &Iso8601::DEFAULT), |time| spell_time(*time);
        PrimitiveDateTime = |key| PrimitiveDateTime::parse(key, &Iso8601::DEFAULT), |local| format!("{}T{}", local.date(), spell_time(local.time()));
        UtcDateTime = |key| UtcDateTime::parse(key, &Iso8601::DEFAULT), |utc| format!("{}T{}Z", utc.date(), spell_time(utc.time()));
        OffsetDateTime = |key| OffsetDateTime::parse(key, &Iso8601::DEFAULT), spell_with_offset;
    }

    /// Writes a time as ISO 8601, with a fraction only as far as it is needed.
    fn spell_time(time: Time) -> String {
        let fraction = format!(".{:09}", time.nanosecond());
        let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
        format!("{:02}:{:02}:{:02}{fraction}", time.hour(), time.minute(), time.second())
    }

    fn spell_with_offset(time: &OffsetDateTime) -> String {
        let (hours, minutes, _) = time.offset().as_hms();
        let sign = if time.offset().is_negative() { '-' } else { '+' };
        let offset = match time.offset().is_utc() {
            true => "Z".to_owned(),
            false => format!("{sign}{:02}:{:02}", hours.abs(), minutes.abs()),
        };
        format!("{}T{}{offset}", time.date(), spell_time(time.time()))
    }

    /// Tuples implement [`Schema`] only up to eight items.
    #[crate::data]
    struct OffsetDateTimeParts(i32, u16, u8, u8, u8, u32, i8, i8, i8);
}
