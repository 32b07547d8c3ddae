//! Topics and streaming replies as server-sent events.

use super::{HttpError, HttpState};
use axum::{
    extract::{Path, State},
    http::StatusCode,
    response::{
        IntoResponse, Response,
        sse::{Event, KeepAlive, Sse},
    },
};
use futures_util::{Stream, StreamExt, stream};
use odeon_transport::json_client::{JsonReply, JsonStream};
use std::{convert::Infallible, sync::Arc};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

/// Limits the responses that stay open, so that they cannot use up the connections that operators and probes need.
pub(super) struct EventStreams {
    room: Arc<Semaphore>,
    limit: usize,
    stop: CancellationToken,
}

impl EventStreams {
    pub(super) fn new(limit: usize, stop: CancellationToken) -> Self {
        Self { room: Arc::new(Semaphore::new(limit)), limit, stop }
    }

    fn reserve(&self) -> Result<OwnedSemaphorePermit, HttpError> {
        self.room.clone().try_acquire_owned().map_err(|_| {
            let text = format!("this agent has reached its limit of {} event streams. Use another host", self.limit);
            HttpError::new(StatusCode::TOO_MANY_REQUESTS, "full", text)
        })
    }

    /// Sends the events until they end or the agent stops.
    fn respond(&self, permit: OwnedSemaphorePermit, events: impl Stream<Item = Event> + Send + 'static) -> Response {
        let events = events.take_until(self.stop.clone().cancelled_owned()).map(move |event| {
            let _held = &permit;
            Ok::<_, Infallible>(event)
        });
        // Without this header, nginx holds the events back until its buffer is full.
        ([("x-accel-buffering", "no")], Sse::new(events).keep_alive(KeepAlive::default())).into_response()
    }
}

pub(super) async fn subscribe(
    State(shared): State<Arc<HttpState>>,
    Path(topic): Path<String>,
) -> Result<Response, HttpError> {
    let permit = shared.streams.reserve()?;
    let messages = stream::unfold(shared.gateway.subscribe(&topic).await?, |subscription| async move {
        let event = match subscription.next().await? {
            Ok(json) => Event::default().data(json),
            Err(count) => Event::default().event("missed").data(format!("{{\"count\":{count}}}")),
        };
        Some((event, subscription))
    });
    Ok(shared.streams.respond(permit, stream::iter([Event::default().comment("subscribed")]).chain(messages)))
}

/// Sends the items of a streaming reply, and then the event `end` or `error`.
pub(super) fn stream_reply(shared: &HttpState, reply: &JsonReply) -> Result<Response, HttpError> {
    let items = JsonStream::open(&shared.gateway, reply)?;
    let events = stream::unfold(Some(items), |items| async move {
        let mut items = items?;
        Some(match items.next().await {
            Some(Ok(json)) => (Event::default().data(json), Some(items)),
            Some(Err(failure)) => {
                (Event::default().event("error").data(HttpError::from(failure).body().to_string()), None)
            }
            // Browsers ignore an event without data.
            None => (Event::default().event("end").data("{}"), None),
        })
    });
    Ok(shared.streams.respond(shared.streams.reserve()?, events))
}
