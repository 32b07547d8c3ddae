//! A standalone system, which implements global names, troupes (pools) and placement within one process.
//!
//! This module does for a standalone program what the agent and its convention (cluster) do for a worker. Names follow the same rules as
//! in a cluster:
//!
//! - A name is claimed before its actor starts.
//! - A failed start releases the name.
//! - Messages that arrive while the holder of a name is stopping are buffered for the next instance.

mod names;
mod states;
mod system;
mod troupe;
mod workflows;

pub(crate) use states::stopped;

use crate::{
    data::shape::WrittenAs,
    error::{Error, Result},
    runtime::{
        backend::{
            Agent, BoxFuture, Figures, FoundActor, ListedState, Messaging, Names, OutgoingAnswer, OutgoingMessage,
            SendOutcome, States,
        },
        core::{
            ActorType, AnyCell, Envelope, MessageOrigin,
            cell::{self, Birth, Extra},
            current,
            envelope::MessageTable,
            reply::AnySlot,
            saves::SaveReceipt,
        },
        system::SystemInner,
    },
};
use names::LocalNames;
use odeon_cluster::{
    capability::{self, Map},
    requirement::Requirement,
};
use odeon_protocol::{
    Address, DeadLetter, Direct, ExitCause, HostInfo, Reason, Serial,
    api::Page,
    control::{OnStop, Placed, Policy, Refusal, Restart, Spec, Value, WireCodec},
    frame::Frame,
    operator::OperatorCommand,
    state::{SaveId, StateBytes, StateSave},
    table::{PageReply, PageRequest},
};
use parking_lot::Mutex;
use states::{LocalStates, StoredCreation, TypeReviews};
use std::{
    collections::HashMap,
    future::ready,
    path::Path,
    sync::{Arc, Weak},
    task::Waker,
    time::Duration,
};
use troupe::LocalTroupe;

/// See the module documentation.
pub(crate) struct LocalSystem {
    me: Weak<Self>,
    system: Weak<SystemInner>,
    /// When the alarm for the next due actor rings.
    wake_alarm: Mutex<Option<u64>>,
    names: LocalNames,
    states: LocalStates,
    reviews: TypeReviews,
    troupes: Mutex<HashMap<Serial, Arc<LocalTroupe>>>,
}

/// Everything that is needed to create, and later recreate, an actor that has a record.
#[derive(Clone)]
struct LocalDeclaration {
    kind: &'static ActorType,
    args: Arc<[u8]>,
    codec: WireCodec,
    policy: Policy,
    parent: Serial,
}

/// The first wake waits for this long, because the program may register its types after it has chosen its folder.
const REGISTRATION_TIME: Duration = Duration::from_millis(50);

/// The advice for an actor type that is not registered.
const LIST_IT: &str = "Add the type to `worker![..]`, or call `register` on the system";

fn not_listed(type_name: &str) -> Error {
    Error::NoSuchType(format!("{type_name} is not registered. {LIST_IT}"))
}

impl LocalDeclaration {
    fn of(system: &SystemInner, spec: &Spec) -> Result<Self> {
        let kind = system.kind(&spec.type_name).ok_or_else(|| not_listed(&spec.type_name))?;
        let policy = spec.policy.clone().unwrap_or_else(|| kind.policy());
        let parent = if system.is_mine(spec.parent) { spec.parent.serial } else { Serial::default() };
        Ok(Self { kind, args: spec.args.as_slice().into(), codec: spec.codec, policy, parent })
    }

    fn is_by_key(&self) -> bool {
        self.codec == WireCodec::Key
    }

    /// Returns the declaration for a named actor that is started by a message.
    fn by_key(system: &SystemInner, name: &str) -> Result<Self> {
        let (type_name, key) = name.split_once('/').unwrap_or((name, ""));
        let kind = system.kind(type_name).ok_or_else(|| {
            Error::NoSuchType(format!(
                "the global name {name} requires {type_name}, which is not registered. {LIST_IT}"
            ))
        })?;
        let args = key.as_bytes().into();
        Ok(Self { kind, args, codec: WireCodec::Key, policy: kind.policy(), parent: Serial::default() })
    }

    fn from_stored(
        system: &SystemInner,
        StoredCreation { type_name, args, codec, policy }: StoredCreation,
    ) -> Result<Self> {
        let kind = system.kind(&type_name).ok_or_else(|| not_listed(&type_name))?;
        Ok(Self { kind, args, codec, policy: policy.unwrap_or_else(|| kind.policy()), parent: Serial::default() })
    }

