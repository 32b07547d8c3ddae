//! The text form of a duration: a decimal number and a unit, such as `250ms`, `1.5s`, `10m`, `1h` or `7d`.

use std::time::{Duration, TryFromFloatSecsError};

/// The reason why a string is not a duration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseDurationError {
    /// The unit is missing or unknown.
    #[error("expected a number and a unit: 250ms, 5s, 10m, 1h")]
    Unit,
    /// The number is missing or malformed.
    #[error("expected a number and a unit: 250ms, 5s")]
    Number,
    /// The duration is too long.
    #[error("the duration is too long")]
    Range(#[from] TryFromFloatSecsError),
}

/// Parses a duration.
///
/// # Errors
/// Fails unless the text is a number without a sign or an exponent, directly followed by `ms`, `s`, `m`, `h` or `d`.
pub fn parse(text: &str) -> Result<Duration, ParseDurationError> {
    let digits = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    let seconds = match unit {
        "ms" => 0.001,
        "s" => 1.0,
        "m" => 60.0,
        "h" => 3600.0,
        "d" => 86400.0,
        _ => return Err(ParseDurationError::Unit),
    };
    let number: f64 = number.parse().map_err(|_| ParseDurationError::Number)?;
    Ok(Duration::try_from_secs_f64(number * seconds)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_unit_and_fractions_are_accepted() {
        for (text, millis) in [
            ("0s", 0),
            ("250ms", 250),
            (".5s", 500),
            ("5.s", 5000),
            ("10m", 600_000),
            ("1.5h", 5_400_000),
            ("7d", 604_800_000),
        ] {
            assert_eq!(parse(text), Ok(Duration::from_millis(millis)), "{text}");
        }
    }

    #[test]
    fn malformed_durations_are_rejected() {
        for text in ["5", "", "5 s", "-1s", "1e400s", "5µs"] {
            assert_eq!(parse(text), Err(ParseDurationError::Unit), "{text:?}");
        }
        for text in ["s", ".s", "1.2.3s"] {
            assert_eq!(parse(text), Err(ParseDurationError::Number), "{text:?}");
        }
        assert!(matches!(parse("999999999999999999999d"), Err(ParseDurationError::Range(_))));
    }
}
