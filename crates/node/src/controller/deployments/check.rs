//! Whether a staged version may take the place of what runs: its types are nobody else's, none with names is missing, and each version
//! reads what the other writes. The workers compare the shapes, since only they know their defaults and upgrades.

use crate::{
    controller::{Controller, go_on, processes::UnitState},
    event::ControllerEvent,
    queue::Queue,
    states::StateKeeper,
};
use odeon_cluster::{
    Liveness,
    directory::{Directory, NameRecord},
    states::{StateOutcome, StateRequest},
};
use odeon_protocol::{
    WorkerId,
    control::{FromAgent, ToAgent},
    deployment::{DeploymentRecord, SampleKind, ShapeSample},
    limits::{SAMPLED_NAMES_MAX, STOP_GRACE},
    shape::split_args,
};
use std::{collections::BTreeMap, sync::Arc};
use tokio::{sync::oneshot, time::timeout};

/// One check, away from the controller's loop.
struct VersionCheck {
    events: Arc<Queue<ControllerEvent>>,
    /// Nothing where no states are kept.
    states: Option<StateKeeper>,
    new: WorkerId,
    old: Option<WorkerId>,
    no_way_back: bool,
}

impl Controller {
    pub(super) fn check_version(&self, id: u32, record: &DeploymentRecord, no_way_back: bool) {
        let Some((unit, new)) = self.units.get(&id).and_then(|unit| Some((unit, unit.worker?))) else { return };
        let (name, types) = (unit.launch.name.clone(), unit.types.clone());
        let old = self
            .units_of(&name)
            .find(|(_, unit, _)| unit.is_offered() && unit.state == UnitState::Running)
            .and_then(|(_, unit, _)| unit.worker);
        let (directory, had) =
            (self.parts.convention.directory(Directory::clone), record.types.keys().cloned().collect::<Vec<_>>());
        let owners =
            types.iter().filter(|own| !had.contains(own)).try_for_each(|own| self.check_owner(&name, own, &directory));
        let states = (!self.parts.states.is_unused()).then(|| self.parts.states.clone());
        let check = VersionCheck { events: self.events.clone(), states, new, old, no_way_back };
        let checked = async move {
            owners?;
            check.run(sampled_names(&directory, &types, &had)?).await
        };
        self.begin(checked, move |controller, checked| {
            if let Some(deployed) = controller.deployed(id) {
                (deployed.is_checked, deployed.fault) =
                    (Some(checked.is_ok()), deployed.fault.take().or(checked.err()));
            }
            controller.look_after_deployments();
        });
    }

    /// Of a type that is new to the deployment.
    fn check_owner(&self, name: &str, type_name: &str, directory: &Directory) -> Result<(), String> {
        if let Some(owner) = directory.owner_of(type_name).filter(|owner| *owner != name) {
            return Err(format!("the type {type_name} belongs to the deployment {owner}"));
        }
        match self.hosts().iter().find(|host| host.liveness == Liveness::Up && host.types.contains(type_name)) {
            Some(host) => Err(format!(
                "the type {type_name} is offered by a --worker of {}: stop that one first, see `odeon workers`",
                host.name
            )),
            None => Ok(()),
        }
    }

    pub(in crate::controller) fn on_worker_answer(&mut self, worker: WorkerId, request: u64, answer: ToAgent) {
        if let Some(asker) = self.deployments.asked.remove(&(worker, request)) {
            // It may have given up.
            drop(asker.send(answer));
        }
    }
}

