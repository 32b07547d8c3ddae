//! A task's access to the simulated store. Its requests overtake each other, and some fail although they take effect.

use super::{
    checks::State,
    world::{World, next_tick},
};
use odeon_cluster::{
    states::{SaveId, StateBytes, StateOutcome, StateRequest, StateSave},
    table::{
        OpenedPage, Page, PageName, PagePointer, PageSink, PageSource, PageWrite, Slot, SweepStore, TableId, TableRoot,
    },
};
use odeon_protocol::{Reason, control::Refusal};
use std::{cell::RefCell, rc::Rc, sync::Arc, time::Duration};

/// Acts on one host for one actor.
#[derive(Clone)]
pub(super) struct Client {
    pub(super) world: Rc<RefCell<World>>,
    pub(super) host: usize,
    pub(super) owner: &'static str,
}

impl Client {
    pub(super) fn spawn<F: Future + 'static>(&self, task: impl FnOnce(Self) -> F) {
        let future = task(self.clone());
        self.world.borrow_mut().spawned.push((self.host, Box::pin(async { drop(future.await) })));
    }

    pub(super) fn below(&self, end: u64) -> u64 {
        self.world.borrow_mut().store.random.below(end)
    }

    pub(super) fn has_faults(&self) -> bool {
        self.world.borrow().store.has_faults()
    }

    pub(super) fn count(&self, event: &'static str) {
        *self.world.borrow_mut().report.entry(event).or_default() += 1;
    }

    /// Counts an event, and adds it to the history.
    pub(super) fn note(&self, event: &'static str, epoch: u64) {
        self.count(event);
        self.world.borrow_mut().store.story(|| format!("{} on h{}, epoch {epoch}: {event}", self.owner, self.host));
    }

    pub(super) fn fail(&self, fault: &str) {
        self.world.borrow_mut().fault.get_or_insert_with(|| format!("{}: {fault}", self.owner));
    }

    pub(super) fn reserve_epoch(&self) -> u64 {
        *self.world.borrow_mut().epochs.entry(self.owner).and_modify(|epoch| *epoch += 1).or_insert(1)
    }

    pub(super) fn page_name(&self, table: TableId, slot: Slot) -> Arc<str> {
        PageName { owner: self.owner, table, slot }.to_string().into()
    }

    /// Sends a request at once. The future only waits for the reply.
    pub(super) fn ask(&self, request: StateRequest) -> impl Future<Output = Result<StateOutcome, Refusal>> + use<> {
        let luck = self.has_faults().then(|| self.below(150));
        let delay = Duration::from_millis(if matches!(luck, Some(0 | 1)) { self.below(1500) } else { 0 });
        let shared = self.world.clone();
        let mut world = self.world.borrow_mut();
        let number = world.replies.len();
        let arrival = world.store.now + delay;
        world
            .replies
            .push(matches!(luck, Some(1 | 2)).then(|| Err(Refusal::new(Reason::Deadline, "the reply was lost"))));
        world.requests.insert((arrival, number), (self.host, request));
        async move {
            loop {
                if let Some(reply) = shared.borrow_mut().replies[number].take() {
                    return reply;
                }
                next_tick().await;
            }
        }
    }

    /// Saves or deletes the actor's state.
    pub(super) fn save(
        &self,
        id: SaveId,
        state: Option<&State>,
    ) -> impl Future<Output = Result<StateOutcome, Refusal>> + use<> {
        self.ask(StateRequest::Save(record(self.owner.into(), id, state.map(|state| state.encode(self)))))
    }
}

fn record(name: Arc<str>, id: SaveId, state: Option<StateBytes>) -> StateSave {
    StateSave { name, id, type_name: "t".into(), at: 0, state }
}

fn found(outcome: StateOutcome) -> Option<StateSave> {
    if let StateOutcome::Read(save) = outcome { save } else { None }
}

pub(super) fn open(table: TableId, pointer: &PagePointer, save: Option<&StateSave>) -> OpenedPage {
    Page::open(table, pointer, save.and_then(|save| save.state.as_ref())).map(Arc::new)
}

impl PageSource for Client {
    /// Tries the local replica, and then a quorum.
    async fn read(&self, table: TableId, pointers: &[PagePointer]) -> Result<Vec<OpenedPage>, Refusal> {
        let reads = Vec::from_iter(pointers.iter().map(|pointer| {
            let name = self.page_name(table, pointer.slot);
            let local = open(table, pointer, self.world.borrow().store.local(self.host, &name));
            local.map_err(|_| self.ask(StateRequest::Read { name }))
        }));
        let mut pages = Vec::new();
        for (pointer, read) in pointers.iter().zip(reads) {
            pages.push(match read {
                Ok(page) => Ok(page),
                Err(quorum) => open(table, pointer, found(quorum.await?).as_ref()),
            });
        }
        Ok(pages)
    }
}

impl PageSink for Client {
    fn write(&self, table: TableId, id: SaveId, pages: Vec<PageWrite>) -> impl Future<Output = Result<(), Refusal>> {
        pages.iter().for_each(|(_, bytes)| self.count(if bytes.is_some() { "page write" } else { "dead slot" }));
        self.save_all(pages.into_iter().map(|(slot, bytes)| record(self.page_name(table, slot), id, bytes)).collect())
    }
}

impl SweepStore for Client {
    async fn read_state(&self, owner: &str) -> Result<Option<StateSave>, Refusal> {
        self.ask(StateRequest::Read { name: owner.into() }).await.map(found)
    }

    fn save_all(&self, saves: Vec<StateSave>) -> impl Future<Output = Result<(), Refusal>> {
        let replies = Vec::from_iter(saves.into_iter().map(|save| self.ask(StateRequest::Save(save))));
        async {
            for reply in replies {
                reply.await?;
            }
            Ok(())
        }
    }

    fn tables_of(&self, state: &StateBytes) -> Option<Vec<TableId>> {
        Some(State::decode(self, Some(state)).tables.iter().filter_map(TableRoot::id).collect())
    }
}
