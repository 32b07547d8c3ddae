//! Troupes (pools) within one process. Members are started on demand, and each message goes to the least loaded member.

use super::LocalDeclaration;
use crate::{
    clock,
    error::{Error, Result},
    runtime::{
        backend::SendOutcome,
        core::{
            AnyCell, Envelope,
            cell::{self, Birth, Extra},
            timers::Later,
        },
        system::SystemInner,
    },
};
use odeon_cluster::troupe::{RETIRE_AFTER, TroupeMember, grow, pick, retire};
use odeon_protocol::{Direct, Serial, Time, control};
use parking_lot::Mutex;
use std::{
    mem,
    sync::{Arc, Weak},
    task::Waker,
    time::Duration,
};

/// How long no member is added after one has failed to start.
const START_REST: Duration = Duration::from_secs(1);

/// A troupe of this process.
pub(super) struct LocalTroupe {
    pub(super) serial: Serial,
    size: Mutex<control::Troupe>,
    declaration: LocalDeclaration,
    inside: Mutex<Inside>,
}

#[derive(Default)]
struct Inside {
    members: Vec<LocalMember>,
    /// The troupe is stopping and accepts no more messages.
    closed: bool,
    /// A check for members to retire is scheduled.
    watched: bool,
    /// Set after a member has failed to start: the time until which none is added, and the reason.
    rests: Option<(u64, String)>,
    turn: u64,
}

struct LocalMember {
    cell: Arc<dyn AnyCell>,
    /// When it got its last message.
    used: u64,
}

impl LocalTroupe {
    /// Creates a troupe with its first member, whose start shows whether members can start at all.
    pub(super) fn start(
        system: &Arc<SystemInner>,
        declaration: LocalDeclaration,
        name: Option<Arc<str>>,
    ) -> Result<Arc<Self>> {
        let size = declaration.policy.troupe.unwrap_or(control::Troupe { max: 1, idle: 1 });
        let serial = system.next_serial()?;
        let inside = Mutex::default();
        let troupe = Arc::new(Self { serial, size: Mutex::new(size), declaration, inside });
        let first = troupe.member(system)?;
        troupe.inside.lock().members.push(first);
        tracing::debug!(actor = troupe.declaration.kind.name, global_name = ?name, max = size.max, "a troupe");
        Ok(troupe)
    }

    fn size(&self) -> control::Troupe {
        *self.size.lock()
    }

    /// Applies new sizes after the troupe was created again.
    pub(super) fn resize(&self, size: control::Troupe) {
        *self.size.lock() = size;
    }

    fn member(&self, system: &Arc<SystemInner>) -> Result<LocalMember> {
        let extra = Extra { troupe: Some(system.place(self.serial)), ..Extra::default() };
        let birth =
            Birth { serial: system.next_serial()?, recorded: true, extra: Some(Box::new(extra)), ..Birth::default() };
        let cell = self.declaration.make(system, birth)?;
        system.admit(cell.clone())?;
        Ok(LocalMember { cell, used: clock::coarse() })
    }

    /// Grows to the idle size, and returns the members. They count as used, because the caller sends to them directly.
    pub(super) fn members(&self, system: &Arc<SystemInner>) -> Result<Vec<Direct>> {
        let mut inside = self.inside.lock();
        let size = self.size();
        if inside.closed {
            return Err(Error::NoSuchActor(format!("the troupe of {} has stopped", self.declaration.kind.name)));
        }
        while inside.members.len() < size.idle.min(size.max).max(1) as usize {
            inside.members.push(self.member(system)?);
        }
        inside.members.iter_mut().for_each(|member| member.used = clock::coarse());
        Ok(inside.members.iter().map(|member| member.cell.head().place()).collect())
    }

    /// Sends a message to the least loaded member. Starts another member if all are busy.
    pub(super) fn send(
        self: &Arc<Self>,
        system: &Arc<SystemInner>,
        envelope: Envelope,
        force: bool,
        waker: Option<&Waker>,
    ) -> SendOutcome {
        let mut envelope = envelope;
        loop {
            let cell = match self.pick(system) {
                Ok(cell) => cell,
                Err(error) => return SendOutcome::Refused(error, envelope),
            };
            match super::push(&cell, envelope, force, waker) {
                Ok(sent) => return sent,
                // The member is retiring. It has left the troupe, or will in a moment.
                Err(back) => envelope = back,
            }
            self.inside.lock().members.retain(|member| !Arc::ptr_eq(&member.cell, &cell));
        }
    }

