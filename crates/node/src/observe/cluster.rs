//! Collects the answers of all hosts, and combines them.

use super::{Answers, Observer, events, journal, stats};
use odeon_cluster::{Liveness, rollout::start::SchemaRecords};
use odeon_protocol::{
    NodeId, Reason,
    activity::{ConvertedArgs, JsonArgs},
    api::{ActorRow, Event, ListQuery, Listed, LogLine, Page, RecentQuery, Stats, TypeDetail},
    control::{Refusal, decode},
    erase::CollectTree,
    order::{self, HostProblems, Order, WakeErrors},
};
use odeon_sys::clock::unix_millis;
use std::collections::BTreeMap;

impl Observer {
    pub(crate) async fn stats(self) -> Result<Stats, Refusal> {
        let Answers { given, missing } = self.ask_all(order::Stats).await;
        Ok(Stats { missing, ..stats::combine(given, unix_millis()) })
    }

    pub(crate) async fn logs(self, query: RecentQuery) -> Result<Page<LogLine>, Refusal> {
        let mut page = self.recent(&query, order::Logs(query.clone())).await?;
        page.items.sort_by_key(|line| line.time);
        page.items = journal::newest(page.items, &query);
        Ok(page)
    }

    pub(crate) async fn events(self, query: RecentQuery) -> Result<Page<Event>, Refusal> {
        let mut page = self.recent(&query, order::Events(query.clone())).await?;
        page.items = journal::newest(events::without_repeats(page.items), &query);
        Ok(page)
    }

    async fn recent<T>(&self, query: &RecentQuery, asked: impl Order<Report = Vec<T>>) -> Result<Page<T>, Refusal> {
        let only = query.host.as_deref().map(|host| self.convention.host_named(host)).transpose()?;
        let Answers { given, missing } = self.ask(asked, |node| only.is_none_or(|only| only == node)).await;
        Ok(Page { items: given.into_iter().flat_map(|(_, items)| items).collect(), next: None, missing })
    }

    pub(crate) async fn actors(self, query: ListQuery) -> Result<Page<ActorRow>, Refusal> {
        let Answers { given, missing } = self.ask_all(order::Actors(query.clone())).await;
        let unanswered = Page { missing, ..Page::whole(Vec::new()) };
        Ok(query.merge(given.into_iter().map(|(_, page)| page).chain([unanswered])))
    }

    /// Returns the actors of all attached workers by their places.
    pub(crate) async fn attached_actors(self) -> BTreeMap<String, ActorRow> {
        let given = self.ask_all(order::AttachedActors).await.given;
        given.into_iter().flat_map(|(_, rows)| rows).map(|row| (row.place.clone(), row)).collect_tree()
    }

    /// Selects from a short list, of which each host sends its whole part. An entry that several hosts have is listed once.
    pub(crate) async fn union<T: Listed>(
        self,
        asked: impl Order<Report = Vec<T>>,
        query: ListQuery,
    ) -> Result<Page<T>, Refusal> {
        let Answers { given, missing } = self.ask_all(asked).await;
        let rows = given.into_iter().flat_map(|(_, rows)| rows);
        let unique: BTreeMap<_, _> = rows.map(|row| (row.key().into_owned(), row)).collect_tree();
        Ok(Page { missing, ..query.select(unique.into_values()) })
    }

    /// Returns the problems of the other hosts.
    pub(crate) async fn problems(&self) -> Answers<HostProblems> {
        self.ask(order::Problems, |node| node != self.convention.me()).await
    }

    /// Returns why the leader could not wake some actors.
    pub(crate) async fn wake_errors(&self) -> WakeErrors {
        let leader = self.convention.status().leader.and_then(|leader| self.convention.host_named(&leader).ok());
        let mut given = self.ask(order::ListWakeErrors, |node| Some(node) == leader).await.given;
        given.pop().map(|(_, errors)| errors).unwrap_or_default()
    }

    /// Returns the newest records of these types that the other hosts have.
    pub(crate) async fn schemas(&self, types: Vec<String>) -> SchemaRecords {
        let me = self.convention.me();
        let mut newest = SchemaRecords::default();
        for records in self.schemas_of(types, |node| node != me).await {
            newest.merge(records);
        }
        newest
    }

    /// Returns the records of these types from each host that is asked and answers.
    pub(super) async fn schemas_of(&self, types: Vec<String>, is_asked: impl Fn(NodeId) -> bool) -> Vec<SchemaRecords> {
        let given = self.ask(order::Schemas(types), is_asked).await.given;
        given.iter().filter_map(|(_, bytes)| decode(bytes).ok()).collect()
    }

    /// Has a worker of this host or of another one convert arguments. Returns `None` if no worker with the type answers.
    pub(crate) async fn convert_args(self, args: JsonArgs) -> Option<ConvertedArgs> {
        let mut hosts = self.convention.hosts();
        hosts.retain(|host| host.liveness == Liveness::Up && host.types.contains(&*args.type_name));
        let host = hosts.iter().find(|host| host.node == self.convention.me()).or(hosts.first())?.node;
        let (_, converted) = self.ask(order::ConvertArgs(args), |node| node == host).await.given.pop()?;
        converted
    }

    /// Describes one type, or all types. If hosts differ during a rollout, this host's version is preferred.
    pub(crate) async fn describe_types(self, name: Option<String>) -> Result<Vec<TypeDetail>, Refusal> {
        let me = self.convention.me();
        let asked = order::DescribeTypes(name.clone());
        let mut found = self.ask(asked.clone(), |node| node == me).await.given;
        if found.is_empty() {
            let text = "a worker of this host did not describe its types in time. Try again, or see `odeon workers`";
            return Err(Refusal::new(Reason::Deadline, text));
        }
        let mut missing = Vec::new();
        if name.is_none() || found.iter().all(|(_, types)| types.is_empty()) {
            let others = self.ask(asked, |node| node != me).await;
            found.extend(others.given);
            missing = others.missing;
        }
        let types = found.into_iter().rev().flat_map(|(_, types)| types);
        let unique: BTreeMap<_, _> = types.map(|detail| (detail.type_name.clone(), detail)).collect_tree();
        match name.filter(|_| unique.is_empty()) {
            None => Ok(unique.into_values().collect()),
            Some(name) if missing.is_empty() => {
                Err(Refusal::new(Reason::NoSuchType, format!("no worker has the actor type {name}. See `odeon types`")))
            }
            Some(name) => {
                let text = format!("{name} is unknown to the hosts that responded. {} did not", missing.join(", "));
                Err(Refusal::new(Reason::NoSuchType, text))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::control::encode;
    use serde_json::json;

    /// The protocol crate knows the records only as bytes, so its own round trip does not cover them.
    #[test]
    fn schema_records_survive_postcard() {
        let full = json!({ "previous": 1, "hidden": ["a"], "handlers": { "7": "00" }, "replies": { "7": "01" } });
        let text = json!({ "empty": {}, "full": full }).to_string();
        let records: SchemaRecords = serde_json::from_str(&text).unwrap();
        assert_eq!(decode(&encode(&records)), Ok(records));
    }
}
