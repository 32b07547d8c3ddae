//! `probe.players`: sends scores to [boards](crate::board), alternating between both versions without retries, and tracks each outcome.

use crate::board::{Show, v1, v2};
use odeon::{Address, prelude::*};
use std::time::Instant;
use tokio::{
    sync::watch,
    task::{JoinHandle, JoinSet},
    time::interval,
};

/// The number of boards that are read concurrently.
const READ_AT_ONCE: usize = 1000;

/// Starts the boards, then begins to send scores to them in turn.
#[message(reply = u64)]
#[derive(Clone, Debug)]
pub struct Play {
    /// The prefix of the boards' names, such as `probe.board/`. A number is appended to it.
    pub prefix: String,
    /// How many there are.
    pub boards: usize,
    /// Scores per second, whether or not earlier ones have completed.
    #[serde(default)]
    pub per_second: f64,
    /// Alternatively, the number of scores to keep in flight.
    #[serde(default)]
    pub at_once: usize,
    /// The length of the player's name, and so about the size of a state.
    #[serde(default)]
    pub bytes: usize,
}

/// How many scores were answered so far.
#[message(reply = u64)]
#[derive(Clone, Debug)]
pub struct Progress;

/// Stops sending, and compares each board with the scores that it acknowledged.
#[message(reply = Played)]
#[derive(Clone, Debug, Default)]
pub struct Finish {}

/// The answer to [`Finish`].
#[data]
#[derive(Clone, Debug, Default)]
pub struct Played {
    /// Scores that were answered.
    pub answered: u64,
    /// Acknowledged scores per second.
    pub per_second: f64,
    /// Scores that failed.
    pub failed: u64,
    /// Why the first of these failed.
    pub why: Option<String>,
    /// Scores that were acknowledged but are missing from their board.
    pub lost: u64,
    /// The most that one board has lost.
    pub lost_most: u64,
    /// Scores on a board in excess of all that it could have received.
    pub twice: u64,
    /// How long answers took: the median and the 99th percentile, in milliseconds.
    pub answer_ms: (f64, f64),
    /// The same percentiles of each board's slowest reply.
    pub silence_ms: (f64, f64),
}

/// The actor.
#[derive(Debug, Default)]
pub struct Players {
    game: Option<(watch::Receiver<u64>, JoinHandle<Game>)>,
}

#[actor("probe.players")]
impl Players {
    async fn play(&mut self, play: Play, ctx: &mut Context<Self>) -> odeon::Result<u64> {
        let boards: Vec<_> =
            (0..play.boards.max(1)).map(|key| Address::named(format!("{}{key}", play.prefix), true)).collect();
        let before = read(&ctx.system(), &boards).await?;
        let ledgers = before.iter().map(|scores| BoardLedger { least: *scores, most: *scores, slowest: 0.0 }).collect();
        let game = Game { boards, ledgers, times: Vec::new(), played: Played::default() };
        let (progress, watched) = watch::channel(0);
        self.game = Some((watched, ctx.system().spawn(game.run(ctx.system(), play, progress))));
        Ok(before.iter().sum())
    }

    fn progress(&self, _: Progress) -> u64 {
        self.game.as_ref().map_or(0, |(progress, _)| *progress.borrow())
    }

    async fn finish(&mut self, _: Finish, ctx: &mut Context<Self>) -> odeon::Result<Played> {
        let (progress, game) = self.game.take().ok_or_else(|| Error::other("no game has begun"))?;
        drop(progress);
        let Game { boards, ledgers, times, mut played } = game.await.map_err(Error::other)?;
        for (ledger, scores) in ledgers.iter().zip(read(&ctx.system(), &boards).await?) {
            played.lost += ledger.least.saturating_sub(scores);
            played.lost_most = played.lost_most.max(ledger.least.saturating_sub(scores));
            played.twice += scores.saturating_sub(ledger.most);
        }
        played.answer_ms = percentiles(times);
        played.silence_ms = percentiles(ledgers.iter().map(|ledger| ledger.slowest).collect());
        Ok(played)
    }
}

#[derive(Debug)]
struct Game {
    boards: Vec<Address>,
    ledgers: Vec<BoardLedger>,
    times: Vec<f64>,
    played: Played,
}

/// The number of scores that a board should have, according to the outcomes of the asks.
#[derive(Debug)]
struct BoardLedger {
    least: u64,
    most: u64,
    slowest: f64,
}

impl Game {
    /// Plays until the last receiver of `progress` is dropped.
    async fn run(mut self, system: System, play: Play, progress: watch::Sender<u64>) -> Self {
        let mut asking = JoinSet::new();
        let mut asked = 0;
        let began = Instant::now();
        let mut ticks = interval(Duration::from_millis(2));
        while !progress.is_closed() || !asking.is_empty() {
            let due = (began.elapsed().as_secs_f64() * play.per_second) as usize;
            while !progress.is_closed() && (asked < due || asking.len() < play.at_once) {
                let at = asked % self.boards.len();
                let round = asked / self.boards.len();
                let scored = score(system.clone(), self.boards[at].clone(), "p".repeat(play.bytes), round % 2 == 1);
                let sent = Instant::now();
                asking.spawn(async move { (at, scored.await, sent.elapsed()) });
                asked += 1;
            }
            tokio::select! {
                _ = ticks.tick() => progress.send_modify(|answered| *answered = self.played.answered),
                Some(Ok((at, outcome, took))) = asking.join_next() => self.note(at, outcome, took),
            }
        }
        self.played.per_second = (self.played.answered as f64 / began.elapsed().as_secs_f64()).round();
        self
    }

    fn note(&mut self, at: usize, outcome: odeon::Result, took: Duration) {
        let ledger = &mut self.ledgers[at];
        let millis = took.as_micros() as f64 / 1e3;
        ledger.slowest = ledger.slowest.max(millis);
        match outcome {
            Ok(()) => {
                ledger.least += 1;
                ledger.most += 1;
                self.played.answered += 1;
                self.times.push(millis);
            }
            Err(error) => {
                ledger.most += u64::from(error.may_have_run());
                self.played.failed += 1;
                self.played.why.get_or_insert_with(|| error.to_string());
            }
        }
    }
}

async fn score(system: System, board: Address, player: String, is_second: bool) -> odeon::Result {
    let version = match is_second {
        false => system.recipient(board).ask(v1::Score { player, points: 1 }).await?.version,
        true => system.recipient(board).ask(v2::Score { bonus: 1, player, points: 1 }).await?.version,
    };
    if matches!(version, 1 | 2) { Ok(()) } else { Err(Error::other("a reply was misread")) }
}

/// Reads the scores of each board. Reads have no side effects, so they are retried.
async fn read(system: &System, boards: &[Address]) -> odeon::Result<Vec<u64>> {
    let mut scores = Vec::new();
    for some in boards.chunks(READ_AT_ONCE) {
        let ask = |board: &Address| {
            let board = system.recipient::<Show>(board.clone());
            system.spawn(async move {
                for _ in 0..4 {
                    match board.ask(Show).await {
                        Ok(scores) => return Ok(scores),
                        Err(_) => tokio::time::sleep(Duration::from_secs(1)).await,
                    }
                }
                board.ask(Show).await
            })
        };
        for asked in some.iter().map(ask).collect::<Vec<_>>() {
            scores.push(asked.await.map_err(Error::other)??);
        }
    }
    Ok(scores)
}

fn percentiles(mut times: Vec<f64>) -> (f64, f64) {
    times.sort_by(f64::total_cmp);
    let at = |percent: usize| times.get(times.len() * percent / 100).copied().unwrap_or_default();
    (at(50), at(99))
}
