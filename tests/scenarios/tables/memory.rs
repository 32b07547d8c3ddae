//! Many actors fill their tables at the same moment. The memory of the agent must not depend on their number.

use super::*;
use crate::harness::status_of;
use std::time::Instant;
use tokio::task::JoinSet;

/// These rows take 2.9 MB, which is nearly the most that one handler may insert.
const ROWS: u64 = 26_000;
/// The memory that `docs/cluster.md` tells operators to give an agent.
const AGENT_MIB: u64 = 256;
const RETRY_DELAY: Duration = Duration::from_millis(100);
const PATIENCE: Duration = Duration::from_secs(300);

/// Sends the same ask to all journals at once, and returns the replies. An ask that an overloaded host returns unhandled is repeated.
fn ask_all(agent: &Agent, journals: u64, message: &'static str, body: u64) -> Vec<Result<String, String>> {
    runtime().block_on(async {
        let admin = Arc::new(Admin::connect(&agent.data.join("agent.sock")).await.expect("the agent runs"));
        let mut asks = JoinSet::new();
        for key in 0..journals {
            let admin = admin.clone();
            let name = format!("probe.journal/{key}").parse().expect("a name");
            asks.spawn(async move {
                let deadline = Instant::now() + PATIENCE;
                loop {
                    match admin.ask_json(&name, message, &body.to_string(), PATIENCE).await {
                        Err(error) if !error.may_have_run && Instant::now() < deadline => sleep(RETRY_DELAY).await,
                        reply => return reply.map_err(|error| error.to_string()),
                    }
                }
            });
        }
        asks.join_all().await
    })
}

#[track_caller]
fn all_reply(agent: &Agent, journals: u64, (message, body): (&'static str, u64), expected: u64) {
    let began = Instant::now();
    let replies = ask_all(agent, journals, message, body);
    let peak = |pid| status_of(pid, "VmHWM:").expect("the process runs") >> 10;
    let agent_peak = peak(agent.pid());
    let worker_peak = agent.children().into_iter().map(peak).max();
    println!("{message}: {:.1?}, agent {agent_peak} MiB, worker {worker_peak:?} MiB", began.elapsed());
    let wrong = Vec::from_iter(replies.iter().filter(|reply| **reply != Ok(expected.to_string())));
    assert!(wrong.is_empty(), "{} wrong replies, for example {:?}", wrong.len(), wrong[0]);
    assert!(agent_peak < AGENT_MIB, "the agent has used {agent_peak} MiB");
}

/// The agent is killed before the rows have been flushed, so the next one loads them as large states.
fn survives_a_burst(journals: u64) {
    let mut convention = start(1, &[], 0);
    all_reply(&convention.agents[0], journals, ("Append", ROWS), ROWS);
    convention.agents[0].kill();
    convention.restart(0, &[]);
    audit(&convention.agents[0]);
    all_reply(&convention.agents[0], journals, ("ReadRow", ROWS - 1), ROWS - 1);
    // A journal takes no change until its buffer has been flushed.
    all_reply(&convention.agents[0], journals, ("Append", 1), ROWS + 1);
}

#[test]
#[ignore = "keeps both cores busy: .ci/long tables"]
fn an_agent_survives_a_burst_of_40_journals() {
    survives_a_burst(40);
}

#[test]
#[ignore = "writes several GB: .ci/long tables"]
fn an_agent_survives_a_burst_of_400_journals() {
    survives_a_burst(400);
}
