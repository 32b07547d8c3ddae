//! Reconnects a client to its agent, so that the program keeps running when the agent restarts.
//!
//! - **RE-1.** While there is no agent, operations that need one fail immediately with an error that explains this. References and
//!   subscriptions remain valid.
//! - **RE-2.** Actors in the client process keep running. After the agent restarts, other processes can no longer resolve their
//!   addresses, so their messages are sent with the program as the sender.

use super::agent::AgentLocation;
use crate::{
    error::Error,
    link::{
        Link, LinkState,
        backend::LinkBackend,
        handshake::hello,
        thread::{Greeted, greet},
    },
    runtime::{
        backend::{
            Agent, BoxFuture, Figures, FoundActor, ListedState, Messaging, Names, OutgoingAnswer, OutgoingMessage,
            SendOutcome, States,
        },
        core::{AnyCell, Envelope, MessageOrigin, envelope::MessageTable, reply::AnySlot, saves::SaveReceipt},
        system::SystemInner,
    },
};
use odeon_protocol::{
    Address, Backoff, DeadLetter, Direct, ExitCause, Serial,
    api::Page,
    control::{Placed, Refusal, Role, Spec, Value},
    erase::boxed,
    frame::Frame,
    operator::OperatorCommand,
    state::{SaveId, StateBytes, StateSave},
    table::{PageReply, PageRequest},
};
use parking_lot::RwLock;
use std::{
    path::Path,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    task::Waker,
    time::Duration,
};
use tokio::time::sleep;

/// The initial and the maximum backoff between connection attempts.
const BACKOFF: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// A host is considered gone if the agent has not reported it within this time after the reconnection.
const HOSTS_KNOWN: Duration = Duration::from_secs(10);

/// A connection to the agent that replaces its link after a disconnect.
pub(super) struct Rejoining {
    link: RwLock<Arc<Link>>,
    agent: AgentLocation,
    /// The program's subscriptions, which are renewed on each new link.
    letters: AtomicBool,
    hosts: AtomicBool,
}

impl Rejoining {
    pub(super) fn new(link: Arc<Link>, agent: AgentLocation) -> Arc<Self> {
        link.expect_another();
        Arc::new(Self {
            link: RwLock::new(link),
            agent,
            letters: AtomicBool::new(false),
            hosts: AtomicBool::new(false),
        })
    }

    fn backend(&self) -> LinkBackend {
        LinkBackend(self.link.read().clone())
    }

    /// Reconnects whenever the link is lost, until the system stops or is dropped.
    pub(super) async fn stay_connected(self: Arc<Self>, system: Weak<SystemInner>) {
        loop {
            let mut state = self.link.read().watch();
            // An error means that the link is gone as well.
            let _ = state.wait_for(|state| matches!(state, LinkState::Lost(_))).await;
            let Some(greeted) = reconnect(&system, &self.agent).await else { return };
            let Some(system) = system.upgrade() else { return };
            let host = greeted.admitted.welcome.host.clone();
            self.switch_link(&system, greeted);
            tracing::info!(host, "reconnected to the agent");
            let weak = Arc::downgrade(&system);
            system.tokio.spawn(boxed(async move {
                sleep(HOSTS_KNOWN).await;
                if let Some(system) = weak.upgrade() {
                    system.hosts.forget_unheard();
                }
            }));
        }
    }

    fn switch_link(&self, system: &Arc<SystemInner>, greeted: Greeted) {
        system.rejoin(&greeted.admitted.welcome);
        // An inbox that was created without an agent has an address of the lost connection.
        system.close_inboxes();
        let link = greeted.link.clone();
        link.expect_another();
        // Bind the link to the system before anything is sent, and make it the current link before anything is received.
        link.bind(system);
        *self.link.write() = link;
        greeted.begin(system);
        system.topics.renew(system);
        if self.letters.load(Ordering::SeqCst) {
            self.backend().listen(true);
        }
        if self.hosts.load(Ordering::SeqCst) {
            self.backend().watch_hosts();
        }
    }
}

/// Retries the handshake until an agent responds. Returns `None` if the system stops first. A refused token stops it.
async fn reconnect(system: &Weak<SystemInner>, agent: &AgentLocation) -> Option<Greeted> {
    let runs = || system.upgrade().is_some_and(|system| !system.is_stopping());
    let mut backoff = Backoff::new(BACKOFF, BACKOFF_MAX);
    let mut has_warned = false;
    while runs() {
        let dialled = agent.dial().await;
        if let Err(error) = &dialled
            && !matches!(error, Error::Unreachable { .. })
        {
            tracing::error!(%error, "stopping the system, because it cannot reconnect");
            system.upgrade()?.stop_and_log(None).await;
            return None;
        }
        match async { greet(dialled?, hello(Role::Client)).await }.await {
            Ok(greeted) => return Some(greeted),
            Err(error) if !has_warned => {
                tracing::warn!(%error, "the agent is unreachable; retrying")
            }
            Err(_) => {}
        }
        has_warned = true;
        sleep(backoff.next_delay()).await;
    }
    None
}

