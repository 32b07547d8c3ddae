//! Saves and loads a dynamic actor, in the same format as a Rust one.

use super::{DynamicActor, DynamicSystem, DynamicType, Instance};
use crate::{
    data::{shape::ShapeWriter, value::ValueType},
    error::{Error, Result},
    runtime::{
        state::{
            ErasedDurable, LoadError, Loading, SavedField, StateAccess, StateLayout, TryLoad, actor_ref, unreadable,
        },
        system::SavedStates,
        table::RawTable,
    },
};
use odeon_protocol::shape::{HiddenFields, StateSchema, append_field, notes_field};
use std::{any::Any, collections::BTreeMap, sync::Arc, time::Duration};

/// The equivalent of a [`Durable`](crate::Durable).
#[derive(Debug)]
#[expect(missing_docs, reason = "the fields are options of `#[actor]`")]
pub struct StateDefinition {
    pub state: &'static ValueType,
    pub upgrade_from: Vec<&'static ValueType>,
    pub purge: Vec<String>,
    pub always: bool,
    pub transactional: Option<bool>,
    pub within: Option<Duration>,
    pub idle: Option<Duration>,
    pub expire: Option<Duration>,
    /// For how long idempotency keys are kept, if that is not the default.
    pub keep_keys: Option<Duration>,
    /// Whether the actor has fields besides its state, which a move would reset.
    pub has_unsaved_fields: bool,
    pub blank: &'static dyn BlankFactory,
}

/// Makes objects that have the defaults of an actor's class and never run. A review loads states into them.
pub trait BlankFactory: std::fmt::Debug + Send + Sync {
    /// Makes one object.
    fn make(&'static self) -> Result<Arc<dyn Instance>, String>;
}

fn try_load(blank: &'static dyn BlankFactory) -> TryLoad {
    Box::new(|durable, state| {
        let instance = blank.make().map_err(Error::other)?;
        let mut actor = DynamicActor::view(instance.clone());
        match durable.read(&mut actor, state).and_then(|carried| durable.write(&actor, &carried)) {
            Err(_) if instance.has_missed_its_start() => Ok(None),
            written => written.map(Some),
        }
    })
}

impl StateDefinition {
    pub(crate) fn into_durable(self) -> ErasedDurable {
        let fields = |ty: &ValueType| StateSchema::fields_of(ty.parsed_shape());
        let access = DynamicState { ty: self.state, layout: StateLayout::new(fields(self.state)) };
        let mut durable = ErasedDurable::new(Box::new(access), fields(self.state), self.has_unsaved_fields);
        durable.try_load = Some(try_load(self.blank));
        let policy = &mut durable.policy;
        policy.always = self.always;
        policy.idle = self.idle;
        policy.expire = self.expire;
        policy.keep_keys = self.keep_keys;
        policy.transactional = self.transactional;
        policy.within = self.within.unwrap_or(policy.within);
        for (index, old) in self.upgrade_from.into_iter().enumerate() {
            let apply = move |actor: &mut dyn Any, loading: &Loading<'_>| {
                let bytes = loading.read_seed(&old.ty, &[])?;
                instance(actor).load_state(&bytes, &loading.notes(&[]), Some(index)).map_err(LoadError::Instance)
            };
            durable.add_upgrade(Box::new(|| old.shape()), fields(old), Box::new(apply));
        }
        self.purge.iter().for_each(|field| durable.purge(field));
        durable
    }
}

/// One serialized field of a state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FieldValue {
    /// Postcard of the field's type.
    pub value: Vec<u8>,
    /// What the binding needs besides the value to build the same objects again. It is usually empty.
    pub notes: Vec<u8>,
}

impl FieldValue {
    /// Returns the bytes of the whole state, and the notes of each field.
    #[must_use]
    pub fn join(fields: &[Self]) -> (Vec<u8>, Vec<&[u8]>) {
        let values = Vec::from_iter(fields.iter().map(|field| &field.value[..]));
        (values.concat(), fields.iter().map(|field| &field.notes[..]).collect())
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

/// Returns the values and the notes.
fn split(fields: Vec<FieldValue>) -> (Vec<Vec<u8>>, Vec<Vec<u8>>) {
    fields.into_iter().map(|field| (field.value, field.notes)).unzip()
}

impl StateAccess for DynamicState {
    fn write(&self, actor: &dyn Any, carried: &[SavedField]) -> Result<Vec<u8>> {
        let fields = instance(actor).write_state().map_err(|why| unreadable(self.ty.name, "be serialized", &why))?;
        let (values, notes) = split(fields);
        let mut state = self.layout.write(&values, carried);
        for (name, notes) in self.layout.names().zip(notes).filter(|(_, notes)| !notes.is_empty()) {
            append_field(&mut state, &notes_field(name), &notes);
        }
        Ok(state)
    }

    fn read(&self, actor: &mut dyn Any, loading: &Loading<'_>) -> Result<(), LoadError> {
        // A transaction also undoes a handler that has left a value of the wrong type, and it has every field.
        let missing = if loading.has_every_field() { Ok(Vec::new()) } else { instance(actor).write_state() };
        let (values, notes) = split(missing.map_err(LoadError::Instance)?);
        let bytes = loading.read_seed(&self.ty.ty, &values)?;
        instance(actor).load_state(&bytes, &loading.notes(&notes), None).map_err(LoadError::Instance)
    }

    fn tables(&self, actor: &dyn Any) -> Vec<RawTable> {
        instance(actor).tables()
    }

    fn shape(&self) -> ShapeWriter {
        self.ty.shape()
    }

    fn shown_defaults(&self) -> BTreeMap<String, String> {
        self.ty.shown_defaults()
    }

    fn computed_in_rows(&self) -> Vec<String> {
        let fields = self.ty.ty.nested_fields().into_iter();
        fields
            .filter(|nested| nested.is_in_row && nested.field.is_default_computed && !nested.field.is_hidden)
            .map(|nested| nested.path)
            .collect()
    }

    fn hidden_fields(&self) -> HiddenFields {
        let fields = self.ty.ty.nested_fields().into_iter();
        HiddenFields(fields.filter(|nested| nested.field.is_hidden).map(|nested| nested.stored_path).collect())
    }

    fn type_name(&self) -> &'static str {
        self.ty.name
    }
}
