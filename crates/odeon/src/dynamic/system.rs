//! The operations of a [`System`] for dynamic types.

#![expect(missing_docs, reason = "`System` and `Creation` document the items of the same names")]

use super::{ActorContext, DynamicActor, DynamicType, Reference, Scope, TroupeMembers};
use crate::{
    data::value::Value,
    error::Result,
    runtime::{
        binding::{DynamicClass, DynamicMessage},
        core::scheduler::HostedRunner,
        live::{Members, topic::TopicHub},
        reference::{ActorRef, RawRef},
        supervision::OnStop,
        system::{Creation, Keys, ReturnedMessages, System, end_all},
    },
    testing::TestSystem,
};
use odeon_protocol::Address;
use std::{net::TcpListener, num::NonZeroUsize, task::Waker, time::Duration};

#[derive(Clone, Debug)]
pub struct DynamicSystem(pub System);

#[derive(Debug, Default)]
pub struct CreateOptions {
    pub parent: Option<ActorContext>,
    pub global_name: Option<String>,
    pub requires: Option<String>,
    pub on: Option<String>,
    pub near: Option<Reference>,
    pub restart: Option<(u32, Duration)>,
    pub on_stop: Option<OnStop>,
    pub troupe: Option<(u32, u32)>,
    pub wait_for_host: Duration,
    pub spread: bool,
}

impl DynamicSystem {
    /// Returns the system of the actor whose code is running.
    #[must_use]
    pub fn current() -> Option<Self> {
        crate::runtime::core::current::system().map(|inner| Self(System { inner }))
    }

    /// Creates a standalone system that wakes an event loop when its actors are ready to run.
    pub fn local(event_loop: Waker) -> Self {
        Self(System::local_on(Some(event_loop)))
    }

    /// Does the same as [`Self::local`] for a test.
    pub fn test(event_loop: Waker) -> TestSystem {
        TestSystem::on(Some(event_loop))
    }

    /// Returns the runner of a system that has an event loop, once.
    pub fn take_runner(&self) -> Option<HostedRunner> {
        HostedRunner::new(&self.0.inner.scheduler)
    }

    /// Returns the runtime that has to be entered while this system's futures are polled.
    pub fn tokio(&self) -> &tokio::runtime::Handle {
        &self.0.inner.tokio
    }

    /// Returns the time since 1970 on the actors' clock.
    pub fn now(&self) -> Duration {
        Duration::from_millis(self.0.inner.clock.now())
    }

    /// Ends a test as dropping its `TestSystem` would, but leaves the event loop time to drop the actors.
    pub fn kill_all(&self) {
        self.0.inner.mark_stopping();
        end_all(&self.0.inner, true);
    }

    pub fn register(&self, kind: DynamicType) {
        self.0.inner.register_type(kind.0);
    }

    pub fn fake(&self, real: DynamicType, fake: DynamicType) {
        self.0.inner.replace_type(real.0.name, fake.0);
    }

    pub fn reference(&self, address: Address) -> Reference {
        Reference(RawRef::bound(&self.0.inner, address))
    }

    pub async fn find(self, name: String) -> Result<Option<Address>> {
        Ok(self.0.find_raw(&name).await?.map(|found| found.address()))
    }

    pub async fn delete(self, actor: Reference) -> Result<bool> {
        Scope::check_sender()?;
        self.0.delete(&typed(actor)).await
    }

    pub async fn wake(self, actor: Reference) -> Result {
        Scope::check_sender()?;
        self.0.wake(&typed(actor)).await
    }

    /// Returns how long a worker that a deployment has replaced may still finish its requests.
    pub fn grace_left(&self) -> Duration {
        self.0.inner.grace.left()
    }

    pub fn keys(&self, kind: DynamicType) -> Keys {
        self.0.keys_of(kind.0.name)
    }

    pub fn members(&self, troupe: Reference) -> TroupeMembers {
        TroupeMembers(Members::new(self.0.clone(), typed(troupe)))
    }

    pub fn publish(&self, topic: &str, message: &DynamicMessage) -> Result {
        Scope::check_sender()?;
        TopicHub::publish(&self.0.inner, &topic.into(), message, message.kind.table())
    }

    pub fn returned(&self, capacity: Option<NonZeroUsize>) -> Result<ReturnedMessages> {
        capacity.map_or_else(|| self.0.returned(), |capacity| self.0.returned_with_capacity(capacity.get()))
    }

    pub fn take_listener(&self, name: &str) -> Option<TcpListener> {
        self.0.inner.listeners.lock().remove(name)
    }

    pub async fn create(self, kind: DynamicType, args: Vec<u8>, options: CreateOptions) -> Result<Address> {
        Scope::check_sender()?;
        let parent = options.parent.map(|parent| parent.check_alive().map(|()| parent.head().serial)).transpose()?;
        let args = Value::Typed(DynamicClass::of(kind.0).args, args);
        let mut new =
            Creation::<DynamicActor>::new(self.0.inner, kind.0, parent, args).wait_for_host(options.wait_for_host);
        new = options.global_name.into_iter().fold(new, Creation::global_name);
        new = options.requires.into_iter().fold(new, Creation::requires);
        new = options.on.into_iter().fold(new, Creation::on);
        new = options.on_stop.into_iter().fold(new, Creation::on_stop);
        new = options.near.into_iter().fold(new, |new, other| new.near(&typed(other)));
        new = options.restart.into_iter().fold(new, |new, (max, within)| new.restart(max, within));
        new = options.troupe.into_iter().fold(new, |new, (max, idle)| new.troupe(max, idle));
        Ok(if options.spread { new.spread() } else { new }.await?.address())
    }
}

fn typed(reference: Reference) -> ActorRef<DynamicActor> {
    ActorRef::from_raw(reference.0)
}
