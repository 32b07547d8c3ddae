//! A lightweight client for tools. It sends operator requests and JSON messages without linking any actor code.

use crate::link::handshake::{handshake, hello};
pub use odeon_protocol::Failure;
use odeon_protocol::{
    Address, Direct, Reason,
    api::BackupPart,
    control::{FromAgent, Placed, Role, Spec, ToAgent, Welcome},
};
use odeon_transport::{
    json_client::{JsonClient, JsonMessage, JsonStream, JsonSubscription, mismatch},
    socket::Socket,
    unix,
};
use std::{fmt, io, path::Path, sync::Arc, time::Duration};

/// A timeout for an agent that hangs. A working agent applies its own timeouts first.
const HANGS: Duration = Duration::from_secs(60);

/// A lightweight connection to an agent, for operator requests and JSON messages.
///
/// Clones share the connection, which is closed when the last clone is dropped.
#[derive(Clone)]
pub struct Admin {
    client: Arc<JsonClient>,
    welcome: Arc<Welcome>,
}

/// See [`Admin::ask_json_or_stream`].
#[doc(hidden)]
#[derive(Debug)]
pub enum JsonAnswer {
    Value(String),
    Stream(JsonStream),
}

impl fmt::Debug for Admin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Admin").field("host", &self.welcome.host).finish_non_exhaustive()
    }
}

impl Admin {
    /// Connects to the agent that listens at `path`.
    ///
    /// # Errors
    ///
    /// Fails with [`Reason::Unreachable`] if no agent is listening, or [`Reason::Protocol`] if its protocol version is incompatible.
    pub async fn connect(path: &Path) -> Result<Self, Failure> {
        let stream = unix::connect(path).await.map_err(|error| no_agent(path, &error))?;
        Self::over(stream.into()).await
    }

    /// Connects over an existing socket, such as one to an embedded agent.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`Admin::connect`].
    pub async fn over(mut socket: Socket) -> Result<Self, Failure> {
        let admitted = handshake(&mut socket, hello(Role::Client), None).await;
        let admitted = admitted.map_err(|error| Failure::not_run(error.reason(), error.to_string()))?;
        let welcome = admitted.welcome;
        let client = JsonClient::start(socket, &welcome).map_err(|error| {
            Failure::not_run(Reason::Unreachable, format!("failed to set up the connection to the agent: {error}"))
        })?;
        Ok(Self { client: Arc::new(client), welcome: Arc::new(welcome) })
    }

    /// Returns the information that the agent sent in the handshake.
    #[must_use]
    pub fn welcome(&self) -> &Welcome {
        &self.welcome
    }

    /// Sends an operator request as JSON and returns the JSON response.
    ///
    /// # Errors
    ///
    /// Fails with the agent's reason if it rejects the request, or with [`Reason::Unreachable`] if the connection is lost.
    pub async fn admin(&self, json: impl Into<String>) -> Result<String, Failure> {
        self.operate(json.into(), HANGS).await
    }

    /// Sends an operator request that may take arbitrarily long, such as a backup.
    #[doc(hidden)]
    pub async fn admin_without_deadline(&self, json: String) -> Result<String, Failure> {
        const A_YEAR: Duration = Duration::from_secs(365 * 24 * 3600);
        self.operate(json, A_YEAR).await
    }

    /// Fetches the next part of a backup's stream.
    #[doc(hidden)]
    pub async fn read_backup(&self, stream: u64) -> Result<BackupPart, Failure> {
        match self.client.request(|request| ToAgent::ReadBackup { request, stream }, HANGS).await? {
            FromAgent::BackupRead { result, .. } => Ok(result?),
            _ => Err(mismatch()),
        }
    }

    async fn operate(&self, json: String, wait: Duration) -> Result<String, Failure> {
        match self.client.request(|request| ToAgent::Admin { request, json }, wait).await? {
            FromAgent::Admin { result, .. } => Ok(result?),
            _ => Err(mismatch()),
        }
    }

    /// Places an actor on a host and starts it.
    ///
    /// # Errors
    ///
    /// Fails with the agent's reason if it rejects the request, or with [`Reason::Unreachable`] if the connection is lost.
    pub async fn create(&self, spec: Spec) -> Result<Placed, Failure> {
        let wait = HANGS + Duration::from_millis(u64::from(spec.remaining_ms));
        match self.client.request(|request| ToAgent::Create { request, spec }, wait).await? {
            FromAgent::Created { result, .. } => Ok(result?),
            _ => Err(mismatch()),
        }
    }

