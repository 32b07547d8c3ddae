//! The watcher's side of a watch, which keeps an ask open at the target until it learns that the target has exited.
//!
//! - **WA-1.** Only a reply or a definite refusal ends a watch. After any other failure, the ask is repeated.
//! - **WA-2.** Each ask expires, so a target forgets the watchers that are gone. The next ask is sent before the previous one expires.

use super::{
    notice::Notice,
    watchers::{Question, WatchReply, WatchRequest},
};
use crate::{
    error::{Error, Result},
    runtime::{
        core::{current, envelope::AskPath},
        reference::RawRef,
        sending::Ask,
        system::SystemInner,
    },
};
use odeon_protocol::{Address, Backoff, Direct, ExitCause, erase::boxed};
use std::{
    future::pending,
    mem,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

const RENEW_INTERVAL: Duration = Duration::from_secs(60);
const ASK_TIMEOUT: Duration = Duration::from_secs(90);
const FIRST_BACKOFF: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// An ask that was sent when it was created, so that it precedes the watcher's next messages.
struct SentAsk {
    ask: Ask<(), WatchRequest>,
    early: Option<Result<WatchReply>>,
}

impl SentAsk {
    fn new(target: &RawRef, question: Question, local: Option<Arc<Notice>>) -> Self {
        let request = WatchRequest { question, is_direct: matches!(target.address(), Address::Direct(_)), local };
        let mut sent =
            Self { ask: Ask::new(target.clone(), request, AskPath::to_any()).timeout(ASK_TIMEOUT), early: None };
        sent.early = sent.try_reply();
        sent
    }

    fn try_reply(&mut self) -> Option<Result<WatchReply>> {
        match Pin::new(self).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(reply) => Some(reply),
            Poll::Pending => None,
        }
    }
}

impl Future for SentAsk {
    type Output = Result<WatchReply>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.early.take().map_or_else(|| Pin::new(&mut self.ask).poll(cx), Poll::Ready)
    }
}

/// Follows a target in another process.
struct Follower {
    system: Arc<SystemInner>,
    notice: Arc<Notice>,
}

/// Begins a watch. It needs a task only if the target is not in this process.
pub(super) fn start(system: &Arc<SystemInner>, target: RawRef, notice: Arc<Notice>) {
    // The asks must neither inherit a handler's deadline nor count as a cycle.
    let _task = current::leave_handler();
    let exit = SentAsk::new(&target, Question::AwaitExit, Some(notice.clone()));
    if notice.is_local() {
        return;
    }
    if let Some(Err(Error::NoSuchActor(_))) = &exit.early {
        return notice.terminate(ExitCause::NotRunning);
    }
    let location = match target.address() {
        Address::Direct(place) => Ok(place),
        _ => Err(SentAsk::new(&target, Question::Locate, None)),
    };
    let follower = Follower { system: system.clone(), notice: notice.clone() };
    let task = system.tokio.spawn(boxed(async move {
        if let Some(cause) = follower.run(&target, exit, location).await {
            follower.notice.terminate(cause);
        }
    }));
    notice.set_task(task.abort_handle());
}

impl Drop for Follower {
    fn drop(&mut self) {
        if !self.notice.is_local() {
            self.notice.terminate(ExitCause::WatchFailed("the watcher's system has stopped".to_owned()));
        }
    }
}

impl Follower {
    /// Returns the cause of the exit, or `None` if the target turned out to be in this process.
    async fn run(
        &self,
        target: &RawRef,
        mut exit: SentAsk,
        mut location: Result<Direct, SentAsk>,
    ) -> Option<ExitCause> {
        let place = loop {
            let located = match location {
                Ok(place) => break place,
                Err(locate) => locate.await,
            };
            if let Ok(WatchReply::Located(place)) = located {
                break place;
            }
            match (exit.try_reply(), located) {
                (Some(Ok(reply)), _) | (_, Ok(reply)) => return cause_in(reply),
                (_, Err(error)) => match cause_without_instance(&error) {
                    Some(cause) => return Some(cause),
                    None => self.system.timers.sleep(BACKOFF_MAX).await,
                },
            }
            exit = SentAsk::new(target, Question::AwaitExit, Some(self.notice.clone()));
            location = Err(SentAsk::new(target, Question::Locate, None));
        };
        tokio::select! {
            biased;
            cause = self.await_exit(place, exit) => cause,
            never = self.report_reachability(place) => never,
        }
    }

