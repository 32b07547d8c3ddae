//! A small HTTP client with one keep-alive connection. It sends one request at a time, without pipelining.
//!
//! It retries posting a response only if the response was certainly not accepted, because the request was never written or the service
//! returned `may_have_run: false`. Any other failure is returned as [`Failure::Unknown`] for the caller to handle.

use crate::actors::Response;
use crate::tally::Answers;
use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{CONNECTION, CONTENT_TYPE, HOST, HeaderValue};
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

/// The timeout of one attempt, from connecting to the last byte of the reply.
const ATTEMPT: Duration = Duration::from_secs(15);
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const LONGEST_PAUSE: Duration = Duration::from_millis(250);

/// The response body of `GET /analytics/{question}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Analytics {
    /// The poll.
    pub question: String,
    /// All responses.
    pub total: u64,
    /// Responses by answer.
    pub answers: Answers,
    /// Responses by demographic, its value, and answer.
    pub by: BTreeMap<String, BTreeMap<String, Answers>>,
}

/// The reason why a request failed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Failure {
    /// The request was certainly not accepted, and the retry period has expired.
    NotAccepted(String),
    /// The request may have been accepted.
    Unknown(String),
    /// The service rejected the request (status 4xx).
    Refused(u16, String),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotAccepted(why) => write!(f, "not accepted: {why}"),
            Self::Unknown(why) => write!(f, "may have been accepted: {why}"),
            Self::Refused(status, why) => write!(f, "rejected with status {status}: {why}"),
        }
    }
}

impl std::error::Error for Failure {}

type Sender = SendRequest<Full<Bytes>>;

/// A client of the service, which runs on one or more hosts.
#[derive(Debug)]
pub struct Client {
    hosts: Vec<String>,
    at: usize,
    connection: Option<(Sender, HeaderValue)>,
    patience: Duration,
}

impl Client {
    /// Creates a client for the hosts at `urls` (`http://host:port`). It starts with the host at index `first`, modulo their number.
    ///
    /// The client switches to the next host only after a failure.
    #[must_use]
    pub fn new(urls: &[String], first: usize) -> Self {
        let hosts = urls.iter().map(|url| authority(url).to_owned()).collect::<Vec<_>>();
        Self { at: first % hosts.len().max(1), hosts, connection: None, patience: Duration::from_secs(30) }
    }

    /// Sets how long to retry requests that are safe to retry.
    #[must_use]
    pub fn patience(mut self, patience: Duration) -> Self {
        self.patience = patience;
        self
    }

    /// Posts a response, and returns when it has been accepted (201).
    ///
    /// # Errors
    /// Fails if the response was not accepted, or if the outcome is unknown.
    pub async fn respond(&mut self, response: &Response) -> Result<(), Failure> {
        self.post(response).await
    }

    /// Like [`Self::respond`], for any value with the fields of a [`Response`].
    pub(crate) async fn post(&mut self, response: &(impl Serialize + Sync)) -> Result<(), Failure> {
        let body = serde_json::to_vec(response).map_err(|e| Failure::NotAccepted(e.to_string()))?;
        let mut request = Request::post(Uri::from_static("/response")).body(Full::new(Bytes::from(body)));
        if let Ok(request) = &mut request {
            request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        }
        let request = request.map_err(|e| Failure::NotAccepted(e.to_string()))?;
        match self.send(request, false).await? {
            (StatusCode::CREATED, _) => Ok(()),
            (status, body) => Err(Failure::Refused(status.as_u16(), text(&body))),
        }
    }

    /// Returns the analytics of a question, or `None` if the question is unknown.
    ///
    /// # Errors
    /// Fails if the service rejects the request, or returns no analytics within the retry period.
    pub async fn analytics(&mut self, question: &str) -> Result<Option<Analytics>, Failure> {
        self.get(question).await
    }

    /// Returns the number of responses to a question, or 0 if it is unknown. It requests the full analytics, but builds no maps.
    pub(crate) async fn total(&mut self, question: &str) -> Result<u64, Failure> {
        #[derive(Deserialize)]
        struct Total {
            total: u64,
        }
        Ok(self.get::<Total>(question).await?.map_or(0, |poll| poll.total))
    }

    async fn get<T: DeserializeOwned>(&mut self, question: &str) -> Result<Option<T>, Failure> {
        let request = Request::get(format!("/analytics/{}", percent_encoded(question))).body(Full::default());
        match self.send(request.map_err(|e| Failure::NotAccepted(e.to_string()))?, true).await? {
            (StatusCode::OK, body) => serde_json::from_slice(&body)
                .map(Some)
                .map_err(|e| Failure::Unknown(format!("cannot parse the analytics: {e}"))),
            (StatusCode::NOT_FOUND, _) => Ok(None),
            (status, body) => Err(Failure::Refused(status.as_u16(), text(&body))),
        }
    }

    /// Sends a request until it gets a status below 500 other than 429. Retries only if that is safe, and only within the retry period.
    async fn send(&mut self, request: Request<Full<Bytes>>, repeatable: bool) -> Result<(StatusCode, Bytes), Failure> {
        let deadline = Instant::now() + self.patience;
        let mut pause = FIRST_PAUSE;
        loop {
            let failure = match timeout(ATTEMPT, self.attempt(request.clone())).await {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(failure)) => failure,
                Err(_) => {
                    self.connection = None;
                    Failure::Unknown(format!("no reply within {ATTEMPT:?}"))
                }
            };
            let harmless = repeatable || matches!(failure, Failure::NotAccepted(_));
            if !harmless || Instant::now() + pause >= deadline {
                return Err(failure);
            }
            self.turn_to_next_host();
            sleep(pause).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }

