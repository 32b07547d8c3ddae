//! A load for scenarios that move, kill and upgrade. Leaderboards run on three voters, and the players run on a fourth
//! host that is never disturbed.

use crate::harness::{Agent, Convention, executable, wait_for};
use serde_json::{Value, json};

/// Returns the command of a worker with boards of this version.
pub(crate) fn worker(version: u8) -> String {
    format!("{} board-v{version}", executable("probe").display())
}

/// Returns how often a scenario is repeated: `ODEON_RUNS`, or the default.
pub(crate) fn runs(default: usize) -> usize {
    std::env::var("ODEON_RUNS").map_or(default, |runs| runs.parse().expect("a number"))
}

/// Starts the cluster, and passes `args` to the voters.
pub(crate) fn start(args: &[&str]) -> Convention {
    let mut convention = Convention::start(3, args);
    let token = convention.token("member");
    let probe = executable("probe");
    convention.spawn(&token, &["--worker", probe.to_str().expect("UTF-8")]).ready();
    convention
}

/// A running load of scores.
pub(crate) struct Game {
    players: String,
    per_second: u64,
}

impl Game {
    /// Starts sending scores to this number of boards of one type.
    pub(crate) fn begin(convention: &Convention, type_name: &str, boards: u64, per_second: u64) -> Self {
        Self::of(convention, &json!({ "prefix": format!("{type_name}/"), "boards": boards, "per_second": per_second }))
    }

    /// Starts a load with the given fields of `probe.Play`.
    pub(crate) fn of(convention: &Convention, play: &Value) -> Self {
        let created = host(convention).json(&["create", "probe.players"]);
        let players = created["address"].as_str().expect("an address").to_owned();
        let game = Self { players, per_second: play["per_second"].as_u64().unwrap_or(0) };
        game.ask(convention, "Play", &play.to_string());
        game.await_progress(convention);
        game
    }

    pub(crate) fn ask(&self, convention: &Convention, message: &str, fields: &str) -> Value {
        host(convention).odeon(&["ask", &self.players, message, fields, "--timeout", "5m"]).json()
    }

    /// Waits until another half second of scores has been acknowledged.
    pub(crate) fn await_progress(&self, convention: &Convention) {
        let answered = || self.ask(convention, "Progress", "{}").as_u64().expect("a number");
        let wanted = answered() + self.per_second / 2;
        wait_for("scores to be answered", || (answered() > wanted).then_some(()));
    }

    /// Ends the load, checks that no score was counted twice, and returns the `probe.Played` report.
    pub(crate) fn finish(self, convention: &Convention, what: &str) -> Value {
        self.await_progress(convention);
        let played = self.ask(convention, "Finish", "{}");
        println!("{what}: {played}");
        assert_eq!(played["twice"], 0, "{what}: {played}");
        played
    }

    /// Ends the load, and checks that no score failed or is missing.
    #[track_caller]
    pub(crate) fn finish_without_loss(self, convention: &Convention, what: &str) {
        let played = self.finish(convention, what);
        assert!(played["failed"] == 0 && played["lost"] == 0, "{what}: {played}");
    }
}

/// Returns the host of the players.
pub(crate) fn host(convention: &Convention) -> &Agent {
    &convention.agents[3]
}

/// Counts the names that run on a host.
pub(crate) fn names_on(agent: &Agent, host: &str) -> usize {
    let names = agent.json(&["names"]);
    names.as_array().expect("a list").iter().filter(|name| name["host"] == host && name["state"] == "live").count()
}

/// Sends a score with this bonus to a board, and returns the board's standing.
pub(crate) fn score(agent: &Agent, board: &str, bonus: u64) -> Value {
    agent.ask(board, "Score", &json!({ "player": "ann", "points": 1, "bonus": bonus }).to_string())
}

/// Injects a fault while boards of both kinds receive scores. Boards that are saved `always` must lose nothing, and the
/// others at most one second of scores.
pub(crate) fn survive(convention: &mut Convention, what: &str, fault: impl FnOnce(&mut Convention)) {
    let games = ["probe.board", "probe.board.lazy"].map(|kind| Game::begin(convention, kind, 20, 400));
    fault(convention);
    let [always, lazy] = games;
    assert_eq!(always.finish(convention, &format!("{what}, always"))["lost"], 0);
    // The limit allows for twenty scores a second, plus the time that a save takes on a busy machine.
    let lost = lazy.finish(convention, &format!("{what}, within a second"))["lost_most"].as_u64();
    assert!(lost.is_some_and(|lost| lost <= 40), "{lost:?}");
}

/// Kills the voter with the most names, and restarts it once they have moved to other hosts.
pub(crate) fn kill_fullest(convention: &mut Convention, args: &[&str]) {
    let held = |convention: &Convention, index: usize| names_on(host(convention), &convention.agents[index].name);
    let victim = (0..3).max_by_key(|index| held(convention, *index)).expect("three");
    convention.agents[victim].kill();
    wait_for("its names to leave it", || (held(convention, victim) == 0).then_some(()));
    convention.agents[victim].again(args);
    convention.agents[victim].ready();
}
