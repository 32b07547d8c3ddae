//! Begins traces at the HTTP interface, and exports this host's spans to an OpenTelemetry collector, as OTLP over HTTP with JSON.

use axum::{
    body::Body,
    http::{Request, Uri, header},
};
use hyper_util::rt::TokioIo;
use odeon_protocol::trace::{Span, TraceContext};
use odeon_sys::{
    clock::{random, wall},
    task::boxed,
};
use serde_json::{Value, json};
use std::{
    error::Error,
    str::FromStr,
    time::{Duration, UNIX_EPOCH},
};
use tokio::{
    net::TcpStream,
    sync::mpsc,
    time::{sleep, timeout},
};
use tracing::{info, warn};

/// Further spans are dropped while the collector is slow.
const SPANS_WAITING_MAX: usize = 8192;
const BATCH_SPANS_MAX: usize = 1024;
/// How long a batch is left to grow.
const BATCH_DELAY: Duration = Duration::from_millis(200);
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// The URL to which spans are posted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtlpEndpoint(Uri);

/// Why a string is not an [`OtlpEndpoint`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OtlpEndpointError {
    /// The URL begins with `https`.
    #[error("TLS is not supported. Run a collector on this host, and let it forward the spans")]
    Tls,
    /// It is not a plain HTTP URL with a host.
    #[error("expected a URL such as http://127.0.0.1:4318")]
    Malformed,
}

impl FromStr for OtlpEndpoint {
    type Err = OtlpEndpointError;

    /// Parses the base URL of a collector, to which the path `/v1/traces` is added.
    fn from_str(text: &str) -> Result<Self, OtlpEndpointError> {
        let base = text.trim_end_matches('/').trim_end_matches("/v1/traces");
        match format!("{base}/v1/traces").parse::<Uri>() {
            Ok(url) if url.scheme_str() == Some("https") => Err(OtlpEndpointError::Tls),
            Ok(url)
                if url.scheme_str() == Some("http")
                    && url.query().is_none()
                    && !base.contains('@')
                    && url.host().is_some_and(|host| !host.is_empty()) =>
            {
                Ok(Self(url))
            }
            _ => Err(OtlpEndpointError::Malformed),
        }
    }
}

/// Samples and exports spans. The default does neither.
#[derive(Clone, Default)]
pub(crate) struct Tracer {
    spans: Option<mpsc::Sender<Span>>,
    /// The share of the requests without a `traceparent` that begin a trace.
    share: f64,
}

impl Tracer {
    /// Starts the task that exports spans. It ends when all clones are dropped.
    pub(crate) fn start(endpoint: Option<OtlpEndpoint>, share: f64, host: &str) -> Self {
        let Some(OtlpEndpoint(url)) = endpoint else { return Self::default() };
        let (sender, spans) = mpsc::channel(SPANS_WAITING_MAX);
        tokio::spawn(boxed(export(url, host.to_owned(), spans)));
        Self { spans: Some(sender), share }
    }

    /// Begins the span of an HTTP request if it is sampled. A valid `traceparent` decides that.
    pub(crate) fn begin(&self, traceparent: Option<&str>, name: &str) -> Option<Span> {
        self.spans.as_ref()?;
        let parent = match traceparent.and_then(TraceContext::from_traceparent) {
            Some((parent, is_sampled)) => is_sampled.then_some(parent)?,
            None if (random() >> 11) as f64 >= self.share * (1_u64 << 53) as f64 => return None,
            None => TraceContext { trace: [random(), random() | 1], span: 0 },
        };
        let context = TraceContext { span: random() | 1, ..parent };
        Some(Span { context, parent: parent.span, name: name.to_owned(), start: unix_nanos(), ..Span::default() })
    }

    pub(crate) fn end(&self, span: Span) {
        self.export(Span { end: unix_nanos(), ..span });
    }

    pub(crate) fn export(&self, span: Span) {
        if let Some(spans) = &self.spans {
            // Traces are samples, so a full queue drops the span.
            let _ = spans.try_send(span);
        }
    }
}

fn unix_nanos() -> u64 {
    wall().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos() as u64)
}

