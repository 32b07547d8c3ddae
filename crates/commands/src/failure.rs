//! Command failures, which consist of an exit code and one line of the form `odeon: operation: cause. Advice`.

use odeon_protocol::{FailureDetail, Reason};
use std::{fmt, process::ExitCode};

/// Exit codes, as scripts rely on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum ExitStatus {
    /// It failed.
    Failed = 1,
    /// Wrong usage.
    Usage = 2,
    /// No agent reached.
    NoAgent = 3,
    /// No such actor, global name, type or host.
    NotFound = 4,
    /// Timed out.
    TimedOut = 5,
    /// Refused: quorum, convention, token, requirement.
    Refused = 6,
}

/// A cause of a failure that some commands handle specially.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// A message that has fields was sent without any.
    NullBody,
    /// No agent was reached, and the text explains how to reach the hosts of `odeon dev`.
    DevHosts,
}

/// A failed command.
#[derive(Debug)]
pub(crate) struct CommandFailure {
    pub(crate) code: ExitStatus,
    pub(crate) text: String,
    pub(crate) cause: Option<Cause>,
}

impl CommandFailure {
    pub(crate) fn new(code: ExitStatus, text: impl fmt::Display) -> Self {
        Self { code, text: text.to_string(), cause: None }
    }

    pub(crate) fn caused_by(self, cause: Cause) -> Self {
        Self { cause: Some(cause), ..self }
    }

    /// A failure without a more specific exit code.
    pub(crate) fn failed(text: impl fmt::Display) -> Self {
        Self::new(ExitStatus::Failed, text)
    }

    pub(crate) fn usage(text: impl fmt::Display) -> Self {
        Self::new(ExitStatus::Usage, text)
    }

    /// A refusal by the runtime, with its typed reason.
    pub(crate) fn reason(reason: Reason, text: impl fmt::Display) -> Self {
        let code = code_of(reason);
        let text = text.to_string();
        match FailureDetail::of(reason, &text) {
            Some(FailureDetail::NotPermitted) => Self::new(ExitStatus::Refused, text),
            Some(FailureDetail::NullBody) => Self::new(code, text).caused_by(Cause::NullBody),
            _ => Self::new(code, text),
        }
    }

    /// A failure to connect to the agent.
    pub(crate) fn unconnected(error: &odeon::Error) -> Self {
        match error {
            odeon::Error::Unreachable { text, .. } => Self::new(ExitStatus::NoAgent, text),
            other => Self::reason(other.reason(), other),
        }
    }

    /// Prints the error, and returns the exit code.
    pub(crate) fn report(&self) -> ExitCode {
        self.say();
        ExitCode::from(self.code as u8)
    }

    /// Prints the error to standard error as one line.
    pub(crate) fn say(&self) {
        let lines: Vec<&str> = self.text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        crate::output::note(format!("odeon: {}", crate::output::printable(&lines.join(": "))));
    }
}

const fn code_of(reason: Reason) -> ExitStatus {
    match reason {
        Reason::NoSuchActor | Reason::NoSuchType | Reason::ActorStopped => ExitStatus::NotFound,
        Reason::Deadline => ExitStatus::TimedOut,
        Reason::NoQuorum | Reason::NoHost | Reason::Fenced => ExitStatus::Refused,
        _ => ExitStatus::Failed,
    }
}

pub(crate) type CommandOutcome = Result<(), CommandFailure>;

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_node::convention::ProposeError;

    #[test]
    fn an_unreachable_quorum_comes_with_advice() {
        let failure = CommandFailure::reason(Reason::NoQuorum, ProposeError::NoQuorum);
        assert_eq!(failure.code, ExitStatus::Refused);
        assert!(failure.text.starts_with(&ProposeError::NoQuorum.to_string()), "{}", failure.text);
        assert!(failure.text.contains("odeon recover"), "{}", failure.text);
        let only =
            CommandFailure::reason(Reason::NoQuorum, "h1 is the only voter: have another host join with --role voter");
        assert!(only.code == ExitStatus::Refused && !only.text.contains("odeon recover"), "{}", only.text);
    }
}
