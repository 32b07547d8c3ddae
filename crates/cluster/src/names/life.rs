//! Handles a named actor that stops, fails, is lost, restarts or moves to another host, and reports this to the directory.

use super::{Bid, NameAction, NameContext, NameStep, NameTurn, Then, Wake, create::QUORUM_PAUSE, refusal};
use crate::directory::{Answer, Command, Declaration};
use odeon_protocol::{
    Reason, Serial, Time,
    control::{Refusal, Restart},
    peer::Intent,
};
use std::{collections::hash_map::Entry, sync::Arc, time::Duration};

/// If the worker is lost more often than this during an actor's start, the actor is assumed to be the cause.
const LOST_STARTS: u32 = 3;
/// The back-off before the first restart that a policy allows; each later one doubles it, up to 128 times.
const BACK_OFF: Duration = Duration::from_millis(10);
/// The back-off before the second start of an actor that has lost its own process; each later one doubles it.
const LOSS_BACK_OFF: Duration = Duration::from_millis(200);
/// Shorter than the time for which messages are held for a name.
const LOSS_BACK_OFF_MAX: Duration = Duration::from_secs(5);
/// The count of lost processes is reset after this long without a loss.
const LOSSES_FORGOTTEN: Duration = Duration::from_secs(120);

/// The reason why a named actor restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestartCause {
    /// Its process is gone.
    Loss,
    /// It failed, and its policy allows one more start.
    Failure,
    /// It was stopped so that it can continue on another host or in the next process.
    Order,
}

/// Returns whether the policy allows another restart after those in `restarts`. If so, records the restart.
pub fn allows(policy: Restart, restarts: &mut Vec<Time>, now: Time) -> bool {
    let Restart::UpTo { max, within_ms } = policy else { return false };
    let within = Duration::from_millis(u64::from(within_ms));
    restarts.retain(|at| now.since(*at) < within);
    if restarts.len() >= max as usize {
        return false;
    }
    restarts.push(now);
    true
}

impl<R> super::Names<R> {
    /// Returns whether the actor has restarted after a failure within its policy's time window.
    #[must_use]
    pub fn has_restarted(&self, name: &str, policy: Restart, now: Time) -> bool {
        let Restart::UpTo { within_ms, .. } = policy else { return false };
        let within = Duration::from_millis(u64::from(within_ms));
        self.restarts.get(name).is_some_and(|restarts| restarts.iter().any(|at| now.since(*at) < within))
    }

    /// Returns whether the actor's policy allows another restart after a failure. If so, records the restart.
    pub fn may_restart(&mut self, name: &Arc<str>, policy: Restart, now: Time) -> bool {
        allows(policy, self.restarts.entry(name.clone()).or_default(), now)
    }

    pub(super) fn forget_failures(&mut self, name: &str) {
        self.restarts.remove(name);
        self.losses.remove(name);
    }
}

impl<R, H: NameContext> NameTurn<'_, R, H> {
    /// Notifies all waiters of a failed start. The name is freed if there is no such actor or none has ever run, unless the new actor was
    /// meant to replace a dormant one.
    pub(super) fn start_failed(&mut self, name: &Arc<str>, epoch: u64, why: Refusal) {
        self.names.held.remove(name);
        self.names.forget_failures(name);
        self.step(name, NameStep::Releasing);
        let command = match why.reason {
            Reason::NoSuchActor => Command::Released { name: name.clone(), epoch, dormant: false },
            _ => Command::StartFailed { name: name.clone(), epoch },
        };
        self.tell(command, Then::Fail(why));
    }

    /// From now on messages for the name are held for its next instance.
    pub(super) fn stopping(&mut self, name: &Arc<str>, serial: Serial, epoch: u64) {
        self.act(NameAction::Hold { name: name.clone(), epoch, serial });
        self.step_or_new(name, NameStep::Stopping);
    }

    pub(super) fn stopped(&mut self, name: &Arc<str>, epoch: u64, report: Command) {
        self.names.held.remove(name);
        self.names.forget_failures(name);
        self.act(NameAction::Unresolved { name: name.clone(), epoch });
        self.step_or_new(name, NameStep::Releasing);
        self.tell(report, Then::Released);
    }

    /// Claims the name under a new epoch, because the actor was lost with its worker or must restart after a failure.
    pub(super) fn again(&mut self, bid: Bid, after: RestartCause) {
        let name = bid.name.clone();
        let epoch = bid.follows;
        self.names.held.remove(&name);
        self.act(NameAction::Unresolved { name: name.clone(), epoch });
        self.step_or_new(&name, NameStep::Claiming);
        let Some(work) = self.work(&name) else { return };
        work.revives = true;
        work.lost_starts += u32::from(after == RestartCause::Loss);
        if work.lost_starts > LOST_STARTS {
            let text = format!(
                "{name}: the worker exited more than {LOST_STARTS} times while the actor was starting. See its output"
            );
            return self.start_failed(&name, epoch, refusal(Reason::StartFailed, text));
        }
        let back_off = self.back_off(&name, after, bid.declaration.policy.own_process);
        if back_off.is_zero() { self.claim(bid) } else { self.wake(&name, back_off, Wake::Rested(bid)) }
    }

    /// Returns the backoff for an actor that fails repeatedly or keeps losing its own process. A shared worker has a backoff of its own.
    fn back_off(&mut self, name: &Arc<str>, after: RestartCause, own_process: bool) -> Duration {
        match after {
            _ if self.host.is_stopping() => Duration::ZERO,
            RestartCause::Failure => {
                let failures = self.names.restarts.get(name).map_or(1, Vec::len);
                BACK_OFF * (1 << failures.saturating_sub(1).min(7))
            }
            RestartCause::Loss if own_process => {
                let (losses, last) = self.names.losses.get(name).copied().unwrap_or((0, self.now));
                let losses = if self.now.since(last) < LOSSES_FORGOTTEN { losses } else { 0 };
                self.names.losses.insert(name.clone(), (losses + 1, self.now));
                let doubled = |losses: u32| LOSS_BACK_OFF * (1 << (losses - 1).min(8));
                if losses == 0 { Duration::ZERO } else { doubled(losses).min(LOSS_BACK_OFF_MAX) }
            }
            RestartCause::Loss | RestartCause::Order => Duration::ZERO,
        }
    }

    /// Releases the name of an actor that was stopped because this host no longer meets its requirements. The name moves to a host that
    /// does, as soon as there is one.
    pub(super) fn unfit(&mut self, bid: Bid) {
        let name = bid.name.clone();
        let epoch = bid.follows;
        self.names.held.remove(&name);
        self.act(NameAction::Unresolved { name: name.clone(), epoch });
        self.step_or_new(&name, NameStep::Releasing);
        self.give_up(bid);
    }

    /// Releases the name to another host, because no local worker runs the type, this host no longer meets the requirements, or it is about
    /// to stop. The leader assigns a host as soon as there is one. If requests are waiting, this host searches too.
    pub(super) fn give_up(&mut self, bid: Bid) {
        self.names.forget_failures(&bid.name);
        self.step(&bid.name, NameStep::Releasing);
        let command = Command::GivenUp { name: bid.name.clone(), epoch: bid.follows };
        self.tell(command, Then::GivenUp(bid.declaration));
    }

    /// Resumes the names that wait for a worker: here if there is one now, and on another host if none is expected any more.
    pub(super) fn workers_changed(&mut self) {
        let awaiting = self.names.work.values().filter_map(|work| match &work.step {
            NameStep::AwaitingWorker(bid) => Some(bid.clone()),
            _ => None,
        });
        for bid in awaiting.collect::<Vec<_>>() {
            if self.host.runs(&bid.declaration.type_name) {
                self.claim(bid);
            } else if !self.host.awaits(&bid.declaration.type_name) {
                self.give_up(bid);
            }
        }
    }
}

