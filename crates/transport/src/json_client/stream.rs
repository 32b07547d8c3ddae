//! Reads a [streaming reply](odeon_protocol::stream) as JSON.

use super::{JsonClient, JsonMessage, mismatch};
use odeon_protocol::{
    Address, Direct, Failure,
    control::ToAgent,
    erase::boxed,
    stream::{BATCH_TIMEOUT, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_MESSAGE, NEXT_MESSAGE, items_of, source_of},
};
use std::{sync::Arc, time::Duration, vec};
use tokio::{task::JoinHandle, time::sleep};

/// The reply to an ask.
#[derive(Debug, Default)]
pub struct JsonReply {
    /// The reply as its worker wrote it.
    pub json: Vec<u8>,
    /// Whether it is to be read with [`JsonStream`].
    pub is_stream: bool,
}

/// The items of a streaming reply. Dropping it cancels the stream.
#[derive(Debug)]
pub struct JsonStream {
    client: Arc<JsonClient>,
    /// `None` once the stream has ended.
    source: Option<Address>,
    items: vec::IntoIter<String>,
    keep_alive: JoinHandle<()>,
}

const fn message<'a>(target: &'a Address, name: &'a str) -> JsonMessage<'a> {
    JsonMessage { target, name, body: b"null", extensions: &[] }
}

impl JsonStream {
    /// Begins to read a reply that is a stream.
    ///
    /// # Errors
    /// Fails if the reply is not a stream.
    pub fn open(client: &Arc<JsonClient>, reply: &JsonReply) -> Result<Self, Failure> {
        let source = source_of(&reply.json).filter(|_| reply.is_stream).ok_or_else(mismatch)?;
        let sender = client.clone();
        let target = source.clone();
        let keep_alive = tokio::spawn(boxed(async move {
            loop {
                sleep(KEEP_ALIVE_INTERVAL).await;
                // A failure also shows in the next batch.
                drop(sender.tell(message(&target, KEEP_ALIVE_MESSAGE), Duration::from_secs(1)).await);
            }
        }));
        Ok(Self { client: client.clone(), source: Some(source), items: Vec::new().into_iter(), keep_alive })
    }

    /// Waits for the JSON of the next item, which has no line break. An error ends the stream. This method is not cancel safe.
    pub async fn next(&mut self) -> Option<Result<String, Failure>> {
        while self.items.len() == 0 {
            let batch = self.client.ask(message(self.source.as_ref()?, NEXT_MESSAGE), BATCH_TIMEOUT).await;
            match batch.and_then(|json| items_of(&json).ok_or_else(mismatch)) {
                Ok((items, is_last)) => {
                    self.items = items.into_iter();
                    self.source.take_if(|_| is_last);
                }
                Err(failure) => {
                    self.cancel();
                    let text = format!("the stream ended early: {}", failure.text);
                    return Some(Err(Failure { text, may_have_run: true, ..failure }));
                }
            }
        }
        self.items.next().map(Ok)
    }

    fn cancel(&mut self) {
        if let Some(target) = self.source.take() {
            // Without a connection, the source notices by itself that its consumer is gone.
            drop(self.client.notify(&ToAgent::End { target, kill: true, sender: Direct::NONE, flow: 0 }));
        }
    }
}

impl Drop for JsonStream {
    fn drop(&mut self) {
        self.keep_alive.abort();
        self.cancel();
    }
}
