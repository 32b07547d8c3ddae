//! Reading a link: a role, not a thread.
//!
//! Its holder reads, hands messages to mailboxes, and runs the first actors that became ready itself ([`Guest`]), so that an
//! ask wakes one thread less on each side. If one of them holds the thread, the role is another thread's a tick later.
//!
//! A link inside the agent's process is read by a task of the router, whose thread is borrowed for those actors ([`BorrowedReader`]).
//!
//! - **RD-1.** Only the holder reads, so frames are taken in the order in which they came.

use super::Link;
use crate::{
    core::{
        clock,
        scheduler::{Guest, Scheduler},
    },
    system::SystemInner,
};
use odeon_transport::{
    frame_io::{BlockingFrames, ReadError},
    lending::{LendingRuntime, ThreadJob},
};
use parking_lot::Mutex;
use std::{io, sync::Arc, thread, time::Duration};
use tokio::{runtime::Handle, sync::oneshot};

/// How a link's reading ended.
pub(super) type ReadEnd = Result<(), ReadError>;

/// What goes with the role.
struct ReadingRole {
    link: Arc<Link>,
    scheduler: Arc<Scheduler>,
    tokio: Handle,
    frames: Mutex<BlockingFrames>,
    ended: Mutex<Option<oneshot::Sender<ReadEnd>>>,
}

/// Reads on threads of their own until the stream's end.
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
        replaced.inspect_err(|error| tracing::warn!(%error, "no other thread can read the link")).is_ok()
    });
    reading.hold(false)?;
    Ok(ended)
}

impl ReadingRole {
    /// Gives the role to a new thread; `after_slow` if an actor holds the last one.
    fn hold(self: Arc<Self>, after_slow: bool) -> io::Result<()> {
        thread::Builder::new().name("odeon-read".to_owned()).spawn(move || self.read(after_slow)).map(drop)
    }

    /// Reads until the stream's end, or until another thread does.
    fn read(&self, after_slow: bool) {
        let _tokio = self.tokio.enter();
        let guest = self.scheduler.seat_guest(after_slow);
        loop {
            let arrive = || _ = guest.as_ref().inspect(|guest| guest.arrive());
            let read = self.frames.lock().read(arrive, |batch| self.link.take_batch(batch));
            if !matches!(read, Ok(true)) {
                if let Some(ended) = self.ended.lock().take() {
                    // Nobody may wait any more.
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

/// The role on the thread of an agent's router.
pub(super) struct BorrowedReader {
    lender: LendingRuntime,
    scheduler: Arc<Scheduler>,
    seat: Arc<Mutex<BorrowedSeat>>,
    run_actors: ThreadJob,
}

struct BorrowedSeat {
    /// Nothing while the thread runs actors, and after an actor has kept that thread.
    guest: Option<Guest>,
    /// Since when frames come without one, by [`clock::coarse`].
    empty_since: Option<u64>,
}

/// After an actor has kept the router's thread, which stops all frames of the host for a tick or two, none gets it for so long.
const BORROWS_AGAIN: Duration = Duration::from_secs(1);

impl BorrowedReader {
    pub(super) fn new(system: &SystemInner, lender: LendingRuntime) -> Self {
        let (scheduler, replaced) = (system.scheduler.clone(), lender.clone());
        scheduler.set_replace_guest(move || {
            let replaced = replaced.replace_thread();
            replaced.inspect_err(|error| tracing::warn!(%error, "no other thread can run the router")).is_ok()
        });
        let seat = Arc::new(Mutex::new(BorrowedSeat { guest: scheduler.seat_guest(false), empty_since: None }));
        let (seated, tokio) = (seat.clone(), system.tokio.clone());
        let run_actors = Arc::new(move || {
            let Some(guest) = seated.lock().guest.take() else { return };
            let _tokio = tokio.enter();
            if guest.run() {
                seated.lock().guest = Some(guest);
            }
        });
        Self { lender, scheduler, seat, run_actors }
    }

    /// Hands frames to their mailboxes by `deliver`, and has the actors run that became ready.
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
