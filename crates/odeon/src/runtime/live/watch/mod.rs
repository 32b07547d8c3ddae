//! Watching actors.
//!
//! A watch within a process is an entry in the target's list of watchers. Between processes, it is an ask that the target's runtime
//! replies to when the target exits. The agents fail that ask if the target's process or host is lost.
//!
//! | module | purpose |
//! |---|---|
//! | `notice` | delivers the outcome of one watch, at most once |
//! | `follow` | the watcher's side: sends the asks and interprets their failures |
//! | `watchers` | the target's side: stores the asks and replies to them |

mod follow;
mod notice;
mod watchers;

pub(super) use follow::troupe_behind;
pub(super) use notice::WatchGuard;
pub(crate) use watchers::{WATCH_ENTRY, WatchRequest, Watchers, accept, notify};

use crate::runtime::{
    actor::{Actor, Handler},
    context::Context,
    core::{AnyCell, saves::sends},
    reference::RawRef,
    system::System,
};
use notice::Notice;
use odeon_protocol::{Address, ExitCause};
use std::{
    fmt,
    pin::Pin,
    sync::Arc,
    task::{self, Poll},
};
use tokio::sync::oneshot;

/// A watched actor has exited. See [`Context::watch`].
#[crate::message(name = "odeon.Terminated", internal)]
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Terminated {
    /// The address that was watched.
    pub actor: Address,
    /// Why the actor exited.
    pub cause: ExitCause,
}

/// The host of a watched actor has stopped responding. The actor may still be running, so [`Reachable`] or [`Terminated`] follows.
///
/// A watcher gets this message only if it has a handler for it.
#[crate::message(name = "odeon.Unreachable", internal)]
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Unreachable {
    /// The address that is watched.
    pub actor: Address,
}

/// The host of a watched actor responds again after [`Unreachable`].
///
/// A watcher gets this message only if it has a handler for it.
#[crate::message(name = "odeon.Reachable", internal)]
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Reachable {
    /// The address that is watched.
    pub actor: Address,
}

impl<A: Actor> Context<A> {
    /// Watches an actor or an inbox on any host. This actor receives [`Terminated`] once when the target exits, or at once if the target
    /// is not running.
    ///
    /// A watch of a global name applies to its current instance, which is started as it would be for a message. Watching the same target
    /// again has no effect. The watch ends when this actor exits or restarts.
    ///
    /// The target is an `ActorRef`, a `Recipient` or an `Address`. A troupe cannot be watched, and gives the cause `WatchFailed`. A parent does
    /// not need to watch its children, because `child_exited` reports them.
    ///
    /// - `Terminated` arrives after the messages that the target sent to this actor before it exited. Between processes, it waits up to a second
    ///   for them.
    /// - When a global name continues elsewhere, for example after a deployment, a drain or rebalancing, the cause is `Moved`. You can then watch
    ///   the name again.
    /// - A restart in place after a panic keeps the target's address, so it is not an exit. A deactivation is not an exit either.
    /// - Watches are not saved and do not move with this actor. A durable actor sets them again in `started`.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message] pub struct Join { member: odeon::Address }
    /// # #[derive(Default)] pub struct Room { members: Vec<odeon::Address> }
    /// #[actor("chat.room")]
    /// impl Room {
    ///     fn join(&mut self, join: Join, ctx: &mut Context<Self>) {
    ///         ctx.watch(join.member.clone());
    ///         self.members.push(join.member);
    ///     }
    ///
    ///     fn left(&mut self, terminated: odeon::Terminated) {
    ///         self.members.retain(|member| *member != terminated.actor);
    ///     }
    /// }
    /// ```
    ///
    /// # Unreachable hosts
    ///
    /// A host that does not respond may be dead, or only cut off. This actor therefore receives [`Unreachable`] within a few seconds, and
    /// [`Reachable`] if the host responds again. Use these for what people see, and use `Terminated` to release resources.
    ///
    /// `Terminated` has the cause `HostLost` when the cluster declares the host dead after 30 s, or when its agent restarts. For a global name,
    /// it arrives as soon as the name has been granted to another host.
    pub fn watch(&mut self, target: impl Into<Address>)
    where
        A: Handler<Terminated>,
    {
        begin(&self.cell().shared_any(), target.into());
    }

    /// Cancels a watch. A [`Terminated`] that is already in the mailbox is still handled.
    pub fn unwatch(&mut self, target: impl Into<Address>) {
        cancel(&self.cell().shared_any(), &target.into());
    }
}

/// Makes an actor watch the target, unless it already does.
pub(crate) fn begin(cell: &Arc<dyn AnyCell>, target: Address) {
    let head = cell.head();
    let notice = Notice::for_actor(target.clone(), Arc::downgrade(cell));
    let is_new = head.with_extra(|extra| {
        let watches = &mut extra.live.get_or_insert_default().interests.watches;
        !watches.contains_key(&target) && watches.insert(target.clone(), WatchGuard(notice.clone())).is_none()
    });
    if is_new {
        follow::start(&head.system, RawRef::bound(&head.system, target), notice);
    }
}

pub(crate) fn cancel(cell: &Arc<dyn AnyCell>, target: &Address) {
    drop(cell.head().with_extra(|extra| extra.live.as_mut()?.interests.watches.remove(target)));
}

impl System {
    /// Watches an actor or an inbox on any host, and returns a future that completes when it exits. See [`Context::watch`].
    ///
    /// The watch begins with this call, and ends when the future is dropped.
    pub fn watch(&self, target: impl Into<Address>) -> Watch {
        let target = target.into();
        let (sender, terminated) = oneshot::channel();
        let notice = Notice::for_program(target.clone(), sender);
        follow::start(&self.inner, RawRef::bound(&self.inner, target), notice.clone());
        Watch { terminated, guard: WatchGuard(notice) }
    }
}

/// The future of [`System::watch`].
#[must_use = "dropping this cancels the watch"]
pub struct Watch {
    terminated: oneshot::Receiver<Terminated>,
    guard: WatchGuard,
}

impl Watch {
    /// Returns `false` while the actor's host does not respond. The actor may still be running.
    #[must_use]
    pub fn is_reachable(&self) -> bool {
        self.guard.0.is_reachable()
    }
}

impl Future for Watch {
    type Output = Terminated;

    fn poll(mut self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<Terminated> {
        let polled = Pin::new(&mut self.terminated).poll(cx);
        if polled.is_pending() {
            sends::release_for_wait();
        }
        polled.map(|sent| sent.expect("the guard keeps the sender until it has sent"))
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Watch({})", self.guard.0.target)
    }
}