    fn pick(self: &Arc<Self>, system: &Arc<SystemInner>) -> Result<Arc<dyn AnyCell>> {
        let mut inside = self.inside.lock();
        if inside.closed {
            return Err(Error::NoSuchActor(format!("the troupe of {} has stopped", self.declaration.kind.name)));
        }
        let now = clock::coarse();
        let rests = inside.rests.as_ref().filter(|(until, _)| clock::fine() < *until).map(|(_, why)| why.clone());
        if let Some(why) = rests.clone().filter(|_| inside.members.is_empty()) {
            return Err(Error::StartFailed(why));
        }
        let seen = inside.seen(now);
        let more = if rests.is_some() { 0 } else { grow(self.size(), &seen, 0, 1) };
        for _ in 0..more {
            match self.member(system) {
                Ok(member) => inside.members.push(member),
                Err(error) if inside.members.is_empty() => return Err(error),
                Err(error) => {
                    tracing::warn!(actor = self.declaration.kind.name, %error, "failed to add a member to a troupe")
                }
            }
        }
        inside.turn += 1;
        let place = pick(&inside.seen(now), system.place(self.serial).node, inside.turn);
        let watch = inside.members.len() > self.size().idle.max(1) as usize && !mem::replace(&mut inside.watched, true);
        let member = inside.members.iter_mut().find(|member| Some(member.cell.head().place()) == place);
        let Some(member) = member else { return Err(Error::NoSuchActor("the troupe has no members".to_owned())) };
        member.used = now;
        let cell = member.cell.clone();
        if watch {
            self.watch(system);
        }
        Ok(cell)
    }

    /// Checks for members to retire, for as long as the troupe has more members than it keeps when idle.
    fn watch(self: &Arc<Self>, system: &Arc<SystemInner>) {
        let troupe: Weak<Self> = Arc::downgrade(self);
        let weak: Weak<SystemInner> = Arc::downgrade(system);
        let look = Later::new(move || {
            if let (Some(troupe), Some(system)) = (troupe.upgrade(), weak.upgrade()) {
                troupe.retire_idle(&system);
            }
        });
        system.timers.arm(clock::fine() + clock::nanos(RETIRE_AFTER), look);
    }

    fn retire_idle(self: &Arc<Self>, system: &Arc<SystemInner>) {
        let now = clock::coarse();
        let mut inside = self.inside.lock();
        let retiring = retire(self.size(), &inside.seen(now), Time::from_nanos(now));
        let (going, staying): (Vec<_>, Vec<_>) = mem::take(&mut inside.members)
            .into_iter()
            .partition(|member| retiring.contains(&member.cell.head().place()));
        inside.members = staying;
        inside.watched = inside.members.len() > self.size().idle.max(1) as usize && !inside.closed;
        let watch = inside.watched;
        drop(inside);
        going.iter().for_each(|member| cell::end(&member.cell, false));
        if watch {
            self.watch(system);
        }
    }

    /// Handles a stopping member. Its unhandled messages go to other members, or are returned if there are none. If it failed to start, the
    /// next member would most likely fail too.
    pub(super) fn stopping(
        self: &Arc<Self>,
        cell: &Arc<dyn AnyCell>,
        why: &Error,
        close: &mut dyn FnMut() -> Vec<Envelope>,
    ) -> Vec<Envelope> {
        {
            let mut inside = self.inside.lock();
            inside.members.retain(|member| !Arc::ptr_eq(&member.cell, cell));
            if why.is_of_start() {
                inside.rests = Some((clock::fine() + clock::nanos(START_REST), why.text()));
            }
        }
        let mut back = Vec::new();
        for envelope in close() {
            match self.send(&cell.head().system, envelope, true, None) {
                SendOutcome::Accepted => {}
                SendOutcome::Full(envelope) | SendOutcome::Refused(_, envelope) => back.push(envelope),
            }
        }
        back
    }

    /// Stops accepting messages.
    pub(super) fn close(&self) {
        self.inside.lock().closed = true;
    }

    /// Stops all members.
    pub(super) fn end(&self, kill: bool) {
        let members = {
            let mut inside = self.inside.lock();
            inside.closed = true;
            mem::take(&mut inside.members)
        };
        members.iter().for_each(|member| cell::end(&member.cell, kill));
    }
}

impl Inside {
    fn seen(&self, now: u64) -> Vec<TroupeMember> {
        let see = |member: &LocalMember| {
            let (waiting, busy) = member.cell.head().load();
            let queue = waiting as u64 + u64::from(busy);
            let idle_since = (queue == 0).then(|| Time::from_nanos(member.used.min(now)));
            TroupeMember { place: member.cell.head().place(), queue, idle_since }
        };
        self.members.iter().map(see).collect()
    }
}
