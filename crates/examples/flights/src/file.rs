//! Reads a file of flights. It is either a table exported from a spreadsheet, or has one line of JSON per flight, as in the Kafka topic.

use crate::flight::{DateOrder, Flight, column};
use odeon::Error;

/// The header row must be within this many lines of the start of the file.
const TITLE_LINES_MAX: usize = 20;

/// Reads all flights, or fails at the first line that is not a valid flight.
pub(crate) fn read(path: &str, dates: Option<DateOrder>) -> odeon::Result<Vec<Flight>> {
    let read = std::fs::read(path).map_err(|error| error.to_string());
    // `decode` switches to UTF-16 if the file starts with its byte order mark.
    read.and_then(|bytes| flights(&encoding_rs::UTF_8.decode(&bytes).0, dates))
        .map_err(|why| Error::other(format!("{path}: {why}")))
}

fn flights(text: &str, dates: Option<DateOrder>) -> Result<Vec<Flight>, String> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    if text.trim_start().starts_with('{') {
        let lines = text.lines().zip(1..).filter(|(line, _)| !line.trim().is_empty());
        return lines
            .map(|(line, at)| Flight::from_json(line.as_bytes(), dates).map_err(|why| format!("line {at}: {why}")))
            .collect();
    }
    let separator_of = |line: &str| b",;\t|".iter().copied().find(|by| are_headings(line.split(char::from(*by))));
    let separator = text.lines().take(TITLE_LINES_MAX).find_map(separator_of);
    let separator = separator.ok_or(
        "no header row found. Expected a CSV table with the columns tailnum, flight, dep_delay, year, month and day",
    )?;
    let mut columns = Vec::new();
    let mut flights = Vec::new();
    for row in csv::ReaderBuilder::new()
        .delimiter(separator)
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes())
        .records()
    {
        let row = row.map_err(|error| error.to_string())?;
        if columns.is_empty() {
            columns.extend(row.iter().filter(|_| are_headings(row.iter())).map(column));
            continue;
        }
        let at = row.position().map_or(0, csv::Position::line);
        if row.iter().skip(columns.len()).any(|cell| !cell.trim().is_empty()) {
            return Err(format!(
                "line {at}: the row has {} cells, but the header has only {}",
                row.len(),
                columns.len()
            ));
        }
        match Flight::read(columns.iter().zip(&row).filter_map(|(name, cell)| Some(((*name)?, cell))).collect(), dates)
        {
            Ok(flight) => flights.push(flight),
            // Another header row means that several files were concatenated.
            Err(_) if are_headings(row.iter()) => columns = row.iter().map(column).collect(),
            Err(_) if row.as_slice().trim().is_empty() => {}
            Err(why) => return Err(format!("line {at}: {why}")),
        }
    }
    Ok(flights)
}

fn are_headings<'a>(cells: impl Iterator<Item = &'a str>) -> bool {
    cells.filter_map(column).count() >= 3
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_flight_in_other_forms() {
        let plain = flights("year,month,day,tailnum,flight,dep_delay\n2013,1,2,N1,7,15\n", None).unwrap();
        assert!(plain[0].is_delayed() && plain[0].date == "2013-01-02");
        for (text, dates) in [
            (
                "\"FL_DATE\",\"TAIL_NUM\",\"FL_NUM\",\"DEP_DELAY\",\r\n1/2/2013 12:00:00 AM,N1,7,15.00,\r\n",
                Some(DateOrder::Mdy),
            ),
            ("Flights\n\nDate;Tail number;Flight;Dep delay\n02.01.2013; n1 ;7;15,0\n;;;\n", None),
            (&serde_json::to_string(&plain[0]).unwrap(), None),
        ] {
            assert_eq!(flights(text, dates).unwrap(), plain, "{text}");
        }
    }
}