    /// Looks up a global name without creating an actor.
    ///
    /// # Errors
    ///
    /// Fails with the agent's reason if it rejects the request, or with [`Reason::Unreachable`] if the connection is lost.
    pub async fn find(&self, name: impl Into<Arc<str>>) -> Result<Option<Placed>, Failure> {
        let name = name.into();
        match self.client.request(|request| ToAgent::Find { request, name }, HANGS).await? {
            FromAgent::Found { result, .. } => Ok(result?),
            _ => Err(mismatch()),
        }
    }

    /// Stops an actor after it has handled its queued messages, or kills it immediately if `kill` is `true`.
    ///
    /// This method does not wait for the actor to exit, and no confirmation is sent.
    ///
    /// # Errors
    ///
    /// Fails with [`Reason::Unreachable`] if the connection to the agent is lost.
    pub fn end(&self, target: Address, kill: bool) -> Result<(), Failure> {
        self.client.notify(&ToAgent::End { target, kill, sender: Direct::NONE, flow: 0 })
    }

    /// Sends a JSON message as an ask and returns the JSON reply. `message` is the message name, with or without the crate prefix.
    ///
    /// # Errors
    ///
    /// Fails with [`Reason::Deadline`] if no reply arrives within `wait`. For any other failure, the error contains its reason.
    pub async fn ask_json(
        &self,
        target: &Address,
        message: &str,
        json: &str,
        wait: Duration,
    ) -> Result<String, Failure> {
        let reply =
            self.client.ask(JsonMessage { target, name: message, body: json.as_bytes(), extensions: &[] }, wait);
        Ok(String::from_utf8_lossy(&reply.await?).into_owned())
    }

    /// Does the same as [`Admin::ask_json`] for a message whose reply may be a stream.
    #[doc(hidden)]
    pub async fn ask_json_or_stream(
        &self,
        target: &Address,
        message: &str,
        json: &str,
        wait: Duration,
    ) -> Result<JsonAnswer, Failure> {
        let message = JsonMessage { target, name: message, body: json.as_bytes(), extensions: &[] };
        let reply = self.client.ask_any(message, wait).await?;
        Ok(match reply.is_stream {
            true => JsonAnswer::Stream(JsonStream::open(&self.client, &reply)?),
            false => JsonAnswer::Value(String::from_utf8_lossy(&reply.json).into_owned()),
        })
    }

    /// Does the same as [`Admin::ask_json`] with an [idempotency key](crate::Ask::idempotency_key). It does not retry.
    ///
    /// # Errors
    ///
    /// Also fails with [`Reason::Unsupported`] if the actor is not durable, or if the key was used for another message.
    pub async fn ask_json_with_key(
        &self,
        target: &Address,
        key: &str,
        message: &str,
        json: &str,
        wait: Duration,
    ) -> Result<String, Failure> {
        let message = JsonMessage { target, name: message, body: json.as_bytes(), extensions: &[] };
        Ok(String::from_utf8_lossy(&self.client.ask_keyed(message, key, wait).await?).into_owned())
    }

    /// Returns why the agent has disconnected this client, if its token is no longer valid.
    #[doc(hidden)]
    #[must_use]
    pub fn refusal(&self) -> Option<String> {
        self.client.refusal()
    }

    /// Subscribes to the messages of a topic as JSON.
    #[doc(hidden)]
    pub async fn subscribe_json(&self, topic: &str) -> Result<JsonSubscription, Failure> {
        self.client.subscribe(topic).await
    }

    /// Sends a JSON message as a tell and waits up to `wait` for the outcome.
    ///
    /// Returns `true` if the message was handled, or `false` if it is still in flight or queued.
    ///
    /// # Errors
    ///
    /// Fails if the message was returned. The error contains the reason.
    pub async fn tell_json(
        &self,
        target: &Address,
        message: &str,
        json: &str,
        wait: Duration,
    ) -> Result<bool, Failure> {
        self.client.tell(JsonMessage { target, name: message, body: json.as_bytes(), extensions: &[] }, wait).await
    }
}

fn no_agent(path: &Path, error: &io::Error) -> Failure {
    Failure { reason: Reason::Unreachable, text: crate::link::thread::no_agent(path, error), may_have_run: false }
}
