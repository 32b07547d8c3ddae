//! Reads request bodies within a budget, so that many large requests at once cannot exhaust the agent's memory.

use axum::body::{Body, Bytes, HttpBody, to_bytes};
use odeon_protocol::limits::{BODY_BYTES_MAX, HTTP_BODIES_BYTES};
use std::{future::poll_fn, pin::Pin};
use tokio::sync::{Semaphore, SemaphorePermit};

/// A body up to this size needs no budget, because the number of connections is limited.
pub(super) const SMALL_BYTES: usize = 64 << 10;

/// See the module documentation.
pub(super) struct BodyBudget(Semaphore);

#[derive(Debug, PartialEq, Eq)]
pub(super) enum BodyError {
    /// The body is too large, or its transfer was interrupted.
    TooBig,
    /// Other requests have used up the budget. Waiting with a part of it could deadlock.
    Busy,
}

impl BodyBudget {
    pub(super) fn new() -> Self {
        Self(Semaphore::new(HTTP_BODIES_BYTES))
    }

    /// Returns the body and its share of the budget. The share grows as the data arrives, so a slow upload holds only what it has sent.
    pub(super) async fn read(&self, mut body: Body) -> Result<(Bytes, Option<SemaphorePermit<'_>>), BodyError> {
        let most = body.size_hint().upper().unwrap_or(u64::MAX).min(BODY_BYTES_MAX as u64) as usize;
        if most <= SMALL_BYTES {
            return Ok((to_bytes(body, most).await.map_err(|_| BodyError::TooBig)?, None));
        }
        let reserve = |bytes: usize| self.0.try_acquire_many(bytes as u32).map_err(|_| BodyError::Busy);
        let mut bytes = Vec::new();
        let mut share = reserve(0)?;
        while let Some(frame) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {
            let data = frame.map_err(|_| BodyError::TooBig)?.into_data().unwrap_or_default();
            let size = Some(bytes.len() + data.len()).filter(|size| *size <= most).ok_or(BodyError::TooBig)?;
            if size > SMALL_BYTES {
                share.merge(reserve(size - share.num_permits())?);
            }
            bytes.extend_from_slice(&data);
        }
        Ok((bytes.into(), Some(share)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn large_bodies_share_a_budget_and_small_ones_need_none() {
        let budget = BodyBudget(Semaphore::new(3 * SMALL_BYTES));
        let read = async |bytes| budget.read(vec![0_u8; bytes].into()).await;
        let first = read(3 * SMALL_BYTES).await.unwrap();
        assert_eq!(read(2 * SMALL_BYTES).await.unwrap_err(), BodyError::Busy);
        assert!(read(SMALL_BYTES).await.is_ok());
        drop(first);
        assert_eq!(read(2 * SMALL_BYTES).await.unwrap().0.len(), 2 * SMALL_BYTES);
        assert_eq!(read(BODY_BYTES_MAX + 1).await.unwrap_err(), BodyError::TooBig);
    }
}
