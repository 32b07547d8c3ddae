//! The extension module `odeon._native`, which connects the Python package in `python/odeon` with `odeon::dynamic`.
//!
//! Python always calls Rust, and no thread of the runtime ever calls Python. The event loop runs the actors when a doorbell rings, and
//! polls Rust futures as `Operation`s. `python/odeon/_native.pyi` declares the interface.

mod actor;
mod attachment;
mod attempt;
mod codec;
mod connection;
mod context;
mod definition;
mod errors;
mod exit;
mod fork;
mod hosting;
mod operation;
mod receiver;
mod reference;
mod scope;
mod states;
mod stream;
mod system;
mod table;

#[pyo3::pymodule(gil_used = true)]
mod _native {
    #[pymodule_export]
    use crate::{
        actor::{Completion, Returned},
        attachment::Attachment,
        attempt::Attempt,
        codec::{Codec, has_mixed_keys, report_sent_values_to},
        context::{Context, Pipe, ReplyTo},
        definition::{ActorType, MessageType},
        exit::fail_at_exit,
        fork::after_fork,
        hosting::{Runner, TestSystem, Worker},
        operation::{Doorbell, Operation},
        receiver::{Keys, Receiver, Returns},
        reference::{Members, Ref},
        scope::{Scope, TaskGuard},
        states::States,
        stream::{Consumer, Producer, StreamType},
        system::System,
        table::{Rows, Table, TableType, Walk},
    };

    #[pymodule_export]
    const TYPE_NAME_BYTES_MAX: usize = odeon::dynamic::TYPE_NAME_BYTES_MAX;

    /// Returns the seconds of a text such as `10m`, or `None` if the text is not a duration.
    #[pyo3::pyfunction]
    fn parse_duration(text: &str) -> Option<f64> {
        odeon::dynamic::parse_duration(text).ok().map(|duration| duration.as_secs_f64())
    }
}