/// Names of the version's types, from the oldest grant to the newest: a name's age tells which version wrote its state.
fn sampled_names<'a>(
    directory: &'a Directory,
    types: &[String],
    had: &[String],
) -> Result<Vec<&'a NameRecord>, String> {
    let mut by_type: BTreeMap<&str, Vec<&NameRecord>> =
        types.iter().chain(had).map(|own| (&**own, Vec::new())).collect();
    for record in directory.names() {
        if let Some(names) = by_type.get_mut(&*record.declaration.type_name) {
            names.push(record);
        }
    }
    let mut sampled = Vec::new();
    for (type_name, mut names) in by_type.into_iter().filter(|(_, names)| !names.is_empty()) {
        if !types.iter().any(|own| own == type_name) {
            return Err(format!(
                "the new version lacks the type {type_name}, of which there are global names ({}, such as {}): keep the type, or stop them and `odeon state forget` them",
                names.len(),
                names[0].name
            ));
        }
        names.sort_unstable_by_key(|record| record.epoch);
        sampled.extend(names.iter().step_by(names.len().div_ceil(SAMPLED_NAMES_MAX)));
    }
    Ok(sampled)
}

impl VersionCheck {
    async fn run(&self, names: Vec<&NameRecord>) -> Result<(), String> {
        // First: by its answer the worker has said all else about its types.
        let written = self.samples(self.new).await?;
        if let Some(old) = self.old {
            self.new_reads(self.samples(old).await?).await?;
        }
        let states: Vec<_> = names.iter().map(|record| self.state_of(&record.name)).collect();
        for (record, state) in names.into_iter().zip(states) {
            let sample = |kind, bytes| ShapeSample { type_name: record.declaration.type_name.clone(), kind, bytes };
            let args =
                split_args(&record.declaration.args).0.map(|shape| sample(SampleKind::Args, shape.to_vec().into()));
            let state = match state.await {
                Ok(Ok(StateOutcome::Loaded(state))) => state.map(|state| sample(SampleKind::State, state)),
                Ok(Err(why)) => return Err(format!("saved states cannot be looked at: {why}")),
                _ => None,
            };
            self.new_reads(args.into_iter().chain(state).collect())
                .await
                .map_err(|why| format!("{}: {why}", record.name))?;
        }
        let Some(old) = self.old.filter(|_| !self.no_way_back) else { return Ok(()) };
        match self.unfit(old, written).await? {
            Some(why) => Err(format!(
                "there would be no way back, as the present version cannot read {why}: --no-way-back deploys it all the same"
            )),
            None => Ok(()),
        }
    }

    fn state_of(&self, name: &Arc<str>) -> oneshot::Receiver<Result<StateOutcome, odeon_protocol::control::Refusal>> {
        let (reply, state) = oneshot::channel();
        if let Some(states) = &self.states {
            states.ask(StateRequest::Read { name: name.clone() }, Box::new(|read| drop(reply.send(read))));
        }
        state
    }

    async fn new_reads(&self, samples: Vec<ShapeSample>) -> Result<(), String> {
        self.unfit(self.new, samples).await?.map_or(Ok(()), |why| Err(format!("the new version cannot read {why}")))
    }

    async fn samples(&self, worker: WorkerId) -> Result<Vec<ShapeSample>, String> {
        match self.ask(worker, |request| FromAgent::Describe { request }).await {
            Some(ToAgent::Described { samples, .. }) => Ok(samples),
            _ => Err(self.silent(worker)),
        }
    }

    async fn unfit(&self, worker: WorkerId, samples: Vec<ShapeSample>) -> Result<Option<String>, String> {
        match self.ask(worker, |request| FromAgent::Compare { request, samples }).await {
            Some(ToAgent::Compared { unfit, .. }) => Ok(unfit),
            _ => Err(self.silent(worker)),
        }
    }

    fn silent(&self, worker: WorkerId) -> String {
        format!(
            "the {} version did not answer while the two were compared",
            if worker == self.new { "new" } else { "present" }
        )
    }

    async fn ask(&self, worker: WorkerId, question: impl FnOnce(u64) -> FromAgent + Send + 'static) -> Option<ToAgent> {
        let (asker, answer) = oneshot::channel();
        let ask = move |controller: &mut Controller, ()| {
            let request = controller.new_request();
            controller.deployments.asked.retain(|_, asker| !asker.is_closed());
            if controller.parts.router.control_if_there(worker, &question(request)) {
                controller.deployments.asked.insert((worker, request), asker);
            }
        };
        go_on(&self.events, ask, ());
        timeout(STOP_GRACE, answer).await.ok()?.ok()
    }
}
