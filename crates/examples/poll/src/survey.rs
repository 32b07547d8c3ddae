//! Converts the American National Election Study of 1996 into a stream of responses.
//!
//! Only this module and [`mod@crate::expected`] are specific to that survey. The service itself accepts any question.

use crate::actors::Response;
use std::collections::BTreeMap;
use std::io::Read;

/// The study's data file, which is bundled with this crate.
pub const ANES96: &str = include_str!("../data/anes96.csv");
/// The columns that contain answers.
pub const QUESTIONS: [&str; 6] = ["vote", "PID", "TVnews", "selfLR", "ClinLR", "DoleLR"];
/// The columns that describe the respondent.
pub const DEMOGRAPHICS: [&str; 4] = ["age", "educ", "income", "popul"];

/// Normalizes a file that a spreadsheet or a script has saved to the study's own format, with commas between the values. An empty
/// demographic becomes `unknown`.
///
/// # Errors
/// Fails if the file cannot be parsed, lacks one of the study's columns, has no respondents, or lacks an answer. It also
/// fails for a row without any number, such as a row of units under the header.
pub fn plain(file: &str) -> Result<String, csv::Error> {
    let (file, skipped) = from_the_columns(file.trim_start_matches('\u{feff}'));
    let head = file.lines().next().unwrap_or_default();
    let many = |separator: &char| head.matches(*separator).count();
    let separator = [',', ';', '\t'].into_iter().max_by_key(many).unwrap_or(',');
    let mut reader = csv::ReaderBuilder::new();
    reader.delimiter(separator as u8).trim(csv::Trim::All).flexible(true);
    let mut reader = reader.from_reader(file.as_bytes());
    let columns = reader.headers()?.clone();
    let places = QUESTIONS.iter().chain(&DEMOGRAPHICS).map(|wanted| {
        let place = columns.iter().position(|column| column.eq_ignore_ascii_case(wanted));
        place.ok_or_else(|| wrong(format!("there is no column {wanted}")))
    });
    let places = places.collect::<Result<Vec<_>, _>>()?;
    let mut plain = csv::Writer::from_writer(Vec::new());
    plain.write_record(QUESTIONS.iter().chain(&DEMOGRAPHICS))?;
    for row in reader.records() {
        let row = row?;
        if row.iter().all(str::is_empty) {
            continue;
        }
        let line = skipped + row.position().map_or(0, |at| line_of(file, at.byte()));
        let cells = places.iter().enumerate().map(|(index, place)| match row.get(*place) {
            Some("") if index >= QUESTIONS.len() => Ok("unknown".to_owned()),
            Some("") | None => Err(wrong(format!("line {line} has no value for {}", &columns[*place]))),
            Some(value) => Ok(integer(value).unwrap_or_else(|| value.to_owned())),
        });
        let cells = cells.collect::<Result<Vec<_>, _>>()?;
        if !cells.iter().any(|cell| cell.parse::<f64>().is_ok()) {
            return Err(wrong(format!("line {line} has no number, so it is not a respondent. Remove that row")));
        }
        plain.write_record(cells)?;
    }
    plain.flush()?;
    let plain = String::from_utf8_lossy(plain.get_ref()).into_owned();
    if plain.lines().count() == 1 { Err(wrong("the file contains no respondents".to_owned())) } else { Ok(plain) }
}

/// Returns the digits of an integer. Scripts often write one as `1.0`, and spreadsheets as `2,800`.
fn integer(cell: &str) -> Option<String> {
    let whole = cell.strip_suffix(".0").unwrap_or(cell);
    let digits = whole.replace(',', "");
    (whole.split(',').skip(1).all(|group| group.len() == 3) && digits.parse::<i64>().is_ok()).then_some(digits)
}

/// Returns the line number of the row at `byte`. The CSV reader may report a position before the previous line's terminator.
fn line_of(file: &str, byte: u64) -> u64 {
    let (before, from) = file.split_at_checked(usize::try_from(byte).unwrap_or(usize::MAX)).unwrap_or((file, ""));
    let blank = from.len() - from.trim_start_matches(['\r', '\n']).len();
    let ends = before.matches('\n').count() + from[..blank].matches('\n').count();
    1 + ends as u64
}

/// Skips the lines before the header row, such as titles or a spreadsheet's separator hint. Returns the rest, and the number of lines
/// skipped.
fn from_the_columns(file: &str) -> (&str, u64) {
    let names_all = |line: &str| {
        let line = line.to_lowercase();
        QUESTIONS.iter().all(|wanted| line.contains(&wanted.to_lowercase()))
    };
    let mut rest = file;
    for skipped in 0.. {
        match rest.split_once('\n') {
            _ if names_all(rest.lines().next().unwrap_or_default()) => return (rest, skipped),
            Some((_, after)) => rest = after,
            None => break,
        }
    }
    (file, 0)
}

fn wrong(what: String) -> csv::Error {
    std::io::Error::new(std::io::ErrorKind::InvalidData, what).into()
}

