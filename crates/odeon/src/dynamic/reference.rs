//! Sends dynamic messages.

use super::{DynamicActor, Scope};
use crate::{
    error::{Error, Result, TellError},
    runtime::{
        binding::DynamicMessage,
        core::{current, saves::sends},
        live::Members,
        reference::RawRef,
        retry,
        sending::{Ask, Tell},
    },
};
use odeon_protocol::Address;
use std::{sync::Arc, time::Duration};

/// A reference to an actor of any type.
#[derive(Clone, Debug)]
pub struct Reference(pub(crate) RawRef);

/// The options of an [`Ask`].
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are methods of `Ask`")]
pub struct AskOptions {
    pub timeout: Option<Duration>,
    pub retry: bool,
    pub idempotency_key: Option<Arc<str>>,
}

impl Reference {
    /// Returns the actor's address.
    #[must_use]
    pub fn address(&self) -> Address {
        self.0.address()
    }

    /// Sends a message if it can be accepted at once. Returns whether the sender should now let other tasks run.
    pub fn try_tell(&self, message: DynamicMessage) -> Result<bool, TellError<DynamicMessage>> {
        if let Err(error) = Scope::check_sender() {
            return Err(TellError::new(message, error));
        }
        let (path, _) = message.kind.paths();
        Tell::new(&self.0, message, path).now().map(|()| current::spend())
    }

    /// Sends a message, and waits for capacity if necessary.
    pub async fn tell(self, message: DynamicMessage) -> Result {
        Scope::check_sender()?;
        let (path, _) = message.kind.paths();
        Tell::new(&self.0, message, path).await.map_err(Error::from)
    }

    /// Sends a message, and returns its reply as postcard of the message's reply type.
    pub async fn ask(self, message: DynamicMessage, options: AskOptions) -> Result<Vec<u8>> {
        Scope::check_sender()?;
        let kind = message.kind;
        let (_, path) = message.kind.paths();
        let reply = match options {
            AskOptions { timeout, retry: false, idempotency_key: None } => {
                timeout.into_iter().fold(Ask::<(), _>::new(self.0, message, path), Ask::timeout).await
            }
            AskOptions { timeout, idempotency_key, .. } => {
                let copy = |bytes: &[u8]| Ok(DynamicMessage::new(kind, bytes.to_vec()));
                Box::pin(retry::repeat(&self.0, path, message.into_sent(), copy, timeout, idempotency_key)).await
            }
        };
        // `Unsupported` would tell the caller that the handler has not run.
        reply?.read_as(kind.reply).map_err(|error| Error::Decode { text: error.text(), may_have_run: true })
    }

    /// Stops or kills the actor.
    pub fn end(&self, kill: bool) {
        sends::end(&self.0, kill);
    }
}

/// The equivalent of [`Members`].
#[derive(Clone, Debug)]
pub struct TroupeMembers(pub(super) Members<DynamicActor>);

impl TroupeMembers {
    /// Returns the member that is responsible for a key.
    pub async fn by_key(self, key: String) -> Result<Address> {
        Ok(self.0.by_key(key).await?.address())
    }

    /// Returns all members.
    pub async fn list(self) -> Result<Vec<Address>> {
        Ok(self.0.list().await?.iter().map(Address::from).collect())
    }
}
