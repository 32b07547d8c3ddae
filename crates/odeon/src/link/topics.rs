//! Sends publications and subscriptions to the agent.

use super::{Link, backend::unexpected_response};
use crate::{
    error::{Error, Result},
    runtime::{backend::BoxFuture, core::envelope::MessageTable},
};
use odeon_protocol::{
    control::{FromAgent, Refusal, ToAgent},
    frame::{Class, Frame},
};
use odeon_transport::frame_io::PushError;
use std::sync::Arc;

impl Link {
    pub(super) fn publish(&self, table: &'static MessageTable, publication: &Frame) -> Result {
        self.declare(table);
        self.queue(Class::Normal, |out| out.extend_from_slice(publication.bytes())).map_err(|error| match error {
            PushError::Full => {
                Error::Full("this process publishes faster than its agent reads. Retry shortly".to_owned())
            }
            PushError::Closed => self.gone(),
        })
    }

    pub(super) fn subscribe(self: &Arc<Self>, topic: Arc<str>) -> BoxFuture<'static, Result<(), Refusal>> {
        let answer = self.request(|request| ToAgent::Subscribe { request, topic });
        Box::pin(async move {
            match answer.await? {
                FromAgent::Subscribed { result, .. } => result,
                _ => Err(unexpected_response()),
            }
        })
    }

    pub(super) fn unsubscribe(&self, topic: Arc<str>) {
        self.say(&ToAgent::Unsubscribe(topic));
    }
}
