//! Builds the list of `odeon names` from the name directory, the hosts' deactivated actors and the state store.

use crate::{convention::ConventionHandle, deployments::ask_hosts, states::StateKeeper};
use odeon_cluster::directory::{Directory, NameRecord, NameState};
use odeon_protocol::{Direct, control::Refusal, level::TIERS_LEVEL, peer::HostOrder};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tracing::warn;

/// Lists the global names in order. Deactivated and archived actors are `dormant`, and archived ones have no host.
pub(super) async fn name_list(convention: ConventionHandle, states: StateKeeper) -> Result<Value, Refusal> {
    let mut deactivated = BTreeSet::new();
    if convention.directory(Directory::level) >= TIERS_LEVEL {
        let answers = ask_hosts(&convention, HostOrder::ListDeactivated, TIERS_LEVEL).await;
        deactivated.extend(answers.iter().flat_map(|answer| Vec::<Direct>::deserialize(answer).unwrap_or_default()));
    }
    // The list is needed most when something has failed, so it does not depend on the store.
    let archived = states.archived().await.unwrap_or_else(|why| {
        warn!("the list of global names lacks the archived actors: {why}");
        Vec::new()
    });
    let directory = convention.directory(Directory::without_secrets);
    let recorded = directory.names().map(|record: &NameRecord| {
        let is_deactivated = record.holder.is_some_and(|holder| deactivated.contains(&holder));
        let state = if is_deactivated { NameState::Dormant } else { record.state };
        (&record.name, &record.declaration.type_name, Some(record.host), record.epoch, state)
    });
    let archived = archived.iter().filter(|save| directory.name(&save.name).is_none());
    let archived = archived.map(|save| (&save.name, &save.type_name, None, save.id.epoch, NameState::Dormant));
    let mut names: Vec<_> = recorded.chain(archived).collect();
    names.sort_by_key(|(name, ..)| *name);
    let entries = names.into_iter().map(|(name, type_name, host, epoch, state)| {
        json!({
            "name": name,
            "type": type_name,
            "host": host.map(|host| convention.host_name(host)).unwrap_or_default(),
            "epoch": epoch,
            "state": state.word(),
            "archived": host.is_none(),
        })
    });
    Ok(entries.collect())
}