    /// Returns the form in which the declaration outlives the program, if it has to.
    fn to_stored(&self) -> Option<StoredCreation> {
        (!self.is_by_key() && self.kind.durable().is_some()).then(|| StoredCreation {
            type_name: self.kind.name.into(),
            args: self.args.clone(),
            codec: self.codec,
            policy: Some(self.policy.clone()).filter(|policy| *policy != self.kind.policy()),
        })
    }

    fn make(&self, system: &Arc<SystemInner>, birth: Birth) -> Result<Arc<dyn AnyCell>> {
        self.kind.make(system, self.codec, &self.args, birth)
    }
}

impl LocalSystem {
    pub(crate) fn new(system: &Arc<SystemInner>) -> Arc<Self> {
        let states = LocalStates::default();
        Arc::new_cyclic(|me| Self {
            me: me.clone(),
            system: Arc::downgrade(system),
            wake_alarm: Mutex::default(),
            names: LocalNames::new(states.clone()),
            states,
            reviews: TypeReviews::default(),
            troupes: Mutex::default(),
        })
    }

    fn system(&self) -> Result<Arc<SystemInner>> {
        self.system
            .upgrade()
            .ok_or_else(|| Error::ActorStopped { text: "the system has stopped".to_owned(), may_have_run: false })
    }

    /// Returns a name whose actor is about to start, if there is one.
    pub(crate) fn starting_name(&self) -> Option<Arc<str>> {
        self.names.starting_name()
    }

    /// Checks that this host may run the actor.
    fn fits(&self, system: &SystemInner, spec: &Spec, policy: &Policy) -> Result {
        if let Some(host) = spec.on.as_deref().filter(|host| *host != system.host) {
            return Err(Error::NoHost(format!(
                "{} must run on {host}, but the only host is {}",
                spec.type_name, system.host
            )));
        }
        if policy.requires.is_empty() {
            return Ok(());
        }
        let requirement: Requirement = policy.requires.parse().map_err(Error::other)?;
        match requirement.explain(&system.capabilities.read()) {
            None => Ok(()),
            Some(why) => Err(Error::NoHost(format!("{} requires {}: {why}", spec.type_name, policy.requires))),
        }
    }

    fn place(&self, spec: &Spec) -> Result<Placed> {
        let system = self.system()?;
        let declaration = LocalDeclaration::of(&system, spec)?;
        self.fits(&system, spec, &declaration.policy)?;
        match &spec.global_name {
            Some(name) => {
                // The creator would otherwise get the refusal only if its first message arrives before the start has failed.
                if declaration.kind.durable().is_some() && self.names.kind_of(name).is_none() {
                    self.reviews.check_actor(&self.states, declaration.kind, name)?;
                }
                self.names.create(&system, name, declaration)
            }
            None if declaration.policy.troupe.is_some() => {
                let parent = declaration.parent;
                let troupe = LocalTroupe::start(&system, declaration, None)?;
                let address = Address::Troupe(system.place(troupe.serial));
                self.troupes.lock().insert(troupe.serial, troupe);
                system.record_remote_child(parent, &address);
                Ok(Placed { address, created: true, host: system.host.clone() })
            }
            None => {
                let cell = start_anonymous(&system, &declaration)?;
                Ok(Placed { address: cell.head().address(), created: true, host: system.host.clone() })
            }
        }
    }

    fn troupe_of(&self, cell: &Arc<dyn AnyCell>) -> Option<Arc<LocalTroupe>> {
        let place = cell.head().extra.lock().as_ref()?.troupe?;
        self.troupe(place.serial)
    }

    fn troupe(&self, serial: Serial) -> Option<Arc<LocalTroupe>> {
        let unnamed = self.troupes.lock().get(&serial).cloned();
        unnamed.or_else(|| self.names.troupe(serial))
    }
}

fn start_anonymous(system: &Arc<SystemInner>, declaration: &LocalDeclaration) -> Result<Arc<dyn AnyCell>> {
    let again = declaration.policy.restart != Restart::Never && declaration.codec == WireCodec::Postcard;
    let extra = again.then(|| {
        let policy = Some(Box::new(declaration.policy.clone()));
        Box::new(Extra { args: Some(declaration.args.clone()), policy, ..Extra::default() })
    });
    let birth = Birth { serial: system.next_serial()?, parent: declaration.parent, extra, ..Birth::default() };
    let cell = declaration.make(system, birth)?;
    system.admit(cell.clone())?;
    Ok(cell)
}

