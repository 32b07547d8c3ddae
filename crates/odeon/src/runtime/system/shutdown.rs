//! Stops a system's actors and threads.

use super::SystemInner;
use crate::runtime::{
    binding,
    core::{AnyCell, cell, reply::ReplyRoute},
};
use odeon_protocol::{
    erase::boxed,
    limits::{MOVE_OWED_WAIT, STOP_GRACE},
};
use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl SystemInner {
    /// Stops the ordinary actors, then the actors that stop last, and then the threads.
    pub(crate) async fn stop(self: &Arc<Self>) {
        self.await_held_messages().await;
        self.mark_stopping();
        self.backend().close().await;
        let waves = [(Wave::Most, STOP_GRACE / 4 * 3), (Wave::All, STOP_GRACE / 4), (Wave::Killed, STOP_GRACE / 10)];
        for (wave, span) in waves {
            within(span, self.end_wave(wave), &self.tokio).await;
            if self.registry.len() == 0 {
                break;
            }
        }
        within(STOP_GRACE / 2, binding::attempts_cleaned_up(self), &self.tokio).await;
        self.await_relayed_replies().await;
        if let Some(sealed) = self.backend().seal() {
            within(STOP_GRACE / 10, sealed, &self.tokio).await;
        }
        self.end_threads();
        if let Some(sent) = self.backend().sent() {
            // A program may end right after this.
            within(STOP_GRACE / 10, sent, &self.tokio).await;
        }
        if let Some(flushed) = self.backend().flushed() {
            within(STOP_GRACE / 2, flushed, &self.tokio).await;
        }
        self.end_rest();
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

    async fn end_wave(&self, wave: Wave) {
        loop {
            let ended = self.emptied.notified();
            tokio::pin!(ended);
            ended.as_mut().enable();
            let stays = |cell: &Arc<dyn AnyCell>| wave == Wave::Most && cell.head().kind.options.stops_last;
            let (staying, going): (Vec<_>, Vec<_>) = self.registry.all().into_iter().partition(stays);
            self.staying.store(staying.len(), Ordering::SeqCst);
            if going.is_empty() {
                return;
            }
            going.iter().for_each(|cell| cell::end(cell, wave == Wave::Killed));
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

/// The steps in which a system stops its actors.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wave {
    /// Stop all actors except those that stop last.
    Most,
    All,
    /// Kill the actors that have not stopped.
    Killed,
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
        () = future => true,
        _ = over => false,
    };
    alarm.abort();
    in_time
}
