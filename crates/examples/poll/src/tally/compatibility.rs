//! Compares [`Tally`] with the tally of earlier versions, which had nested maps in memory.

use super::{ANSWERS, Answers, DEMOGRAPHICS, OTHER, TEXTS_BYTES, Tally, VALUES};
use crate::actors::Response;
use odeon::prelude::*;
use std::path::Path;

/// The tally of earlier versions. Their saved states have this schema, so do not change it.
#[data]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct OldTally {
    total: u64,
    answers: BTreeMap<String, u64>,
    by: BTreeMap<String, BTreeMap<String, BTreeMap<String, u64>>>,
}

impl OldTally {
    fn add(&mut self, response: &Response) {
        self.total += 1;
        let is_full = self.texts_bytes() >= TEXTS_BYTES;
        let limit = |limit: usize| if is_full { 0 } else { limit };
        let (answer, count) = entry(&mut self.answers, &response.answer, limit(ANSWERS));
        *count += 1;
        for (demographic, value) in &response.respondent {
            let values = entry(&mut self.by, demographic, limit(DEMOGRAPHICS)).1;
            let answers = entry(values, value, limit(VALUES)).1;
            *entry(answers, answer, limit(usize::MAX)).1 += 1;
        }
    }

    fn texts_bytes(&self) -> usize {
        let of = |answers: &Answers| answers.keys().map(|answer| answer.len() + 4).sum::<usize>();
        let values = self.by.values().flatten().map(|(value, answers)| value.len() + 4 + of(answers));
        of(&self.answers) + values.sum::<usize>()
    }
}

fn entry<'a, 'b, T: Default>(map: &'a mut BTreeMap<String, T>, label: &'b str, limit: usize) -> (&'b str, &'a mut T) {
    let fits = map.contains_key(label) || map.len() < limit || map.len() == limit && map.contains_key(OTHER);
    let label = if fits { label } else { OTHER };
    (label, map.entry(label.to_owned()).or_default())
}

/// Returns responses that exceed the limits on answers, demographics and values. Their strings are padded to `width` characters.
fn responses(width: usize) -> impl Iterator<Item = Response> {
    let text = move |n: usize| match n {
        7 => OTHER.to_owned(),
        8 => String::new(),
        _ => format!("ö{n:x<width$}"),
    };
    (0..1_000).map(move |n| Response {
        question: "lunch?".into(),
        answer: text(n * n % 431),
        respondent: [(0, n * 7 % 230), (1, n % 3), (2 + n % 40, n % 11)].map(|(d, v)| (text(d), text(v))).into(),
    })
}

fn json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).unwrap()
}

#[test]
fn the_schema_is_unchanged() {
    assert_eq!(Tally::FINGERPRINT, OldTally::FINGERPRINT);
}

#[test]
fn the_counts_and_their_json_are_unchanged() {
    for (width, becomes_full) in [(0, false), (250, true)] {
        let mut old = OldTally::default();
        let mut new = Tally::default();
        for (n, response) in responses(width).enumerate() {
            if n == 300 {
                new = serde_json::from_str(&json(&old)).unwrap();
            }
            old.add(&response);
            new.add(response);
            assert_eq!(new.texts_bytes(), old.texts_bytes(), "after response {n}");
        }
        assert_eq!(old.texts_bytes() >= TEXTS_BYTES, becomes_full);
        assert!(json(&new) == json(&old), "the JSON differs at width {width}");
    }
}

#[message(reply = String)]
struct AsJson;

struct OldQuestion {
    tally: OldTally,
}

#[actor("test.question", durable, state = tally)]
impl OldQuestion {
    fn start(_: String) -> odeon::Result<Self> {
        Ok(Self { tally: OldTally::default() })
    }
    fn count(&mut self, response: Response) {
        self.tally.add(&response);
    }
    fn show(&self, _: AsJson) -> String {
        json(&self.tally)
    }
}

struct NewQuestion {
    tally: Tally,
}

#[actor("test.question", durable, state = tally)]
impl NewQuestion {
    fn start(_: String) -> odeon::Result<Self> {
        Ok(Self { tally: Tally::default() })
    }
    fn count(&mut self, response: Response) {
        self.tally.add(response);
    }
    fn show(&self, _: AsJson) -> String {
        json(&self.tally)
    }
}

/// Runs one version on the states in `folder`, and checks that it continues from `expected`.
async fn run<A: Actor + Handler<Response> + Handler<AsJson>>(folder: &Path, expected: &mut OldTally) {
    let system = System::local().keep_states_in(folder).unwrap();
    let question = system.named::<A>("lunch?");
    assert_eq!(question.ask(AsJson).await.unwrap(), json(expected));
    for response in responses(0).skip(expected.total as usize).take(20) {
        expected.add(&response);
        question.ask(response).await.unwrap();
    }
    system.stop().await;
}

#[tokio::test]
async fn a_saved_state_survives_an_upgrade_and_a_rollback() {
    let folder = tempfile::tempdir().unwrap();
    let mut expected = OldTally::default();
    run::<OldQuestion>(folder.path(), &mut expected).await;
    run::<NewQuestion>(folder.path(), &mut expected).await;
    run::<OldQuestion>(folder.path(), &mut expected).await;
}
