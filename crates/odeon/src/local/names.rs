//! Global names within one process.
//!
//! - **NL-1.** A name has at most one cell with an open mailbox.
//! - **NL-2.** If a name has no such cell but is about to get one, its messages are buffered in order. They are delivered to the new cell
//!   before any sender can reach that cell directly.
//! - **NL-3.** The table's lock is held while a state is looked up for a missing name, and while a dormant actor's state is removed.
//!   Otherwise a message could find the state just before its deletion, and create the actor again. The store is locked after the table.
//! - **NL-4.** The declaration of a durable actor is stored before the actor handles a message, and outlives the program like its state.

use super::{LocalDeclaration, becomes_dormant, no_holder, push, states::LocalStates, troupe::LocalTroupe};
use crate::{
    clock,
    error::{Error, Result},
    runtime::{
        backend::{BoxFuture, SendOutcome},
        core::{
            AnyCell, Envelope,
            cell::{self, Birth, HeldName},
            restarts::Restarts,
            timers::Later,
        },
        system::SystemInner,
    },
};
use odeon_protocol::{
    Address, Direct, ExitCause, Reason, Serial,
    address::check_name,
    control::{Placed, Refusal},
    state::StateBytes,
};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, VecDeque},
    future::ready,
    mem,
    ops::Bound,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::Waker,
    time::SystemTime,
};

/// All names.
pub(super) struct LocalNames {
    table: Arc<Mutex<LocalNameTable>>,
    epoch: Arc<AtomicU64>,
    blocks: AtomicU64,
    states: LocalStates,
}

#[derive(Default)]
struct LocalNameTable {
    names: BTreeMap<Arc<str>, LocalName>,
    /// Whether the system is stopping, so that no more holders are started.
    closed: bool,
    /// Whether a holder may have begun to start or to stop since all names were last found at rest.
    may_be_changing: bool,
}

struct LocalName {
    declaration: LocalDeclaration,
    state: LocalNameState,
    held: VecDeque<LocalHold>,
    /// Senders that wait for room in the queue of held messages.
    waiters: Vec<Waker>,
    /// A holder has started successfully before, so a failed start does not free the name.
    proven: bool,
    /// The declaration of the dormant actor. It is kept until the replacement has run.
    before: Option<LocalDeclaration>,
    /// The name was created again while its last holder was stopping.
    wanted: bool,
    /// Set if the actor was told to stop while it was starting. `true` means kill.
    ending: Option<bool>,
    /// The actor was deleted, so its name does not become dormant.
    is_freed: bool,
    restarts: Restarts,
}

enum LocalNameState {
    Starting,
    Live(Arc<dyn AnyCell>),
    Troupe(Arc<LocalTroupe>),
    Stopping(Arc<dyn AnyCell>),
    Dormant,
}

struct LocalHold {
    envelope: Envelope,
    /// Whether the sender's reference starts the actor if there is none.
    starts: bool,
}

impl LocalName {
    fn new(declaration: LocalDeclaration) -> Self {
        Self {
            declaration,
            state: LocalNameState::Starting,
            held: VecDeque::new(),
            waiters: Vec::new(),
            proven: false,
            before: None,
            wanted: false,
            ending: None,
            is_freed: false,
            restarts: Restarts::default(),
        }
    }

    fn address(&self, name: &Arc<str>) -> Address {
        let (hint, epoch) = match &self.state {
            LocalNameState::Live(cell) => {
                (cell.head().place(), cell.head().identity.as_ref().map_or(0, |identity| identity.epoch))
            }
            _ => (Direct::NONE, 0),
        };
        Address::Named { name: name.clone(), starts: false, hint, epoch }
    }

    /// Replaces the declaration, because the actor is created again while its predecessor is dormant or about to be.
    fn replace(&mut self, declaration: LocalDeclaration) {
        let before = mem::replace(&mut self.declaration, declaration);
        self.before = Some(before).filter(|before| becomes_dormant(&before.policy));
    }

