//! Batches proposals, and appends them to the log if this agent is the leader or forwards them to the leader otherwise.
//!
//! - **P-1.** Only one batch is in flight at a time, so an agent's commands are applied in the order in which they were proposed.
//! - **P-2.** Every proposal gets a reply within [`PROPOSE_WAIT`], or twice that while a leader with slow disks is reachable.
//! - **P-3.** A batch is retried unchanged across leader changes. This is safe because commands are idempotent: claims carry a request id,
//!   and other commands carry an epoch, a boot or a generation.
//! - **P-4.** A leader appends only after a quorum has just confirmed it. Otherwise an entry of a partitioned leader could be applied after
//!   the partition heals, long after its proposer received an error. For names, the confirmation from the last heartbeat is enough, because
//!   thousands are granted per second and late grants are handled.

use crate::{
    error::ProposeError,
    raft::{group::RaftGroup, group_commit::append_alone},
    shared::{
        ConventionCore,
        proposals::{PROPOSE_WAIT, Proposal},
        relay::{self, Unanswered},
    },
    storage::bytes_of,
    wire::ConventionReply,
};
use odeon_cluster::{
    directory::{Answer, Command, NameRecord},
    lease::TIMING,
};
use odeon_protocol::{
    NodeId,
    limits::{BATCH_MAX, LOG_BYTES},
    peer::{PeerReply, PeerRequest},
};
use odeon_sys::clock::now;
use std::{collections::VecDeque, sync::Arc, time::Duration};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout_at},
};

/// The delay between two attempts while there is no leader.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// The timeout of one attempt. A partitioned leader would never reply.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1500);
/// The timeout of one attempt while disks are slow.
const SLOW_ATTEMPT_TIMEOUT: Duration = Duration::from_millis(3500);

/// Runs until the agent stops.
pub(crate) async fn run(shared: Arc<ConventionCore>, mut queue: mpsc::Receiver<Proposal>) {
    let mut gathered = VecDeque::with_capacity(BATCH_MAX);
    let mut taken = Vec::with_capacity(BATCH_MAX);
    loop {
        if gathered.is_empty() {
            if queue.recv_many(&mut taken, BATCH_MAX).await == 0 {
                return;
            }
            gathered.extend(taken.drain(..));
        }
        let mut batch = next_batch(&mut gathered);
        let Some(until) = batch.iter().map(|proposal| proposal.until).max() else { continue };
        let commands = Arc::new(batch.iter().map(|proposal| proposal.command.clone()).collect());
        match decide(&shared, commands, until).await {
            Ok(answers) => {
                for (proposal, answer) in batch.drain(..).zip(answers) {
                    proposal.proposer.tell(denied_as_error(answer));
                }
            }
            Err(error) => batch.into_iter().for_each(|proposal| proposal.proposer.tell(Err(error.clone()))),
        }
    }
}

/// Takes as many proposals as fit into one message.
fn next_batch(gathered: &mut VecDeque<Proposal>) -> Vec<Proposal> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    while let Some(proposal) = gathered.pop_front() {
        bytes += bytes_of(&proposal.command);
        if bytes > LOG_BYTES && !batch.is_empty() {
            gathered.push_front(proposal);
            break;
        }
        batch.push(proposal);
    }
    batch
}

fn denied_as_error(answer: Answer) -> Result<Answer, ProposeError> {
    match answer {
        Answer::Denied(denied) => Err(denied.into()),
        answer => Ok(answer),
    }
}

/// Fills in the leader's address in its own `BootStarted`, because no other agent observes it. The command may predate the election.
fn with_own_address(shared: &ConventionCore, commands: &Arc<Vec<Command>>) -> Arc<Vec<Command>> {
    let own = |command: &Command| matches!(command, Command::BootStarted { node, .. } if *node == shared.me);
    if !commands.iter().any(own) {
        return commands.clone();
    }
    let fill_address = |command: &Command| match command {
        Command::BootStarted { node, .. } if *node == shared.me => shared.start_at(shared.own_address()),
        other => other.clone(),
    };
    Arc::new(commands.iter().map(fill_address).collect())
}

async fn decide(
    shared: &ConventionCore,
    commands: Arc<Vec<Command>>,
    until: Instant,
) -> Result<Vec<Answer>, ProposeError> {
    let mut unanswered = Unanswered::default();
    let began = Instant::now();
    loop {
        // A leader that renews the lease is slow rather than lost, and a retry would only add to its writes.
        let is_slow = shared.is_led() && (has_slow_disk(shared) || began.elapsed() >= ATTEMPT_TIMEOUT);
        let until = if is_slow && has_slow_disk(shared) { until + PROPOSE_WAIT } else { until };
        let attempt = (Instant::now() + if is_slow { SLOW_ATTEMPT_TIMEOUT } else { ATTEMPT_TIMEOUT }).min(until);
        let leader = shared.leadership.leader();
        let outcome = match &shared.group {
            Some(group) if leader.is_none_or(|leader| leader == shared.me) => {
                log(shared, group, with_own_address(shared, &commands), attempt).await
            }
            _ => forward(shared, leader, &commands, unanswered, attempt).await,
        };
        match outcome {
            Ok(answers) => return Ok(answers),
            Err(hint) => {
                unanswered = leader.map_or(unanswered, |leader| unanswered.and(leader));
                shared.leadership.hint(hint);
            }
        }
        if Instant::now() + RETRY_DELAY >= until {
            return Err(ProposeError::NoQuorum);
        }
        tokio::select! {
            () = sleep(RETRY_DELAY) => {}
            () = shared.stop.cancelled() => return Err(ProposeError::Stopping),
        }
    }
}