/// Implements each method by calling it on the current link.
macro_rules! delegate {
    ($(fn $name:ident(&self$(, $argument:ident: $type:ty)*) $(-> $output:ty)?;)*) => {
        $(fn $name(&self$(, $argument: $type)*) $(-> $output)? { self.backend().$name($($argument),*) })*
    };
}

impl Messaging for Rejoining {
    delegate! {
        fn send(&self, message: OutgoingMessage<'_>, waker: Option<&Waker>) -> SendOutcome;
        fn answer(&self, answer: OutgoingAnswer);
        fn answered_elsewhere(&self, asker: Direct, correlation: u64);
        fn has_outstanding(&self, sender: Serial) -> bool;
        fn settle_after_backlog(&self, sender: Serial, name: &str, cause: &dyn Fn() -> MessageOrigin);
        fn pending_asks(&self) -> Vec<Arc<dyn AnySlot>>;
        fn figures(&self) -> Figures;
        fn sent(&self) -> Option<BoxFuture<'static, bool>>;
        fn dead_letter(&self, letter: DeadLetter) -> bool;
        fn publish(&self, table: &'static MessageTable, publication: &Frame) -> Result<(), Error>;
        fn subscribe(&self, topic: Arc<str>) -> BoxFuture<'static, Result<(), Refusal>>;
        fn unsubscribe(&self, topic: Arc<str>);
    }

    fn flushed(&self) -> Option<BoxFuture<'static, bool>> {
        self.agent.flushed()
    }

    fn listen(&self, listen: bool) {
        self.letters.store(listen, Ordering::SeqCst);
        self.backend().listen(listen);
    }
}

impl Names for Rejoining {
    delegate! {
        fn local(&self, name: &Arc<str>, sender: Option<Serial>) -> Option<FoundActor>;
        fn create(&self, spec: Spec) -> BoxFuture<'static, Result<Placed, Refusal>>;
        fn find(&self, name: Arc<str>) -> BoxFuture<'static, Result<Option<Placed>, Refusal>>;
        fn find_cached(&self, name: &str) -> Option<Address>;
        fn forget(&self, name: Arc<str>) -> BoxFuture<'static, Result<bool, Refusal>>;
        fn delete(&self, name: Arc<str>) -> BoxFuture<'static, Result<bool, Refusal>>;
        fn deleted(&self, cell: &Arc<dyn AnyCell>);
        fn keys(&self, type_name: &str, after: Option<String>) -> BoxFuture<'static, Result<Page<String>, Refusal>>;
        fn members(&self, troupe: Direct) -> BoxFuture<'static, Result<Vec<Direct>, Refusal>>;
        fn end(&self, target: Address, kill: bool);
        fn disown(&self, parent: Serial, child: Direct);
        fn started(&self, cell: &Arc<dyn AnyCell>);
        fn stopping(&self, cell: &Arc<dyn AnyCell>, why: &Error, close: &mut dyn FnMut() -> Vec<Envelope>);
        fn ended(&self, cell: &Arc<dyn AnyCell>, cause: &ExitCause, failure: Option<&Error>, told_to_stop: bool) -> bool;
        fn child_ended(&self, parent: Direct, child: Address, cause: &ExitCause);
        fn move_declined(&self, serial: Serial);
    }
}

impl States for Rejoining {
    delegate! {
        fn load_state(&self, name: Arc<str>, epoch: u64) -> BoxFuture<'static, Result<Option<StateBytes>, Refusal>>;
        fn save_state(&self, save: StateSave, receipt: SaveReceipt);
        fn list_states(&self, type_name: &'static str, after: Option<String>) -> BoxFuture<'static, Result<Page<ListedState>, Refusal>>;
        fn pages(&self, request: PageRequest) -> BoxFuture<'static, PageReply>;
        fn deactivated(&self, serial: Serial);
        fn reactivate(&self, serial: Serial, id: SaveId);
        fn keep_states_in(&self, folder: &Path) -> Result<(), Error>;
    }
}

impl Agent for Rejoining {
    delegate! {
        fn lease(&self);
        fn close(&self) -> BoxFuture<'static, ()>;
        fn closed(&self);
        fn operate(&self, command: &OperatorCommand) -> BoxFuture<'static, Result<String, Refusal>>;
        fn upload(&self, upload: Option<u32>, bytes: StateBytes) -> BoxFuture<'static, Result<u32, Refusal>>;
        fn change_capability(&self, key: String, value: Option<Value>) -> BoxFuture<'static, Result<(), Refusal>>;
    }

    fn watch_hosts(&self) {
        self.hosts.store(true, Ordering::SeqCst);
        self.backend().watch_hosts();
    }
}
