//! Stops a system's actors and threads.

use super::SystemInner;
use crate::{
    clock,
    error::{Error, Result},
    runtime::{
        binding,
        core::{AnyCell, cell, handoff::HANDS_OFF, reply::ReplyRoute},
    },
};
use odeon_protocol::{
    erase::boxed,
    limits::{MOVE_OWED_WAIT, STOP_GRACE},
};
use std::{
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The waves of a program that stops itself. The percentages are of [`STOP_GRACE`].
const OWN_WAVES: [Wave; 4] = [
    Wave { actors: Actors::Most, order: Order::FinishQueue, until_percent: 75 },
    Wave { actors: Actors::All, order: Order::FinishQueue, until_percent: 90 },
    Wave { actors: Actors::All, order: Order::SkipQueue, until_percent: 100 },
    Wave { actors: Actors::All, order: Order::Kill, until_percent: 110 },
];

/// The waves of a worker. The percentages are of the time until its agent kills it. Its actors skip their queues early, because the
/// messages that were sent within the process would be lost with it, and a running handler has to return first.
const WORKER_WAVES: [Wave; 5] = [
    Wave { actors: Actors::Most, order: Order::FinishQueue, until_percent: 50 },
    Wave { actors: Actors::Most, order: Order::SkipQueue, until_percent: 75 },
    Wave { actors: Actors::All, order: Order::FinishQueue, until_percent: 85 },
    Wave { actors: Actors::All, order: Order::SkipQueue, until_percent: 90 },
    Wave { actors: Actors::All, order: Order::Kill, until_percent: 95 },
];

impl SystemInner {
    /// Stops the ordinary actors, then the actors that stop last, and then the threads.
    ///
    /// `killed_at` is the time of [`clock::fine`] at which the agent kills the process, if it does. It fails if messages have not reached
    /// the agent.
    pub(crate) async fn stop(self: &Arc<Self>, killed_at: Option<u64>) -> Result {
        self.await_held_messages().await;
        self.mark_stopping();
        self.backend().close().await;
        match killed_at {
            Some(at) => self.end_actors(&WORKER_WAVES, Duration::from_nanos(at.saturating_sub(clock::fine()))).await,
            None => self.end_actors(&OWN_WAVES, STOP_GRACE).await,
        }
        within(STOP_GRACE / 2, binding::attempts_cleaned_up(self), &self.tokio).await;
        self.await_relayed_replies().await;
        if let Some(sealed) = self.backend().seal() {
            within(STOP_GRACE / 10, sealed, &self.tokio).await;
        }
        let outstanding = self.backend().figures().counts.outstanding;
        self.end_threads();
        let has_sent_all = self.await_last_frames().await;
        self.end_rest();
        if has_sent_all || outstanding == 0 {
            return Ok(());
        }
        let text = format!(
            "up to {outstanding} messages of this process are lost, because the agent has stopped reading them. Check that the agent \
             runs, and send them again"
        );
        Err(Error::Unreachable { text, may_have_run: true })
    }

    /// Does the same as [`Self::stop`] for a caller that has nobody to return an error to.
    pub(crate) async fn stop_and_log(self: &Arc<Self>, killed_at: Option<u64>) {
        if let Err(error) = self.stop(killed_at).await {
            tracing::error!(%error, "failed to send the last messages");
        }
    }

    /// Returns whether the queued frames have left the process. It waits for that, because the program may end right after its system.
    ///
    /// It counts intervals instead of reading a clock, so that a pause of the process does not use up the time.
    async fn await_last_frames(&self) -> bool {
        let mut has_sent_all = true;
        {
            let mut ended = pin!(async {
                for stage in [self.backend().sent(), self.backend().flushed()].into_iter().flatten() {
                    has_sent_all &= stage.await;
                }
            });
            let mut intervals = 0..STOP_GRACE.as_millis() / POLL_INTERVAL.as_millis();
            while !within(POLL_INTERVAL, &mut ended, &self.tokio).await {
                if intervals.next().is_none() {
                    return false;
                }
            }
        }
        has_sent_all
    }

    /// Lets durable actors send the messages that they hold, while their receivers still take messages (SN-5).
    async fn await_held_messages(&self) {
        let cells = self.registry.all();
        let durable = Vec::from_iter(cells.iter().filter_map(|cell| cell.head().saves.as_ref()));
        durable.iter().for_each(|saves| saves.hurry_sends());
        let mut waiting = Vec::from_iter(durable.iter().filter_map(|saves| saves.watch_sends()));
        for _ in 0..(STOP_GRACE / 4).as_millis() / POLL_INTERVAL.as_millis() {
            waiting.retain(|has_sent| !has_sent());
            if waiting.is_empty() {
                return;
            }
            within(POLL_INTERVAL, std::future::pending(), &self.tokio).await;
        }
    }

    /// Waits for replies that other processes relay to their callers through this process. The actor that forwarded such an ask may
    /// already have moved, so only the process has to keep running.
    async fn await_relayed_replies(&self) {
        let mut slots = [self.backend().pending_asks(), self.replies.slots()].concat();
        slots.retain(|slot| matches!(slot.route(), ReplyRoute::Relayed(_)) && slot.is_open());
        for _ in 0..MOVE_OWED_WAIT.as_millis() / POLL_INTERVAL.as_millis() {
            if slots.is_empty() {
                return;
            }
            slots.retain(|slot| slot.is_open());
            // Also wait after the last slot has closed, because a slot closes just before its reply is queued.
            within(POLL_INTERVAL, std::future::pending(), &self.tokio).await;
        }
    }

    async fn end_actors(&self, waves: &[Wave], time: Duration) {
        let began = clock::fine();
        let unheard = || self.counters.unheard.load(Ordering::Relaxed);
        let mut unheard_after_first_wave = None;
        for wave in waves {
            let elapsed = Duration::from_nanos(clock::fine().saturating_sub(began));
            let left = (time * wave.until_percent / 100).saturating_sub(elapsed);
            within(left, self.end_wave(wave), &self.tokio).await;
            if self.registry.len() == 0 {
                break;
            }
            unheard_after_first_wave.get_or_insert_with(unheard);
        }
        if let Some(count @ 1..) = unheard_after_first_wave.map(|before| unheard() - before) {
            tracing::warn!(count, "the system has stopped before its actors had handled all their messages");
        }
    }

    async fn end_wave(&self, wave: &Wave) {
        loop {
            let ended = self.emptied.notified();
            tokio::pin!(ended);
            ended.as_mut().enable();
            let stays = |cell: &Arc<dyn AnyCell>| wave.actors == Actors::Most && cell.head().kind.options.stops_last;
            let (staying, going): (Vec<_>, Vec<_>) = self.registry.all().into_iter().partition(stays);
            self.staying.store(staying.len(), Ordering::SeqCst);
            if going.is_empty() {
                return;
            }
            going.iter().for_each(|cell| wave.order.give(cell));
            ended.await;
        }
    }

    /// Stops the threads and abandons any actors that are still alive.
    pub(crate) fn shut_down(&self) {
        self.end_threads();
        self.end_rest();
    }

    fn end_threads(&self) {
        self.scheduler.stop();
        self.timers.stop();
        if let Some(backend) = self.backend.get() {
            backend.closed();
        }
    }

    fn end_rest(&self) {
        self.returns.close();
        self.letters.close();
        self.hosts.close();
        self.topics.close();
        if let Some(runtime) = self.runtime.lock().take() {
            runtime.shutdown_background();
        }
    }
}

/// One step in which a system stops its actors. It ends early when these actors have exited.
struct Wave {
    actors: Actors,
    order: Order,
    until_percent: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Actors {
    /// All actors except those that stop last.
    Most,
    All,
}

#[derive(Clone, Copy)]
enum Order {
    /// Stop after the queued messages.
    FinishQueue,
    /// Stop after the running handler. The queued messages go to the name's next instance, or are returned.
    SkipQueue,
    Kill,
}

impl Order {
    fn give(self, cell: &Arc<dyn AnyCell>) {
        match self {
            Self::FinishQueue => cell::end(cell, false),
            Self::SkipQueue => {
                cell::end(cell, false);
                cell::signal(cell, HANDS_OFF);
            }
            Self::Kill => cell::end(cell, true),
        }
    }
}

impl Drop for SystemInner {
    fn drop(&mut self) {
        // No handle remains through which the system could be stopped.
        self.end_threads();
        // Dropping a runtime blocks until its threads exit, which is not allowed on a thread of another runtime.
        if let Some(runtime) = self.runtime.get_mut().take() {
            runtime.shutdown_background();
        }
    }
}

/// Waits for a future on any runtime, using the `tokio` handle for the timeout.
async fn within(span: Duration, future: impl Future<Output = ()>, tokio: &tokio::runtime::Handle) -> bool {
    let (done, over) = tokio::sync::oneshot::channel();
    let alarm = tokio.spawn(boxed(async move {
        tokio::time::sleep(span).await;
        let _ = done.send(());
    }));
    let in_time = tokio::select! {
        biased;
        () = future => true,
        _ = over => false,
    };
    alarm.abort();
    in_time
}