impl Messaging for LocalSystem {
    fn send(&self, message: OutgoingMessage<'_>, waker: Option<&Waker>) -> SendOutcome {
        let OutgoingMessage { system, to, envelope, force } = message;
        match to {
            Address::Named { name, starts, .. } => self.names.send(system, name, *starts, envelope, force, waker),
            Address::Troupe(place) => {
                let found = self.troupes.lock().get(&place.serial).cloned().filter(|_| system.is_mine(*place));
                match found {
                    Some(troupe) => troupe.send(system, envelope, force, waker),
                    None => SendOutcome::Refused(Error::NoSuchActor(to.to_string()), envelope),
                }
            }
            Address::Direct(place) => match system.is_mine(*place).then(|| system.registry.get(place.serial)).flatten()
            {
                Some(cell) => push(&cell, envelope, force, waker)
                    .unwrap_or_else(|envelope| SendOutcome::Refused(Error::NoSuchActor(to.to_string()), envelope)),
                None => SendOutcome::Refused(Error::NoSuchActor(to.to_string()), envelope),
            },
        }
    }

    fn answer(&self, answer: OutgoingAnswer) {
        tracing::debug!(to = %answer.to, "dropping a reply, because the asker is unreachable");
    }

    fn answered_elsewhere(&self, _: Direct, _: u64) {}

    fn settle_after_backlog(&self, _: Serial, _: &str, _: &dyn Fn() -> MessageOrigin) {}

    fn has_outstanding(&self, _: Serial) -> bool {
        false
    }

    fn pending_asks(&self) -> Vec<Arc<dyn AnySlot>> {
        Vec::new()
    }

    fn figures(&self) -> Figures {
        Figures::default()
    }

    fn sent(&self) -> Option<BoxFuture<'static, bool>> {
        None
    }

    fn flushed(&self) -> Option<BoxFuture<'static, bool>> {
        None
    }

    fn listen(&self, listen: bool) {
        if let Ok(system) = self.system() {
            system.letters.want(listen);
        }
    }

    fn dead_letter(&self, letter: DeadLetter) -> bool {
        self.system().is_ok_and(|system| {
            system.letters.notify_subscribers(&letter);
            true
        })
    }

    fn publish(&self, _: &'static MessageTable, publication: &Frame) -> Result {
        let system = self.system()?;
        let _here = current::enter_system(&system);
        system.topics.receive(publication, WrittenAs::own(publication.header.codec));
        Ok(())
    }

    fn subscribe(&self, _: Arc<str>) -> BoxFuture<'static, Result<(), Refusal>> {
        Box::pin(ready(Ok(())))
    }

    fn unsubscribe(&self, _: Arc<str>) {}
}

impl Names for LocalSystem {
    fn local(&self, name: &Arc<str>, _: Option<Serial>) -> Option<FoundActor> {
        self.names.local(name).map(|cell| FoundActor { cell, for_all: true })
    }

