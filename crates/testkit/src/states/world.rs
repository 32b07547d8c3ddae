//! The actors that save and load their states, and the checks of the results.

use super::{
    StatesBroken, StatesReport,
    store::{HOSTS, SimulatedStore, StoreEvent},
};
use odeon_cluster::states::{SaveId, StateBytes, StateOutcome, StateRequest, StateSave};
use std::{collections::BTreeMap, mem, sync::Arc};

const NAMES: u64 = 3;

/// The saves that led to a state, as the last save of each instance.
type History = BTreeMap<u64, u64>;

/// An actor that holds, or held, a name.
#[derive(Clone, Debug)]
struct Instance {
    name: u64,
    epoch: u64,
    host: usize,
    number: u64,
    /// `None` until the state is loaded.
    history: Option<History>,
    is_over: bool,
}

#[derive(Debug)]
pub(super) struct StatesWorld {
    store: SimulatedStore,
    epoch: u64,
    instances: Vec<Instance>,
    /// The instance and the save that each client request belongs to.
    asked: Vec<(usize, Option<u64>)>,
    /// The committed saves, each as a name, an epoch and a number.
    kept: Vec<(u64, u64, u64)>,
    fault: Option<String>,
}

fn name_of(name: u64) -> Arc<str> {
    format!("n{name}").into()
}

fn write(history: &History) -> StateBytes {
    let words = history.iter().flat_map(|(epoch, number)| [*epoch, *number]);
    words.flat_map(u64::to_le_bytes).collect::<Vec<u8>>().into()
}

fn read(state: &StateBytes) -> History {
    let word = |bytes: &[u8]| u64::from_le_bytes(bytes.try_into().expect("eight bytes"));
    state.0.chunks(16).map(|pair| (word(&pair[..8]), word(&pair[8..]))).collect()
}

impl StatesWorld {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            store: SimulatedStore::new(seed),
            epoch: 0,
            instances: Vec::new(),
            asked: Vec::new(),
            kept: Vec::new(),
            fault: None,
        }
    }

    pub(super) fn run(mut self) -> Result<StatesReport, StatesBroken> {
        let mut last: Vec<usize> = Vec::new();
        while self.fault.is_none() && self.store.begin_tick() {
            mem::take(&mut self.store.events).into_iter().for_each(|event| self.observe(event));
            if self.store.has_faults() {
                self.act();
            } else if last.is_empty() {
                last = (0..NAMES).map(|name| self.grant(name, 0)).collect();
            }
            self.store.end_tick();
        }
        let is_loaded = |instance: &usize| self.instances[*instance].history.is_some();
        if self.fault.is_none() && !(self.store.replica_set().next.is_empty() && last.iter().all(is_loaded)) {
            self.fault = Some(format!("the store does not become quiescent: {:?}", self.store.replica_set()));
        }
        match self.fault {
            None => Ok(self.store.report),
            Some(fault) => Err(self.store.broken(fault)),
        }
    }

    fn observe(&mut self, event: StoreEvent) {
        match event {
            StoreEvent::Crashed(host) => {
                self.instances.iter_mut().for_each(|instance| instance.is_over |= instance.host == host)
            }
            StoreEvent::Replied(request, outcome) => match (outcome, self.asked[request]) {
                (Ok(StateOutcome::Saved), (at, Some(number))) => self.saved(at, number),
                (Ok(StateOutcome::Loaded(state)), (at, None)) => self.loaded(at, state.as_ref().map(read)),
                _ => {}
            },
        }
    }

    /// Grants names to new holders, and makes current and former holders save.
    fn act(&mut self) {
        if self.store.random.chance(6) {
            let name = self.store.random.below(NAMES);
            let host = self.store.random.below(HOSTS) as usize;
            self.grant(name, host);
        }
        for _ in 0..3 {
            let live = |instance: &Instance| instance.history.is_some() && !instance.is_over;
            let late = self.instances.len().saturating_sub(12);
            let live: Vec<usize> = (late..self.instances.len()).filter(|at| live(&self.instances[*at])).collect();
            if let Some(at) = self.store.random.one(&live) {
                self.save(at);
            }
        }
    }

    fn grant(&mut self, name: u64, host: usize) -> usize {
        self.epoch += 1;
        let epoch = self.epoch;
        self.instances.push(Instance { name, epoch, host, number: 0, history: None, is_over: !self.store.is_up(host) });
        let at = self.instances.len() - 1;
        self.store.story(|| format!("n{name} is granted to h{host}, epoch {epoch}"));
        self.ask(at, None, StateRequest::Load { name: name_of(name), epoch });
        at
    }

    fn save(&mut self, at: usize) {
        let Some(instance) = self.instances.get_mut(at) else { return };
        let Some(history) = &mut instance.history else { return };
        instance.number += 1;
        history.insert(instance.epoch, instance.number);
        let id = SaveId { epoch: instance.epoch, number: instance.number };
        let state = Some(write(history));
        let save = StateSave { name: name_of(instance.name), id, type_name: "t".into(), at: 0, state };
        self.ask(at, Some(id.number), StateRequest::Save(save));
    }

    fn ask(&mut self, at: usize, save: Option<u64>, request: StateRequest) {
        let host = self.instances[at].host;
        self.asked.push((at, save));
        let reply = self.asked.len() - 1;
        self.store.ask(host, request, reply);
    }

    /// Checks ST-2 for a committed save.
    fn saved(&mut self, at: usize, number: u64) {
        let Instance { name, epoch, .. } = self.instances[at];
        self.store.report.saves += 1;
        self.kept.push((name, epoch, number));
        let is_missed = |later: &&Instance| {
            let began = later.history.as_ref().filter(|_| later.name == name && later.epoch > epoch);
            began.is_some_and(|history| history.get(&epoch).is_none_or(|has| *has < number))
        };
        if let Some(later) = self.instances.iter().find(is_missed) {
            let later = later.epoch;
            self.fault =
                Some(format!("n{name}: save {number} of epoch {epoch} is kept, and epoch {later} began without it"));
        }
    }

    /// Checks ST-1 for a loaded state.
    fn loaded(&mut self, at: usize, history: Option<History>) {
        let Instance { name, epoch, host, .. } = self.instances[at];
        let history = history.unwrap_or_default();
        self.store.report.loads += 1;
        self.store.story(|| format!("n{name} begins on h{host}, epoch {epoch}, with {history:?}"));
        let is_missed = |(of, by, number): &&(u64, u64, u64)| {
            *of == name && *by < epoch && history.get(by).is_none_or(|has| has < number)
        };
        if let Some((_, by, number)) = self.kept.iter().find(is_missed) {
            self.fault =
                Some(format!("n{name}: epoch {epoch} began without save {number} of epoch {by}, which was kept"));
        }
        self.instances[at].history = Some(history);
    }
}
