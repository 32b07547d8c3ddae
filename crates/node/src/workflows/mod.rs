//! The agent's part in durable workflows. The workers do the rest, and `odeon_cluster::workflow` has the rules.
//!
//! | module | job |
//! |---|---|
//! | `waker` | starts dormant actors whose reminders, deliveries or expiry are due |
//! | `clock` | compares this host's time of day with the voters' |
//! | `deletion` | deletes an actor for an operator or a program |
//! | `lists` | lists keys, reminders, deliveries and tasks |
//! | `intervention` | retries, returns or cancels one of them for an operator |
//! | `watch` | finds the work that is stuck |

mod clock;
mod deletion;
mod intervention;
mod lists;
mod waker;
mod watch;

use crate::{inner_client, observe::metrics::Metrics, workers::Kit};
use odeon_cluster::problems::Watchlist;
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    Address, Failure, Reason,
    workflow::{ClusterClock, UnixMillis, WorkflowRequest},
};
use odeon_store::StateKeeper;
use odeon_sys::task::boxed;
use odeon_transport::json_client::JsonClient;
use parking_lot::Mutex;
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;

/// See the module documentation. Clones share everything.
#[derive(Clone)]
pub(crate) struct Workflows {
    convention: ConventionHandle,
    states: StateKeeper,
    metrics: Arc<Metrics>,
    kit: Kit,
    /// It connects when the first actor has to be woken or deleted.
    client: Arc<OnceCell<JsonClient>>,
    clock: Arc<Mutex<ClusterClock>>,
    watchlist: Arc<Mutex<Watchlist>>,
    /// The time of the oldest overdue entry of the due index, or the maximum.
    oldest_due: Arc<AtomicU64>,
    /// The latest time that [`Self::latest_time`] has returned.
    latest_time: Arc<AtomicU64>,
}

impl Workflows {
    pub(crate) fn new(convention: &ConventionHandle, states: &StateKeeper, kit: &Kit, metrics: &Arc<Metrics>) -> Self {
        Self {
            convention: convention.clone(),
            states: states.clone(),
            metrics: metrics.clone(),
            kit: kit.clone(),
            client: Arc::default(),
            watchlist: Arc::default(),
            oldest_due: Arc::new(AtomicU64::new(UnixMillis::MAX)),
            latest_time: Arc::default(),
            clock: Arc::new(Mutex::new(ClusterClock { offset: clock::own_offset(), is_checked: false })),
        }
    }

    /// Starts the tasks, which run until `stop` is cancelled or the store stops. `on_clock` is called whenever [`Self::clock`] has changed.
    pub(crate) fn start(&self, stop: CancellationToken, on_clock: impl Fn() + Send + 'static) {
        let workflows = self.clone();
        tokio::spawn(boxed(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = workflows.states.stopped() => {}
                () = clock::run(&workflows, on_clock) => {}
                () = watch::run(&workflows) => {}
                () = waker::run(&workflows) => {}
            }
        }));
    }

    /// Returns the time of day for this host's workers.
    pub(crate) fn clock(&self) -> ClusterClock {
        *self.clock.lock()
    }

    fn now(&self) -> UnixMillis {
        clock::boot_millis().saturating_add_signed(self.clock().offset)
    }

    /// Returns the latest time that the cluster is known to have had. It is ahead of [`Self::now`] if the clocks were set back.
    fn latest_time(&self) -> UnixMillis {
        let time = self.now().max(self.states.last_saved().saturating_mul(1000));
        self.latest_time.fetch_max(time, Ordering::Relaxed).max(time)
    }

    async fn client(&self) -> Result<&JsonClient, Failure> {
        let connected = self.client.get_or_try_init(|| inner_client::connect(self.kit.connect(), "workflows")).await;
        connected.map_err(|error| Failure::not_run(Reason::Unreachable, error.to_string()))
    }

    /// Sends a request to an actor. With `starts`, it also reaches an actor whose name the directory does not know.
    async fn ask(
        &self,
        name: &Arc<str>,
        starts: bool,
        request: &WorkflowRequest,
        wait: Duration,
    ) -> Result<(), Failure> {
        self.client().await?.ask_workflow(&Address::named(name.clone(), starts), request, &[], wait).await.map(drop)
    }
}
