//! A mock of a payment service for cards. A real shop would have an HTTP client here.

use odeon::{Error, Task};
use std::{
    collections::BTreeSet,
    sync::{Mutex, PoisonError},
    time::Duration,
};

/// The idempotency keys of the charges that have reached the mock in this process.
#[derive(Debug, Default)]
pub struct Payments(Mutex<BTreeSet<String>>);

impl Payments {
    /// Charges a card, which takes a second, and returns the receipt. The task's id is the idempotency key.
    ///
    /// # Errors
    ///
    /// The card `declined` is refused. For `flaky` the first response is lost, and for `down` every response is.
    pub async fn charge(&self, card: &str, cents: u64, task: &Task) -> odeon::Result<String> {
        task.sleep(Duration::from_secs(1)).await;
        if card == "declined" {
            return Err(Error::permanent("the card was declined"));
        }
        let is_new = self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(task.id().to_owned());
        if card == "down" || card == "flaky" && is_new {
            return Err(Error::other("the payment service has closed the connection"));
        }
        Ok(format!("{cents} cents, reference {}", task.id()))
    }
}
