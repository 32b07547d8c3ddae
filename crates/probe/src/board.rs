//! A leaderboard in two versions, for testing upgrades. The second version adds a field to the state, the message and the reply.
//!
//! `probe.board` saves before it replies, `probe.board.lazy` saves within a second, and `probe.board.plain` never saves.

macro_rules! boards {
    () => {
        boards!(Board, "probe.board", durable, state = table, idle = "10m");
        boards!(LazyBoard, "probe.board.lazy", durable, within = "1s", state = table, idle = "10m");
        boards!(PlainBoard, "probe.board.plain");

        /// The worker with the boards of this version.
        pub fn worker() -> odeon::Worker {
            odeon::worker![Board, LazyBoard, PlainBoard]
        }
    };
    ($board:ident, $($attribute:tt)*) => {
        /// See the module documentation.
        #[derive(Debug, Default)]
        pub struct $board {
            table: Table,
        }

        #[actor($($attribute)*)]
        impl $board {
            fn score(&mut self, score: Score) -> Standing {
                self.table.add(score);
                self.table.standing()
            }

            fn show(&self, _: super::Show) -> u64 {
                self.table.scores
            }
        }
    };
}

/// How many scores a board has taken.
#[odeon::message(reply = u64)]
#[derive(Debug)]
pub struct Show;

/// The first version.
#[expect(missing_docs, reason = "the names of the fields describe them")]
pub mod v1 {
    use odeon::prelude::*;

    #[message(reply = Standing)]
    #[derive(Debug)]
    pub struct Score {
        pub player: String,
        pub points: u32,
    }

    #[data]
    #[derive(Debug)]
    pub struct Standing {
        pub scores: u64,
        pub version: u8,
    }

    #[data]
    #[derive(Debug, Default)]
    struct Table {
        scores: u64,
        points: BTreeMap<String, u64>,
    }

    impl Table {
        fn add(&mut self, score: Score) {
            self.scores += 1;
            *self.points.entry(score.player).or_default() += u64::from(score.points);
        }

        fn standing(&self) -> Standing {
            Standing { scores: self.scores, version: 1 }
        }
    }

    boards!();
}

/// The second version.
#[expect(missing_docs, reason = "as above")]
pub mod v2 {
    use odeon::prelude::*;

    #[message(reply = Standing)]
    #[derive(Debug)]
    pub struct Score {
        pub bonus: u64,
        pub player: String,
        pub points: u64,
    }

    #[data]
    #[derive(Debug)]
    pub struct Standing {
        pub bonuses: u64,
        pub scores: u64,
        pub version: u8,
    }

    #[data]
    #[derive(Debug, Default)]
    struct Table {
        bonuses: u64,
        scores: u64,
        points: BTreeMap<String, u64>,
    }

    impl Table {
        fn add(&mut self, score: Score) {
            self.scores += 1;
            self.bonuses += score.bonus;
            *self.points.entry(score.player).or_default() += score.points;
        }

        fn standing(&self) -> Standing {
            Standing { bonuses: self.bonuses, scores: self.scores, version: 2 }
        }
    }

    boards!();
}
