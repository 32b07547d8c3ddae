//! The routes that monitoring systems poll: liveness, readiness and metrics.

use super::{HttpError, HttpState, reply_of, switch};
use crate::{
    controller::is_alone,
    observe::{metrics::render_store, prometheus},
};
use axum::{
    Json,
    extract::{Query, State},
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use odeon_protocol::api::{StateStore, request};
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;

/// How long `/metrics` waits for the agent's status. An unreachable replica delays the status by one second.
const OBSERVE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn metrics(State(shared): State<Arc<HttpState>>) -> Response {
    // Prometheus scrapes every host, so none asks the others for their problems.
    let status = async { reply_of(shared.controller.local_status()).await };
    let observed = async { tokio::join!(shared.call(request::Health), status) };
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
pub(super) struct ReadyQuery {
    quorum: Option<String>,
}

pub(super) async fn ready(
    State(shared): State<Arc<HttpState>>,
    Query(query): Query<ReadyQuery>,
) -> Result<Response, HttpError> {
    let mut health = shared.call(request::Health).await?;
    if switch("quorum", query.quorum.as_deref())? && health.ready && is_alone(&shared.convention) {
        health.ready = false;
        health.waiting_for = Some("contact with a quorum of the voters".to_owned());
    }
    let status = if health.ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    Ok((status, Json(health)).into_response())
}

pub(super) async fn alive() -> &'static str {
    "alive\n"
}
