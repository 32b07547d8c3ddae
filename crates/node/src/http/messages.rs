//! The routes that send messages to actors.
//!
//! Nearly all requests are for these routes, so the pipeline calls them without axum's router, and they need none of its extractors.

use super::{HttpError, HttpState, address, bad_query, live, no_such_page, switch, unparsable_uri, wait};
use axum::{
    Json,
    body::Bytes,
    extract::{Query, State},
    http::{HeaderName, HeaderValue, Method, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use odeon_protocol::{
    Address, Failure,
    frame::Extension,
    trace::Span,
    workflow::{WORKFLOW_MESSAGE, check_idempotency_key},
};
use odeon_transport::json_client::{JsonMessage, JsonReply};
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde_json::json;
use std::{borrow::Cow, sync::Arc, time::Duration};

/// How long to wait for a tell to be returned before it is reported as accepted.
const TELL_RETURN_WAIT: Duration = Duration::from_millis(250);

const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// One of the routes of this module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MessageRoute {
    Ask,
    Tell,
}

impl MessageRoute {
    pub(super) fn of(head: &Parts) -> Option<Self> {
        let is_for = |route: &Self| head.method == Method::POST && head.uri.path().starts_with(route.prefix());
        [Self::Ask, Self::Tell].into_iter().find(is_for)
    }

    pub(super) async fn respond(self, shared: &HttpState, head: &Parts, body: &[u8]) -> Response {
        match self {
            Self::Ask => send_ask_request(shared, head, body).await.into_response(),
            Self::Tell => send_tell_request(shared, head, body).await.into_response(),
        }
    }

    const fn prefix(self) -> &'static str {
        match self {
            Self::Ask => "/v1/ask/",
            Self::Tell => "/v1/tell/",
        }
    }

    /// Returns the rest of the path, which is `{target}/{message}`, and the query.
    fn parse(self, head: &Parts) -> Result<(Cow<'_, str>, MessageQuery), HttpError> {
        let rest = head.uri.path().strip_prefix(self.prefix()).ok_or_else(no_such_page)?;
        let path = percent_decode_str(rest).decode_utf8().map_err(|_| unparsable_uri())?;
        let query =
            head.uri.query().map(|_| Query::try_from_uri(&head.uri)).transpose().map_err(|_| unparsable_uri())?;
        let query = query.map_or_else(MessageQuery::default, |Query(query)| query);
        Ok((path, query))
    }
}

pub(super) async fn tell(State(shared): State<Arc<HttpState>>, head: Parts, body: Bytes) -> Response {
    MessageRoute::Tell.respond(&shared, &head, &body).await
}

pub(super) async fn ask(State(shared): State<Arc<HttpState>>, head: Parts, body: Bytes) -> Response {
    MessageRoute::Ask.respond(&shared, &head, &body).await
}

async fn send_tell_request(shared: &HttpState, head: &Parts, body: &[u8]) -> Result<Response, HttpError> {
    let (path, query) = MessageRoute::Tell.parse(head)?;
    if head.headers.contains_key(IDEMPOTENCY_KEY) {
        return Err(bad_query("a tell cannot have an Idempotency-Key. Send the message to /v1/ask".to_owned()));
    }
    let (target, message) = split(shared, &path, &query)?;
    let message = JsonMessage { target: &target, name: message, body, extensions: query.extensions()? };
    if query.settled()? {
        // An ask always finishes with a reply, an error or a timeout.
        shared.gateway.ask(message, wait(query.timeout.as_deref())?).await?;
        return Ok(Json(json!({})).into_response());
    }
    shared.gateway.tell(message, TELL_RETURN_WAIT).await?;
    Ok(StatusCode::ACCEPTED.into_response())
}

#[derive(Default, Deserialize)]
struct MessageQuery {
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
    let target =
        address(shared.convention.directory(|directory| directory.stored_name(target)).as_deref().unwrap_or(target))?;
    let may_create = query.create.is_none() || switch("create", query.create.as_deref())?;
    Ok((if may_create { target } else { target.existing() }, message))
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

async fn send_ask_request(shared: &HttpState, head: &Parts, body: &[u8]) -> Result<Response, HttpError> {
    let (path, query) = MessageRoute::Ask.parse(head)?;
    let wait = wait(query.timeout.as_deref())?;
    let key = head.headers.get(IDEMPOTENCY_KEY).map(idempotency_key).transpose()?;
    let (target, name) = split(shared, &path, &query)?;
    let message = JsonMessage { target: &target, name, body, extensions: query.extensions()? };
    let traceparent = head.headers.get(TRACEPARENT).and_then(|header| header.to_str().ok());
    let reply = match shared.tracer.begin(traceparent, "POST /v1/ask") {
        None => send_ask(shared, message, key, wait).await,
        Some(span) => {
            let extensions = &[message.extensions, &[Extension::Trace(span.context)]].concat();
            let reply = Box::pin(send_ask(shared, JsonMessage { extensions, ..message }, key, wait)).await;
            let attributes =
                vec![("url.path".to_owned(), format!("/v1/ask/{}", &path[..path.floor_char_boundary(1024)]))];
            shared.tracer.end(Span { attributes, error: reply.as_ref().err().map(ToString::to_string), ..span });
            reply
        }
    }?;
    if reply.is_stream {
        return live::stream_reply(shared, &reply);
    }
    let mut response = Response::new(reply.json.into());
    response.headers_mut().insert(header::CONTENT_TYPE, JSON);
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_decoded_once_and_only_a_post_is_a_message() {
        let head =
            |method, uri| axum::http::Request::builder().method(method).uri(uri).body(()).unwrap().into_parts().0;
        let ask = head("POST", "/v1/ask/shop.cart%2F%C3%A9%2541/Add?timeout=1s");
        assert_eq!(MessageRoute::of(&ask), Some(MessageRoute::Ask));
        let (path, query) = MessageRoute::Ask.parse(&ask).ok().unwrap();
        assert_eq!((&*path, query.timeout.as_deref()), ("shop.cart/é%41/Add", Some("1s")));
        for wrong in ["/v1/tell/a%FF/Add", "/v1/tell/a/Add?strict=1&strict=0"] {
            assert!(MessageRoute::Tell.parse(&head("POST", wrong)).is_err(), "{wrong}");
        }
        for (method, uri) in [("GET", "/v1/ask/a/Add"), ("POST", "/v1/asks/a/Add"), ("POST", "/v1/actors")] {
            assert_eq!(MessageRoute::of(&head(method, uri)), None, "{method} {uri}");
        }
    }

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
