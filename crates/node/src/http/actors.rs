//! The routes that create and stop actors, and that send messages to them.

use super::{Caller, HttpError, HttpState, WAIT_MAX, address, bad_query, duration, live, no_such_page, switch};
use axum::{
    Json,
    body::Bytes,
    extract::{self, FromRequestParts, Path, Query, State},
    http::{HeaderName, HeaderValue, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use odeon_protocol::{
    Address, Direct, Failure,
    api::{CreatedActor, DeleteReply},
    control::{Policy, Spec, WireCodec},
    frame::Extension,
    limits::{ARGS_BYTES_MAX, ASK_WAIT, HTTP_CREATION_BYTES_MAX, TELL_WAIT},
    operator::OperatorCommand,
    trace::Span,
    workflow::{WORKFLOW_MESSAGE, check_idempotency_key},
};
use odeon_transport::json_client::{JsonMessage, JsonReply};
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};
use std::{convert::Infallible, sync::Arc, time::Duration};

/// How long to wait for a tell to be returned before it is reported as accepted.
const TELL_RETURN_WAIT: Duration = Duration::from_millis(250);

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

pub(super) async fn tell(
    State(shared): State<Arc<HttpState>>,
    Path(path): Path<String>,
    Query(query): Query<MessageQuery>,
    headers: MessageHeaders,
    body: Bytes,
) -> Result<Response, HttpError> {
    if headers.idempotency_key.is_some() {
        return Err(bad_query("a tell cannot have an Idempotency-Key. Send the message to /v1/ask".to_owned()));
    }
    let (target, message) = split(&shared, &path, &query)?;
    let message = JsonMessage { target: &target, name: message, body: &body, extensions: query.extensions()? };
    if query.settled()? {
        // An ask always finishes with a reply, an error or a timeout.
        shared.gateway.ask(message, wait(query.timeout.as_deref())?).await?;
        return Ok(Json(json!({})).into_response());
    }
    shared.gateway.tell(message, TELL_RETURN_WAIT).await?;
    Ok(StatusCode::ACCEPTED.into_response())
}

#[derive(Deserialize)]
pub(super) struct MessageQuery {
    settled: Option<String>,
    timeout: Option<String>,
    strict: Option<String>,
    create: Option<String>,
}

impl MessageQuery {
    fn extensions(&self) -> Result<&'static [Extension<'static>], HttpError> {
        Ok(match (&self.strict, switch("strict", self.strict.as_deref())?) {
            (None, _) => &[],
            (Some(_), true) => &[Extension::Strict],
            (Some(_), false) => &[Extension::Lenient],
        })
    }

    /// Whether to wait until the message was handled.
    fn settled(&self) -> Result<bool, HttpError> {
        let wrong = |text| Err(HttpError::new(StatusCode::BAD_REQUEST, "settled", text));
        match self.settled.as_deref() {
            Some("1" | "true") => Ok(true),
            Some("0" | "false") | None if self.timeout.is_some() => {
                wrong("a timeout requires settled=1, because a tell is otherwise accepted immediately".to_owned())
            }
            Some("0" | "false") | None => Ok(false),
            Some(other) => wrong(format!("settled={other:?} is invalid. Use 1 or 0")),
        }
    }
}

/// Splits `{target}/{message}` at its last slash, because a global name may contain slashes.
fn split<'a>(shared: &HttpState, path: &'a str, query: &MessageQuery) -> Result<(Address, &'a str), HttpError> {
    let (target, message) =
        path.rsplit_once('/').filter(|(_, message)| !message.is_empty()).ok_or_else(no_such_page)?;
    if message == WORKFLOW_MESSAGE {
        let text = format!("{message} is internal to Odeon, so it cannot be sent over HTTP");
        return Err(HttpError::new(StatusCode::UNPROCESSABLE_ENTITY, "unsupported", text));
    }
    let target = address(&shared.stored_name(target.to_owned()))?;
    let may_create = query.create.is_none() || switch("create", query.create.as_deref())?;
    Ok((if may_create { target } else { target.existing() }, message))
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

/// The headers that a message can have. A copy of all headers would cost every request.
pub(super) struct MessageHeaders {
    traceparent: Option<HeaderValue>,
    idempotency_key: Option<HeaderValue>,
}

impl<S: Sync> FromRequestParts<S> for MessageHeaders {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
        const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
        Ok(Self {
            traceparent: parts.headers.remove(TRACEPARENT),
            idempotency_key: parts.headers.remove(IDEMPOTENCY_KEY),
        })
    }
}

fn idempotency_key(header: &HeaderValue) -> Result<&str, HttpError> {
    let key = str::from_utf8(header.as_bytes())
        .map_err(|_| bad_query("the Idempotency-Key is not valid UTF-8".to_owned()))?;
    check_idempotency_key(key).map(|()| key).map_err(bad_query)
}

async fn send_ask(
    shared: &HttpState,
    message: JsonMessage<'_>,
    key: Option<&str>,
    wait: Duration,
) -> Result<JsonReply, Failure> {
    match key {
        // It is boxed so that the future of an ordinary ask stays small.
        Some(key) => Box::pin(shared.gateway.ask_keyed(message, key, wait))
            .await
            .map(|json| JsonReply { json, is_stream: false }),
        None => shared.gateway.ask_any(message, wait).await,
    }
}

pub(super) async fn ask(
    State(shared): State<Arc<HttpState>>,
    Path(path): Path<String>,
    Query(query): Query<MessageQuery>,
    MessageHeaders { traceparent, idempotency_key: key }: MessageHeaders,
    body: Bytes,
) -> Result<Response, HttpError> {
    let wait = wait(query.timeout.as_deref())?;
    let key = key.as_ref().map(idempotency_key).transpose()?;
    let (target, name) = split(&shared, &path, &query)?;
    let message = JsonMessage { target: &target, name, body: &body, extensions: query.extensions()? };
    let reply = match shared.tracer.begin(traceparent.as_ref().and_then(|header| header.to_str().ok()), "POST /v1/ask")
    {
        None => send_ask(&shared, message, key, wait).await,
        Some(span) => {
            let extensions = &[message.extensions, &[Extension::Trace(span.context)]].concat();
            let reply = send_ask(&shared, JsonMessage { extensions, ..message }, key, wait).await;
            let attributes =
                vec![("url.path".to_owned(), format!("/v1/ask/{}", &path[..path.floor_char_boundary(1024)]))];
            shared.tracer.end(Span { attributes, error: reply.as_ref().err().map(ToString::to_string), ..span });
            reply
        }
    }?;
    if reply.is_stream {
        return live::stream_reply(&shared, &reply);
    }
    Ok(([(header::CONTENT_TYPE, "application/json")], reply.json).into_response())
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tell_waits_only_if_it_is_asked_to() {
        let query = |settled: Option<&str>, timeout: Option<&str>| {
            MessageQuery {
                settled: settled.map(str::to_owned),
                timeout: timeout.map(str::to_owned),
                strict: None,
                create: None,
            }
            .settled()
            .ok()
        };
        assert_eq!((query(None, None), query(Some("0"), None)), (Some(false), Some(false)));
        assert_eq!((query(Some("1"), None), query(Some("true"), Some("5s"))), (Some(true), Some(true)));
        assert_eq!((query(None, Some("5s")), query(Some("yes"), None)), (None, None));
    }
}
