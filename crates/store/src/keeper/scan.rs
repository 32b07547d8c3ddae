//! Reads all stored states, page by page. The next page is read while the caller works on the current one.

use super::StateKeeper;
use odeon_cluster::states::ListedState;
use odeon_protocol::{Reason, control::Refusal};
use odeon_sys::task::boxed;
use std::sync::Arc;
use tokio::task::JoinSet;

type PageResult = Result<(Vec<ListedState>, Option<Arc<str>>), Refusal>;

/// See the module documentation. Dropping it cancels the read.
pub struct StatePages {
    keeper: StateKeeper,
    whole: bool,
    /// The read of the next page. It is empty after the last one.
    reading: JoinSet<PageResult>,
}

impl StateKeeper {
    /// Begins to read all states in the order of their names. `whole` includes their bytes.
    pub fn all_pages(&self, whole: bool) -> StatePages {
        let mut pages = StatePages { keeper: self.clone(), whole, reading: JoinSet::new() };
        pages.read_after(None);
        pages
    }
}

impl StatePages {
    fn read_after(&mut self, after: Option<Arc<str>>) {
        let keeper = self.keeper.clone();
        let whole = self.whole;
        self.reading.spawn(boxed(async move { keeper.page(after, whole).await }));
    }

    /// Returns the next page, or `None` after the last one.
    pub async fn next(&mut self) -> Result<Option<Vec<ListedState>>, Refusal> {
        let Some(read) = self.reading.join_next().await else { return Ok(None) };
        let (states, next) = read.map_err(|error| Refusal::new(Reason::Unreachable, error.to_string()))??;
        if next.is_some() {
            self.read_after(next);
        }
        Ok(Some(states))
    }
}
