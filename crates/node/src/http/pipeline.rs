//! The steps that every HTTP request passes through: access control, counting, reading the body, and formatting errors.
//!
//! They are one function instead of middleware layers, because axum clones and boxes all inner layers for each layer and request.
//!
//! A connection may be on the router's thread, so only small asks and tells are handled where they arrive. All other requests go to the
//! agent's main runtime.

use super::{
    HttpState,
    body::{BodyBudget, BodyError, SMALL_BYTES},
    error::HttpError,
    guard::{AccessRules, Caller, Peer},
    messages::MessageRoute,
    routes,
    threads::run_on,
    unparsable_uri,
};
use crate::observe::metrics::Metrics;
use axum::{
    Router,
    body::{Body, Bytes},
    extract::DefaultBodyLimit,
    http::{Request, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use hyper::{body::Incoming, service::Service};
use hyper_util::service::TowerToHyperService;
use odeon_protocol::{
    Reason,
    control::Refusal,
    limits::{BODY_BYTES_MAX, HTTP_BODY_WAIT},
};
use std::sync::Arc;
use tokio::{runtime, time::timeout};

/// The handlers of a port.
pub(super) struct Routes {
    router: TowerToHyperService<Router>,
    /// `None` while the agent is joining.
    agent: Option<Arc<HttpState>>,
}

impl From<Router> for Routes {
    fn from(router: Router) -> Self {
        Self { router: TowerToHyperService::new(router), agent: None }
    }
}

impl Routes {
    pub(super) fn of_agent(state: Arc<HttpState>) -> Self {
        Self { agent: Some(state.clone()), ..routes::router().with_state(state).into() }
    }

    async fn call(&self, mut head: Parts, body: Bytes, caller: Caller) -> Response {
        if let Some((route, agent)) = MessageRoute::of(&head).zip(self.agent.as_ref()) {
            return route.respond(agent, &head, &body).await;
        }
        head.extensions.insert(caller);
        let mut request = Request::from_parts(head, Body::from(body));
        DefaultBodyLimit::max(BODY_BYTES_MAX).apply(&mut request);
        let Ok(response) = self.router.call(request).await;
        explain(response)
    }
}

/// See the module documentation.
pub(super) struct RequestPipeline {
    pub(super) rules: Arc<AccessRules>,
    bodies: BodyBudget,
    metrics: Arc<Metrics>,
    routes: Arc<Routes>,
    main_runtime: runtime::Handle,
}

impl RequestPipeline {
    /// Must be called on the agent's main runtime.
    pub(super) fn new(rules: Arc<AccessRules>, metrics: Arc<Metrics>, routes: Routes) -> Self {
        Self {
            rules,
            bodies: BodyBudget::new(),
            metrics,
            routes: Arc::new(routes),
            main_runtime: runtime::Handle::current(),
        }
    }

    /// Checks the access, reads the whole body with a timeout, and then runs the handler.
    pub(super) async fn respond(&self, request: Request<Incoming>, peer: Peer) -> Response {
        let (head, body) = request.into_parts();
        let caller = match self.rules.check(peer.user, &head.method, head.uri.path(), &head.headers) {
            Ok(rights) => Caller { rights, ip: peer.ip },
            Err(error) => return error.into_response(),
        };
        self.metrics.http_requests.add(1);
        match timeout(HTTP_BODY_WAIT, self.bodies.read(Body::new(body))).await {
            Ok(Ok((body, _share))) => {
                // Strip a byte order mark, which some editors add and JSON does not allow.
                let start = if body.starts_with(b"\xef\xbb\xbf") { 3 } else { 0 };
                let small_message = MessageRoute::of(&head).filter(|_| body.len() <= SMALL_BYTES);
                if let Some((route, agent)) = small_message.zip(self.routes.agent.as_ref()) {
                    return route.respond(agent, &head, &body[start..]).await;
                }
                // It is boxed so that the future of a small message stays small.
                Box::pin(self.call_on_main_runtime(head, body.slice(start..), caller)).await
            }
            Ok(Err(BodyError::Busy)) => {
                let text = "the agent is handling too many large requests. Retry in a second".to_owned();
                HttpError::new(StatusCode::TOO_MANY_REQUESTS, "full", text).into_response()
            }
            Ok(Err(BodyError::TooBig)) => too_big().into_response(),
            Err(_) => {
                let text = format!("the request body was not fully received within {} s", HTTP_BODY_WAIT.as_secs());
                HttpError::new(StatusCode::REQUEST_TIMEOUT, "timeout", text).into_response()
            }
        }
    }

    async fn call_on_main_runtime(&self, head: Parts, body: Bytes, caller: Caller) -> Response {
        let routes = self.routes.clone();
        let response = run_on(&self.main_runtime, async move { routes.call(head, body, caller).await }).await;
        let text = "the request has ended without a response. See the agent's log";
        response.unwrap_or_else(|| HttpError::from(Refusal::new(Reason::Unreachable, text)).into_response())
    }
}

fn too_big() -> HttpError {
    let text = format!("the request body exceeds the limit of {} MiB", BODY_BYTES_MAX >> 20);
    HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, "too_big", text)
}

/// Converts axum's own rejections to the JSON error format.
fn explain(response: Response) -> Response {
    let is_json = response.headers().get(header::CONTENT_TYPE).is_some_and(|kind| kind == "application/json");
    let error = match response.status() {
        _ if is_json => return response,
        StatusCode::PAYLOAD_TOO_LARGE => too_big(),
        StatusCode::METHOD_NOT_ALLOWED => {
            HttpError::new(StatusCode::METHOD_NOT_ALLOWED, "method", "this endpoint does not support this method")
        }
        StatusCode::BAD_REQUEST => unparsable_uri(),
        _ => return response,
    };
    let mut error = error.into_response();
    error.headers_mut().extend(response.headers().get(header::ALLOW).map(|methods| (header::ALLOW, methods.clone())));
    error
}
