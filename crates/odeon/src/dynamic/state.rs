//! Saves and loads a dynamic actor, in the same format as a Rust one.

use super::{ActorContext, DynamicActor, DynamicSystem, DynamicType, Instance, ValueType};
use crate::{
    error::Result,
    shape::ShapeWriter,
    state::{ErasedDurable, LoadError, Loading, SavedField, StateAccess, StateLayout, actor_ref, unreadable},
    system::SavedStates,
    table::RawTable,
};
use odeon_protocol::{shape::StateSchema, warnings::StateWarning};
use std::{any::Any, collections::BTreeMap, sync::Arc, time::Duration};

/// The equivalent of a [`Durable`](crate::Durable).
#[derive(Debug)]
#[expect(missing_docs, reason = "the fields are options of `#[actor]`")]
pub struct StateDefinition {
    pub state: &'static ValueType,
    pub upgrade_from: Vec<&'static ValueType>,
    pub purge: Vec<String>,
    pub always: bool,
    pub is_transactional: bool,
    pub within: Option<Duration>,
    pub idle: Option<Duration>,
    pub expire: Option<Duration>,
    /// Whether the actor has fields besides its state, which a move would reset.
    pub has_unsaved_fields: bool,
}

impl StateDefinition {
    pub(crate) fn into_durable(self) -> ErasedDurable {
        let fields = |ty: &ValueType| StateSchema::fields_of(ty.parsed_shape());
        let access = DynamicState { ty: self.state, layout: StateLayout::new(fields(self.state)) };
        let mut durable = ErasedDurable::new(Box::new(access), fields(self.state), self.has_unsaved_fields);
        let policy = &mut durable.policy;
        (policy.always, policy.idle, policy.expire) = (self.always, self.idle, self.expire);
        policy.within = self.within.unwrap_or(policy.within);
        for (index, old) in self.upgrade_from.into_iter().enumerate() {
            let apply = move |actor: &mut dyn Any, loading: &Loading<'_>| {
                instance(actor).load_state(&loading.read_seed(&old.ty, &[])?, Some(index)).map_err(LoadError::Instance)
            };
            durable.add_upgrade(Box::new(|| old.shape()), fields(old), Box::new(apply));
        }
        self.purge.iter().for_each(|field| durable.purge(field));
        durable
    }
}

impl ActorContext {
    /// Reports to `odeon doctor` that a field will not survive a restart. Returns whether that is news, which the caller then logs.
    pub fn warn_of_state(&self, field: String, text: String) -> bool {
        let head = self.head();
        let warning = StateWarning { type_name: head.kind.name.to_owned(), field, actor: head.label(), text };
        head.system.state_warnings.lock().add(warning)
    }
}

impl DynamicSystem {
    /// Reads the saved states of a type's actors.
    #[must_use]
    pub fn states(&self, kind: DynamicType) -> SavedStates {
        self.0.saved_states(kind.0.name)
    }
}

impl DynamicType {
    /// Loads one of those states into an instance that does not run.
    pub fn read_copy(self, instance: Arc<dyn Instance>, key: &str, saved: &[u8]) -> Result {
        self.0.state().map_or(Ok(()), |durable| durable.read_copy(&mut DynamicActor::view(instance), key, saved))
    }
}

struct DynamicState {
    ty: &'static ValueType,
    layout: StateLayout,
}

fn instance(actor: &dyn Any) -> &dyn Instance {
    &*actor_ref::<DynamicActor>(actor).instance
}

impl StateAccess for DynamicState {
    fn write(&self, actor: &dyn Any, carried: &[SavedField]) -> Result<Vec<u8>> {
        let values = instance(actor).write_state().map_err(|why| unreadable(self.ty.name, "be serialized", &why))?;
        Ok(self.layout.write(&values, carried))
    }

    fn read(&self, actor: &mut dyn Any, loading: &Loading<'_>) -> Result<(), LoadError> {
        // A transaction also undoes a handler that has left a value of the wrong type, and it has every field.
        let missing = if loading.has_every_field() { Ok(Vec::new()) } else { instance(actor).write_state() };
        let missing = missing.map_err(LoadError::Instance)?;
        instance(actor).load_state(&loading.read_seed(&self.ty.ty, &missing)?, None).map_err(LoadError::Instance)
    }

    fn tables(&self, actor: &dyn Any) -> Vec<RawTable> {
        instance(actor).tables()
    }

    fn layout(&self) -> &StateLayout {
        &self.layout
    }

    fn shape(&self) -> ShapeWriter {
        self.ty.shape()
    }

    fn shown_defaults(&self) -> BTreeMap<String, String> {
        self.ty.shown_defaults()
    }

    fn type_name(&self) -> &'static str {
        self.ty.name
    }
}
