//! The test agent's state store. A test decides when saves are committed.

use super::{Agent, State};
use odeon_protocol::{
    Reason,
    control::{FromAgent, Refusal},
    state::{StateBytes, StateSave},
};
use std::{collections::HashMap, mem, sync::Arc};

#[derive(Default)]
pub(super) struct Store {
    committed: HashMap<Arc<str>, StateBytes>,
    is_holding: bool,
    /// Saves without a response, each with its process and request number.
    held: Vec<(usize, u64, StateSave)>,
}

fn contains(state: &StateBytes, text: &str) -> bool {
    state.0.windows(text.len()).any(|window| window == text.as_bytes())
}

impl Agent {
    /// Stops responding to saves.
    pub(crate) fn hold_saves(&self) {
        self.lock().store.is_holding = true;
    }

    /// Returns whether a save that contains the text waits for a response.
    pub(crate) fn holds_save_with(&self, text: &str) -> bool {
        self.lock().store.held.iter().flat_map(|(_, _, save)| &save.state).any(|state| contains(state, text))
    }

    pub(crate) fn has_committed(&self, text: &str) -> bool {
        self.lock().store.committed.values().any(|state| contains(state, text))
    }

    /// Commits the held saves and all later ones.
    pub(crate) fn commit_saves(&self) {
        let mut state = self.lock();
        state.store.is_holding = false;
        for (process, request, save) in mem::take(&mut state.store.held) {
            state.save(process, request, save);
        }
    }

    /// Commits the held saves of one actor, and keeps holding all others.
    pub(crate) fn commit_saves_of(&self, name: &str) {
        let mut state = self.lock();
        let own: Vec<_> = state.store.held.extract_if(.., |(_, _, save)| *save.name == *name).collect();
        for (process, request, save) in own {
            state.commit(process, request, save);
        }
    }

    pub(crate) fn held_saves(&self) -> usize {
        self.lock().store.held.len()
    }

    /// Refuses the held saves, and commits later ones.
    pub(crate) fn refuse_saves(&self, reason: Reason) {
        let mut state = self.lock();
        state.store.is_holding = false;
        for (process, request, _) in mem::take(&mut state.store.held) {
            let result = Err(Refusal { reason, text: "the test refuses this save".to_owned() });
            state.say(process, &FromAgent::StateSaved { requests: vec![request], result });
        }
    }
}

impl State {
    pub(super) fn load(&self, process: usize, request: u64, name: &str) {
        self.say(process, &FromAgent::StateLoaded { request, result: Ok(self.store.committed.get(name).cloned()) });
    }

    pub(super) fn save(&mut self, process: usize, request: u64, save: StateSave) {
        if self.store.is_holding {
            return self.store.held.push((process, request, save));
        }
        self.commit(process, request, save);
    }

    fn commit(&mut self, process: usize, request: u64, save: StateSave) {
        self.store.committed.insert(save.name, save.state.unwrap());
        self.say(process, &FromAgent::StateSaved { requests: vec![request], result: Ok(()) });
    }
}
