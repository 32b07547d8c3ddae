//! Starts the system of a process that an agent has admitted.

use crate::{
    error::Result,
    runtime::{
        backend::Backend,
        system::{System, SystemConfig, SystemInner},
    },
};
use odeon_protocol::control::Welcome;
use std::sync::Arc;

/// Starts a system that reaches its agent through `backend`.
pub(crate) fn system_of(backend: Arc<dyn Backend>, welcome: &Welcome, config: SystemConfig) -> Result<System> {
    let config = SystemConfig {
        node: welcome.node,
        boot: welcome.boot,
        host: welcome.host.clone(),
        block: welcome.block,
        ..config
    };
    let inner = SystemInner::start(config)?;
    inner.set_backend(backend);
    inner.own_block(welcome.placed_block);
    inner.capabilities.write().extend(welcome.capabilities.iter().cloned());
    Ok(System { inner })
}
