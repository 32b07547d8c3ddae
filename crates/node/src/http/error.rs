//! The format of HTTP errors: `{"error": {"kind", "message", "may_have_run"}}`. A declared exception also has `class` and `data`.

use axum::{
    Json,
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use odeon_protocol::{Failure, FailureDetail, Reason, control::Refusal, is_worth_retrying};
use serde_json::{Value, json};

/// An error response.
#[derive(Debug)]
pub(super) struct HttpError {
    status: StatusCode,
    kind: &'static str,
    message: String,
    may_have_run: bool,
    /// The class and the attributes of a declared exception.
    raised: Option<Box<(String, Value)>>,
}

impl HttpError {
    pub(super) fn new(status: StatusCode, kind: &'static str, message: impl Into<String>) -> Self {
        Self { status, kind, message: message.into(), may_have_run: false, raised: None }
    }

    /// Blames the client for rejected arguments. In other requests, they are those that an earlier client has stored.
    pub(super) fn of_creation(self) -> Self {
        match FailureDetail::of(Reason::StartFailed, &self.message) {
            Some(FailureDetail::ArgsRejected) => Self { status: StatusCode::UNPROCESSABLE_ENTITY, ..self },
            _ => self,
        }
    }

    pub(super) fn body(&self) -> Value {
        let mut error = json!({ "kind": self.kind, "message": self.message, "may_have_run": self.may_have_run });
        if let Some((class, data)) = self.raised.as_deref() {
            error["class"] = class.as_str().into();
            error["data"] = data.clone();
        }
        json!({ "error": error })
    }
}

impl From<Failure> for HttpError {
    fn from(failed: Failure) -> Self {
        let (status, kind) = match status_of(failed.reason) {
            (_, kind) if failed.detail() == Some(FailureDetail::KeyRejected) => {
                (StatusCode::UNPROCESSABLE_ENTITY, kind)
            }
            other => other,
        };
        let is_undone = matches!(failed.detail(), Some(FailureDetail::Raised { is_undone: true, .. }));
        let (message, raised) = match failed.detail() {
            Some(FailureDetail::Raised { summary, class, data, .. }) => {
                (summary.to_owned(), Some(Box::new((class.to_owned(), serde_json::from_str(data).unwrap_or_default()))))
            }
            _ => (failed.text, None),
        };
        Self { status, kind, message, may_have_run: failed.may_have_run && !is_undone, raised }
    }
}

impl From<Refusal> for HttpError {
    fn from(refusal: Refusal) -> Self {
        Failure::from(refusal).into()
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response {
        let retry = is_worth_retrying(self.status.as_u16(), self.may_have_run).then_some([(header::RETRY_AFTER, "1")]);
        let challenge = (self.status == StatusCode::UNAUTHORIZED)
            .then_some([(header::WWW_AUTHENTICATE, r#"Bearer realm="odeon""#)]);
        (self.status, retry, challenge, Json(self.body())).into_response()
    }
}

/// Returns the HTTP status and the `kind` for a reason.
fn status_of(reason: Reason) -> (StatusCode, &'static str) {
    match reason {
        Reason::NoSuchActor => (StatusCode::NOT_FOUND, "no_such_actor"),
        Reason::ActorStopped => (StatusCode::NOT_FOUND, "actor_stopped"),
        Reason::NoSuchType => (StatusCode::NOT_FOUND, "no_such_type"),
        Reason::Taken => (StatusCode::CONFLICT, "name_taken"),
        Reason::TooBig => (StatusCode::PAYLOAD_TOO_LARGE, "too_big"),
        Reason::Decode => (StatusCode::UNPROCESSABLE_ENTITY, "decode"),
        Reason::Unsupported => (StatusCode::UNPROCESSABLE_ENTITY, "unsupported"),
        Reason::Full => (StatusCode::TOO_MANY_REQUESTS, "full"),
        Reason::NoQuorum => (StatusCode::SERVICE_UNAVAILABLE, "no_quorum"),
        Reason::NoHost => (StatusCode::SERVICE_UNAVAILABLE, "no_host"),
        Reason::Unreachable => (StatusCode::SERVICE_UNAVAILABLE, "unreachable"),
        Reason::HostLost => (StatusCode::SERVICE_UNAVAILABLE, "host_lost"),
        Reason::WorkerLost => (StatusCode::SERVICE_UNAVAILABLE, "worker_lost"),
        Reason::Fenced | Reason::Moved => (StatusCode::SERVICE_UNAVAILABLE, "held"),
        Reason::Deadline => (StatusCode::GATEWAY_TIMEOUT, "deadline"),
        Reason::Failed => (StatusCode::INTERNAL_SERVER_ERROR, "handler_failed"),
        Reason::StartFailed => (StatusCode::INTERNAL_SERVER_ERROR, "start_failed"),
        _ => (StatusCode::BAD_REQUEST, "protocol"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_declared_exception_has_its_class_and_data_as_fields() {
        let text = "Overdrawn: 5 missing\nraised: Overdrawn,BankError {\"missing\": 5}";
        let error = &HttpError::from(Refusal::new(Reason::Failed, text)).body()["error"];
        let expected = [json!("Overdrawn: 5 missing"), json!("Overdrawn"), json!({ "missing": 5 })];
        assert_eq!(["message", "class", "data"].map(|field| error[field].clone()), expected);
    }

    #[test]
    fn reasons_map_to_the_documented_statuses() {
        for (reason, status) in [
            (Reason::NoSuchActor, 404),
            (Reason::NoSuchType, 404),
            (Reason::Taken, 409),
            (Reason::TooBig, 413),
            (Reason::Decode, 422),
            (Reason::Full, 429),
            (Reason::NoQuorum, 503),
            (Reason::Unreachable, 503),
            (Reason::Deadline, 504),
        ] {
            assert_eq!(status_of(reason).0.as_u16(), status, "{reason:?}");
        }
    }
}
