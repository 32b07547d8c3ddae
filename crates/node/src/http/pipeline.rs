//! The steps that every HTTP request passes through: access control, counting, reading the body, and formatting errors.
//!
//! They are one function instead of middleware layers, because axum clones and boxes all inner layers for each layer and request.

use super::{
    body::{BodyBudget, BodyError},
    error::HttpError,
    guard::{AccessRules, Caller, Peer},
};
use crate::observe::metrics::Metrics;
use axum::{
    Router,
    body::Body,
    extract::DefaultBodyLimit,
    http::{Request, StatusCode, header},
    response::{IntoResponse, Response},
};
use hyper::{body::Incoming, service::Service};
use hyper_util::service::TowerToHyperService;
use odeon_protocol::limits::{BODY_BYTES_MAX, HTTP_BODY_WAIT};
use std::sync::Arc;
use tokio::time::timeout;

/// See the module documentation.
pub(super) struct RequestPipeline {
    pub(super) rules: Arc<AccessRules>,
    bodies: BodyBudget,
    metrics: Arc<Metrics>,
    routes: TowerToHyperService<Router>,
}

impl RequestPipeline {
    pub(super) fn new(rules: Arc<AccessRules>, metrics: Arc<Metrics>, routes: Router) -> Self {
        Self { rules, bodies: BodyBudget::new(), metrics, routes: TowerToHyperService::new(routes) }
    }

    pub(super) async fn respond(&self, mut request: Request<Incoming>, peer: Peer) -> Response {
        match self.rules.check(peer.user, request.method(), request.uri().path(), request.headers()) {
            Ok(rights) => request.extensions_mut().insert(Caller { rights, ip: peer.ip }),
            Err(error) => return error.into_response(),
        };
        self.metrics.http_requests.add(1);
        explain(self.route(request).await)
    }

    /// Reads the whole body, with a timeout, and then runs the handler.
    async fn route(&self, request: Request<Incoming>) -> Response {
        let (head, body) = request.into_parts();
        match timeout(HTTP_BODY_WAIT, self.bodies.read(Body::new(body))).await {
            Ok(Ok((body, _share))) => {
                // Strip a byte order mark, which some editors add and JSON does not allow.
                let start = if body.starts_with(b"\xef\xbb\xbf") { 3 } else { 0 };
                let mut request = Request::from_parts(head, Body::from(body.slice(start..)));
                DefaultBodyLimit::max(BODY_BYTES_MAX).apply(&mut request);
                let Ok(response) = self.routes.call(request).await;
                response
            }
            Ok(Err(BodyError::Busy)) => {
                let text = "the agent is handling too many large requests. Retry in a second".to_owned();
                HttpError::new(StatusCode::TOO_MANY_REQUESTS, "full", text).into_response()
            }
            Ok(Err(BodyError::TooBig)) => StatusCode::PAYLOAD_TOO_LARGE.into_response(),
            Err(_) => {
                let text = format!("the request body was not fully received within {} s", HTTP_BODY_WAIT.as_secs());
                HttpError::new(StatusCode::REQUEST_TIMEOUT, "timeout", text).into_response()
            }
        }
    }
}

/// Converts axum's own rejections to the JSON error format.
fn explain(response: Response) -> Response {
    let is_json = response.headers().get(header::CONTENT_TYPE).is_some_and(|kind| kind == "application/json");
    let (kind, text) = match response.status() {
        _ if is_json => return response,
        StatusCode::PAYLOAD_TOO_LARGE => {
            ("too_big", format!("the request body exceeds the limit of {} MiB", BODY_BYTES_MAX >> 20))
        }
        StatusCode::METHOD_NOT_ALLOWED => ("method", "this endpoint does not support this method".to_owned()),
        StatusCode::BAD_REQUEST => {
            ("request", "the path or the query cannot be parsed. Both must be percent-encoded UTF-8".to_owned())
        }
        _ => return response,
    };
    let mut error = HttpError::new(response.status(), kind, text).into_response();
    error.headers_mut().extend(response.headers().get(header::ALLOW).map(|methods| (header::ALLOW, methods.clone())));
    error
}
