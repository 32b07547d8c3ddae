//! The routes that retry, return, discard or cancel a delivery, a reminder or a task.

use super::{Caller, HttpError, HttpState, bad_query, switch};
use axum::{
    Extension, Json,
    extract::{Query, State},
};
use odeon_protocol::{
    operator::OperatorCommand,
    workflow::{DeliveryId, Intervention},
};
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;

type Outcome = Result<Json<Value>, HttpError>;

#[derive(Deserialize)]
pub(super) struct Parameters {
    actor: Option<String>,
    id: Option<String>,
    key: Option<String>,
    force: Option<String>,
}

fn required(name: &str, value: Option<String>) -> Result<String, HttpError> {
    value.ok_or_else(|| bad_query(format!("the query parameter `{name}` is missing")))
}

impl Parameters {
    fn id(&self) -> Result<DeliveryId, HttpError> {
        required("id", self.id.clone())?.parse().map_err(|error| bad_query(format!("{error}")))
    }
}

pub(super) async fn retry_delivery(
    State(shared): State<Arc<HttpState>>,
    Extension(caller): Extension<Caller>,
    Query(given): Query<Parameters>,
) -> Outcome {
    let intervention = Intervention::RetryDelivery(given.id()?);
    intervene(&shared, caller, given.actor, intervention).await
}

pub(super) async fn return_delivery(
    State(shared): State<Arc<HttpState>>,
    Extension(caller): Extension<Caller>,
    Query(given): Query<Parameters>,
) -> Outcome {
    let id = given.id()?;
    let force = switch("force", given.force.as_deref())?;
    intervene(&shared, caller, given.actor, Intervention::ReturnDelivery { id, force }).await
}

pub(super) async fn discard_delivery(
    State(shared): State<Arc<HttpState>>,
    Extension(caller): Extension<Caller>,
    Query(given): Query<Parameters>,
) -> Outcome {
    let intervention = Intervention::DiscardRejected(Some(given.id()?));
    intervene(&shared, caller, given.actor, intervention).await
}

pub(super) async fn retry_reminder(
    State(shared): State<Arc<HttpState>>,
    Extension(caller): Extension<Caller>,
    Query(given): Query<Parameters>,
) -> Outcome {
    intervene(&shared, caller, given.actor, Intervention::RetryReminder(required("key", given.key)?.into())).await
}

pub(super) async fn cancel_reminder(
    State(shared): State<Arc<HttpState>>,
    Extension(caller): Extension<Caller>,
    Query(given): Query<Parameters>,
) -> Outcome {
    intervene(&shared, caller, given.actor, Intervention::CancelReminder(required("key", given.key)?.into())).await
}

pub(super) async fn retry_task(
    State(shared): State<Arc<HttpState>>,
    Extension(caller): Extension<Caller>,
    Query(given): Query<Parameters>,
) -> Outcome {
    intervene(&shared, caller, given.actor, Intervention::RetryTask(required("key", given.key)?.into())).await
}

pub(super) async fn cancel_task(
    State(shared): State<Arc<HttpState>>,
    Extension(caller): Extension<Caller>,
    Query(given): Query<Parameters>,
) -> Outcome {
    intervene(&shared, caller, given.actor, Intervention::CancelTask(required("key", given.key)?.into())).await
}

async fn intervene(shared: &HttpState, caller: Caller, actor: Option<String>, intervention: Intervention) -> Outcome {
    Ok(Json(shared.change(OperatorCommand::Intervene { name: required("actor", actor)?, intervention }, caller).await?))
}
