//! The HTTP interface. `docs/http.md` lists its routes.
//!
//! | module | responsibility |
//! |---|---|
//! | `port`, `credentials` | the listener, its tokens and its certificate |
//! | `connections`, `pipeline`, `body`, `guard`, `socket_owner` | the steps that every request passes through, including access control |
//! | `actors` | creating and stopping actors, and sending messages to them |
//! | `live` | topics and streaming replies, as server-sent events |
//! | `queries` | lists, statistics, logs and events |
//! | `workflows` | retrying, returning and cancelling deliveries, reminders and tasks |
//! | `openapi` | the description of the routes and of the deployed messages |
//! | `dashboard` | the files of the dashboard |

mod actors;
mod body;
mod connections;
mod credentials;
mod dashboard;
mod error;
mod guard;
mod live;
mod openapi;
mod pipeline;
mod port;
mod queries;
mod socket_owner;
mod workflows;

use crate::{
    controller::{ControllerHandle, Placement, is_alone},
    inner_client,
    observe::{
        metrics::{Metrics, render_store},
        prometheus,
        traces::Tracer,
    },
};
use axum::{
    Json, Router,
    extract::{Query, State},
    http::{StatusCode, header},
    response::{IntoResponse, Response},
    routing::{get, post},
};
pub use credentials::CredentialError;
use error::HttpError;
use guard::Caller;
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    Address, Reason,
    api::{Health, ListKind, StateStore},
    control::{Refusal, Spec},
    operator::OperatorCommand,
};
use odeon_transport::{json_client::JsonClient, socket::Socket};
pub(crate) use port::{HttpPort, PortError};
use queries::{answer, list};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::{io, sync::Arc, time::Duration};
use tokio::{sync::oneshot, time::timeout};
use tokio_util::sync::CancellationToken;

/// The longest wait for a reply.
const WAIT_MAX: Duration = Duration::from_secs(600);

/// The state that the request handlers share.
struct HttpState {
    convention: ConventionHandle,
    gateway: Arc<JsonClient>,
    controller: ControllerHandle,
    metrics: Arc<Metrics>,
    tracer: Tracer,
    streams: live::EventStreams,
}

/// The parts of the agent that the HTTP interface uses.
pub(crate) struct HttpParts {
    pub(crate) controller: ControllerHandle,
    pub(crate) convention: ConventionHandle,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) tracer: Tracer,
    /// Cancelled to stop serving.
    pub(crate) stop: CancellationToken,
}

/// Serves until the agent stops. `socket` is the gateway's link to its agent.
pub(crate) async fn serve(port: HttpPort, socket: Socket, parts: HttpParts) -> io::Result<()> {
    let HttpParts { controller, convention, metrics, tracer, stop } = parts;
    let gateway = Arc::new(inner_client::connect(socket, "http").await?);
    let streams = live::EventStreams::new(connections::most() / 2, stop.clone());
    let routes =
        routes(Arc::new(HttpState { convention, gateway, controller, metrics: metrics.clone(), tracer, streams }));
    port.serve(routes, metrics, stop).await;
    Ok(())
}

fn routes(shared: Arc<HttpState>) -> Router {
    Router::new()
        .route("/v1/actors", post(actors::create).get(|state, query| list(state, query, ListKind::Actors)))
        .route("/v1/actors/{*target}", get(queries::inspect).delete(actors::stop))
        .route("/v1/tell/{*path}", post(actors::tell))
        .route("/v1/ask/{*path}", post(actors::ask))
        .route("/v1/topics/{*topic}", get(live::subscribe))
        .route("/v1/status", get(|state| answer(state, OperatorCommand::Status)))
        .route("/v1/hosts", get(|state, query| list(state, query, ListKind::Hosts)))
        .route("/v1/names", get(|state, query| list(state, query, ListKind::Names)))
        .route("/v1/troupes", get(|state, query| list(state, query, ListKind::Troupes)))
        .route("/v1/workers", get(|state| answer(state, OperatorCommand::Workers)))
        .route("/v1/types", get(|state, query| list(state, query, ListKind::Types)))
        .route("/v1/types/{name}", get(queries::describe_type))
        .route("/v1/reminders", get(queries::reminders))
        .route("/v1/reminders/retry", post(workflows::retry_reminder))
        .route("/v1/reminders/cancel", post(workflows::cancel_reminder))
        .route("/v1/rows/{*target}", get(queries::rows))
        .route("/v1/tasks", get(queries::tasks))
        .route("/v1/tasks/retry", post(workflows::retry_task))
        .route("/v1/tasks/cancel", post(workflows::cancel_task))
        .route("/v1/deliveries", get(queries::deliveries))
        .route("/v1/deliveries/retry", post(workflows::retry_delivery))
        .route("/v1/deliveries/return", post(workflows::return_delivery))
        .route("/v1/deliveries/discard", post(workflows::discard_delivery))
        .route("/v1/stats", get(|state| answer(state, OperatorCommand::Stats)))
        .route("/v1/logs", get(|state, query| queries::recent(state, query, OperatorCommand::Logs)))
        .route("/v1/events", get(|state, query| queries::recent(state, query, OperatorCommand::Events)))
        .route("/v1/dead-letters", get(|state| answer(state, OperatorCommand::DeadLetters)))
        .route("/v1/deployments", get(queries::deployments))
        .route("/v1/deployments/{name}/history", get(queries::history))
        .route("/openapi.json", get(openapi::serve))
        .merge(dashboard::routes())
        .route("/metrics", get(metrics))
        .route("/healthz", get(|| async { "alive\n" }))
        .route("/readyz", get(ready))
        .fallback(|| async { no_such_page() })
        .with_state(shared)
}