    /// Makes the name dormant after a failed start, and restores the previous declaration if there is one.
    fn sleep_on(&mut self) {
        if let Some(before) = self.before.take() {
            self.declaration = before;
        }
        self.state = LocalNameState::Dormant;
    }

    fn hold(&mut self, envelope: Envelope, starts: bool, force: bool, waker: Option<&Waker>) -> SendOutcome {
        let is_full = self.held.len() >= self.declaration.kind.options.mailbox;
        if is_full && !envelope.may_exceed_capacity(force, || self.held.len()) {
            self.waiters.extend(waker.cloned());
            return SendOutcome::Full(envelope);
        }
        self.held.push_back(LocalHold { envelope, starts });
        SendOutcome::Accepted
    }
}

/// Messages to return and senders to wake once the table is unlocked.
#[derive(Default)]
struct Aftermath {
    back: Vec<Envelope>,
    woken: Vec<Waker>,
}

impl Aftermath {
    fn of(name: &mut LocalName) -> Self {
        Self { back: name.held.drain(..).map(|held| held.envelope).collect(), woken: mem::take(&mut name.waiters) }
    }

    fn settle(self, system: &Arc<SystemInner>, name: &Arc<str>, error: &Error) {
        for envelope in self.back {
            system.give_back(Address::named(name.clone(), false), envelope, error);
        }
        self.woken.into_iter().for_each(Waker::wake);
    }
}

