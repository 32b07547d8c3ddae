//! Versions of the [boards](crate::board) that a deployment has to refuse, or take back.

use crate::board::v1;
use odeon::prelude::*;

/// Its count is a text.
#[data]
#[derive(Debug, Default)]
struct UnfitBoard {
    scores: String,
}

#[actor("probe.board", durable)]
impl UnfitBoard {}

/// It reads every state, and panics at the first score.
#[data]
#[derive(Debug, Default)]
struct CrashingBoard {
    scores: u64,
}

#[actor("probe.board", durable = "always")]
impl CrashingBoard {
    fn score(&self, score: v1::Score) -> v1::Standing {
        assert!(score.points == 0, "no points were expected");
        v1::Standing { scores: self.scores, version: 1 }
    }
}

/// The worker with that flaw.
///
/// # Panics
/// With any other word.
pub fn worker(flaw: &str) -> odeon::Worker {
    assert!(["unfit", "crashes", "lacks"].contains(&flaw), "this version does not start");
    match flaw {
        "unfit" => odeon::worker![UnfitBoard],
        "crashes" => odeon::worker![CrashingBoard],
        _ => odeon::worker![v1::PlainBoard],
    }
}
