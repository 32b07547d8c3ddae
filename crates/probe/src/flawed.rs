//! Faulty versions of the [boards](crate::board), which a deployment must reject or roll back.

use crate::board::{Show, v1};
use odeon::prelude::*;

/// A board whose count is a string.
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

#[actor("probe.board", durable)]
impl CrashingBoard {
    fn score(&self, score: v1::Score) -> v1::Standing {
        assert!(score.points == 0, "no points were expected");
        v1::Standing { scores: self.scores, version: 1 }
    }
}

/// It keeps its scores, but has the flaw that the worker's last argument names.
#[data]
#[derive(Debug, Default)]
struct SubtleBoard {
    scores: u64,
    points: BTreeMap<String, u64>,
}

#[actor("probe.board", durable)]
impl SubtleBoard {
    async fn started(&mut self) {
        let flaw = std::env::args().next_back();
        match flaw.as_deref() {
            Some("fails") => panic!("this board does not start"),
            Some("hangs") => std::future::pending().await,
            Some("blocks") => loop {
                std::thread::park();
            },
            _ => {}
        }
    }

    fn score(&mut self, score: v1::Score) -> v1::Standing {
        self.scores += 1;
        *self.points.entry(score.player).or_default() += u64::from(score.points);
        v1::Standing { scores: 0, version: 1 }
    }

    fn show(&self, _: Show) -> u64 {
        self.scores
    }
}

/// Returns the worker with that flaw.
///
/// # Panics
/// The flaw is unknown.
pub fn worker(flaw: &str) -> odeon::Worker {
    let flaws = ["unfit", "crashes", "lacks", "wrong", "fails", "hangs", "blocks"];
    assert!(flaws.contains(&flaw), "this version does not start");
    match flaw {
        "unfit" => odeon::worker![UnfitBoard],
        "crashes" => odeon::worker![CrashingBoard],
        "lacks" => odeon::worker![v1::PlainBoard],
        _ => odeon::worker![SubtleBoard, v1::LazyBoard, v1::PlainBoard],
    }
}