impl LocalNames {
    /// Epochs protect state that outlives the process, so a later process must start above them. The time in microseconds is ahead of all
    /// earlier epochs, because no process grants a million names per second for long.
    pub(super) fn new(states: LocalStates) -> Self {
        let now = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_micros() as u64);
        Self { table: Arc::default(), epoch: Arc::new(AtomicU64::new(now)), blocks: AtomicU64::default(), states }
    }

    /// Returns the dormant entry of an actor that an earlier run of the program created (NL-4).
    fn restore(&self, system: &SystemInner, name: &str) -> Result<Option<LocalName>> {
        let Some(creation) = self.states.creation(name)? else { return Ok(None) };
        let declaration = LocalDeclaration::from_stored(system, creation)?;
        Ok(Some(LocalName { state: LocalNameState::Dormant, proven: true, ..LocalName::new(declaration) }))
    }

    /// Refuses a name that a cluster would refuse, unless it has a state already.
    fn check_new_name(&self, name: &str) -> Result {
        match check_name(name) {
            Err(why) if !self.states.contains(name) => {
                Err(Error::Protocol { text: why.to_string(), may_have_run: false })
            }
            _ => Ok(()),
        }
    }

    /// Reads the state for a new instance, and stores its declaration (NL-4).
    pub(super) fn load(&self, name: Arc<str>, epoch: u64) -> BoxFuture<'static, Result<Option<StateBytes>, Refusal>> {
        let table = self.table.lock();
        let creation = table.names.get(&name).and_then(|found| found.declaration.to_stored());
        self.states.load(name, epoch, creation)
    }

    pub(super) fn kind_of(&self, name: &str) -> Option<&'static crate::runtime::core::ActorType> {
        self.table.lock().names.get(name).map(|found| found.declaration.kind)
    }

    pub(super) fn next_block(&self) -> u64 {
        self.blocks.fetch_add(1, Ordering::Relaxed) + 2
    }

    /// Makes all later epochs larger than a stored one, which may come from a clock that was ahead.
    pub(super) fn continue_after(&self, epoch: u64) {
        self.epoch.fetch_max(epoch, Ordering::Relaxed);
    }

    pub(super) fn local(&self, name: &Arc<str>) -> Option<Arc<dyn AnyCell>> {
        match &self.table.lock().names.get(name)?.state {
            LocalNameState::Live(cell) => Some(cell.clone()),
            _ => None,
        }
    }

    pub(super) fn troupe(&self, serial: Serial) -> Option<Arc<LocalTroupe>> {
        let table = self.table.lock();
        table.names.values().find_map(|name| match &name.state {
            LocalNameState::Troupe(troupe) if troupe.serial == serial => Some(troupe.clone()),
            _ => None,
        })
    }

    pub(super) fn find(&self, name: &Arc<str>) -> Option<Address> {
        self.table.lock().names.get(name).map(|found| found.address(name))
    }

    /// Returns up to `most` names with a prefix from `start` on.
    pub(super) fn names_from(&self, start: Bound<&str>, prefix: &str, most: usize) -> Vec<Arc<str>> {
        let table = self.table.lock();
        let names = table.names.range::<str, _>((start, Bound::Unbounded));
        names.map(|(name, _)| name.clone()).take_while(|name| name.starts_with(prefix)).take(most).collect()
    }

    pub(super) fn starting_name(&self) -> Option<Arc<str>> {
        let is_between =
            |found: &LocalName| matches!(found.state, LocalNameState::Starting | LocalNameState::Stopping(_));
        let mut table = self.table.lock();
        if !table.may_be_changing {
            return None;
        }
        let name = table.names.iter().find(|(_, found)| is_between(found)).map(|(name, _)| name.clone());
        table.may_be_changing = name.is_some();
        name
    }

    pub(super) fn is_troupe(&self, name: &str) -> bool {
        self.table.lock().names.get(name).is_some_and(|found| matches!(found.state, LocalNameState::Troupe(_)))
    }

    /// Frees the name when its holder has ended.
    pub(super) fn free_at_end(&self, name: &str) {
        self.table.lock().names.get_mut(name).into_iter().for_each(|found| found.is_freed = true);
    }

    pub(super) fn is_being_freed(&self, name: &str) -> bool {
        self.table.lock().names.get(name).is_some_and(|found| found.is_freed)
    }

    pub(super) fn send(
        &self,
        system: &Arc<SystemInner>,
        name: &Arc<str>,
        starts: bool,
        mut envelope: Envelope,
        force: bool,
        waker: Option<&Waker>,
    ) -> SendOutcome {
        loop {
            let mut table = self.table.lock();
            let closed = table.closed;
            let Some(found) = table.names.get_mut(name) else {
                // An actor that has a state is dormant, even if it has never run in this program (NL-3).
                if !(starts || self.states.contains(name) && !self.states.has_placeholder(name)) {
                    return SendOutcome::Refused(no_holder(name), envelope);
                }
                if closed {
                    return SendOutcome::Refused(closing(name), envelope);
                }
                let by_key = || {
                    self.check_new_name(name)?;
                    let declaration = LocalDeclaration::by_key(system, name)?;
                    self.states.check_storage(declaration.kind, name)?;
                    Ok(LocalName::new(declaration))
                };
                let mut made = match self.restore(system, name).transpose().unwrap_or_else(by_key) {
                    Ok(made) => LocalName { state: LocalNameState::Starting, ..made },
                    Err(error) => return SendOutcome::Refused(error, envelope),
                };
                let sent = made.hold(envelope, starts, true, None);
                table.names.insert(name.clone(), made);
                drop(table);
                self.start(system, name);
                return sent;
            };
            match &found.state {
                LocalNameState::Live(cell) => {
                    let cell = cell.clone();
                    drop(table);
                    match push(&cell, envelope, force, waker) {
                        Ok(sent) => return sent,
                        // The actor has just begun to stop, and the table shows that by now.
                        Err(back) => envelope = back,
                    }
                }
                LocalNameState::Troupe(troupe) => {
                    let troupe = troupe.clone();
                    drop(table);
                    return troupe.send(system, envelope, force, waker);
                }
                LocalNameState::Starting | LocalNameState::Stopping(_) => {
                    return found.hold(envelope, starts, force, waker);
                }
                LocalNameState::Dormant if closed => return SendOutcome::Refused(closing(name), envelope),
                LocalNameState::Dormant => {
                    let sent = found.hold(envelope, starts, true, None);
                    found.state = LocalNameState::Starting;
                    drop(table);
                    self.start(system, name);
                    return sent;
                }
            }
        }
    }

    pub(super) fn create(
        &self,
        system: &Arc<SystemInner>,
        name: &Arc<str>,
        declaration: LocalDeclaration,
    ) -> Result<Placed> {
        self.states.check_storage(declaration.kind, name)?;
        let mut table = self.table.lock();
        if table.closed {
            return Err(Error::ActorStopped { text: "the system is stopping".to_owned(), may_have_run: false });
        }
        let mut created = true;
        let mut start = true;
        // A stored declaration that cannot be used is replaced.
        let first = || self.restore(system, name).ok().flatten().unwrap_or_else(|| LocalName::new(declaration.clone()));
        let found = table.names.entry(name.clone()).or_insert_with(first);
        if found.declaration.kind.name != declaration.kind.name {
            let text = format!("the global name {name} is held by an actor of type {}", found.declaration.kind.name);
            return Err(Error::Unsupported(text));
        }
        match found.state {
            LocalNameState::Live(_) => {
                created = false;
                start = false;
            }
            LocalNameState::Troupe(ref troupe) => {
                declaration.policy.troupe.into_iter().for_each(|size| troupe.resize(size));
                created = false;
                start = false;
            }
            // The name was either inserted above or started by another caller. `started` shows which.
            LocalNameState::Starting if found.proven || found.wanted || !found.held.is_empty() => {
                created = false;
                start = false;
            }
            LocalNameState::Starting => found.wanted = true,
            LocalNameState::Stopping(_) => {
                if found.wanted {
                    found.declaration = declaration
                } else {
                    found.replace(declaration)
                }
                found.wanted = true;
                start = false;
            }
            LocalNameState::Dormant => {
                found.replace(declaration);
                found.state = LocalNameState::Starting;
            }
        }
        let host = system.host.clone();
        if !start {
            return Ok(Placed { address: found.address(name), created, host });
        }
        drop(table);
        self.start(system, name);
        let address = self.find(name).unwrap_or_else(|| Address::named(name.clone(), false));
        Ok(Placed { address, created, host })
    }

    fn start(&self, system: &Arc<SystemInner>, name: &Arc<str>) {
        start(&self.table, &self.epoch, system, name);
    }

    pub(super) fn end(&self, name: &Arc<str>, kill: bool) {
        let mut table = self.table.lock();
        let Some(found) = table.names.get_mut(name) else { return };
        match &found.state {
            LocalNameState::Live(cell) | LocalNameState::Stopping(cell) => {
                let cell = cell.clone();
                drop(table);
                cell::end(&cell, kill);
            }
            LocalNameState::Troupe(troupe) => {
                let troupe = troupe.clone();
                table.names.remove(name);
                drop(table);
                troupe.end(kill);
            }
            LocalNameState::Starting => found.ending = Some(kill),
            LocalNameState::Dormant => {}
        }
    }

    /// Returns whether an actor holds a name, or is starting under it.
    pub(super) fn is_held(&self, name: &str) -> bool {
        self.table.lock().names.get(name).is_some_and(|found| !matches!(found.state, LocalNameState::Dormant))
    }

    /// Frees a dormant name and removes its state (NL-3). Returns whether the name is free now.
    pub(super) fn forget(&self, name: Arc<str>) -> BoxFuture<'static, Result<bool, Refusal>> {
        let mut table = self.table.lock();
        if table.names.get(&name).is_some_and(|found| !matches!(found.state, LocalNameState::Dormant)) {
            return Box::pin(ready(Ok(false)));
        }
        table.names.remove(&name);
        let removed = self.states.forget(name);
        Box::pin(async move { removed.await.map(|()| true) })
    }

    pub(super) fn stopping(&self, name: &Arc<str>, cell: &Arc<dyn AnyCell>, close: &mut dyn FnMut() -> Vec<Envelope>) {
        let mut table = self.table.lock();
        table.may_be_changing = true;
        let Some(found) = table.names.get_mut(name) else {
            drop(table);
            drop(close());
            return;
        };
        found.state = LocalNameState::Stopping(cell.clone());
        // The mailbox is closed under the table's lock, so a sender that finds it closed also finds the name stopping (NL-2).
        let held = close().into_iter().map(|envelope| LocalHold { envelope, starts: false });
        found.held.extend(held);
        drop(table);
        tracing::trace!(actor = %cell.head().label(), "stopping a named actor");
    }

    /// Records the exit of a holder, and returns whether the exit is final.
    pub(super) fn ended(
        &self,
        name: &Arc<str>,
        cell: &Arc<dyn AnyCell>,
        cause: &ExitCause,
        told_to_stop: bool,
        failure: Option<&Error>,
    ) -> bool {
        let system = &cell.head().system;
        let mut table = self.table.lock();
        table.may_be_changing = true;
        let closed = table.closed;
        let Some(found) = table.names.get_mut(name) else { return true };
        found.proven |= failure.is_none();
        if failure.is_none() && !found.wanted {
            found.before = None;
        }
        let is_freed = mem::take(&mut found.is_freed);
        if is_freed {
            found.proven = false;
            found.before = None;
            found.held.iter_mut().for_each(|held| held.starts = held.envelope.origin.starts());
        }
        let failed = !told_to_stop && !is_freed && matches!(cause, ExitCause::Panicked(_) | ExitCause::Failed(_));
        let rest = (failed && !closed).then(|| found.restarts.allow(found.declaration.policy.restart, clock::fine()));
        if let Some(rest) = rest.flatten() {
            found.state = LocalNameState::Starting;
            drop(table);
            self.start_after(system, name, rest);
            return false;
        }
        let error = failure
            .cloned()
            .or_else(|| is_freed.then(|| if closed { closing(name) } else { no_holder(name) }))
            .unwrap_or_else(|| Error::ActorStopped { text: format!("{name}: {cause}"), may_have_run: false });
        let failed_for_good = matches!(failure, Some(Error::NotFound)) || (failure.is_some() && !found.proven);
        let forget = failed_for_good && found.before.is_none();
        let stays = (becomes_dormant(&found.declaration.policy) || failure.is_some()) && !forget && !is_freed;
        let wanted = mem::take(&mut found.wanted);
        let asked_for = found.held.iter().any(|held| stays || held.starts);
        let mut aftermath = Aftermath::default();
        if failure.is_none() && !closed && (wanted || asked_for) {
            let (kept, back): (VecDeque<_>, VecDeque<_>) = found.held.drain(..).partition(|held| stays || held.starts);
            found.held = kept;
            aftermath.back = back.into_iter().map(|held| held.envelope).collect();
            found.state = LocalNameState::Starting;
            drop(table);
            aftermath.settle(system, name, &error);
            self.start(system, name);
            return true;
        }
        if failure.is_some() || closed || !stays {
            aftermath = Aftermath::of(found);
        }
        // The end of the program alone does not free a stored name (NL-4).
        let ended = found.declaration.to_stored().filter(|_| !closed || failure.is_some());
        if stays {
            found.sleep_on();
        } else {
            table.names.remove(name);
        }
        if let Some(ended) = ended {
            self.states.withdraw(name, &ended, table.names.get(name).and_then(|found| found.declaration.to_stored()));
        }
        drop(table);
        aftermath.settle(system, name, &error);
        true
    }

    fn start_after(&self, system: &Arc<SystemInner>, name: &Arc<str>, rest: u64) {
        system.counters.restarts.fetch_add(1, Ordering::Relaxed);
        tracing::info!(global_name = %name, rest_ms = rest / 1_000_000, "restarting an actor");
        let table = self.table.clone();
        let epoch = self.epoch.clone();
        let name = name.clone();
        let weak = Arc::downgrade(system);
        let later = Later::new(move || {
            if let Some(system) = weak.upgrade() {
                start(&table, &epoch, &system, &name);
            }
        });
        system.timers.arm(clock::fine() + rest, later);
    }

    pub(super) fn close(&self) {
        let mut table = self.table.lock();
        table.closed = true;
        for name in table.names.values() {
            if let LocalNameState::Troupe(troupe) = &name.state {
                troupe.close();
            }
        }
    }
}