fn no_such_page() -> HttpError {
    HttpError::new(StatusCode::NOT_FOUND, "no_such_page", "there is no such endpoint")
}

/// How long `/metrics` waits for the agent's status. An unreachable replica delays the status by one second.
const OBSERVE_TIMEOUT: Duration = Duration::from_secs(2);

async fn metrics(State(shared): State<Arc<HttpState>>) -> Response {
    // Prometheus scrapes every host, so none asks the others for their problems.
    let status = async { reply_of(shared.controller.local_status()).await };
    let observed = async { tokio::join!(shared.get::<Health>(OperatorCommand::Health), status) };
    // The counters are most useful when the controller is stalled, so they do not wait for it for long.
    let (health, status) =
        timeout(OBSERVE_TIMEOUT, observed).await.map_or((None, None), |(health, status)| (health.ok(), status.ok()));
    shared.metrics.ready.set(health.is_some_and(|health| health.ready).into());
    let mut text = shared.metrics.render();
    status.iter().for_each(|status| prometheus::render_problems(&mut text, &status.problems));
    prometheus::render_resources(&mut text, *shared.metrics.resources.lock());
    if let Some(StateStore::BuiltIn(store)) = status.and_then(|status| status.states) {
        render_store(&mut text, &store);
    }
    prometheus::render(&mut text, &shared.metrics.activity.lock());
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], text).into_response()
}

#[derive(serde::Deserialize)]
struct ReadyQuery {
    quorum: Option<String>,
}

async fn ready(State(shared): State<Arc<HttpState>>, Query(query): Query<ReadyQuery>) -> Result<Response, HttpError> {
    let mut health: Health = shared.get(OperatorCommand::Health).await?;
    if switch("quorum", query.quorum.as_deref())? && health.ready && is_alone(&shared.convention) {
        health.ready = false;
        health.waiting_for = Some("contact with a quorum of the voters".to_owned());
    }
    let status = if health.ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    Ok((status, Json(health)).into_response())
}

impl HttpState {
    /// Returns the name under which a type or an actor is stored, which differs if the type was renamed.
    fn stored_name(&self, name: String) -> String {
        self.convention.directory(|directory| directory.stored_name(&name)).unwrap_or(name)
    }

    async fn admin(&self, command: OperatorCommand) -> Result<Value, HttpError> {
        let author = format!("an HTTP client of {}", self.convention.name());
        reply_of(self.controller.operate(command, author)).await
    }

    /// Executes a command that leaves an event.
    async fn change(&self, command: OperatorCommand, caller: Caller) -> Result<Value, HttpError> {
        let author = format!("an HTTP client of {} at {}", self.convention.name(), caller.ip);
        reply_of(self.controller.operate(command, author)).await
    }

    async fn get<T: DeserializeOwned>(&self, command: OperatorCommand) -> Result<T, HttpError> {
        let answer = serde_json::from_value(self.admin(command).await?);
        Ok(answer.map_err(|error| Refusal::new(Reason::Protocol, error.to_string()))?)
    }

    async fn create(&self, spec: Spec) -> Result<Placement, HttpError> {
        reply_of(self.controller.create(spec)).await
    }
}

/// Waits for the controller's reply.
async fn reply_of<T>(answer: oneshot::Receiver<Result<T, Refusal>>) -> Result<T, HttpError> {
    let gone = || Refusal { reason: Reason::Unreachable, text: "the agent is stopping".to_owned() };
    Ok(answer.await.unwrap_or_else(|_| Err(gone()))?)
}

/// Parses a query parameter that is a switch.
fn switch(name: &str, value: Option<&str>) -> Result<bool, HttpError> {
    match value {
        Some("1" | "true") => Ok(true),
        Some("0" | "false") | None => Ok(false),
        Some(other) => Err(bad_query(format!("{name}={other:?} is invalid. Use true or false"))),
    }
}

fn bad_query(text: String) -> HttpError {
    HttpError::new(StatusCode::BAD_REQUEST, "request", text)
}

fn address(target: &str) -> Result<Address, HttpError> {
    target.parse().map_err(|error: odeon_protocol::ParseAddressError| {
        HttpError::new(StatusCode::NOT_FOUND, "no_such_actor", error.to_string())
    })
}

/// Parses a duration such as `250ms` or `1.5s`.
fn duration(text: &str) -> Option<Duration> {
    odeon_protocol::duration::parse(text).ok()
}

/// Feeds the bytes to the parser of each part of a request. See [`crate::fuzz`].
#[cfg(feature = "simulation")]
pub(crate) fn fuzz(bytes: &[u8]) {
    if let Ok(create) = serde_json::from_slice::<actors::CreateBody>(bytes) {
        assert!(create.type_name.len() <= bytes.len());
    }
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    if let Some(wait) = duration(text) {
        assert!(wait.min(WAIT_MAX) <= WAIT_MAX);
    }
    match address(text) {
        Ok(address) => assert_eq!(address.to_string().parse(), Ok(address)),
        Err(error) => assert_eq!(error.into_response().status(), StatusCode::NOT_FOUND),
    }
    let guard = guard::AccessRules { names: vec!["eu-1".to_owned()], ..Default::default() };
    assert!(!guard.knows(text) || text.len() < 256, "no host name is that long");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_units() {
        assert_eq!(duration("250ms"), Some(Duration::from_millis(250)));
        assert_eq!(duration("1.5s"), Some(Duration::from_millis(1500)));
        for wrong in ["", "5", "s", "-1s", "5 s"] {
            assert_eq!(duration(wrong), None, "{wrong:?}");
        }
    }
}