    fn create(&self, spec: Spec) -> BoxFuture<'static, Result<Placed, Refusal>> {
        Box::pin(ready(self.place(&spec).map_err(Refusal::from)))
    }

    fn find(&self, name: Arc<str>) -> BoxFuture<'static, Result<Option<Placed>, Refusal>> {
        let host = self.system().map(|system| system.host.clone()).unwrap_or_default();
        let placed = |address| Placed { address, created: false, host };
        if let Some(address) = self.names.find(&name) {
            return Box::pin(ready(Ok(Some(placed(address)))));
        }
        // An actor that has a state is dormant, even if it has never run in this program.
        let state = self.states.read(name.clone());
        let is_stored = self.states.contains(&name);
        Box::pin(async move { Ok((state.await?.is_some() || is_stored).then(|| placed(Address::named(name, true)))) })
    }

    fn find_cached(&self, _: &str) -> Option<Address> {
        None
    }

    fn forget(&self, name: Arc<str>) -> BoxFuture<'static, Result<bool, Refusal>> {
        let me = self.me.upgrade();
        Box::pin(async move {
            let me = me.ok_or_else(|| Refusal::new(Reason::Unreachable, "the system has stopped"))?;
            me.forget_named(name).await
        })
    }

    fn delete(&self, name: Arc<str>) -> BoxFuture<'static, Result<bool, Refusal>> {
        let me = self.me.upgrade();
        Box::pin(async move {
            let Some(me) = me else { return Ok(false) };
            Ok(me.delete_named(name).await?)
        })
    }

    fn deleted(&self, cell: &Arc<dyn AnyCell>) {
        if let Some(identity) = &cell.head().identity {
            self.names.free_at_end(&identity.name);
            self.states.deleted(&identity.name);
        }
    }

    fn keys(&self, type_name: &str, after: Option<String>) -> BoxFuture<'static, Result<Page<String>, Refusal>> {
        Box::pin(ready(Ok(self.page_of_keys(type_name, after.as_deref()))))
    }

    fn members(&self, troupe: Direct) -> BoxFuture<'static, Result<Vec<Direct>, Refusal>> {
        let found = self.troupe(troupe.serial).ok_or_else(|| Error::NoSuchActor(Address::Troupe(troupe).to_string()));
        Box::pin(ready(found.and_then(|troupe| troupe.members(&self.system()?)).map_err(Refusal::from)))
    }

    fn end(&self, target: Address, kill: bool) {
        match &target {
            Address::Named { name, .. } => self.names.end(name, kill),
            Address::Direct(place) => {
                let system = self.system().ok().filter(|system| system.is_mine(*place));
                match system.and_then(|system| system.registry.get(place.serial)) {
                    Some(cell) => cell::end(&cell, kill),
                    // In a standalone system, the serial of a troupe looks like that of an actor.
                    None => self.end(Address::Troupe(*place), kill),
                }
            }
            Address::Troupe(place) => {
                let troupe = self.troupes.lock().remove(&place.serial);
                if let Some(troupe) = troupe {
                    troupe.end(kill);
                }
            }
        }
    }

    fn disown(&self, _: Serial, _: Direct) {}

    fn started(&self, _: &Arc<dyn AnyCell>) {}

    fn stopping(&self, cell: &Arc<dyn AnyCell>, why: &Error, close: &mut dyn FnMut() -> Vec<Envelope>) {
        if let Some(identity) = &cell.head().identity {
            self.names.stopping(&identity.name, cell, close);
            return;
        }
        let left = match self.troupe_of(cell) {
            Some(troupe) => troupe.stopping(cell, why, close),
            None => close(),
        };
        for envelope in left {
            cell.head().system.give_back(cell.head().address(), envelope, why);
        }
    }

    fn ended(&self, cell: &Arc<dyn AnyCell>, cause: &ExitCause, failure: Option<&Error>, told_to_stop: bool) -> bool {
        let Some(identity) = &cell.head().identity else { return true };
        let is_final = self.names.ended(&identity.name.clone(), cell, cause, told_to_stop, failure);
        if cell.head().saves.is_some() {
            self.resume_tasks(&cell.head().system, &identity.name, failure.is_some());
        }
        is_final
    }

    fn child_ended(&self, parent: Direct, child: Address, cause: &ExitCause) {
        tracing::debug!(%parent, %child, %cause, "cannot notify an actor's parent, because its process is unreachable");
    }

    fn move_declined(&self, _: Serial) {}
}

impl States for LocalSystem {
    fn load_state(&self, name: Arc<str>, epoch: u64) -> BoxFuture<'static, Result<Option<StateBytes>, Refusal>> {
        match self.names.kind_of(&name).map(|kind| self.reviews.check_actor(&self.states, kind, &name)) {
            Some(Err(why)) => Box::pin(ready(Err(why))),
            _ => self.names.load(name, epoch),
        }
    }

    fn save_state(&self, save: StateSave, receipt: SaveReceipt) {
        self.states.save(save, receipt);
        self.schedule_wakes(Duration::ZERO);
    }

    fn list_states(
        &self,
        type_name: &'static str,
        after: Option<String>,
    ) -> BoxFuture<'static, Result<Page<ListedState>, Refusal>> {
        let states = self.states.clone();
        let keys = self.page_of_keys(type_name, after.as_deref());
        Box::pin(async move { Ok(states.read_page(type_name, keys).await) })
    }

    fn pages(&self, request: PageRequest) -> BoxFuture<'static, PageReply> {
        self.states.pages(request)
    }

    fn deactivated(&self, _: Serial) {}

    fn reactivate(&self, _: Serial, _: SaveId) {}

    fn keep_states_in(&self, folder: &Path) -> Result {
        self.names.continue_after(self.states.keep_in(folder, self.system().map_or(0, |system| system.clock.now()))?);
        let system = self.system()?;
        if system.types_are_listed.load(std::sync::atomic::Ordering::Relaxed) {
            self.states.warn_of_missing_types(&system.kinds());
            self.reviews.list_types(&system.kinds());
        }
        for kind in system.kinds() {
            self.reviews.check_type(&self.states, kind).inspect_err(|_| self.states.close())?;
        }
        self.schedule_wakes(REGISTRATION_TIME);
        Ok(())
    }

    fn allow_states_in_memory(&self) {
        self.states.allow_memory();
    }
}