/// Returns a temporary error, because the actor is available again in the program's next run.
fn closing(name: &str) -> Error {
    Error::new(Reason::Unreachable, format!("{name} cannot start, because the system is stopping"))
}

/// Creates a holder for a name whose state is `Starting`. Only the caller that set this state may call it.
fn start(table: &Mutex<LocalNameTable>, epoch: &AtomicU64, system: &Arc<SystemInner>, name: &Arc<str>) {
    let mut locked = table.lock();
    locked.may_be_changing = true;
    let Some(declaration) = locked.names.get(name).map(|found| found.declaration.clone()) else { return };
    drop(locked);
    let made = if declaration.policy.troupe.is_some() {
        LocalTroupe::start(system, declaration, Some(name.clone())).map(LocalNameState::Troupe)
    } else {
        make(epoch, system, name, &declaration).map(LocalNameState::Live)
    };
    let mut locked = table.lock();
    let Some(found) = locked.names.get_mut(name) else { return };
    let mut back = Vec::new();
    let admitted = made.and_then(|state| {
        match &state {
            // Hand over first, so that messages sent directly to the new actor are queued behind the held ones.
            LocalNameState::Live(cell) => {
                system.admit_with(cell.clone(), || back = hand_over(system, found, &state))?
            }
            _ => back = hand_over(system, found, &state),
        }
        Ok(state)
    });
    match admitted {
        Ok(state) => {
            found.state = state;
            found.wanted = false;
            let ending = found.ending.take();
            let woken = mem::take(&mut found.waiters);
            let cell = if let LocalNameState::Live(cell) = &found.state { Some(cell.clone()) } else { None };
            drop(locked);
            for (envelope, error) in back {
                system.give_back(Address::named(name.clone(), false), envelope, &error);
            }
            woken.into_iter().for_each(Waker::wake);
            if let (Some(cell), Some(kill)) = (cell, ending) {
                cell::end(&cell, kill);
            }
        }
        Err(error) => {
            let aftermath = Aftermath::of(found);
            if found.proven {
                found.sleep_on();
            } else {
                locked.names.remove(name);
            }
            drop(locked);
            aftermath.settle(system, name, &error);
        }
    }
}

