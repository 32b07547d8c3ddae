//! Reaches the persisted part of an actor whose type has been erased.

use super::{Keepable, LoadError, Loading, SavedField, StateLayout};
use crate::{
    data::shape::ShapeWriter,
    error::{Error, Result},
    runtime::table::RawTable,
};
use odeon_protocol::{Reason, shape::HiddenFields};
use std::{any::Any, collections::BTreeMap, fmt};

/// Serializes and loads the persisted part of an actor.
pub(crate) trait StateAccess: Send + Sync {
    fn write(&self, actor: &dyn Any, carried: &[SavedField]) -> Result<Vec<u8>>;
    fn read(&self, actor: &mut dyn Any, loading: &Loading<'_>) -> Result<(), LoadError>;
    /// Checks that a state with all of the type's fields can be deserialized, if that needs no actor.
    fn check(&self, _loading: &Loading<'_>) -> Result<(), LoadError> {
        Ok(())
    }
    fn tables(&self, actor: &dyn Any) -> Vec<RawTable>;
    fn shape(&self) -> ShapeWriter;
    /// See [`ValueDetails::defaults`](odeon_protocol::deployment::ValueDetails::defaults). Those of a Rust type are unknown, because `start` computes them.
    fn shown_defaults(&self) -> BTreeMap<String, String> {
        BTreeMap::new()
    }
    fn computed_in_rows(&self) -> Vec<String> {
        Vec::new()
    }
    fn hidden_fields(&self) -> HiddenFields {
        HiddenFields::default()
    }
    fn type_name(&self) -> &'static str;
}

/// The persisted part, of type `S`, of an actor of type `A`.
pub(super) struct KeptPart<A, S> {
    get: fn(&A) -> &S,
    get_mut: fn(&mut A) -> &mut S,
    layout: StateLayout,
}

impl<A, S: Keepable> KeptPart<A, S> {
    pub(super) fn new(get: fn(&A) -> &S, get_mut: fn(&mut A) -> &mut S) -> Self {
        const {
            assert!(
                !S::OWES,
                "the state of a durable actor must not contain a `ReplyTo`, because a pending reply cannot be \
                 persisted"
            );
        }
        Self { get, get_mut, layout: StateLayout::of::<S>() }
    }
}

impl<A: 'static, S: Keepable + 'static> StateAccess for KeptPart<A, S> {
    fn write(&self, actor: &dyn Any, carried: &[SavedField]) -> Result<Vec<u8>> {
        let values = self
            .layout
            .split_loadable((self.get)(actor_ref(actor)))
            .map_err(|error| unreadable(self.type_name(), "be serialized", &error))?;
        Ok(self.layout.write(&values, carried))
    }

    fn read(&self, actor: &mut dyn Any, loading: &Loading<'_>) -> Result<(), LoadError> {
        let state = (self.get_mut)(actor_mut(actor));
        let mut loaded: S = loading.read(&self.layout.split(state)?)?;
        loaded.swap_skipped(state);
        *state = loaded;
        Ok(())
    }

    fn check(&self, loading: &Loading<'_>) -> Result<(), LoadError> {
        loading.read::<S>(&[]).map(drop)
    }

    fn tables(&self, actor: &dyn Any) -> Vec<RawTable> {
        let mut found = Vec::new();
        let state = (self.get)(actor_ref(actor));
        state.visit_tables(&mut |table| found.extend(table.downcast_ref::<RawTable>().cloned()));
        found
    }

    fn shape(&self) -> ShapeWriter {
        ShapeWriter::written::<S>()
    }

    fn type_name(&self) -> &'static str {
        std::any::type_name::<S>()
    }
}

const WRONG_ACTOR: &str = "a state is only saved and loaded for the actor type that declared it";

/// Recovers the type of an actor that was passed to [`ErasedDurable`](super::ErasedDurable).
pub(crate) fn actor_ref<A: 'static>(actor: &dyn Any) -> &A {
    actor.downcast_ref().expect(WRONG_ACTOR)
}

/// See [`actor_ref`].
pub(super) fn actor_mut<A: 'static>(actor: &mut dyn Any) -> &mut A {
    actor.downcast_mut().expect(WRONG_ACTOR)
}

pub(crate) fn unreadable(type_name: &str, what: &str, why: &dyn fmt::Display) -> Error {
    Error::new(Reason::Decode, format!("the state {type_name} cannot {what}: {why}"))
}
