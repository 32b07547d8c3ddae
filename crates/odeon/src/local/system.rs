//! Starts a standalone system.

use super::LocalSystem;
use crate::runtime::system::{System, SystemConfig, SystemInner};
use std::task::Waker;

impl System {
    /// Starts a standalone system that runs in this process, without an agent or other hosts.
    ///
    /// It refuses to start a durable actor until you call [`System::keep_states_in`] or [`System::in_memory`].
    ///
    /// In debug builds, every message is serialized and deserialized on delivery, so that serialization problems show up before you run
    /// on a cluster. Use [`System::restless`] to change this.
    ///
    /// # Panics
    ///
    /// Panics if the operating system cannot create the required threads or sockets.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message(reply = u64)] pub struct Count;
    /// # #[derive(Default)] pub struct Counter { count: u64 }
    /// # #[actor("web.counter")] impl Counter { fn count(&mut self, _: Count) -> u64 { self.count } }
    /// # async fn example() -> odeon::Result {
    /// let system = System::local();
    /// let count = system.named::<Counter>("visits").ask(Count).await?;
    /// system.stop().await;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn local() -> Self {
        Self::local_on(None)
    }

    /// Creates a standalone system, which is hosted if it gets an event loop.
    pub(crate) fn local_on(event_loop: Option<Waker>) -> Self {
        let config = SystemConfig { restless: cfg!(debug_assertions), event_loop, ..SystemConfig::default() };
        let inner = SystemInner::start(config).expect("failed to create the system's threads or sockets");
        inner.set_backend(LocalSystem::new(&inner));
        Self { inner }
    }
}