fn make(
    epoch: &AtomicU64,
    system: &Arc<SystemInner>,
    name: &Arc<str>,
    declaration: &LocalDeclaration,
) -> Result<Arc<dyn AnyCell>> {
    let identity = HeldName { name: name.clone(), epoch: epoch.fetch_add(1, Ordering::Relaxed) + 1 };
    let birth = Birth {
        serial: system.next_serial()?,
        parent: declaration.parent,
        identity: Some(Box::new(identity)),
        recorded: true,
        is_started_by_key: declaration.is_by_key(),
        extra: Some(Box::default()),
    };
    declaration.make(system, birth)
}

/// Passes the held messages to the new holder, in order. Returns those that it does not accept.
fn hand_over(system: &Arc<SystemInner>, name: &mut LocalName, bearer: &LocalNameState) -> Vec<(Envelope, Error)> {
    let mut back = Vec::new();
    for LocalHold { envelope, .. } in name.held.drain(..) {
        let sent = match bearer {
            LocalNameState::Live(cell) => match push(cell, envelope, true, None) {
                Ok(sent) => sent,
                Err(envelope) => SendOutcome::Refused(no_holder(""), envelope),
            },
            LocalNameState::Troupe(troupe) => troupe.send(system, envelope, true, None),
            LocalNameState::Starting | LocalNameState::Stopping(_) | LocalNameState::Dormant => return back,
        };
        match sent {
            SendOutcome::Accepted => {}
            SendOutcome::Full(envelope) => back.push((envelope, Error::Full(String::new()))),
            SendOutcome::Refused(error, envelope) => back.push((envelope, error)),
        }
    }
    back
}