    async fn attempt(&mut self, mut request: Request<Full<Bytes>>) -> Result<(StatusCode, Bytes), Failure> {
        let (mut sender, host) = match self.connection.take() {
            Some((sender, host)) if !sender.is_closed() => (sender, host),
            _ => self.connect().await.map_err(|e| Failure::NotAccepted(e.to_string()))?,
        };
        sender.ready().await.map_err(|e| Failure::NotAccepted(e.to_string()))?;
        request.headers_mut().insert(HOST, host.clone());
        let answer = match sender.try_send_request(request).await {
            Ok(answer) => answer,
            Err(mut error) => {
                let never_written = error.take_message().is_some();
                let why = error.into_error().to_string();
                return Err(if never_written { Failure::NotAccepted(why) } else { Failure::Unknown(why) });
            }
        };
        let status = answer.status();
        let is_kept = answer.headers().get(CONNECTION).is_none_or(|wish| wish != "close");
        let body = match answer.into_body().collect().await {
            Ok(body) => body.to_bytes(),
            Err(_) if status == StatusCode::CREATED => return Ok((status, Bytes::new())),
            Err(error) => return Err(Failure::Unknown(error.to_string())),
        };
        self.connection = is_kept.then_some((sender, host));
        if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
            return Err(refusal(status, &body));
        }
        Ok((status, body))
    }

    async fn connect(&self) -> Result<(Sender, HeaderValue), Box<dyn std::error::Error + Send + Sync>> {
        let host = self.hosts.get(self.at).ok_or("no URL was given")?;
        let stream = TcpStream::connect(host).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        // The task exits when the sender is dropped. Connection errors are reported through the sender.
        tokio::spawn(connection);
        Ok((sender, HeaderValue::from_str(host)?))
    }

    fn turn_to_next_host(&mut self) {
        if self.hosts.len() > 1 {
            self.at = (self.at + 1) % self.hosts.len();
            self.connection = None;
        }
    }
}

/// The body of the service's error responses.
#[derive(Deserialize)]
struct Refusal {
    error: RefusalError,
}

#[derive(Deserialize)]
struct RefusalError {
    message: String,
    may_have_run: bool,
}

/// Classifies an error response. Unless it has `may_have_run: false`, the request may have been accepted.
fn refusal(status: StatusCode, body: &[u8]) -> Failure {
    match serde_json::from_slice::<Refusal>(body) {
        Ok(Refusal { error }) if !error.may_have_run => Failure::NotAccepted(format!("{status}: {}", error.message)),
        Ok(Refusal { error }) => Failure::Unknown(format!("{status}: {}", error.message)),
        Err(_) => Failure::Unknown(format!("{status}: {}", text(body))),
    }
}

fn text(body: &[u8]) -> String {
    String::from_utf8_lossy(body).trim().to_owned()
}

fn authority(url: &str) -> &str {
    url.trim_start_matches("http://").trim_end_matches('/')
}

/// Encodes `text` as one path segment.
fn percent_encoded(text: &str) -> String {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => encoded.push(char::from(byte)),
            _ => encoded.push_str(&format!("%{byte:02X}")),
        }
    }
    encoded
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    fn response() -> Response {
        Response { question: "q".into(), answer: "a".into(), respondent: BTreeMap::new() }
    }

    /// Starts a server that reads one request per connection and replies with the next of `answers`. An empty one closes the connection.
    async fn answering(answers: Vec<String>) -> (Vec<String>, tokio::task::JoinHandle<usize>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let served = tokio::spawn(async move {
            for answer in &answers {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut request = [0; 4096];
                assert!(stream.read(&mut request).await.unwrap() > 0);
                stream.write_all(answer.as_bytes()).await.unwrap();
            }
            answers.len()
        });
        (vec![url], served)
    }

    fn answer(status: &str, body: &str) -> String {
        format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}", body.len())
    }

    fn created() -> String {
        answer("201 Created", "")
    }

    fn held(may_have_run: bool) -> String {
        let body = format!(r#"{{"error": {{"message": "held", "may_have_run": {may_have_run}}}}}"#);
        answer("503 Service Unavailable", &body)
    }

    #[tokio::test]
    async fn what_has_not_run_is_sent_again() {
        let (urls, served) = answering(vec![held(false), created()]).await;
        Client::new(&urls, 0).respond(&response()).await.unwrap();
        assert_eq!(served.await.unwrap(), 2);
    }

    #[tokio::test]
    async fn what_may_have_run_is_not_sent_again() {
        for answer in [held(true), String::new()] {
            let (urls, served) = answering(vec![answer, created()]).await;
            let failure = Client::new(&urls, 0).respond(&response()).await.unwrap_err();
            assert!(matches!(failure, Failure::Unknown(_)), "{failure}");
            assert!(!served.is_finished(), "the second answer must not have been asked for");
        }
    }

    #[tokio::test]
    async fn a_dead_host_is_passed_over() {
        let (mut urls, served) = answering(vec![created()]).await;
        let nobody = TcpListener::bind("127.0.0.1:0").await.unwrap();
        urls.insert(0, format!("http://{}", nobody.local_addr().unwrap()));
        drop(nobody);
        Client::new(&urls, 0).respond(&response()).await.unwrap();
        assert_eq!(served.await.unwrap(), 1);
    }

    #[test]
    fn any_question_fits_a_path() {
        assert_eq!(percent_encoded("wie groß? a/b"), "wie%20gro%C3%9F%3F%20a%2Fb");
    }
}
