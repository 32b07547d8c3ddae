//! The counts of one question: its answers overall, and its answers for each value of each demographic.
//!
//! The strings are untrusted input, so the number of distinct values is limited. Values beyond the limit are counted as [`OTHER`]. Every
//! response is counted in `total`, exactly once in `answers`, and once for each of its demographics.

mod breakdown;
#[cfg(test)]
mod compatibility;

pub use breakdown::{Breakdown, Nested};

use crate::actors::Response;
use std::collections::BTreeMap;

/// The maximum number of distinct answers per question.
pub const ANSWERS: usize = 200;
/// The maximum number of distinct values per demographic.
pub const VALUES: usize = 200;
/// The maximum number of distinct demographics per question.
pub const DEMOGRAPHICS: usize = 32;
/// The maximum total size of a question's strings. They make up most of its state, whose size limit is twice this.
pub const TEXTS_BYTES: usize = 512 << 10;
/// The label under which everything beyond these limits is counted.
pub const OTHER: &str = "other";
/// The estimated size of a serialized entry, without its string.
const ENTRY_BYTES: usize = 4;

/// How often each answer was given.
pub type Answers = BTreeMap<String, u64>;

/// The counts of one question.
#[odeon::data]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// All responses.
    pub total: u64,
    /// Responses by answer.
    pub answers: Answers,
    /// Responses by demographic, its value, and answer.
    pub by: Breakdown,
}

impl Tally {
    /// Counts one response.
    pub fn add(&mut self, response: Response) {
        self.total += 1;
        let is_full = self.texts_bytes() >= TEXTS_BYTES;
        let limit = |limit: usize| if is_full { 0 } else { limit };
        let answer = count(&mut self.answers, &response.answer, limit(ANSWERS));
        // The number of answers is already limited above.
        let limits = [DEMOGRAPHICS, VALUES, usize::MAX].map(limit);
        for (demographic, value) in &response.respondent {
            self.by.add([demographic, value, answer], limits);
        }
    }

    /// Estimates the size of the strings and their counts.
    fn texts_bytes(&self) -> usize {
        self.answers.keys().map(|answer| answer.len() + ENTRY_BYTES).sum::<usize>() + self.by.bytes()
    }
}

/// Counts under `answer`, or under [`OTHER`] if the map is full, and returns the label used.
fn count<'a>(answers: &mut Answers, answer: &'a str, limit: usize) -> &'a str {
    if let Some(count) = answers.get_mut(answer) {
        *count += 1;
        return answer;
    }
    let label = if has_room(answers.len(), answers.contains_key(OTHER), limit) { answer } else { OTHER };
    *answers.entry(label.to_owned()).or_default() += 1;
    label
}

/// Returns true if a new label can be added to `labels` existing ones. [`OTHER`] does not count towards the limit.
fn has_room(labels: usize, has_other: bool, limit: usize) -> bool {
    labels - usize::from(has_other) < limit
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(answer: &str, respondent: &[(&str, &str)]) -> Response {
        Response {
            question: "lunch?".into(),
            answer: answer.into(),
            respondent: respondent
                .iter()
                .map(|(demographic, value)| ((*demographic).into(), (*value).into()))
                .collect(),
        }
    }

    #[test]
    fn counts_answers_and_breaks_them_down() {
        let mut tally = Tally::default();
        tally.add(response("soup", &[("age", "30-39"), ("town", "Ulm")]));
        tally.add(response("soup", &[("age", "40-49")]));
        tally.add(response("rice", &[("age", "30-39")]));
        assert_eq!(tally.total, 3);
        assert_eq!(tally.answers, Answers::from([("soup".into(), 2), ("rice".into(), 1)]));
        assert_eq!(tally.by.to_nested()["age"]["30-39"], Answers::from([("soup".into(), 1), ("rice".into(), 1)]));
        assert_eq!(tally.by.to_nested()["age"]["40-49"], Answers::from([("soup".into(), 1)]));
        assert_eq!(tally.by.to_nested()["town"]["Ulm"], Answers::from([("soup".into(), 1)]));
    }

    #[test]
    fn answers_beyond_the_limit_are_other() {
        let mut tally = Tally::default();
        (0..ANSWERS + 50).for_each(|n| tally.add(response(&format!("a{n}"), &[("age", "30-39")])));
        tally.add(response("a0", &[]));
        assert_eq!(tally.answers.len(), ANSWERS + 1);
        assert_eq!(tally.answers[OTHER], 50);
        assert_eq!(tally.answers["a0"], 2, "what is kept apart stays so");
        assert_eq!(tally.by.to_nested()["age"]["30-39"][OTHER], 50, "the breakdown names answers as the total does");
        assert_eq!(tally.answers.values().sum::<u64>(), tally.total);
    }

    #[test]
    fn values_beyond_the_limit_are_other() {
        let mut tally = Tally::default();
        (0..VALUES + 7).for_each(|n| tally.add(response("soup", &[("town", &format!("t{n}")), ("age", "30-39")])));
        assert_eq!(tally.by.to_nested()["town"].len(), VALUES + 1);
        assert_eq!(tally.by.to_nested()["town"][OTHER], Answers::from([("soup".into(), 7)]));
        assert_eq!(tally.by.to_nested()["age"].len(), 1, "the limit is each demographic's own");
    }

    #[test]
    fn demographics_beyond_the_limit_are_other() {
        let mut tally = Tally::default();
        (0..DEMOGRAPHICS + 3).for_each(|n| tally.add(response("soup", &[(&format!("d{n}"), "x")])));
        assert_eq!(tally.by.to_nested().len(), DEMOGRAPHICS + 1);
        assert_eq!(tally.by.to_nested()[OTHER]["x"]["soup"], 3);
    }

    #[test]
    fn whatever_is_posted_its_state_can_be_kept() {
        let mut tally = Tally::default();
        let text = |n: usize| format!("{n:0>200}");
        for n in 0..2_000 {
            let respondent: Vec<_> = (0..30).map(|d| (text(d), text(n * 7 % 190))).collect();
            let respondent: Vec<_> = respondent.iter().map(|(key, value)| (&**key, &**value)).collect();
            tally.add(response(&text(n % 199), &respondent));
        }
        let bytes = serde_json::to_vec(&tally).unwrap().len();
        assert!((TEXTS_BYTES..2 * TEXTS_BYTES).contains(&bytes), "{bytes}");
        assert_eq!(tally.answers.values().sum::<u64>(), tally.total);
        let of_one = tally.by.to_nested()[&text(3)].values().flat_map(BTreeMap::values).sum::<u64>();
        assert_eq!(of_one, tally.total, "each response is in the breakdown");
    }

    #[test]
    fn a_label_called_other_takes_no_room() {
        let mut tally = Tally::default();
        tally.add(response(OTHER, &[]));
        (0..ANSWERS + 1).for_each(|n| tally.add(response(&format!("a{n}"), &[])));
        assert_eq!((tally.answers.len(), tally.answers[OTHER]), (ANSWERS + 1, 2));
    }
}
