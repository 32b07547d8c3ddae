//! `odeon inspect`: combines an actor's record in the name directory, its stored state and the answer of its worker.

use super::{HOST_WAIT, Observer, activity::LISTED};
use odeon_protocol::{
    Address, Direct, NodeId, Reason,
    api::{ActorDetail, ActorStatus, WorkflowDetail},
    control::Refusal,
    directory::{NameRecord, NameState},
    erase::CollectTree,
    order,
    shape::{HiddenFields, read_fields},
    state::StateSave,
    table::StoredTable,
    workflow::{WorkflowRecord, size_of_fields},
};
use odeon_store::KnownName;
use serde_json::{Map, Value};
use std::{cmp::Reverse, mem, sync::Arc};
use tokio::time::timeout;

/// A larger state is left to `odeon state show`, because the dashboard asks for it every few seconds.
const STATE_SHOWN_BYTES: usize = 256 << 10;

#[derive(Debug, thiserror::Error)]
#[error("host {0} did not respond. See `odeon hosts`")]
struct SilentHost(String);

impl Observer {
    pub(crate) async fn inspect(self, target: String) -> Result<ActorDetail, Refusal> {
        match target.parse().map_err(|error| Refusal::new(Reason::NoSuchActor, format!("{target}: {error}")))? {
            Address::Named { name, .. } => self.inspect_name(&name).await,
            Address::Troupe(_) => Err(Refusal::new(Reason::Unsupported, format!("{target} is {A_TROUPE}"))),
            Address::Direct(place) => {
                let is_member = self.convention.hosts().iter().any(|host| host.node == place.node);
                match self.ask_host(place.node, &target, Some(place)).await {
                    Ok(detail) if !detail.address.is_empty() => Ok(detail),
                    Ok(ActorDetail { notes, .. }) if !notes.is_empty() => {
                        let text = format!("{target}: no actor with this address was found, but {}", notes.join(". "));
                        Err(Refusal::new(Reason::NoSuchActor, text))
                    }
                    Err(why) if is_member => Err(Refusal::new(Reason::Unreachable, why.to_string())),
                    _ => Err(Refusal::new(Reason::NoSuchActor, format!("{target}: no actor has this address"))),
                }
            }
        }
    }

    /// Returns the fields of an actor's state that only an export shows.
    pub(crate) async fn hidden_fields_of(&self, name: &str) -> Result<HiddenFields, Refusal> {
        match self.states.read(name.into()).await? {
            Some(save) => Ok(self.hidden_fields(&save.type_name).await),
            None => Ok(HiddenFields::default()),
        }
    }

    async fn hidden_fields(&self, type_name: &str) -> HiddenFields {
        let me = self.convention.me();
        let own = self.schemas_of(vec![type_name.to_owned()], |node| node == me).await.pop();
        match own.and_then(|records| records.hidden_fields(type_name)) {
            Some(hidden) => hidden,
            None => self.schemas(vec![type_name.to_owned()]).await.hidden_fields(type_name).unwrap_or_default(),
        }
    }

    /// Returns the details from the host `node`. The failures are from all hosts, because the actor may have moved.
    async fn ask_host(&self, node: NodeId, actor: &str, place: Option<Direct>) -> Result<ActorDetail, SilentHost> {
        let order = order::Inspect { actor: actor.to_owned(), place };
        let host = self.convention.host_name(node);
        let mut parts = self.ask_all(order).await.given;
        let mut last_failures: Vec<_> =
            parts.iter_mut().flat_map(|(_, part)| mem::take(&mut part.last_failures)).collect();
        last_failures.sort_by_key(|failure| Reverse(failure.time));
        last_failures.truncate(LISTED);
        match parts.into_iter().find(|(from, _)| *from == host) {
            Some((_, detail)) => Ok(ActorDetail { last_failures, ..detail }),
            None => Err(SilentHost(host)),
        }
    }

