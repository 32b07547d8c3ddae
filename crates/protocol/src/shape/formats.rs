//! The strings that a Python worker parses when it reads a value. The rules are those of `Decimal` and `date.fromisoformat`.

use super::library::month_starts;

/// A type that is stored as a plain string, but does not accept every string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TextFormat {
    /// A decimal number.
    Decimal,
    /// An ISO 8601 date.
    Date,
}

impl TextFormat {
    /// Returns its name in a [detailed shape](super::details).
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Decimal => "decimal",
            Self::Date => "date",
        }
    }

    /// Returns the format with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        [Self::Decimal, Self::Date].into_iter().find(|format| format.name() == name)
    }

    /// Returns `false` if Python refuses the text. `Decimal` accepts the digits of all scripts.
    #[must_use]
    pub fn may_accept(self, text: &str) -> bool {
        let is_foreign_digit = |one: char| self == Self::Decimal && !one.is_ascii() && one.is_numeric();
        self.normalize(&text.replace(is_foreign_digit, "0")).is_some()
    }

    /// Returns a string that is the same for all spellings of the value, or `None` if the text cannot be parsed.
    #[must_use]
    pub fn normalize(self, text: &str) -> Option<String> {
        match self {
            Self::Decimal => decimal(&text.trim().replace('_', "").to_ascii_lowercase()),
            Self::Date => day_number(text).map(|day| day.to_string()),
        }
    }

    /// Returns the usual spelling of the value, such as `2024-02-29` or `1.5`, or `None` if the text cannot be parsed.
    #[must_use]
    pub fn canonical(self, text: &str) -> Option<String> {
        match self {
            Self::Decimal => self.normalize(text).map(|number| without_exponent(&number).unwrap_or(number)),
            Self::Date => day_number(text).and_then(calendar_date),
        }
    }
}

/// Writes a normalized decimal in positional notation, unless it has no exponent or a large one.
fn without_exponent(normalized: &str) -> Option<String> {
    const EXPONENT_MAX: usize = 40;
    let (mantissa, exponent) = normalized.split_once('e')?;
    let (sign, digits) = mantissa.split_at(usize::from(mantissa.starts_with('-')));
    let exponent: isize = exponent.parse().ok()?;
    let places = Some(exponent.unsigned_abs()).filter(|places| *places <= EXPONENT_MAX)?;
    Some(match digits.split_at_checked(places + 1) {
        _ if exponent < 0 => format!("{sign}0.{}{digits}", "0".repeat(places - 1)),
        Some((whole, fraction)) if !fraction.is_empty() => format!("{sign}{whole}.{fraction}"),
        _ => format!("{sign}{digits:0<width$}", width = places + 1),
    })
}

