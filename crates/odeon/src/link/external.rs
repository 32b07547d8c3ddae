//! The actors that an attached worker runs in other processes. Operators see them in place of the worker's own actors.

use odeon_protocol::{
    Address, Direct, Serial,
    activity::Activity,
    api::{ActorDetail, ActorRow, ActorStatus},
    control::ActorInfo,
};
use serde::Deserialize;
use std::collections::BTreeMap;

/// What has changed since the worker's last report.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct ExternalReport {
    /// The actors by the addresses of their inboxes. `None` removes one.
    pub(crate) actors: BTreeMap<String, Option<ExternalActor>>,
    pub(crate) activity: Activity,
}

#[derive(Deserialize)]
pub(crate) struct ExternalActor {
    parent: Option<String>,
    detail: ActorDetail,
}

/// See the module documentation.
#[derive(Default)]
pub(crate) struct ExternalActors(BTreeMap<Direct, ExternalActor>);

fn place_of(address: &str) -> Option<Direct> {
    if let Ok(Address::Direct(place)) = address.parse() { Some(place) } else { None }
}

impl ExternalActors {
    pub(crate) fn update(&mut self, changes: BTreeMap<String, Option<ExternalActor>>) {
        for (place, actor) in changes.into_iter().filter_map(|(address, actor)| Some((place_of(&address)?, actor))) {
            match actor {
                Some(actor) => self.0.insert(place, actor),
                None => self.0.remove(&place),
            };
        }
    }

    /// Returns the number of actors and of their waiting messages.
    pub(super) fn load(&self) -> (u64, u64) {
        (self.0.len() as u64, self.0.values().map(|actor| actor.detail.mailbox).sum())
    }

    /// Finds an actor by its inbox, or by `holder`, which is one of the worker's own actors and holds its global name.
    pub(super) fn detail(&self, serial: Serial, holder: Option<ActorDetail>) -> Option<ActorDetail> {
        let Some(holder) = holder else {
            return self.0.iter().find(|(place, _)| place.serial == serial).map(|(_, actor)| actor.detail.clone());
        };
        Some(match self.0.values().find(|actor| holder.name.is_some() && actor.detail.name == holder.name) {
            Some(ExternalActor { detail, .. }) => {
                ActorDetail { mailbox: detail.mailbox + holder.mailbox, ..detail.clone() }
            }
            None if holder.status == ActorStatus::Idle => ActorDetail { status: ActorStatus::Dormant, ..holder },
            None => holder,
        })
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = ActorRow> {
        self.0.iter().map(|(place, ExternalActor { parent, detail })| {
            let ActorDetail { address, type_name, name, local_name, pid, mailbox, handled, epoch, .. } = detail.clone();
            let place = Address::Direct(*place).to_string();
            let parent = parent.clone();
            ActorRow {
                address,
                place,
                type_name,
                name,
                local_name,
                pid,
                parent,
                mailbox,
                handled,
                epoch,
                ..ActorRow::default()
            }
        })
    }

    pub(super) fn infos(&self) -> impl Iterator<Item = ActorInfo> {
        self.0.iter().map(|(place, ExternalActor { parent, detail })| ActorInfo {
            serial: place.serial,
            type_name: detail.type_name.clone(),
            global_name: detail.name.clone(),
            epoch: detail.epoch,
            parent: parent.as_deref().and_then(place_of).unwrap_or(Direct::NONE),
            mailbox: detail.mailbox,
            handled: detail.handled,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::{Boot, NodeId};
    use serde_json::{from_value, json};

    #[test]
    fn an_actor_is_found_by_its_inbox_or_its_name_until_it_is_removed() {
        let at =
            |serial| Address::Direct(Direct { node: NodeId(1), boot: Boot(1), serial: Serial(serial) }).to_string();
        let mut actors = ExternalActors::default();
        let changes = json!({ at(1): { "detail": { "pid": 10 } }, at(2): { "detail": { "name": "n", "pid": 20, "mailbox": 3 } } });
        actors.update(from_value(changes).unwrap());
        let holder = |name: &str| ActorDetail {
            name: Some(name.to_owned()),
            status: ActorStatus::Idle,
            mailbox: 1,
            ..ActorDetail::default()
        };
        assert_eq!(actors.detail(Serial(9), Some(holder("n"))).unwrap().mailbox, 4);
        assert_eq!(actors.detail(Serial(9), Some(holder("moved"))).unwrap().status, ActorStatus::Dormant);
        let pid = |(serial, name): (_, Option<&str>)| actors.detail(Serial(serial), name.map(holder))?.pid;
        assert_eq!([(1, None), (9, Some("n")), (9, None)].map(pid), [Some(10), Some(20), None]);
        assert_eq!(actors.load(), (2, 3));
        actors.update(BTreeMap::from([(at(2), None)]));
        assert_eq!(Vec::from_iter(actors.rows().map(|row| row.place)), [at(1)]);
    }
}
