//! Lists the global names, from the name directory, the hosts' deactivated actors and the state store.
//!
//! Deactivated and archived actors are `dormant`, and archived ones have no host.

use super::{HOST_WAIT, Observer};
use odeon_cluster::directory::{Directory, NameRecord, NameState};
use odeon_protocol::{
    Direct,
    api::{ListQuery, Listed, NameRow, Page},
    control::Refusal,
    erase::CollectTree,
    order,
    state::StateSave,
};
use std::{borrow::Cow, collections::BTreeSet};
use tokio::time::timeout;

struct Recorded<'a>(&'a NameRecord);

impl Listed for Recorded<'_> {
    fn key(&self) -> Cow<'_, str> {
        Cow::Borrowed(&self.0.name)
    }

    fn type_name(&self) -> Option<&str> {
        Some(&self.0.declaration.type_name)
    }
}

impl Observer {
    /// Lists all names in order.
    pub(crate) async fn all_names(self) -> Result<Vec<NameRow>, Refusal> {
        let answers = self.convention.order_all(order::ListDeactivated).await;
        let deactivated = BTreeSet::from_iter(answers.into_iter().flatten());
        let archived = self.states.archived().await.map_err(|why| {
            let text = format!("the archived actors cannot be listed: {why}. `odeon names --limit N` lists the others");
            Refusal::new(why.reason, text)
        })?;
        let directory = self.convention.directory(Directory::without_secrets);
        let archived = archived.iter().filter(|save| directory.name(&save.name).is_none()).map(archived_row);
        let mut rows: Vec<_> = directory.names().map(|record| self.row(record, &deactivated)).chain(archived).collect();
        rows.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(rows)
    }

    /// Lists one page. It reads only one page of the state store, so it may be short although more names follow.
    pub(crate) async fn page_of_names(self, query: ListQuery) -> Result<Page<NameRow>, Refusal> {
        let directory = self.convention.directory(Directory::without_secrets);
        let matching = directory.names().map(Recorded).filter(|record| query.matches(record));
        // The directory is in order, so one more than the limit shows whether another page follows.
        let recorded = query.select(matching.take(query.limit.map_or(usize::MAX, |limit| limit + 1)));
        let holders: Vec<_> = recorded.items.iter().filter_map(|record| record.0.holder).collect();
        let nodes: BTreeSet<_> = holders.iter().map(|holder| holder.node).collect_tree();
        let asked = order::FindDeactivated(holders);
        let (answers, mut archived) =
            tokio::join!(self.ask(asked, |node| nodes.contains(&node)), self.archived(&query));
        archived.items.retain(|row| directory.name(&row.name).is_none());
        let deactivated = answers.given.into_iter().flat_map(|(_, places)| places).collect_tree();
        Ok(query.merge([recorded.map(|record| self.row(record.0, &deactivated)), archived]))
    }

    async fn archived(&self, query: &ListQuery) -> Page<NameRow> {
        // The name of an archived actor begins with its type and a slash.
        let prefix = query.type_name.as_ref().map(|type_name| format!("{type_name}/"));
        let after = query.after.clone().max(prefix.clone());
        let Ok(Ok((saves, next))) = timeout(HOST_WAIT, self.states.archived_page(after.map(Into::into))).await else {
            return Page { missing: vec!["the state store".to_owned()], ..Page::whole(Vec::new()) };
        };
        let page = query.select(saves.iter().map(archived_row));
        let next = next.filter(|next| prefix.is_none_or(|prefix| next.starts_with(&prefix)));
        Page { next: page.next.clone().or(next.map(|next| next.to_string())), ..page }
    }

    fn row(&self, record: &NameRecord, deactivated: &BTreeSet<Direct>) -> NameRow {
        let is_deactivated = record.holder.is_some_and(|holder| deactivated.contains(&holder));
        NameRow {
            name: record.name.to_string(),
            type_name: record.declaration.type_name.to_string(),
            host: self.convention.host_name(record.host),
            epoch: record.epoch,
            state: if is_deactivated { NameState::Dormant } else { record.state }.word().to_owned(),
            archived: false,
        }
    }
}

fn archived_row(save: &StateSave) -> NameRow {
    NameRow {
        name: save.name.to_string(),
        type_name: save.type_name.to_string(),
        host: String::new(),
        epoch: save.id.epoch,
        state: NameState::Dormant.word().to_owned(),
        archived: true,
    }
}
