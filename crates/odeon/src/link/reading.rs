//! Reads the link. Reading is a role that can move from one thread to another.
//!
//! The thread that holds the role reads frames and delivers messages to mailboxes. It also runs the first actors that become ready (see
//! [`Guest`]), which saves one thread wakeup on each side of an ask. If such an actor blocks the thread, another thread takes over the
//! role one tick later.
//!
//! A link inside the agent's process is read by a task of the router. The router's thread is then borrowed to run those actors (see
//! [`BorrowedReader`]).
//!
//! - **RD-1.** Only the holder of the role reads, so frames are processed in the order of their arrival.

use super::Link;
use crate::{
    clock,
    runtime::{
        core::scheduler::{Guest, Scheduler},
        system::SystemInner,
    },
};
use odeon_transport::{
    frame_io::{BlockingFrames, ReadError},
    lending::{LendingRuntime, ThreadJob},
};
use parking_lot::Mutex;
use std::{io, sync::Arc, thread, time::Duration};
use tokio::{runtime::Handle, sync::oneshot};

/// The result with which reading ended.
pub(super) type ReadEnd = Result<(), ReadError>;

/// The state that is passed on with the reader role.
struct ReadingRole {
    link: Arc<Link>,
    scheduler: Arc<Scheduler>,
    tokio: Handle,
    frames: Mutex<BlockingFrames>,
    ended: Mutex<Option<oneshot::Sender<ReadEnd>>>,
}

/// Starts reading on a dedicated thread. The returned channel receives the result when the stream ends.
pub(super) fn start(
    link: &Arc<Link>,
    system: &SystemInner,
    frames: BlockingFrames,
) -> io::Result<oneshot::Receiver<ReadEnd>> {
    let (sender, ended) = oneshot::channel();
    let reading = Arc::new(ReadingRole {
        link: link.clone(),
        scheduler: system.scheduler.clone(),
        tokio: system.tokio.clone(),
        frames: Mutex::new(frames),
        ended: Mutex::new(Some(sender)),
    });
    let next = Arc::downgrade(&reading);
    reading.scheduler.set_replace_guest(move || {
        let Some(reading) = next.upgrade() else { return false };
        let replaced = reading.hold(true);
        replaced
            .inspect_err(|error| tracing::warn!(%error, "failed to start a replacement thread to read from the agent"))
            .is_ok()
    });
    reading.hold(false)?;
    Ok(ended)
}

impl ReadingRole {
    /// Passes the role to a new thread. `after_slow` is set if an actor is blocking the previous thread.
    fn hold(self: Arc<Self>, after_slow: bool) -> io::Result<()> {
        thread::Builder::new().name("odeon-read".to_owned()).spawn(move || self.read(after_slow)).map(drop)
    }

    /// Reads until the stream ends or another thread takes over the role.
    fn read(&self, after_slow: bool) {
        let _tokio = self.tokio.enter();
        let guest = self.scheduler.seat_guest(after_slow);
        loop {
            let arrive = || _ = guest.as_ref().inspect(|guest| guest.arrive());
            let read = self.frames.lock().read(arrive, |batch| self.link.take_batch(batch));
            if !matches!(read, Ok(true)) {
                if let Some(ended) = self.ended.lock().take() {
                    // The receiver may have stopped waiting.
                    let _ = ended.send(read.map(drop));
                }
                return;
            }
            self.link.start_reading_large();
            if !guest.as_ref().is_none_or(Guest::run) {
                return;
            }
        }
    }
}

/// The reader role on the thread of an agent's router.
pub(super) struct BorrowedReader {
    lender: LendingRuntime,
    scheduler: Arc<Scheduler>,
    seat: Arc<Mutex<BorrowedSeat>>,
    run_actors: ThreadJob,
}

struct BorrowedSeat {
    /// `None` while the thread runs actors, and after an actor has blocked the thread.
    guest: Option<Guest>,
    /// The time of [`clock::coarse`] since which frames have been arriving while `guest` is `None`.
    empty_since: Option<u64>,
}

/// How long the router's thread is not borrowed after an actor has blocked it. Blocking that thread delays all frames of the host for a
/// tick or two.
const BORROWS_AGAIN: Duration = Duration::from_secs(1);

impl BorrowedReader {
    pub(super) fn new(system: &SystemInner, lender: LendingRuntime) -> Self {
        let scheduler = system.scheduler.clone();
        let replaced = lender.clone();
        scheduler.set_replace_guest(move || {
            let replaced = replaced.replace_thread();
            replaced
                .inspect_err(|error| tracing::warn!(%error, "failed to start a replacement thread for the router"))
                .is_ok()
        });
        let seat = Arc::new(Mutex::new(BorrowedSeat { guest: scheduler.seat_guest(false), empty_since: None }));
        let seated = seat.clone();
        let tokio = system.tokio.clone();
        let run_actors = Arc::new(move || {
            let Some(guest) = seated.lock().guest.take() else { return };
            let _tokio = tokio.enter();
            if guest.run() {
                seated.lock().guest = Some(guest);
            }
        });
        Self { lender, scheduler, seat, run_actors }
    }

    /// Calls `deliver` to put frames into mailboxes, and arranges for the actors that became ready to run.
    pub(super) fn take(&self, deliver: impl FnOnce()) {
        let mut seat = self.seat.lock();
        if seat.guest.is_none() {
            let now = clock::coarse();
            if now - *seat.empty_since.get_or_insert(now) >= clock::nanos(BORROWS_AGAIN) {
                *seat = BorrowedSeat { guest: self.scheduler.seat_guest(true), empty_since: None };
            }
        }
        let Some(guest) = &seat.guest else { return deliver() };
        guest.arrive();
        deliver();
        if guest.has_little_to_do() { self.lender.lend(&self.run_actors) } else { guest.pass() }
    }
}
