//! One event, read from the columns of nycflights13 or of the Bureau of Transportation Statistics.

use std::collections::HashMap;
use time::Date;

/// A flight is delayed if it departs at least this many minutes late. This is the Bureau's definition.
const DELAYED_MINUTES: i32 = 15;
/// The maximum length of a tail number, an airport or a carrier.
const TEXT_BYTES_MAX: usize = 32;

/// Each column's canonical name, followed by its aliases in lower case and without punctuation.
const COLUMNS: [&[&str]; 12] = [
    &["tailnum", "tailnumber", "tail"],
    &["date", "fldate", "flightdate"],
    &["year"],
    &["month"],
    &["day", "dayofmonth"],
    &["carrier", "opcarrier", "opuniquecarrier", "uniquecarrier", "reportingairline", "airline"],
    &["flight", "flightnum", "flightnumber", "flnum", "opcarrierflnum", "flightnumberreportingairline"],
    &["origin", "originairport"],
    &["dest", "destinationairport"],
    &["sched_dep_time", "scheddeptime", "crsdeptime", "scheduleddeparture"],
    &["dep_delay", "depdelay", "departuredelay"],
    &["arr_delay", "arrdelay", "arrivaldelay"],
];

/// Returns the canonical column name for a heading.
pub(crate) fn column(heading: &str) -> Option<&'static str> {
    let plain = heading.to_lowercase().replace(|letter: char| !letter.is_alphanumeric(), "");
    COLUMNS.iter().find(|names| names.contains(&&*plain)).map(|names| names[0])
}

/// The order of month and day in a date such as `1/2/2013`.
#[odeon::data]
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum DateOrder {
    Mdy,
    Dmy,
}

#[odeon::data]
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Flight {
    /// The tail number. Many cancelled flights have none.
    pub(crate) tailnum: Option<String>,
    /// For example, `2013-01-31`.
    pub(crate) date: String,
    /// For example, `515` means 05:15.
    sched_dep_time: Option<i32>,
    carrier: String,
    pub(crate) flight: i32,
    origin: String,
    dest: String,
    /// In minutes, or `None` if the flight did not depart.
    pub(crate) dep_delay: Option<i32>,
    arr_delay: Option<i32>,
}

/// The date, the scheduled departure, the carrier, the number and the origin.
pub(crate) type Identity = (String, i32, String, i32, String);

impl Flight {
    /// Returns a key that is equal for events about the same flight. It sorts an aircraft's flights chronologically.
    pub(crate) fn identity(&self) -> Identity {
        let departure = self.sched_dep_time.unwrap_or(i32::MIN);
        (self.date.clone(), departure, self.carrier.clone(), self.flight, self.origin.clone())
    }

    pub(crate) fn is_delayed(&self) -> bool {
        self.dep_delay >= Some(DELAYED_MINUTES)
    }

    /// Returns the key of the aircraft's actor. Flights without a tail number share one actor per day.
    pub(crate) fn aircraft(&self) -> String {
        self.tailnum.clone().unwrap_or_else(|| format!("unknown {}", self.date))
    }

    /// Parses a flight from cells that are keyed by their [`column()`].
    pub(crate) fn read(cells: HashMap<&str, &str>, dates: Option<DateOrder>) -> Result<Self, String> {
        let row = FlightRow(cells);
        if let Some(missing) = ["tailnum", "dep_delay", "flight"].into_iter().find(|name| !row.0.contains_key(name)) {
            return Err(format!("there is no column {missing}"));
        }
        Ok(Self {
            tailnum: Some(row.text("tailnum")?).filter(|tail| !tail.is_empty()),
            date: row.date(dates)?.to_string(),
            sched_dep_time: row.number("sched_dep_time")?,
            carrier: row.text("carrier")?,
            flight: row.number("flight")?.ok_or("the column flight is empty")?,
            origin: row.text("origin")?,
            dest: row.text("dest")?,
            dep_delay: row.number("dep_delay")?,
            arr_delay: row.number("arr_delay")?,
        })
    }

    /// Parses a flight from a JSON object with the same columns.
    pub(crate) fn from_json(event: &[u8], dates: Option<DateOrder>) -> Result<Self, String> {
        let object: serde_json::Map<_, _> =
            serde_json::from_slice(event).map_err(|error| format!("not a JSON object: {error}"))?;
        let texts: Vec<_> =
            object.values().map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned)).collect();
        Self::read(object.keys().zip(&texts).filter_map(|(key, text)| Some((column(key)?, &**text))).collect(), dates)
    }
}

struct FlightRow<'a>(HashMap<&'a str, &'a str>);

impl FlightRow<'_> {
    fn cell(&self, name: &str) -> Option<&str> {
        let is_empty = |cell: &str| {
            ["", "-", "na", "n/a", "#n/a", "nan", "null", "none"].iter().any(|word| cell.eq_ignore_ascii_case(word))
        };
        self.0.get(name).map(|cell| cell.trim()).filter(|cell| !is_empty(cell))
    }

    fn text(&self, name: &str) -> Result<String, String> {
        let text = self.cell(name).unwrap_or_default().to_uppercase();
        let fits = text.len() <= TEXT_BYTES_MAX && !text.contains(char::is_control);
        if fits {
            Ok(text)
        } else {
            Err(format!("{name} is longer than {TEXT_BYTES_MAX} bytes or contains a control character"))
        }
    }

    fn number(&self, name: &str) -> Result<Option<i32>, String> {
        let Some(cell) = self.cell(name) else { return Ok(None) };
        // Do not strip three zeros, because they may follow a thousands separator.
        let whole = [".0", ".00", ",0", ",00"].iter().find_map(|end| cell.strip_suffix(end)).unwrap_or(cell);
        whole
            .replace('−', "-")
            .parse()
            .map(Some)
            .map_err(|_| format!("{name} is {cell:?}. Expected an integer without separators"))
    }

    fn date(&self, order: Option<DateOrder>) -> Result<Date, String> {
        let text = match (self.number("year")?, self.number("month")?, self.number("day")?) {
            (Some(year), Some(month), Some(day)) => format!("{year}-{month}-{day}"),
            _ => self
                .cell("date")
                .ok_or("the date is missing. Expected a date column, or the columns year, month and day")?
                .to_owned(),
        };
        let wrong = || format!("{text:?} is not a valid date. Expected a date such as 2013-01-31");
        let day = text.split([' ', 'T']).next().unwrap_or_default();
        let parts: Vec<i32> =
            day.split(['-', '/', '.']).map(str::parse).collect::<Result<_, _>>().map_err(|_| wrong())?;
        let (year, month, day) = match (&parts[..], order.or(day.contains('.').then_some(DateOrder::Dmy))) {
            (&[all @ 19_000_000..100_000_000], _) => (all / 10_000, all / 100 % 100, all % 100),
            (&[year @ 1900..10_000, month, day], _)
            | (&[month, day, year @ 1900..10_000], Some(DateOrder::Mdy))
            | (&[day, month, year @ 1900..10_000], Some(DateOrder::Dmy)) => (year, month, day),
            (&[_, _, 1900..10_000], None) => {
                return Err(format!("the date {text:?} is ambiguous. Pass --dates mdy or --dates dmy"));
            }
            _ => return Err(wrong()),
        };
        let date =
            || Date::from_calendar_date(year, u8::try_from(month).ok()?.try_into().ok()?, day.try_into().ok()?).ok();
        date().ok_or_else(wrong)
    }
}