/// Appends another agent's proposal, if this agent is the leader.
pub(crate) async fn log_here(
    shared: &ConventionCore,
    group: &RaftGroup,
    commands: Vec<Command>,
) -> Result<Vec<Answer>, Option<NodeId>> {
    let attempt = if has_slow_disk(shared) { SLOW_ATTEMPT_TIMEOUT } else { ATTEMPT_TIMEOUT };
    log(shared, group, Arc::new(commands), Instant::now() + attempt).await
}

/// Appends a batch. If this agent is not the leader, returns the likely leader.
async fn log(
    shared: &ConventionCore,
    group: &RaftGroup,
    commands: Arc<Vec<Command>>,
    until: Instant,
) -> Result<Vec<Answer>, Option<NodeId>> {
    if !(commands.iter().all(is_name_command) && shared.leadership.is_confirmed_within(TIMING.heartbeat)) {
        timeout_at(until, shared.leadership.confirm()).await.unwrap_or(Err(None))?;
    }
    write(shared, group, commands, until).await
}

/// Returns whether the command is a claim or reports the outcome of one.
fn is_name_command(command: &Command) -> bool {
    matches!(command, Command::Claim(_) | Command::ClaimEpochs(_)) || command.reports_on().is_some()
}

async fn write(
    shared: &ConventionCore,
    group: &RaftGroup,
    commands: Arc<Vec<Command>>,
    until: Instant,
) -> Result<Vec<Answer>, Option<NodeId>> {
    let began = now();
    let appended = match has_slow_disk(shared) {
        true => timeout_at(until, group.group_commit.append(commands)).await,
        false => timeout_at(until, append_alone(&group.raft, commands)).await,
    };
    appended.unwrap_or(Err(None)).inspect(|_| shared.leadership.confirmed(began))
}

fn has_slow_disk(shared: &ConventionCore) -> bool {
    shared.group.as_ref().is_some_and(|group| group.log.write_times().is_slow(now()))
}

async fn forward(
    shared: &ConventionCore,
    leader: Option<NodeId>,
    commands: &Arc<Vec<Command>>,
    unanswered: Unanswered,
    until: Instant,
) -> Result<Vec<Answer>, Option<NodeId>> {
    let Some(leader) = leader.filter(|leader| *leader != shared.me) else { return Err(None) };
    let request = PeerRequest::Propose(commands.as_ref().clone());
    let within = until.saturating_duration_since(Instant::now());
    match relay::ask_while_it_leads(shared, leader, request, unanswered, within).await {
        Ok(ConventionReply::Peer(PeerReply::Answers(answers))) if answers.len() == commands.len() => Ok(answers),
        Ok(ConventionReply::Peer(PeerReply::NotLeader(hint))) => Err(hint),
        _ => Err(None),
    }
}

/// The leader's information about a name.
#[derive(Debug)]
pub enum NameLookup {
    /// The name has this record.
    Found(Box<NameRecord>),
    /// It has no record and no actor.
    Free,
    /// It has no record, but the state store may have an archived actor with this name.
    MayBeArchived,
}

/// Reads a name from the leader.
pub(crate) async fn read_name(shared: &ConventionCore, name: &str) -> Result<NameLookup, ProposeError> {
    let until = Instant::now() + PROPOSE_WAIT;
    let mut unanswered = Unanswered::default();
    loop {
        if let Some(leader) = shared.leadership.leader() {
            let within = ATTEMPT_TIMEOUT.min(until.saturating_duration_since(Instant::now()));
            let request = PeerRequest::ReadName(name.into());
            match relay::ask_while_it_leads(shared, leader, request, unanswered, within).await {
                Ok(ConventionReply::Peer(PeerReply::Name(record))) => {
                    return Ok(record.map_or(NameLookup::Free, NameLookup::Found));
                }
                Ok(ConventionReply::Peer(PeerReply::NameMayBeArchived)) => return Ok(NameLookup::MayBeArchived),
                Ok(ConventionReply::Peer(PeerReply::NotLeader(hint))) => shared.leadership.hint(hint),
                _ => {
                    unanswered = unanswered.and(leader);
                    shared.leadership.hint(None);
                }
            }
        }
        if Instant::now() + RETRY_DELAY >= until {
            return Err(ProposeError::NoQuorum);
        }
        sleep(RETRY_DELAY).await;
    }
}
