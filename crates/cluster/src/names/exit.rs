//! Decides what becomes of a global name after its actor has exited.

use super::RestartCause;
use odeon_protocol::{ExitCause, NodeId};

/// Whether an actor is stopping, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopCause {
    /// It has not reported that it is stopping.
    No,
    /// It stops by itself or on request.
    ByItself,
    /// Its process was already stopping, so the actor restarts elsewhere.
    WithProcess,
    /// It was told to stop so that its next instance can start.
    ToMove,
}

/// The circumstances of a named actor's exit.
#[derive(Clone, Copy, Debug)]
pub struct NamedExit<'a> {
    /// The cause that is reported to others.
    pub cause: &'a ExitCause,
    /// Why the actor was stopping.
    pub stops: StopCause,
    /// Whether its `start` hook reported that the actor does not exist.
    pub not_found: bool,
    /// Whether it received a stop request.
    pub told_to_stop: bool,
    /// Whether it has deleted its state.
    pub is_deleted: bool,
    /// Whether the restart policy applies to the cause.
    pub is_restartable: bool,
    /// Whether it has restarted recently enough to count towards its policy's limit.
    pub has_restarted: bool,
    /// Whether it has accepted its release during a move.
    pub is_released: bool,
    /// The host to which it was moving.
    pub next_host: Option<NodeId>,
    /// Whether this host no longer meets its requirements.
    pub is_unfit: bool,
    /// Whether its worker is stopping. A dedicated process does not count, because it stops with its actor.
    pub is_worker_stopping: bool,
    /// Whether the agent is stopping.
    pub is_agent_stopping: bool,
    /// Whether this host has lost its names.
    pub is_fenced: bool,
}

/// The outcome for the name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameFate<'a> {
    /// The actor starts again.
    Restart(RestartCause),
    /// The actor continues on the given host.
    Move(NodeId),
    /// The name becomes dormant, and only a message starts the actor again.
    Release,
    /// The start has failed with this message. The parent is notified.
    StartFailed(&'a str),
    /// The name waits for a host that meets its requirements. The parent is notified.
    Unfit,
    /// The actor has stopped. The parent is notified.
    Stopped,
}

impl<'a> NamedExit<'a> {
    /// Decides the fate of the name. `may_restart` is called only for a restart after a failure, because it counts the restart.
    pub fn fate(&self, may_restart: impl FnOnce() -> bool) -> NameFate<'a> {
        if self.is_deleted {
            return NameFate::Stopped;
        }
        let process_stops = match self.stops {
            StopCause::No | StopCause::ToMove => self.is_agent_stopping || self.is_worker_stopping,
            StopCause::ByItself => false,
            StopCause::WithProcess => true,
        };
        if let ExitCause::NeverStarted(text) = self.cause
            && !process_stops
        {
            // If it failed before, something that it depends on may still be unavailable.
            let retries = !self.not_found && !self.told_to_stop && self.has_restarted && may_restart();
            return if retries { NameFate::Restart(RestartCause::Failure) } else { NameFate::StartFailed(text) };
        }
        if self.is_fenced && (*self.cause == ExitCause::Killed || self.stops == StopCause::No) {
            // It was stopped because the lease was lost, so it restarts under its name on any host.
            return NameFate::Restart(RestartCause::Order);
        }
        if self.is_released {
            return NameFate::Release;
        }
        if let Some(to) = self.next_host {
            return NameFate::Move(to);
        }
        if self.is_restartable && !self.told_to_stop && !self.is_agent_stopping && may_restart() {
            return NameFate::Restart(RestartCause::Failure);
        }
        if process_stops {
            // The process is stopping, not the actor. The actor restarts on another host, or here in the next process.
            return NameFate::Restart(RestartCause::Order);
        }
        if self.is_unfit { NameFate::Unfit } else { NameFate::Stopped }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    const fn exit(cause: &ExitCause) -> NamedExit<'_> {
        NamedExit {
            cause,
            stops: StopCause::ByItself,
            not_found: false,
            told_to_stop: false,
            is_deleted: false,
            is_restartable: false,
            has_restarted: false,
            is_released: false,
            next_host: None,
            is_unfit: false,
            is_worker_stopping: false,
            is_agent_stopping: false,
            is_fenced: false,
        }
    }

    /// Returns the fate of an exit that must not count as a restart after a failure.
    fn uncounted(exit: NamedExit<'_>) -> NameFate<'_> {
        exit.fate(|| panic!("a restart was counted"))
    }

    #[test]
    fn an_actor_outlives_its_process_unless_it_had_begun_to_stop_by_itself() {
        let by_itself = NamedExit { is_worker_stopping: true, ..exit(&ExitCause::Stopped) };
        assert_eq!(uncounted(by_itself), NameFate::Stopped);
        assert_eq!(uncounted(NamedExit { stops: StopCause::No, ..by_itself }), NameFate::Restart(RestartCause::Order));
    }

    #[test]
    fn a_deletion_takes_precedence_over_a_lost_lease_and_that_over_a_move() {
        let moving = NamedExit { next_host: Some(NodeId(2)), ..exit(&ExitCause::Killed) };
        assert_eq!(uncounted(moving), NameFate::Move(NodeId(2)));
        let fenced = NamedExit { is_fenced: true, ..moving };
        assert_eq!(uncounted(fenced), NameFate::Restart(RestartCause::Order));
        assert_eq!(uncounted(NamedExit { is_deleted: true, ..fenced }), NameFate::Stopped);
    }

    #[test]
    fn a_failed_start_is_repeated_only_after_an_earlier_restart_and_within_the_limit() {
        let cause = ExitCause::NeverStarted("no database".into());
        assert_eq!(uncounted(exit(&cause)), NameFate::StartFailed("no database"));
        let again = NamedExit { has_restarted: true, ..exit(&cause) };
        assert_eq!(again.fate(|| true), NameFate::Restart(RestartCause::Failure));
        assert_eq!(again.fate(|| false), NameFate::StartFailed("no database"));
    }
}
