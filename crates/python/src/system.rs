//! The operations of a system.

use crate::{
    attempt::Attempt,
    codec::exit_cause,
    connection::{Agent, Connection},
    context::Context,
    definition::{ActorType, MessageType, on_stop},
    errors::{Seconds, exception},
    fork::ProcessLocal,
    operation::Operation,
    receiver::{Keys, Receiver, Returns},
    reference::Ref,
    states::States,
};
use odeon::{Address, dynamic::CreateOptions};
use pyo3::{exceptions::PyValueError, prelude::*};
use std::{num::NonZeroUsize, os::fd::IntoRawFd, path::PathBuf, sync::Arc};

#[pyclass(frozen)]
pub(crate) struct System(pub(crate) Arc<Connection>);

#[derive(FromPyObject)]
#[pyo3(from_item_all)]
struct Creation {
    parent: Option<Py<Context>>,
    global_name: Option<String>,
    requires: Option<String>,
    on: Option<String>,
    near: Option<Py<Ref>>,
    restart: Option<(u32, Seconds)>,
    is_dormant_on_stop: Option<bool>,
    troupe: Option<(u32, u32)>,
    wait_for_host: Seconds,
    spread: bool,
}

#[pymethods]
impl System {
    #[staticmethod]
    fn default_socket() -> PathBuf {
        odeon::client::socket_path()
    }

    #[staticmethod]
    fn client(socket: PathBuf) -> Self {
        Self(Connection::client(Agent::Socket(socket)))
    }

    #[staticmethod]
    fn remote(addresses: String, token: String) -> Self {
        Self(Connection::client(Agent::Remote { addresses, token }))
    }

    fn is_client(&self) -> bool {
        self.0.agent.is_some()
    }

    fn host(&self, py: Python<'_>) -> PyResult<String> {
        Ok(self.0.get(py)?.0.host().to_owned())
    }

    fn now(&self, py: Python<'_>) -> PyResult<f64> {
        Ok(self.0.get(py)?.now().as_secs_f64())
    }

    fn register(&self, py: Python<'_>, actor: &ActorType) -> PyResult<()> {
        self.0.get(py).map(|system| system.register(actor.kind))
    }

    fn fake(&self, py: Python<'_>, real: &ActorType, fake: &ActorType) -> PyResult<()> {
        self.0.get(py).map(|system| system.fake(real.kind, fake.kind))
    }

    fn named(&self, name: &str, starts: bool) -> Ref {
        Ref::new(&self.0, Address::named(name, starts))
    }

    fn reference(&self, address: &str) -> PyResult<Ref> {
        let address = address.parse::<Address>().map_err(|why| PyValueError::new_err(why.to_string()))?;
        Ok(Ref::new(&self.0, address))
    }

    fn find(&self, py: Python<'_>, name: String) -> PyResult<Operation> {
        let system = self.0.get(py)?;
        let connection = self.0.clone();
        let found = system.clone().find(name);
        Ok(Operation::new(Some(&system), async move { Ok(found.await?.map(|found| Ref::new(&connection, found))) }))
    }

    fn create(&self, actor: &ActorType, args: &Bound<'_, PyAny>, options: Creation) -> PyResult<Operation> {
        let system = self.0.get(args.py())?;
        let connection = self.0.clone();
        let options = CreateOptions {
            parent: options.parent.map(|parent| parent.get().actor.get().cloned()).transpose()?,
            global_name: options.global_name,
            requires: options.requires,
            on: options.on,
            near: options.near.map(|near| near.get().get(args.py())).transpose()?,
            restart: options.restart.map(|(max, within)| (max, within.0)),
            on_stop: options.is_dormant_on_stop.map(on_stop),
            troupe: options.troupe,
            wait_for_host: options.wait_for_host.0,
            // A client has no event loop for actors.
            spread: options.spread || self.is_client(),
        };
        let created = system.clone().create(actor.kind, actor.args.encode(args)?, options);
        Ok(Operation::new(Some(&system), async move { Ok(Ref::new(&connection, created.await?)) }))
    }

