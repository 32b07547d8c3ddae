//! Commands that move actors. The hosts that run the actors carry out the moves.

use super::OperatorService;
use odeon_cluster::{HostView, Liveness, directory::NameState, names::by_key};
use odeon_convention::CALL_WAIT;
use odeon_protocol::{
    Address, NodeId, Reason,
    api::{Moved, RebalanceHost},
    control::Refusal,
    order,
    peer::{Adoption, Intent, PeerReply, PeerRequest},
};
use odeon_store::{KnownName, StateKeeper};
use odeon_sys::task::boxed;
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::{sleep, timeout};

const START_POLL: Duration = Duration::from_millis(10);

type Target = Mutex<NodeId>;

/// The latest target of each name that this agent is moving. Without it, the retry of an earlier command could undo a later one.
#[derive(Clone, Default)]
pub(crate) struct MoveTargets(Arc<Mutex<BTreeMap<Arc<str>, Weak<Target>>>>);

impl MoveTargets {
    /// Sets the target, and returns the place in which later commands for the name will set theirs.
    fn set(&self, name: &Arc<str>, to: NodeId) -> Arc<Target> {
        let mut all = self.0.lock();
        all.retain(|_, target| target.strong_count() > 0);
        let target = all.get(name).and_then(Weak::upgrade).unwrap_or_default();
        *target.lock() = to;
        all.insert(name.clone(), Arc::downgrade(&target));
        target
    }
}

/// Waits until the actor has started or has failed to.
async fn until_started(states: &StateKeeper, name: &Arc<str>) {
    while matches!(states.look_up(name).await, Ok(Some(KnownName::Recorded(record))) if record.state == NameState::Starting)
    {
        sleep(START_POLL).await;
    }
}

impl OperatorService {
    /// Moves a named actor to a host, and returns when it has started there.
    pub(crate) async fn move_name(self, target: String, host: String) -> Result<Moved, Refusal> {
        let Self { convention, states, move_targets, .. } = self;
        let Ok(Address::Named { name, .. }) = target.parse() else {
            return Err(Refusal::new(
                Reason::Unsupported,
                format!("{target}: only an actor with a global name can move"),
            ));
        };
        let to = convention.host_named(&host)?;
        let convention = &convention;
        let name = &name;
        let host = &host;
        let mut anew = false;
        let latest = move_targets.set(name, to);
        let mut has_waited = false;
        // The actor may stop or start by itself in the meantime.
        for attempt in 0..6 {
            let unknown = || {
                Refusal::new(Reason::NoSuchActor, format!("{name}: there is no such global name. See `odeon names`"))
            };
            let record = match states.look_up(name).await?.ok_or_else(unknown)? {
                KnownName::Recorded(record) => *record,
                KnownName::Archived => {
                    let spec = Box::new(by_key(name).ok_or_else(unknown)?);
                    convention.call(to, PeerRequest::Place { spec, intent: Intent::Start }, CALL_WAIT).await?;
                    continue;
                }
            };
            match (record.holder, &record.declaration.on) {
                // An earlier move may be taking the actor away, so wait for that one.
                (Some(holder), _) if holder.node == to && attempt == 0 => {
                    match convention.order(to, order::Move { name: name.clone(), to }).await {
                        Err(why) if why.reason != Reason::NoHost => return Err(why),
                        _ => {}
                    }
                }
                // If the start fails, the next attempt returns the cause.
                (Some(holder), _) if holder.node == to && record.state == NameState::Starting && !has_waited => {
                    _ = timeout(CALL_WAIT, until_started(&states, name)).await;
                    has_waited = true;
                }
                (Some(holder), _) if holder.node == to => {
                    return Ok(Moved { name: name.to_string(), host: host.clone(), epoch: record.epoch, anew });
                }
                _ if *latest.lock() != to => {
                    return Err(Refusal::new(
                        Reason::NoHost,
                        format!("a later command moves {name} to another host than {host}"),
                    ));
                }
                (_, Some(on)) if on != host => {
                    return Err(Refusal::new(Reason::NoHost, format!("{name} was created to run on {on} only")));
                }
                (Some(holder), _) => {
                    let report = convention.order(holder.node, order::Move { name: name.clone(), to }).await?;
                    anew |= report.anew;
                }
                (None, _) => {
                    let adoption =
                        Adoption { name: name.clone(), epoch: record.epoch, declaration: record.declaration };
                    if let PeerReply::Adopted { mut refused } =
                        convention.call(to, PeerRequest::Adopt(vec![adoption]), CALL_WAIT).await?
                        && let Some((_, why)) = refused.pop()
                    {
                        return Err(why);
                    }
                }
            }
        }
        Err(Refusal::new(
            Reason::Unreachable,
            format!("{name} did not start on {host}. See `odeon names` and that host's log"),
        ))
    }

    /// Asks every host that runs actors for its moves. A host that does not answer is listed with an `error`.
    pub(crate) async fn rebalance(self, begins: bool) -> Result<Vec<RebalanceHost>, Refusal> {
        let convention = self.convention;
        let mut hosts = convention.hosts();
        hosts.retain(|host| !host.witness);
        hosts.sort_by(|one, other| one.name.cmp(&other.name));
        let ask = |host: HostView| {
            let convention = convention.clone();
            tokio::spawn(boxed(async move {
                let report = match host.liveness {
                    Liveness::Down => Err("it is down".to_owned()),
                    _ => convention.order(host.node, order::Rebalance { begins }).await.map_err(|why| why.text),
                };
                let report =
                    report.unwrap_or_else(|why| RebalanceHost { error: Some(why), ..RebalanceHost::default() });
                RebalanceHost {
                    host: host.name,
                    names: convention.directory(|directory| directory.names_held(host.node)),
                    ..report
                }
            }))
        };
        let mut reports = Vec::new();
        for asked in hosts.into_iter().map(ask).collect::<Vec<_>>() {
            reports.extend(asked.await.ok());
        }
        Ok(reports)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_move_sees_the_target_of_a_later_one_that_has_finished() {
        let targets = MoveTargets::default();
        let [name, other] = ["a", "b"].map(Arc::from);
        let earlier = targets.set(&name, NodeId(1));
        targets.set(&name, NodeId(2));
        targets.set(&other, NodeId(3));
        assert_eq!(*earlier.lock(), NodeId(2));
        drop(earlier);
        targets.set(&other, NodeId(3));
        assert_eq!(targets.0.lock().len(), 1);
    }
}
