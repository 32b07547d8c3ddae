//! Serves an [axum] router from a worker. It needs the Cargo feature `axum`.
//!
//! With this feature, [`Error`] is also a response, so a handler can return `odeon::Result<T>`.

mod listener;

use crate::{Error, Message, Result, Subscription, System};
use axum::{
    Json, Router,
    body::Body,
    extract::{ConnectInfo, Request, State},
    http::{HeaderValue, StatusCode, header},
    middleware::{Next, from_fn_with_state},
    response::{
        IntoResponse, Response,
        sse::{Event, KeepAlive, Sse},
    },
};
use futures_util::{StreamExt, stream};
use listener::{Connection, HandoverListener};
use odeon_protocol::is_worth_retrying;
use serde_json::json;
use std::time::Duration;
use tokio::{sync::watch, time::sleep};

/// How long open connections have to finish after another version has taken over.
const GRACE: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Serving,
    /// New connections go to the next version, and clients are asked to reconnect.
    HandingOver,
    /// The grace period is over.
    Closing,
}

async fn until(mut phases: watch::Receiver<Phase>, phase: Phase) {
    // An error means that the server is gone, which is later than any phase.
    drop(phases.wait_for(|now| *now >= phase).await);
}

/// Serves `routes` on the listener with this name, until the worker stops or another version takes over.
///
/// A deployment fails no request. New connections go to the next version, which shares the socket, and each response asks its client to
/// reconnect. Streams of server-sent events end at once. WebSockets are closed half a second later, so a handler that waits for
/// [`System::stopping`] can first send a close frame.
///
/// Handlers can extract `ConnectInfo<SocketAddr>`.
///
/// Requests in flight have the deployment's grace period to complete, or 2 s when the agent stops. An idle keep-alive connection is closed after
/// half a second.
///
/// # Errors
///
/// Fails if the worker has not [declared](crate::Worker::listen) the listener.
pub async fn serve(system: &System, listener: &str, routes: Router) -> Result {
    let (phase, phases) = watch::channel(Phase::Serving);
    let stopping = system.stopping();
    let listener = HandoverListener { socket: system.listener(listener)?, phases: phases.clone() };
    let service =
        routes.layer(from_fn_with_state(phases, hand_over)).into_make_service_with_connect_info::<Connection>();
    let closing = async move {
        stopping.await;
        phase.send_replace(Phase::HandingOver);
        // Closing a keep-alive connection at once would fail a request that its client is just writing.
        sleep(GRACE).await;
        phase.send_replace(Phase::Closing);
    };
    Ok(axum::serve(listener, service).with_graceful_shutdown(closing).await?)
}

async fn hand_over(
    State(phases): State<watch::Receiver<Phase>>,
    ConnectInfo(connection): ConnectInfo<Connection>,
    mut request: Request,
    next: Next,
) -> Response {
    request.extensions_mut().insert(ConnectInfo(connection.peer));
    let mut response = next.run(request).await;
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        connection.set_long_lived();
        return response;
    }
    if *phases.borrow() != Phase::Serving {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    if response
        .headers()
        .get(header::CONTENT_TYPE)
        .is_none_or(|kind| !kind.as_bytes().starts_with(b"text/event-stream"))
    {
        return response;
    }
    // The stream ends by itself, unless its client has stopped reading.
    connection.set_long_lived();
    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    response.map(|body| Body::from_stream(body.into_data_stream().take_until(until(phases, Phase::HandingOver))))
}

/// Responds with the messages of a subscription as server-sent events, each as JSON. An event named `missed` reports lost messages.
///
/// The messages are sent even if their type is `internal`, because you choose that type here.
pub fn events<M: Message>(subscription: Subscription<M>) -> Response {
    let messages = subscription.map(|next| match next {
        Ok(message) => crate::data::json::encode(&message)
            .map(|json| Event::default().data(String::from_utf8_lossy(&json)))
            .map_err(axum::Error::new),
        Err(missed) => Event::default().event("missed").json_data(json!({ "count": missed.count })),
    });
    // A browser reconnects after this long, for example after a deployment.
    let first = Event::default().retry(Duration::from_millis(250)).comment("subscribed");
    Sse::new(stream::iter([Ok(first)]).chain(messages)).keep_alive(KeepAlive::default()).into_response()
}

/// The status is [`Error::http_status`], and the body is `{"error": {"kind", "message", "may_have_run"}}`.
///
/// The message describes only the kind. The text of the error goes to the log, because it can name hosts, actors and their data.
impl IntoResponse for Error {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.http_status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        match self {
            Self::NotFound => {}
            _ if status.is_client_error() => tracing::info!("a request was refused: {self:?}"),
            _ => tracing::warn!("a request failed: {self:?}"),
        }
        let error = json!({ "kind": self.kind(), "message": self.summary(), "may_have_run": self.may_have_run() });
        let retry = is_worth_retrying(status.as_u16(), self.may_have_run()).then_some([(header::RETRY_AFTER, "1")]);
        (status, retry, Json(json!({ "error": error }))).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::Reason;

    #[tokio::test]
    async fn a_response_has_the_kind_of_an_error_but_not_its_text() {
        let text = "shop.cart/ann on db-7";
        let reasons = [Reason::NoSuchActor, Reason::HostLost, Reason::Failed, Reason::Decode, Reason::StartFailed];
        for error in reasons.map(|reason| Error::new(reason, text)).into_iter().chain([Error::other(text)]) {
            let kind = error.kind();
            let body = axum::body::to_bytes(error.into_response().into_body(), 1 << 10).await.unwrap();
            let body = String::from_utf8_lossy(&body);
            assert!(body.contains(kind) && !body.contains("ann") && !body.contains("db-7"), "{body}");
        }
    }
}
