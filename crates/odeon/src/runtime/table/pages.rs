//! Reads and writes the pages of one actor through the cache of its process.

use super::cache::{CachedPage, PageCache};
use crate::{
    error::Error,
    runtime::{
        core::{cell::Head, current, saves::RETRY},
        system::SystemInner,
    },
};
use odeon_cluster::table::{
    OpenedPage, Page, PagePointer, PageReply, PageRequest, PageSink, PageSource, PageWrite, Pages, TableId, Unreadable,
};
use odeon_protocol::{
    Reason,
    control::Refusal,
    erase::boxed,
    limits::TABLE_FLUSHES_AT_ONCE,
    state::{SaveId, StateBytes},
};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::{sync::Semaphore, time::sleep};

/// What the tables of one system share.
pub(crate) struct TableResources {
    cache: Mutex<PageCache>,
    pub(super) flushes: Semaphore,
}

impl Default for TableResources {
    fn default() -> Self {
        Self { cache: Mutex::default(), flushes: Semaphore::new(TABLE_FLUSHES_AT_ONCE) }
    }
}

impl TableResources {
    fn cached(&self, table: TableId, pointer: &PagePointer) -> OpenedPage {
        let CachedPage { bytes, opened } = self.cache.lock().get(table, pointer.slot).ok_or(Unreadable::Missing)?;
        match opened {
            Some((known, page)) if known == *pointer => Ok(page),
            _ => self.open(table, pointer, bytes),
        }
    }

    fn open(&self, table: TableId, pointer: &PagePointer, bytes: StateBytes) -> OpenedPage {
        let mut page = Page::open(table, pointer, Some(&bytes))?;
        let mut cache = self.cache.lock();
        cache.spare.move_rows(&mut page);
        let page = Arc::new(page);
        cache.insert(table, pointer.slot, CachedPage { bytes, opened: Some((*pointer, page.clone())) });
        Ok(page)
    }

    fn open_fetched(&self, table: TableId, pointer: &PagePointer, bytes: Option<StateBytes>) -> OpenedPage {
        let bytes = self.cache.lock().spare.move_bytes(bytes.ok_or(Unreadable::Missing)?);
        self.open(table, pointer, bytes)
    }
}

pub(super) fn not_the_owner() -> Refusal {
    Refusal::new(Reason::Unsupported, "a table can be read only by its actor")
}

/// It is empty outside of a named actor, where only a table without pages can be read.
pub(crate) struct ActorPages(Option<(Arc<SystemInner>, Pages)>);

impl ActorPages {
    pub(crate) fn of(head: &Head) -> Self {
        Self::new(head, false)
    }

    fn new(head: &Head, waits_for_store: bool) -> Self {
        Self(head.identity.as_ref().map(|identity| {
            let system = head.system.clone();
            let send = Box::new(move |request| match waits_for_store {
                true => boxed(until_answered(system.clone(), request)),
                false => system.backend().pages(request),
            });
            (head.system.clone(), Pages { owner: identity.name.clone(), type_name: head.kind.name.into(), send })
        }))
    }

    /// The error of a managed message is final, for example as the rejection of a delivery. So its handler waits during an outage.
    pub(super) fn current() -> Self {
        let is_managed = |head: &Head| head.saves.as_ref().is_some_and(|saves| saves.workflow.is_managed());
        current::with_head(|head| Self::new(head, is_managed(head))).unwrap_or(Self(None))
    }

    fn parts(&self) -> Result<(&TableResources, &Pages), Refusal> {
        let parts = self.0.as_ref().map(|(system, pages)| (&system.tables, pages));
        parts.ok_or_else(not_the_owner)
    }
}

async fn until_answered(system: Arc<SystemInner>, request: PageRequest) -> PageReply {
    loop {
        let reply = system.backend().pages(request.clone()).await;
        let is_temporary = reply.as_ref().is_err_and(|why| Error::from(why.clone()).is_temporary());
        // The handler may run on a thread without timers.
        if !is_temporary || system.tokio.spawn(boxed(async { sleep(RETRY).await })).await.is_err() {
            return reply;
        }
    }
}

impl PageSource for ActorPages {
    async fn read(&self, table: TableId, pointers: &[PagePointer]) -> Result<Vec<OpenedPage>, Refusal> {
        let (shared, store) = self.parts()?;
        let mut pages = Vec::from_iter(pointers.iter().map(|pointer| shared.cached(table, pointer)));
        let (indexes, missing): (Vec<_>, Vec<PagePointer>) =
            pointers.iter().enumerate().filter(|(index, _)| pages[*index].is_err()).unzip();
        for (stored, index) in store.fetch(table, &missing).await?.into_iter().zip(indexes) {
            pages[index] = shared.open_fetched(table, &pointers[index], stored);
        }
        Ok(pages)
    }
}

impl PageSink for ActorPages {
    async fn write(&self, table: TableId, id: SaveId, pages: Vec<PageWrite>) -> Result<(), Refusal> {
        let (shared, store) = self.parts()?;
        store.write(table, id, pages.clone()).await?;
        let written = pages.into_iter().filter_map(|(slot, bytes)| Some((slot, bytes?))).collect();
        shared.cache.lock().insert_written(table, written);
        Ok(())
    }
}