async fn export(url: Uri, host: String, mut spans: mpsc::Receiver<Span>) {
    let mut batch = Vec::new();
    let mut is_failing = false;
    while spans.recv_many(&mut batch, BATCH_SPANS_MAX).await > 0 {
        let posted = timeout(EXPORT_TIMEOUT, post(&url, document(&host, &batch).to_string())).await;
        let failure = posted.unwrap_or_else(|_| Err("it did not respond in time".into())).err();
        match (std::mem::replace(&mut is_failing, failure.is_some()), failure) {
            (false, Some(error)) => {
                warn!(%url, %error, "failed to export spans; they are dropped until the collector responds")
            }
            (true, None) => info!(%url, "exporting spans again"),
            _ => {}
        }
        if batch.len() < BATCH_SPANS_MAX {
            sleep(BATCH_DELAY).await;
        }
        batch.clear();
    }
}

async fn post(url: &Uri, json: String) -> Result<(), Box<dyn Error + Send + Sync>> {
    let address = format!("{}:{}", url.host().unwrap_or_default(), url.port_u16().unwrap_or(80));
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(TcpStream::connect(&address).await?)).await?;
    let request =
        Request::post(url.path()).header(header::HOST, address).header(header::CONTENT_TYPE, "application/json");
    let response = sender.send_request(request.header(header::CONNECTION, "close").body(Body::from(json))?);
    // The connection has to be polled for the request to proceed. If it fails, so does the request.
    let drive = async {
        drop(connection.await);
        std::future::pending().await
    };
    let status = tokio::select! {
        response = response => response?.status(),
        never = drive => never,
    };
    if status.is_success() { Ok(()) } else { Err(format!("the response was {status}").into()) }
}

fn document(host: &str, spans: &[Span]) -> Value {
    const SERVER: u8 = 2;
    const ERROR: u8 = 2;
    let attribute = |key: &str, value: &str| json!({ "key": key, "value": { "stringValue": value } });
    let span = |span: &Span| {
        json!({
            "traceId": span.context.trace_id(),
            "spanId": format!("{:016x}", span.context.span),
            "parentSpanId": if span.parent == 0 { String::new() } else { format!("{:016x}", span.parent) },
            "name": span.name,
            "kind": SERVER,
            "startTimeUnixNano": span.start.to_string(),
            "endTimeUnixNano": span.end.to_string(),
            "attributes": span.attributes.iter().map(|(key, value)| attribute(key, value)).collect::<Value>(),
            "status": span.error.as_ref().map_or(json!({}), |error| json!({ "code": ERROR, "message": error })),
        })
    };
    json!({ "resourceSpans": [{
        "resource": { "attributes": [attribute("service.name", "odeon"), attribute("host.name", host)] },
        "scopeSpans": [{
            "scope": { "name": "odeon", "version": env!("CARGO_PKG_VERSION") },
            "spans": spans.iter().map(span).collect::<Value>(),
        }],
    }] })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_caller_decides_about_sampling_if_it_has_a_trace() {
        let tracer = |share| Tracer { spans: Some(mpsc::channel(1).0), share };
        let [sampled, unsampled] = ["01", "00"].map(|flags| format!("00-{:032x}-{:016x}-{flags}", 7, 9));
        assert_eq!(
            tracer(0.0).begin(Some(&sampled), "").map(|span| (span.context.trace, span.parent)),
            Some(([0, 7], 9))
        );
        assert!(
            tracer(1.0).begin(Some(&unsampled), "").is_none() && Tracer::default().begin(Some(&sampled), "").is_none()
        );
        assert!(tracer(1.0).begin(Some("garbage"), "").is_some() && tracer(0.0).begin(None, "").is_none());
    }

    #[test]
    fn an_endpoint_is_a_plain_http_url() {
        for text in ["http://otel:4318", "http://otel:4318/", "http://otel:4318/v1/traces"] {
            assert_eq!(text.parse::<OtlpEndpoint>().unwrap().0, "http://otel:4318/v1/traces");
        }
        for wrong in ["", "otel:4318", "https://otel", "http://", "http://user:secret@otel", "http://otel?x=1"] {
            assert!(wrong.parse::<OtlpEndpoint>().is_err(), "{wrong}");
        }
    }
}