    fn wake(&self, py: Python<'_>, actor: &Ref) -> PyResult<Operation> {
        let system = self.0.get(py)?;
        Ok(Operation::new(Some(&system), system.clone().wake(actor.get(py)?)))
    }

    fn next_attempt(&self, py: Python<'_>) -> PyResult<Operation> {
        let next = self.0.get(py)?.next_attempt();
        let connection = self.0.clone();
        Ok(Operation::new(None, async {
            Ok(next.await.map(|attempt| Attempt(ProcessLocal::new(attempt), connection)))
        }))
    }

    fn grace_left(&self, py: Python<'_>) -> PyResult<f64> {
        Ok(self.0.get(py)?.grace_left().as_secs_f64())
    }

    fn delete(&self, py: Python<'_>, actor: &Ref) -> PyResult<Operation> {
        let system = self.0.get(py)?;
        Ok(Operation::new(Some(&system), system.clone().delete(actor.get(py)?)))
    }

    fn forget_name(&self, py: Python<'_>, name: String) -> PyResult<Operation> {
        let system = self.0.get(py)?;
        Ok(Operation::new(Some(&system.clone()), async move { system.0.forget_name(&name).await }))
    }

    fn keys(&self, py: Python<'_>, actor: &ActorType) -> PyResult<Keys> {
        Ok(Keys(ProcessLocal::new(Arc::new(self.0.get(py)?.keys(actor.kind).into())), self.0.clone()))
    }

    fn states(&self, py: Python<'_>, actor: &ActorType) -> PyResult<Option<States>> {
        let saved = ProcessLocal::new(Arc::new(self.0.get(py)?.states(actor.kind).into()));
        Ok(actor.state.map(|state| States { saved, kind: actor.kind, state, connection: self.0.clone() }))
    }

    fn returned(&self, py: Python<'_>, capacity: Option<NonZeroUsize>) -> PyResult<Returns> {
        let returns = self.0.get(py)?.returned(capacity).map_err(exception)?;
        Ok(Returns(ProcessLocal::new(Arc::new(returns.into())), self.0.clone()))
    }

    fn watch(&self, py: Python<'_>, target: &Ref) -> PyResult<Operation> {
        let watch = self.0.get(py)?.0.watch(target.address.clone());
        Ok(Operation::new(None, async { Ok(exit_cause(&watch.await.cause)) }))
    }

    fn publish(&self, topic: &str, kind: &MessageType, message: &Bound<'_, PyAny>) -> PyResult<()> {
        self.0.get(message.py())?.publish(topic, &kind.encode(message)?).map_err(exception)
    }

    fn subscribe(&self, py: Python<'_>, topic: &str, message: &MessageType) -> PyResult<Operation> {
        let system = self.0.get(py)?;
        let connection = self.0.clone();
        let codec = message.body;
        let subscribed = system.clone().subscribe(topic.into(), message.kind);
        Ok(Operation::new(Some(&system), async move { Ok(Receiver::new(subscribed.await?, codec, connection)) }))
    }

    fn inbox(&self, py: Python<'_>, message: &MessageType) -> PyResult<(Ref, Receiver)> {
        let (address, inbox) = self.0.get(py)?.inbox(message.kind).map_err(exception)?;
        Ok((Ref::new(&self.0, address), Receiver::new(inbox, message.body, self.0.clone())))
    }

    fn take_listener(&self, py: Python<'_>, name: &str) -> PyResult<Option<i32>> {
        Ok(self.0.get(py)?.take_listener(name).map(IntoRawFd::into_raw_fd))
    }

    fn stopping(&self, py: Python<'_>) -> PyResult<Operation> {
        Ok(Operation::until(None, self.0.get(py)?.0.stopping()))
    }

    /// Returns `None` for a client that has not connected.
    fn stop(&self) -> Option<Operation> {
        let system = self.0.established()?;
        Some(Operation::new(Some(&system.clone()), async move { system.0.try_stop().await }))
    }
}
