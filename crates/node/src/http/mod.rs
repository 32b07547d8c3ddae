//! The HTTP interface. `docs/routes.md` lists its routes.
//!
//! | module | responsibility |
//! |---|---|
//! | `port`, `credentials` | the listener, its tokens and its certificate |
//! | `connections`, `pipeline`, `body`, `guard`, `socket_owner` | the steps that every request passes through, including access control |
//! | `threads` | the threads that serve the connections |
//! | `routes` | the table of routes, with the access and the handler of each |
//! | `actors` | creating and stopping actors |
//! | `messages` | asks and tells |
//! | `live` | topics and streaming replies, as server-sent events |
//! | `queries` | lists, statistics, logs and events |
//! | `probes` | liveness, readiness and metrics |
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
mod messages;
mod openapi;
mod pipeline;
mod port;
mod probes;
mod queries;
mod routes;
mod socket_owner;
mod threads;
mod workflows;

use crate::{
    controller::{ControllerHandle, Placement},
    inner_client,
    observe::{metrics::Metrics, traces::Tracer},
};
use axum::http::StatusCode;
pub use credentials::CredentialError;
use error::HttpError;
use guard::Caller;
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    Address, Reason,
    api::Request,
    control::{Refusal, Spec},
    limits::ASK_WAIT,
    operator::OperatorCommand,
};
use odeon_transport::{json_client::JsonClient, socket::Socket};
use pipeline::Routes;
pub(crate) use port::{HttpPort, PortError};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::{io, sync::Arc, time::Duration};
use threads::{ConnectionThreads, run_on};
use tokio::{runtime, sync::oneshot};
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
    /// The runtime of the router's thread.
    pub(crate) router: runtime::Handle,
    pub(crate) cores: usize,
    /// Cancelled to stop serving.
    pub(crate) stop: CancellationToken,
}

/// Serves until the agent stops. `socket` is the gateway's link to its agent.
pub(crate) async fn serve(port: HttpPort, socket: Socket, parts: HttpParts) -> io::Result<()> {
    let HttpParts { controller, convention, metrics, tracer, router, cores, stop } = parts;
    let connected = run_on(&router, inner_client::connect(socket, "http")).await;
    let gateway = Arc::new(connected.ok_or_else(|| io::Error::other("the router has stopped"))??);
    let streams = live::EventStreams::new(connections::most() / 2, stop.clone());
    let shared = Arc::new(HttpState { convention, gateway, controller, metrics: metrics.clone(), tracer, streams });
    let routes = Routes::of_agent(shared);
    port.serve(routes, metrics, ConnectionThreads::new(router, cores), stop).await;
    Ok(())
}

fn no_such_page() -> HttpError {
    HttpError::new(StatusCode::NOT_FOUND, "no_such_page", "there is no such endpoint")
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

    async fn call<R: Request>(&self, request: R) -> Result<R::Reply, HttpError> {
        self.get(request.into_command()).await
    }

    async fn get<T: DeserializeOwned>(&self, command: OperatorCommand) -> Result<T, HttpError> {
        let answer = serde_json::from_value(self.admin(command).await?);
        Ok(answer.map_err(|error| Refusal::new(Reason::Protocol, error.to_string()))?)
    }

    async fn create(&self, spec: Spec) -> Result<Placement, HttpError> {
        reply_of(self.controller.create(spec)).await.map_err(HttpError::of_creation)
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

fn unparsable_uri() -> HttpError {
    bad_query("the path or the query cannot be parsed. Both must be percent-encoded UTF-8".to_owned())
}

/// Parses a timeout and caps it at [`WAIT_MAX`].
fn wait(timeout: Option<&str>) -> Result<Duration, HttpError> {
    let Some(text) = timeout else { return Ok(ASK_WAIT) };
    let wait = duration(text).ok_or_else(|| {
        HttpError::new(
            StatusCode::BAD_REQUEST,
            "timeout",
            format!("{text:?} is not a duration. Use a value such as 250ms, 5s or 1m"),
        )
    })?;
    Ok(wait.min(WAIT_MAX))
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
        Err(error) => assert_eq!(axum::response::IntoResponse::into_response(error).status(), StatusCode::NOT_FOUND),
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