/// Every answer of every respondent, as responses to `polls` polls (rounded up to a multiple of the questions).
///
/// Each question appears under several titles; respondent r answers title r mod their number. So the number of
/// responses does not depend on `polls`.
///
/// ```
/// let responses = poll::survey::responses(poll::survey::ANES96.as_bytes(), 6)?;
/// assert_eq!(responses.len(), 944 * 6);
/// assert_eq!(responses[0].question, "vote");
/// # Ok::<(), csv::Error>(())
/// ```
///
/// # Errors
/// Fails if the file cannot be read, or lacks one of the study's columns.
pub fn responses(file: impl Read, polls: usize) -> Result<Vec<Response>, csv::Error> {
    let titles = titles_of_each(polls);
    let mut responses = Vec::new();
    for (r, row) in csv::Reader::from_reader(file).deserialize().enumerate() {
        let row: BTreeMap<String, String> = row?;
        let respondent = DEMOGRAPHICS
            .iter()
            .map(|&column| Ok((column.to_owned(), described(column, cell(&row, column)?))))
            .collect::<Result<BTreeMap<_, _>, csv::Error>>()?;
        for question in QUESTIONS {
            responses.push(Response {
                question: title(question, r % titles, titles),
                answer: cell(&row, question)?.to_owned(),
                respondent: respondent.clone(),
            });
        }
    }
    Ok(responses)
}

/// Returns the number of titles that each question needs for a total of at least `polls` polls.
#[must_use]
pub fn titles_of_each(polls: usize) -> usize {
    polls.div_ceil(QUESTIONS.len()).max(1)
}

/// Returns the k-th title of a question. A question with only one title gets no suffix.
fn title(question: &str, k: usize, titles: usize) -> String {
    if titles == 1 { question.to_owned() } else { format!("{question} {k}") }
}

fn cell<'a>(row: &'a BTreeMap<String, String>, column: &str) -> Result<&'a str, csv::Error> {
    Ok(row.get(column).ok_or_else(|| wrong(format!("there is no column {column}")))?)
}

/// Groups ages into decades, and leaves other values unchanged.
fn described(column: &str, value: &str) -> String {
    match value.parse::<u32>() {
        Ok(years) if column == "age" => format!("{}-{}", years / 10 * 10, years / 10 * 10 + 9),
        _ => value.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn the_study_has_its_published_counts() {
        let responses = responses(ANES96.as_bytes(), 6).unwrap();
        let votes = |answer| responses.iter().filter(|r| r.question == "vote" && r.answer == answer).count();
        assert_eq!((responses.len(), votes("0"), votes("1")), (5_664, 551, 393));
        assert_eq!(responses[0].respondent["age"], "30-39");
    }

    #[test]
    fn a_file_is_the_same_however_it_was_saved() {
        let whole = plain(ANES96).unwrap();
        let saved = [
            ANES96.replace('\n', "\r\n"),
            format!("\u{feff}{}", ANES96.replace(',', ";")),
            ANES96.replace(',', "\t").replace("age", "Age"),
            ANES96.lines().map(|line| format!("\"{}\"\n", line.replace(',', "\",\""))).collect(),
            format!("sep=,\nStudy of 1996\n\n{ANES96}  \n,,,,,,,,,\n"),
        ];
        for (number, file) in saved.iter().enumerate() {
            assert_eq!(plain(file).ok().as_ref(), Some(&whole), "{number}");
        }
        let (head, rest) = ANES96.split_once('\n').unwrap();
        let numbers = format!("{head}\n{}", rest.replace(',', ".0,"));
        assert_eq!(plain(&numbers).unwrap(), whole, "as pandas writes whole numbers");
        let of = |file: &str| format!("{:?}", responses(file.as_bytes(), 6).unwrap());
        assert_eq!(of(&whole), of(ANES96));
        for (file, why) in [("", "no column vote"), ("a page of text\n", "no column vote"), (head, "no respondents")] {
            assert!(plain(file).unwrap_err().to_string().contains(why), "{file:?}");
        }
        let gap = format!("{head}\n1{}", ",".repeat(head.matches(',').count()));
        assert_eq!(plain(&gap).unwrap_err().to_string(), "line 2 has no value for vote");
    }

    #[test]
    fn quoted_commas_are_read_and_a_row_of_units_is_reported() {
        let read = |row: &str| plain(&format!("vote,PID,TVnews,selfLR,ClinLR,DoleLR,age,educ,income,popul\n{row}\n"));
        let file = read(r#"1,6,7,7,1,6,36,"school, 9 years",1,"2,800""#).unwrap();
        let respondent = &responses(file.as_bytes(), 6).unwrap()[0].respondent;
        assert_eq!((&*respondent["popul"], &*respondent["educ"]), ("2800", "school, 9 years"));
        assert!(crate::expected(&file, 6)["vote"].by["educ"].contains_key("school, 9 years"));
        let units = read("code,code,days,1-7,1-7,1-7,years,level,band,thousands").unwrap_err();
        assert!(units.to_string().starts_with("line 2 has no number"), "{units}");
    }

    #[test]
    fn an_empty_demographic_counts_as_unknown() {
        let file = plain("vote,PID,TVnews,selfLR,ClinLR,DoleLR,age,educ,income,popul\n1,6,7,7,1,6,,,,\n").unwrap();
        for column in DEMOGRAPHICS {
            assert_eq!(responses(file.as_bytes(), 6).unwrap()[0].respondent[column], "unknown");
            assert_eq!(crate::expected(&file, 6)["vote"].by[column]["unknown"]["1"], 1);
        }
    }

    #[test]
    fn polls_are_rounded_up_and_all_used() {
        let titles = |polls| {
            let all = responses(ANES96.as_bytes(), polls).unwrap();
            assert_eq!(all.len(), 5_664);
            all.into_iter().map(|response| response.question).collect::<HashSet<_>>().len()
        };
        assert_eq!((titles(0), titles(1), titles(7), titles(500)), (6, 6, 12, 504));
    }

    #[test]
    fn a_missing_column_is_named() {
        let error = responses("age,educ\n36,3\n".as_bytes(), 6).unwrap_err();
        assert!(error.to_string().contains("no column income"), "{error}");
    }
}
