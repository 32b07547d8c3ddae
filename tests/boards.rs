//! Leaderboards on three voters, and players on a fourth host, which stays: for scenarios that move, kill and upgrade under load.

use crate::harness::{Agent, Convention, executable, wait_for};
use serde_json::{Value, json};

/// The command of a worker with boards of that version.
pub(crate) fn worker(version: u8) -> String {
    format!("{} board-v{version}", executable("probe").display())
}

/// How often a scenario repeats itself: `ODEON_RUNS`, else so often.
pub(crate) fn runs(default: usize) -> usize {
    std::env::var("ODEON_RUNS").map_or(default, |runs| runs.parse().expect("a number"))
}

/// The voters have these arguments.
pub(crate) fn start(args: &[&str]) -> Convention {
    let mut convention = Convention::start(3, args);
    let (token, probe) = (convention.token("member"), executable("probe"));
    convention.spawn(&token, &["--worker", probe.to_str().expect("UTF-8")]).ready();
    convention
}

/// Scores on their way to boards.
pub(crate) struct Game {
    players: String,
    per_second: u64,
}

impl Game {
    /// To so many boards of that type.
    pub(crate) fn begin(convention: &Convention, type_name: &str, boards: u64, per_second: u64) -> Self {
        Self::of(convention, &json!({ "prefix": format!("{type_name}/"), "boards": boards, "per_second": per_second }))
    }

    /// With the fields of `probe.Play`.
    pub(crate) fn of(convention: &Convention, play: &Value) -> Self {
        let created = host(convention).json(&["create", "probe.players"]);
        let players = created["address"].as_str().expect("an address").to_owned();
        let game = Self { players, per_second: play["per_second"].as_u64().unwrap_or(0) };
        game.ask(convention, "Play", &play.to_string());
        game.goes_on(convention);
        game
    }

    pub(crate) fn ask(&self, convention: &Convention, message: &str, fields: &str) -> Value {
        host(convention).odeon(&["ask", &self.players, message, fields, "--timeout", "5m"]).json()
    }

    /// Waits until the scores of half a second more are answered.
    pub(crate) fn goes_on(&self, convention: &Convention) {
        let answered = || self.ask(convention, "Progress", "{}").as_u64().expect("a number");
        let wanted = answered() + self.per_second / 2;
        wait_for("scores to be answered", || (answered() > wanted).then_some(()));
    }

    /// What `probe.Played` says; nothing may have counted twice.
    #[expect(clippy::print_stdout, reason = "the figures are what a long run is for")]
    pub(crate) fn finish(self, convention: &Convention, what: &str) -> Value {
        self.goes_on(convention);
        let played = self.ask(convention, "Finish", "{}");
        println!("{what}: {played}");
        assert_eq!(played["twice"], 0, "{what}: {played}");
        played
    }

    /// No score may have failed or be missing.
    #[track_caller]
    pub(crate) fn finish_whole(self, convention: &Convention, what: &str) {
        let played = self.finish(convention, what);
        assert!(played["failed"] == 0 && played["lost"] == 0, "{what}: {played}");
    }
}

/// That of the players.
pub(crate) fn host(convention: &Convention) -> &Agent {
    &convention.agents[3]
}

/// The names that live on a host.
pub(crate) fn names_on(agent: &Agent, host: &str) -> usize {
    let names = agent.json(&["names"]);
    names.as_array().expect("a list").iter().filter(|name| name["host"] == host && name["state"] == "live").count()
}

/// Gives a board a score with that bonus; its standing.
pub(crate) fn score(agent: &Agent, board: &str, bonus: u64) -> Value {
    agent.ask(board, "Score", &json!({ "player": "ann", "points": 1, "bonus": bonus }).to_string())
}

/// Does something to hosts while boards of both kinds take scores: those that are saved `always` lose nothing, the others a second's.
pub(crate) fn survive(convention: &mut Convention, what: &str, fault: impl FnOnce(&mut Convention)) {
    let games = ["probe.board", "probe.board.lazy"].map(|kind| Game::begin(convention, kind, 20, 400));
    fault(convention);
    let [always, lazy] = games;
    assert_eq!(always.finish(convention, &format!("{what}, always"))["lost"], 0);
    // Twenty a second, and the time that a save takes on a busy machine.
    let lost = lazy.finish(convention, &format!("{what}, within a second"))["lost_most"].as_u64();
    assert!(lost.is_some_and(|lost| lost <= 40), "{lost:?}");
}

/// Kills the voter with most names, and starts it again once they have left it.
pub(crate) fn kill_fullest(convention: &mut Convention, args: &[&str]) {
    let held = |convention: &Convention, index: usize| names_on(host(convention), &convention.agents[index].name);
    let victim = (0..3).max_by_key(|index| held(convention, *index)).expect("three");
    convention.agents[victim].kill();
    wait_for("its names to leave it", || (held(convention, victim) == 0).then_some(()));
    convention.agents[victim].again(args);
    convention.agents[victim].ready();
}