    async fn inspect_name(&self, name: &Arc<str>) -> Result<ActorDetail, Refusal> {
        // The local view comes first, because it needs no quorum.
        let known = match self.convention.directory(|directory| directory.name(name).cloned()) {
            Some(record) => Some(KnownName::Recorded(Box::new(record))),
            None => self.states.look_up(name).await?,
        };
        let unknown =
            || Refusal::new(Reason::NoSuchActor, format!("{name}: there is no such global name. See `odeon names`"));
        let known = known.ok_or_else(unknown)?;
        let live = async {
            match &known {
                KnownName::Recorded(record) => self.inspect_record(record).await,
                KnownName::Archived => ActorDetail { status: ActorStatus::Dormant, ..ActorDetail::default() },
            }
        };
        let (mut detail, saved) = tokio::join!(live, timeout(HOST_WAIT, self.states.read(name.clone())));
        match saved {
            Ok(Ok(Some(save))) => add_state(&mut detail, &save, &self.hidden_fields(&save.type_name).await),
            Ok(Ok(None)) => {}
            Ok(Err(_)) | Err(_) => detail.notes.push("the state store did not respond. See `odeon status`".to_owned()),
        }
        Ok(ActorDetail { address: Address::named(&**name, false).to_string(), name: Some(name.to_string()), ..detail })
    }

    async fn inspect_record(&self, record: &NameRecord) -> ActorDetail {
        let is_troupe = record.holder.is_some_and(|holder| holder.serial.is_troupe());
        let mut detail = match self.ask_host(record.host, &record.name, record.holder.filter(|_| !is_troupe)).await {
            Ok(detail) => detail,
            Err(why) => ActorDetail { notes: vec![why.to_string()], ..ActorDetail::default() },
        };
        if detail.address.is_empty() {
            detail.type_name = record.declaration.type_name.to_string();
            detail.epoch = record.epoch;
            detail.host = record.holder.map(|holder| self.convention.host_name(holder.node));
            detail.status = match record.state {
                NameState::Dormant => ActorStatus::Dormant,
                NameState::Unplaced | NameState::GivenUp => ActorStatus::Unplaced,
                NameState::Starting if detail.notes.is_empty() => ActorStatus::Starting,
                NameState::Starting | NameState::Live => ActorStatus::Unknown,
            };
        }
        if is_troupe {
            detail.status = ActorStatus::Running;
            detail.notes.push(format!("this is {A_TROUPE}"));
        }
        detail
    }
}

const A_TROUPE: &str = "a troupe (pool). `odeon troupes` on its host lists its members, which you can inspect";

fn add_state(detail: &mut ActorDetail, save: &StateSave, hidden: &HiddenFields) {
    let Some(state) = &save.state else { return };
    if detail.type_name.is_empty() {
        detail.type_name = save.type_name.to_string();
        detail.epoch = save.id.epoch;
    }
    match WorkflowRecord::of_state(&state.0) {
        Ok(record) => {
            detail.workflow =
                record.map(|record| WorkflowDetail::new(&save.name, &record, odeon_sys::clock::unix_millis()))
        }
        Err(why) => detail.notes.push(why.to_string()),
    }
    detail.tables = StoredTable::fields(&state.0).into_iter().flatten().map(|table| table.current_name).collect();
    if size_of_fields(&state.0) > STATE_SHOWN_BYTES {
        return detail.notes.push(format!("the state has {} KiB. Use `odeon state show`", state.0.len() >> 10));
    }
    match read_fields(&state.0) {
        Ok(fields) => {
            let fields =
                fields.iter().map(|field| (field.aliases.first().unwrap_or(&field.name).clone(), hidden.show(field)));
            let mut fields: Map<_, _> = fields.collect_tree();
            // A state that is not a struct is one field without a name.
            detail.state = fields.remove("").or(Some(Value::Object(fields)));
        }
        Err(why) => detail.notes.push(why.to_string()),
    }
}
