//! Turns the reads and writes of one actor's pages into requests of a bounded size.

use super::{
    OpenedPage, Page, PageAction, PagePointer, PageReply, PageRequest, PageSink, PageSource, PageWrite, TableId,
};
use odeon_protocol::{
    control::Refusal,
    limits::TABLE_PAGES_PER_REQUEST,
    state::{SaveId, StateBytes},
};
use std::{
    fmt,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, Waker},
};

/// A request to a store that is in flight.
pub type PageFuture = Pin<Box<dyn Future<Output = PageReply> + Send>>;

/// Runs an operation on pages whose store answers at once, as local files do.
///
/// # Panics
/// Panics if the operation has to wait.
pub fn run_now<T>(operation: impl Future<Output = T>) -> T {
    match pin!(operation).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => unreachable!("operations on tables wait only for their store"),
    }
}

/// The pages of one actor, in any kind of store.
pub struct Pages {
    /// The actor's global name.
    pub owner: Arc<str>,
    /// The actor's type.
    pub type_name: Arc<str>,
    /// Sends a request to the store.
    pub send: Box<dyn Fn(PageRequest) -> PageFuture + Send + Sync>,
}

impl Pages {
    fn request(&self, action: PageAction) -> PageFuture {
        (self.send)(PageRequest { owner: self.owner.clone(), action })
    }

    /// Returns the contents of some slots, without verifying them.
    ///
    /// # Errors
    /// Fails if the store fails.
    pub async fn fetch(&self, table: TableId, pointers: &[PagePointer]) -> PageReply {
        let mut stored = Vec::new();
        for pointers in pointers.chunks(TABLE_PAGES_PER_REQUEST) {
            stored.extend(self.request(PageAction::Read(table, pointers.to_vec())).await?);
        }
        Ok(stored)
    }

    /// Returns the actor's latest state.
    ///
    /// # Errors
    /// Fails if the store fails.
    pub async fn state(&self) -> Result<Option<StateBytes>, Refusal> {
        Ok(self.request(PageAction::ReadState).await?.pop().flatten())
    }
}

impl PageSource for Pages {
    async fn read(&self, table: TableId, pointers: &[PagePointer]) -> Result<Vec<OpenedPage>, Refusal> {
        let stored = self.fetch(table, pointers).await?.into_iter().zip(pointers);
        Ok(stored.map(|(stored, pointer)| Page::open(table, pointer, stored.as_ref()).map(Arc::new)).collect())
    }
}

impl PageSink for Pages {
    async fn write(&self, table: TableId, id: SaveId, pages: Vec<PageWrite>) -> Result<(), Refusal> {
        for pages in pages.chunks(TABLE_PAGES_PER_REQUEST) {
            self.request(PageAction::Write { table, id, type_name: self.type_name.clone(), pages: pages.to_vec() })
                .await?;
        }
        Ok(())
    }
}

impl fmt::Debug for Pages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Pages").field(&self.owner).finish()
    }
}