/// Reverses [`day_number`].
fn calendar_date(number: i64) -> Option<String> {
    let year = (number / 366 + 1..).find(|year| year_start(year + 1) > number)?;
    let day = number - year_start(year);
    let starts = month_starts(year);
    let month = starts.iter().rposition(|start| *start <= day)?;
    Some(format!("{year:04}-{:02}-{:02}", month + 1, day - starts[month] + 1))
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

fn decimal(text: &str) -> Option<String> {
    /// Python's `decimal.MAX_EMAX`.
    const EXPONENT_MAX: u64 = 999_999_999_999_999_999;
    let sign = if text.starts_with('-') { "-" } else { "" };
    let number = text.strip_prefix(['+', '-']).unwrap_or(text);
    if matches!(number, "inf" | "infinity") {
        return Some(format!("{sign}inf"));
    }
    if let Some(payload) = number.strip_prefix("nan").or_else(|| number.strip_prefix("snan")) {
        return is_digits(payload).then(|| text.to_owned());
    }
    let (mantissa, exponent) = number.split_once('e').unwrap_or((number, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = Some([whole, fraction].concat()).filter(|digits| !digits.is_empty() && is_digits(digits))?;
    let digits = digits.trim_start_matches('0');
    let exponent = exponent.parse::<i64>().ok()?.checked_add(digits.len().max(1) as i64 - fraction.len() as i64 - 1)?;
    (exponent.unsigned_abs() <= EXPONENT_MAX).then(|| match digits.trim_end_matches('0') {
        "" => "0".to_owned(),
        digits => format!("{sign}{digits}e{exponent}"),
    })
}

/// Returns the days from the start of the year 1, which was a Monday, to the start of this year.
const fn year_start(year: i64) -> i64 {
    let past = year - 1;
    past * 365 + past / 4 - past / 100 + past / 400
}

fn day_number(text: &str) -> Option<i64> {
    let pattern = text.replace(|one: char| one.is_ascii_digit(), "0");
    let digits = text.replace(['-', 'W'], "");
    let number = |range| digits.get(range).and_then(|part: &str| part.parse::<i64>().ok());
    let year = number(0..4).filter(|year| *year > 0)?;
    let period = number(4..6).filter(|period| *period > 0)?;
    let day = number(6..digits.len()).unwrap_or(1) - 1;
    let (start, end) = match &*pattern {
        "0000-00-00" | "00000000" => {
            let start_of = |month: i64| Some(year_start(year) + month_starts(year).get(month as usize)?);
            (start_of(period - 1)?, start_of(period)?)
        }
        "0000-W00" | "0000W00" | "0000-W00-0" | "0000W000" => {
            // The first week is the one with 4 January.
            let first_monday = |year| (year_start(year) + 3) / 7 * 7;
            let start = first_monday(year) + (period - 1) * 7;
            (start, (start + 7).min(first_monday(year + 1)).min(year_start(10_000)))
        }
        _ => return None,
    };
    Some(start + day).filter(|day| (start..end).contains(day))
}

#[cfg(test)]
mod tests {
    use super::TextFormat::{Date, Decimal};
    use std::collections::BTreeSet;

    #[test]
    fn all_spellings_of_a_value_are_equal_and_other_values_differ() {
        let mut seen = BTreeSet::new();
        for (format, spellings) in [
            (Decimal, "1.5|+01.50| 15E-1\n|.1_5e+1"),
            (Decimal, "15|15."),
            (Decimal, "-15"),
            (Decimal, "0|-0.00|0e5"),
            (Decimal, "Infinity|+inf"),
            (Decimal, "sNaN12"),
            (Date, "2024-02-29|20240229|2024-W09-4|2024W094"),
            (Date, "2020-12-28|2020-W53|2020W53"),
            (Date, "2024-12-30|2025-W01-1"),
            (Date, "0001-01-01|0001-W01"),
            (Date, "9999-12-31|9999-W52-5"),
        ] {
            let values: BTreeSet<_> = spellings.split('|').map(|text| format.normalize(text).expect(text)).collect();
            assert!(values.len() == 1 && seen.insert((format.name(), values)), "{spellings}");
        }
    }

    #[test]
    fn the_canonical_spelling_is_the_usual_one() {
        for (format, texts) in [
            (Decimal, "1.5|+01.50|15E-1"),
            (Decimal, "1500|1.5e3|1500.0"),
            (Decimal, "-0.015|-.0150"),
            (Decimal, "15|15."),
            (Decimal, "0|-0.0"),
            (Decimal, "1e99|10E98"),
            (Date, "2024-02-29|20240229|2024-W09-4"),
            (Date, "2024-12-31|2025-W01-2"),
            (Date, "0001-01-01|0001-W01"),
            (Date, "9999-12-31|99991231"),
        ] {
            for text in texts.split('|') {
                assert_eq!(format.canonical(text).as_deref(), texts.split('|').next(), "{text}");
            }
        }
    }

    #[test]
    fn a_string_that_python_refuses_is_refused() {
        for (format, texts) in [
            (Decimal, "|1,50|.|1.2.3|1e|e1|--1|1 0|€5|nanx|0x10|10e999999999999999999|1e99999999999999999999"),
            (Date, "|today|2023-02-29|2024-13-01|2024-01-00|0000-01-01|2024-1-1|2024-0101|2024-01-01T00:00|202é-01-01"),
            (Date, "2021-W53|2024-W00|2024-W01-8|2024-W01-0|9999-W52-6"),
        ] {
            texts.split('|').for_each(|text| assert_eq!(format.normalize(text), None, "{text}"));
        }
    }
}
