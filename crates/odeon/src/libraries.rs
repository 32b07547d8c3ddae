//! [`Schema`] and [`FromKey`] for the types of `uuid`, `chrono`, `time` and `jiff`, each behind the Cargo feature of that name.
//!
//! Every type keeps the serialized form that its own crate defines, so that a field that was `opaque` can be migrated.

use crate::{Error, Fingerprint, FromKey, Result, Schema, ShapeWriter};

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

/// Implements [`FromKey`] with a function that parses the key.
#[cfg(any(feature = "chrono", feature = "jiff", feature = "time"))]
macro_rules! keys {
    ($($type:ty = $parse:expr;)*) => {$(
        impl FromKey for $type {
            fn from_key(key: &str) -> Result<Self> {
                let parse: fn(&str) -> Result<Self, _> = $parse;
                parse(key).map_err(|error| Error::other(format!("the key {key:?} is not a {}: {error}", stringify!($type))))
            }
        }
    )*};
}

#[cfg(feature = "uuid")]
mod uuid_types {
    use super::*;

    serialized_as! { uuid::Uuid = "uuid::Uuid" as Vec<u8>; }

    /// Accepts only the canonical form, because any other spelling would name a different actor with its own state.
    impl FromKey for uuid::Uuid {
        fn from_key(key: &str) -> Result<Self> {
            let id: Self =
                key.parse().map_err(|error| Error::other(format!("the key {key:?} is not a UUID: {error}")))?;
            if id.to_string() == key {
                Ok(id)
            } else {
                Err(Error::other(format!("the key {key:?} is not in canonical form. Write it as \"{id}\"")))
            }
        }
    }
}

#[cfg(feature = "chrono")]
mod chrono_types {
    use super::*;
    use chrono::{DateTime, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime, TimeDelta, Utc, Weekday};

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
        DateTime<Utc> = str::parse;
        DateTime<FixedOffset> = str::parse;
        NaiveDate = str::parse;
        NaiveTime = str::parse;
        NaiveDateTime = str::parse;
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
        Timestamp = str::parse;
        ZonedDateTime = str::parse;
        civil::Date = str::parse;
        civil::Time = str::parse;
        civil::DateTime = str::parse;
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
        Date = |key| Date::parse(key, &Iso8601::DEFAULT);
        Time = |key| Time::parse(key, &Iso8601::DEFAULT);
        PrimitiveDateTime = |key| PrimitiveDateTime::parse(key, &Iso8601::DEFAULT);
        UtcDateTime = |key| UtcDateTime::parse(key, &Iso8601::DEFAULT);
        OffsetDateTime = |key| OffsetDateTime::parse(key, &Iso8601::DEFAULT);
    }

    /// Tuples implement [`Schema`] only up to eight items.
    #[crate::data]
    struct OffsetDateTimeParts(i32, u16, u8, u8, u8, u32, i8, i8, i8);
}