fn needs_an_agent() -> Refusal {
    Refusal::new(Reason::Unsupported, "this operation requires an agent, but the program is running standalone")
}

impl Agent for LocalSystem {
    fn lease(&self) {
        if let Ok(system) = self.system() {
            system.add_block(self.names.next_block());
        }
    }

    fn close(&self) -> BoxFuture<'static, ()> {
        self.names.close();
        self.troupes.lock().values().for_each(|troupe| troupe.close());
        Box::pin(ready(()))
    }

    fn closed(&self) {
        self.states.close();
    }

    fn watch_hosts(&self) {
        if let Ok(system) = self.system() {
            report_host(&system, &system.capabilities.read());
        }
    }

    fn operate(&self, _: &OperatorCommand) -> BoxFuture<'static, Result<String, Refusal>> {
        Box::pin(ready(Err(needs_an_agent())))
    }

    fn upload(&self, _: Option<u32>, _: StateBytes) -> BoxFuture<'static, Result<u32, Refusal>> {
        Box::pin(ready(Err(needs_an_agent())))
    }

    fn change_capability(&self, key: String, value: Option<Value>) -> BoxFuture<'static, Result<(), Refusal>> {
        let changed = self.system().and_then(|system| {
            let mut capabilities = system.capabilities.write();
            change_capability(&mut capabilities, key, value)?;
            // Done under the lock, so that changes are reported in order.
            report_host(&system, &capabilities);
            Ok(())
        });
        Box::pin(ready(changed.map_err(Refusal::from)))
    }
}

fn change_capability(capabilities: &mut Map, key: String, value: Option<Value>) -> Result {
    let Some(value) = value else {
        let gone = capabilities.remove(&key).map(drop);
        return gone.ok_or_else(|| Error::other(format!("this host has no capability {key:?}")));
    };
    let pairs = capabilities.clone().into_iter().chain([(key, value)]);
    *capabilities = capability::collect(pairs).map_err(Error::other)?;
    Ok(())
}

/// Reports the only host to the host watchers.
fn report_host(system: &SystemInner, capabilities: &Map) {
    let Direct { node, boot, .. } = system.place(Serial::default());
    let capabilities = capabilities.clone().into_iter().collect();
    system.hosts.known(HostInfo {
        node,
        boot,
        name: system.host.clone(),
        suspect: false,
        draining: false,
        capabilities,
        unreachable: false,
    });
}

/// Pushes a message into a cell. Returns the message if the mailbox is closed.
fn push(
    cell: &Arc<dyn AnyCell>,
    envelope: Envelope,
    force: bool,
    waker: Option<&Waker>,
) -> Result<SendOutcome, Envelope> {
    use crate::runtime::core::{MailboxEntry, cell::NotTaken};
    let mut key = None;
    let waiting = waker.map(|waker| (&mut key, waker));
    let message = |entry| match entry {
        MailboxEntry::Message(envelope) => envelope,
        _ => unreachable!("the pushed entry was a message"),
    };
    let force = envelope.may_exceed_capacity(force, || cell.head().load().0);
    match cell::push_or_wait(cell, MailboxEntry::Message(envelope), force, waiting) {
        Ok(()) => Ok(SendOutcome::Accepted),
        Err(NotTaken::Full(entry)) => Ok(SendOutcome::Full(message(entry))),
        Err(NotTaken::Closed(entry)) => Err(message(entry)),
        Err(NotTaken::Refused(refused)) => Ok(SendOutcome::Refused(refused.1, message(refused.0))),
    }
}

/// Returns the error for a name that no actor holds.
fn no_holder(name: &str) -> Error {
    Error::new(Reason::NoSuchActor, name)
}

/// Returns whether a name becomes dormant when its holder stops.
fn becomes_dormant(policy: &Policy) -> bool {
    policy.on_stop == OnStop::Dormant
}
