//! The routes that create and stop actors.

use super::{Caller, HttpError, HttpState, address, bad_query, switch, wait};
use axum::{
    Json,
    body::Bytes,
    extract::{self, Path, Query, State},
    http::StatusCode,
    response::{IntoResponse, Response},
};
use odeon_protocol::{
    Direct,
    api::{CreatedActor, DeleteReply},
    control::{Policy, Spec, WireCodec},
    limits::{ARGS_BYTES_MAX, HTTP_CREATION_BYTES_MAX, TELL_WAIT},
    operator::OperatorCommand,
};
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};
use std::sync::Arc;

/// The body of `POST /v1/actors`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CreateBody {
    #[serde(rename = "type")]
    pub(super) type_name: String,
    args: Option<Box<RawValue>>,
    name: Option<String>,
    requires: Option<String>,
    on: Option<String>,
    /// How long to wait for a host that meets the requirements.
    wait: Option<String>,
}

pub(super) async fn create(State(shared): State<Arc<HttpState>>, body: Bytes) -> Result<Response, HttpError> {
    if body.len() > HTTP_CREATION_BYTES_MAX {
        let text =
            format!("the request exceeds {} MiB. Send the data in messages instead", HTTP_CREATION_BYTES_MAX >> 20);
        return Err(HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, "too_big", text));
    }
    let create: CreateBody = serde_json::from_slice(&body)
        .map_err(|error| HttpError::new(StatusCode::UNPROCESSABLE_ENTITY, "decode", error.to_string()))?;
    let name = create.name.map(|name| shared.stored_name(name));
    let host_wait = create.wait.as_deref().map(|text| wait(Some(text))).transpose()?.unwrap_or_default();
    let spec = Spec {
        type_name: shared.stored_name(create.type_name).into(),
        args: compact(create.args.as_deref().unwrap_or(RawValue::NULL).get()).into_bytes(),
        codec: WireCodec::Json,
        global_name: name.as_deref().map(Into::into),
        on: create.on,
        near: None,
        policy: create.requires.map(|requires| Policy { requires, ..Policy::default() }),
        parent: Direct::NONE,
        remaining_ms: u32::try_from(TELL_WAIT.saturating_add(host_wait).as_millis()).unwrap_or(u32::MAX),
    };
    let placement = shared.create(spec).await?;
    let placed = placement.placed;
    let answer = json!(CreatedActor {
        address: placed.address.to_string(),
        name: name.map(|name| name.to_string()),
        host: placed.host.clone(),
        created: placed.created
    });
    Ok((StatusCode::CREATED, Json(answer)).into_response())
}

/// Removes the spaces from arguments that could then be recorded. Larger ones stay as they are, because a parsed value can take a hundred
/// times the memory of its text.
fn compact(json: &str) -> String {
    let parsed = (json.len() <= 16 * ARGS_BYTES_MAX).then(|| serde_json::from_str::<Value>(json).ok()).flatten();
    parsed.map_or_else(|| json.to_owned(), |value| value.to_string())
}

#[derive(Deserialize)]
pub(super) struct StopQuery {
    kill: Option<String>,
    delete: Option<String>,
}

pub(super) async fn stop(
    State(shared): State<Arc<HttpState>>,
    Path(target): Path<String>,
    Query(query): Query<StopQuery>,
    extract::Extension(caller): extract::Extension<Caller>,
) -> Result<StatusCode, HttpError> {
    let target = address(&shared.stored_name(target))?.to_string();
    let command = match (switch("kill", query.kill.as_deref())?, switch("delete", query.delete.as_deref())?) {
        (true, true) => return Err(bad_query("kill and delete cannot be combined".to_owned())),
        (true, false) => OperatorCommand::Kill { target },
        (false, true) => OperatorCommand::Delete { name: target, force: false },
        (false, false) => OperatorCommand::Stop { target, discard_unsaved: false },
    };
    let deletes = matches!(command, OperatorCommand::Delete { .. });
    let reply = shared.change(command, caller).await?;
    if deletes && !DeleteReply::deserialize(reply).is_ok_and(|reply| reply.deleted) {
        return Err(HttpError::new(
            StatusCode::NOT_FOUND,
            "no_such_actor",
            "there is no actor or state with this name",
        ));
    }
    Ok(StatusCode::ACCEPTED)
}
