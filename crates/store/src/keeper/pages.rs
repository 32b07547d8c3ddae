//! Reads and writes the pages of tables, which are ordinary records of either store.

use super::StateKeeper;
use odeon_cluster::{
    directory::{Command, Directory},
    states::{ReplicaCommand, StateOutcome, StateRequest, StateSave},
    table::{PageAction, PagePointer, PageReply, PageRequest, Pages, TableId, has_tables},
};
use odeon_protocol::{Reason, control::Refusal, limits::TABLE_PAGES_PER_REQUEST};
use odeon_sys::{clock::unix_now, task::boxed};
use std::sync::Arc;

impl StateKeeper {
    /// Returns the pages and the bytes of a stored state, if it has tables.
    pub fn pages_of<'a>(&self, save: &'a StateSave) -> Option<(Pages, &'a [u8])> {
        let state = save.state.as_ref().filter(|state| has_tables(&state.0))?;
        Some((self.pages(save.name.clone(), save.type_name.clone()), &state.0))
    }

    /// Returns the pages of an actor.
    pub fn pages(&self, owner: Arc<str>, type_name: Arc<str>) -> Pages {
        let keeper = self.clone();
        let send = Box::new(move |request| boxed(keeper.clone().answer_pages(request, None)));
        Pages { owner, type_name, send }
    }

    /// Answers a request. It reads the latest saves, or those of an open cut.
    pub async fn answer_pages(self, request: PageRequest, cut: Option<u64>) -> PageReply {
        let names = request.names();
        let owner = request.owner;
        if names.len() > TABLE_PAGES_PER_REQUEST {
            return Err(Refusal::new(Reason::TooBig, format!("a request has at most {TABLE_PAGES_PER_REQUEST} pages")));
        }
        match (request.action, cut) {
            (PageAction::Write { id, type_name, pages, .. }, _) => {
                self.use_tables().await?;
                let save =
                    |(name, (_, state))| StateSave { name, id, type_name: type_name.clone(), at: unix_now(), state };
                let saves = names.into_iter().zip(pages).map(save).collect();
                self.commit_all(saves).await.map(|()| Vec::new()).map_err(|why| match why.reason {
                    Reason::Fenced => {
                        Refusal::new(why.reason, format!("{owner}: a newer instance has taken over the table"))
                    }
                    _ => why,
                })
            }
            (_, Some(cut)) => self.cuts.read(cut, names).await,
            (PageAction::Read(table, pointers), None) => self.read_pages(&owner, table, &pointers, names).await,
            (PageAction::ReadState, None) => Ok(vec![self.read(owner).await?.and_then(|save| save.state)]),
        }
    }

    /// Asks a quorum only for the pages that this host's replica lacks.
    async fn read_pages(
        &self,
        owner: &Arc<str>,
        table: TableId,
        pointers: &[PagePointer],
        names: Vec<Arc<str>>,
    ) -> PageReply {
        let mut local = self.read_local(&names).await.into_iter();
        let mut pages = Vec::new();
        let mut asked = Vec::new();
        for (pointer, name) in pointers.iter().zip(names) {
            let page = local.next().and_then(|save| save?.state).filter(|page| pointer.matches(table, page));
            if page.is_none() {
                asked.push((pages.len(), self.request(StateRequest::Read { name })));
            }
            pages.push(page);
        }
        for (index, read) in asked {
            if let StateOutcome::Read(Some(save)) = read.await? {
                pages[index] = save.state;
            }
            if !pages[index].as_ref().is_some_and(|page| pointers[index].matches(table, page)) {
                self.losses.suspect(owner, table, pointers[index]);
            }
        }
        Ok(pages)
    }

    pub(super) async fn commit_all(&self, saves: Vec<StateSave>) -> Result<(), Refusal> {
        let sent = Vec::from_iter(saves.into_iter().map(|save| self.request(StateRequest::Save(save))));
        for save in sent {
            save.await?;
        }
        Ok(())
    }

    /// Returns whether the store may contain pages.
    pub(super) fn uses_tables(&self) -> bool {
        self.convention.directory(Directory::has_tables)
    }

    /// Records that the store may contain pages. It precedes the first page, so that the sweeper looks for unused ones.
    pub(super) async fn use_tables(&self) -> Result<(), Refusal> {
        if !self.uses_tables() {
            self.convention.propose(Command::Replicas(ReplicaCommand::UseTables)).await?;
        }
        Ok(())
    }
}
