//! A recorded history of one name, which is used to test the checker before its result is trusted.

use super::history::History;

/// The logs of the name's four instances on three hosts, and the claimants' lines about it. Blank lines separate the
/// logs.
const DIARIES: &str = include_str!("recorded.txt");

/// Parses the recorded history.
pub(crate) fn history() -> History {
    let mut history = History::default();
    for diary in DIARIES.split("\n\n") {
        history.take(&format!("{}\n", diary.trim_end())).expect("it was recorded");
    }
    history
}
