//! Loads stored states without starting their actors, so that a review learns whether an upgrade works.

use super::{
    ErasedDurable, Keepable, LoadError, Loading,
    access::{KeptPart, StateAccess},
};
use crate::{
    error::Result,
    runtime::{core::current, table::RawTable},
};
use odeon_protocol::{deployment::StateTrial, limits::STATE_BYTES_MAX, state::StateBytes};

/// The error of a trial is cut off after this many bytes.
const ERROR_BYTES_MAX: usize = 1000;

/// Loads a state into an object that stands for the actor, and serializes it again. Returns `None` if that needs a started actor.
pub(crate) type TryLoad = Box<dyn Fn(&ErasedDurable, &[u8]) -> Result<Option<Vec<u8>>> + Send + Sync>;

/// Converts an earlier state without an actor, and serializes the result.
pub(super) type TryUpgrade = Box<dyn Fn(&Loading<'_>) -> Result<Vec<u8>, LoadError> + Send + Sync>;

pub(super) fn of_conversion<Old: Keepable + 'static, S: Keepable + 'static>(convert: fn(Old) -> S) -> TryUpgrade {
    let access = KeptPart::<S, S>::new(|state| state, |state| state);
    Box::new(move |loading| {
        let state = convert(loading.read(&[])?);
        RawTable::in_save(&access.tables(&state), || access.write(&state, &[])).map_err(LoadError::Corrupt)
    })
}

impl ErasedDurable {
    /// Tries each state. This runs the program's code, which may block.
    pub(crate) fn try_states(&self, states: &[StateBytes]) -> Vec<StateTrial> {
        // A standalone review can run inside the start of an actor, which must not be charged for these changes.
        let _outside = current::leave_actor();
        let mut has_example = false;
        let trial = |state: &StateBytes| match self.try_load(&state.0) {
            Ok(None) => StateTrial::NeedsStart,
            Ok(Some(after)) => {
                let is_example = after.len() <= STATE_BYTES_MAX && !std::mem::replace(&mut has_example, true);
                StateTrial::Loaded(is_example.then(|| after.into()))
            }
            Err(error) => {
                let text = error.text();
                StateTrial::Failed(text[..text.floor_char_boundary(ERROR_BYTES_MAX)].to_owned())
            }
        };
        states.iter().map(trial).collect()
    }
}
