//! The span of an ask that has arrived from another process as part of a sampled trace.
//!
//! The span is a link in the ask's [`Chain`], so the asks that its handler makes inherit it, and asks outside a trace pay nothing for it.

use super::unix_time;
use crate::runtime::{
    core::{cell::Head, reply::Chain},
    system::SystemInner,
};
use odeon_protocol::{
    Direct,
    trace::{Span, TraceContext},
};
use parking_lot::Mutex;
use std::{
    hash::{BuildHasher, RandomState},
    sync::{Arc, Weak},
};

/// A span that ends with the reply, or at the latest when it is dropped.
pub(crate) struct OpenSpan {
    pub(crate) context: TraceContext,
    span: Mutex<Option<Span>>,
    system: Weak<SystemInner>,
}

impl OpenSpan {
    /// Begins a span, and returns the chain with it as the first link.
    #[cold]
    pub(crate) fn begin(receiver: &Head, message: &str, parent: TraceContext, up: Option<Arc<Chain>>) -> Arc<Chain> {
        // Each `RandomState` has other random keys.
        let context = TraceContext { span: RandomState::new().hash_one(parent.span) | 1, ..parent };
        let attributes = [("odeon.actor", receiver.target()), ("odeon.type", receiver.kind.name.to_owned())];
        let span = Span {
            context,
            parent: parent.span,
            name: message.to_owned(),
            start: unix_time().as_nanos() as u64,
            attributes: attributes.map(|(key, value)| (key.to_owned(), value)).into(),
            ..Span::default()
        };
        let open = Self { context, span: Mutex::new(Some(span)), system: Arc::downgrade(&receiver.system) };
        Arc::new(Chain { place: Direct::NONE, up, span: Some(Box::new(open)) })
    }

    #[cold]
    pub(crate) fn end(&self, error: Option<String>) {
        if let Some((span, system)) = self.span.lock().take().zip(self.system.upgrade()) {
            system.activity.span_ended(Span { end: unix_time().as_nanos() as u64, error, ..span });
        }
    }
}

impl Drop for OpenSpan {
    fn drop(&mut self) {
        self.end(None);
    }
}