/// Reporting a name's status to the name directory.
impl<R, H: NameContext> NameTurn<'_, R, H> {
    /// Sends a report. Without a quorum it is retried until it is committed, because the name stays with this host while its lease is
    /// renewed, and no other host knows its status.
    pub(super) fn tell(&mut self, command: Command, then: Then) {
        let Some((name, _)) = command.reports_on() else { return };
        *self.names.telling.entry(name.clone()).or_default() += 1;
        self.act(NameAction::Tell { command, then });
    }

    pub(super) fn on_reported(&mut self, command: Command, then: Then, answer: Result<Answer, Refusal>) {
        let Some(name) = command.reports_on().map(|(name, _)| name.clone()) else { return };
        if let Entry::Occupied(mut telling) = self.names.telling.entry(name.clone()) {
            *telling.get_mut() -= 1;
            if *telling.get() == 0 {
                telling.remove();
            }
        }
        let is_logged = answer.is_ok();
        let is_done = answer == Ok(Answer::Done);
        if answer.is_err_and(|why| why.reason == Reason::NoQuorum) {
            self.tell_later(&name, command);
        }
        match then {
            Then::Nothing => {}
            Then::Fail(why) => self.fail(&name, why),
            Then::HandedOver { bid, to } => self.handed_over(bid, to, is_done),
            Then::Released => self.released(&name),
            Then::GivenUp(declaration) => self.given_up(&name, declaration, is_logged),
        }
    }

    fn released(&mut self, name: &Arc<str>) {
        let now = self.now;
        let Some(work) = self.work(name) else { return };
        if work.waiters.is_empty() {
            self.names.work.remove(name);
            return;
        }
        work.since = now;
        work.tries = 0;
        self.read(name, true);
    }

    fn given_up(&mut self, name: &Arc<str>, declaration: Arc<Declaration>, is_logged: bool) {
        let Some(work) = self.work(name) else { return };
        if is_logged && work.waiters.is_empty() {
            self.names.work.remove(name);
            return;
        }
        let spec = Bid { name: name.clone(), declaration, follows: 0 }.spec();
        work.spec = Some(spec);
        work.intent = work.intent.max(Intent::Start);
        work.here = false;
        work.revives = false;
        self.read(name, true);
    }

    fn tell_later(&mut self, name: &Arc<str>, command: Command) {
        match self.names.unreported.entry(name.clone()) {
            Entry::Occupied(mut last) => {
                if turn_of(&command) > turn_of(last.get()) {
                    last.insert(command);
                }
            }
            Entry::Vacant(none) => {
                none.insert(command);
                self.wake(name, QUORUM_PAUSE, Wake::Tell);
            }
        }
    }

    pub(super) fn woken(&mut self, name: &Arc<str>, wake: Wake) {
        match wake {
            Wake::Read => self.read(name, true),
            Wake::Rested(bid) => {
                if self.names.work.get(name).is_some_and(|work| matches!(work.step, NameStep::Claiming)) {
                    self.claim(bid);
                }
            }
            Wake::Tell => {
                if let Some(command) = self.names.unreported.remove(name) {
                    self.tell(command, Then::Nothing);
                }
            }
        }
    }
}

/// Orders the reports for a name: by epoch, and within an epoch the start comes before the outcome.
const fn turn_of(command: &Command) -> (u64, bool) {
    match command {
        Command::Started { epoch, .. } => (*epoch, false),
        Command::StartFailed { epoch, .. }
        | Command::Released { epoch, .. }
        | Command::GivenUp { epoch, .. }
        | Command::Archive { epoch, .. } => (*epoch, true),
        _ => (0, false),
    }
}