    async fn await_exit(&self, place: Direct, mut current: SentAsk) -> Option<ExitCause> {
        let instance = RawRef::bound(&self.system, Address::Direct(place));
        let ask = || SentAsk::new(&instance, Question::AwaitExit, Some(self.notice.clone()));
        let mut previous = None::<SentAsk>;
        let mut evidence = Evidence::default();
        let mut backoff = Backoff::new(FIRST_BACKOFF, BACKOFF_MAX);
        loop {
            let previous_reply = async {
                match &mut previous {
                    Some(previous) => previous.await,
                    None => pending().await,
                }
            };
            let outcome = tokio::select! {
                biased;
                Ok(reply) = previous_reply => Some(Ok(reply)),
                outcome = &mut current => Some(outcome),
                () = self.system.timers.sleep(RENEW_INTERVAL) => None,
            };
            match outcome {
                None => {
                    previous = Some(mem::replace(&mut current, ask()));
                    backoff.reset();
                }
                Some(Ok(reply)) => return cause_in(reply),
                Some(Err(error)) => {
                    if let Some(cause) = evidence.add(&error) {
                        return Some(cause);
                    }
                    self.system.timers.sleep(backoff.next_delay()).await;
                    current = ask();
                }
            }
        }
    }

    async fn report_reachability(&self, place: Direct) -> Option<ExitCause> {
        let mut changes = self.system.hosts.changes();
        self.system.backend().watch_hosts();
        loop {
            if let Some(is_reachable) = self.system.hosts.is_reachable(place) {
                self.notice.set_reachable(is_reachable);
            }
            if changes.changed().await.is_err() {
                return pending().await;
            }
        }
    }
}

fn cause_in(reply: WatchReply) -> Option<ExitCause> {
    match reply {
        WatchReply::Exited(cause) => Some(cause),
        WatchReply::Local => None,
        WatchReply::Troupe(_) | WatchReply::Located(_) => {
            Some(ExitCause::WatchFailed("it is a troupe. Watch its members instead".to_owned()))
        }
    }
}

fn refused(error: &Error) -> ExitCause {
    ExitCause::WatchFailed(error.to_string())
}

/// Interprets a failure to reach the holder of a name. Returns `None` if a later attempt may succeed.
fn cause_without_instance(error: &Error) -> Option<ExitCause> {
    match error {
        Error::NoSuchActor(_) | Error::NotFound => Some(ExitCause::NotRunning),
        Error::StartFailed(text) | Error::NoSuchType(text) | Error::NoHost(text) => {
            Some(ExitCause::NeverStarted(text.clone()))
        }
        Error::Unsupported(_) | Error::Unbound(_) | Error::TooBig { .. } => Some(refused(error)),
        _ => None,
    }
}

/// What the failed asks to one instance have shown so far.
#[derive(Default)]
struct Evidence {
    /// The likely cause, in case the next ask finds that the instance is gone.
    suspected: Option<ExitCause>,
}

impl Evidence {
    /// Returns the cause if the failure proves that the instance has exited.
    fn add(&mut self, error: &Error) -> Option<ExitCause> {
        match error {
            Error::HostLost { .. } => return Some(ExitCause::HostLost),
            Error::WorkerLost { may_have_run: false, .. } => return Some(ExitCause::ProcessLost),
            Error::NoSuchActor(_) | Error::ActorStopped { .. } => {
                return Some(self.suspected.take().unwrap_or(ExitCause::NotRunning));
            }
            Error::Unsupported(_) => return Some(refused(error)),
            // An ask that was in flight fails like this for the loss of either a process or a host.
            Error::WorkerLost { .. } => self.suspected = Some(ExitCause::ProcessLost),
            Error::Fenced { may_have_run: true, .. } => self.suspected = Some(ExitCause::Fenced),
            _ => {}
        }
        None
    }
}

/// Returns the troupe that a reference leads to, and starts it as a message would.
pub(crate) async fn troupe_behind(target: &RawRef) -> Result<Option<Direct>> {
    let request = WatchRequest { question: Question::Locate, is_direct: false, local: None };
    match Ask::<(), _>::new(target.clone(), request, AskPath::to_any()).await? {
        WatchReply::Troupe(troupe) => Ok(Some(troupe)),
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::Reason;

    fn verdict(failures: &[(Reason, bool)]) -> Option<ExitCause> {
        let mut evidence = Evidence::default();
        failures.iter().find_map(|(reason, may_have_run)| evidence.add(&Error::from_wire(*reason, "", *may_have_run)))
    }

    #[test]
    fn an_outage_never_counts_as_an_exit() {
        for reason in [Reason::Unreachable, Reason::Deadline, Reason::Full, Reason::Fenced, Reason::NoQuorum] {
            assert_eq!(verdict(&[(reason, true), (reason, false), (reason, true)]), None, "{reason}");
        }
    }

    #[test]
    fn a_loss_in_flight_is_confirmed_by_the_next_ask() {
        let lost = (Reason::WorkerLost, true);
        assert_eq!(verdict(&[lost]), None);
        assert_eq!(verdict(&[lost, (Reason::NoSuchActor, false)]), Some(ExitCause::ProcessLost));
        assert_eq!(verdict(&[lost, (Reason::HostLost, false)]), Some(ExitCause::HostLost));
        assert_eq!(verdict(&[(Reason::Unreachable, true), (Reason::NoSuchActor, false)]), Some(ExitCause::NotRunning));
    }
}
