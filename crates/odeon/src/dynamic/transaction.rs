//! Undoes a handler of a dynamic actor, but not the tasks that have run while it was waiting (DY-5).
//!
//! The state is compared field by field before and after each step of such a task. If the task changes a field that the handler has left
//! alone so far, the new value becomes the one to go back to. If the handler has already changed it, the two changes cannot be separated.

use super::{FieldValue, Instance, Restore};
use crate::{
    data::wire::caught,
    error::{Error, Result},
    runtime::core::cell::Head,
};
use bytes::Bytes;
use odeon_protocol::shape::{SavedField, notes_of};

/// The serialized fields of a state.
type Values = Vec<FieldValue>;

/// The state to which an actor goes back if its running handler fails.
pub(super) struct Checkpoint {
    /// It is an error if the handler cannot be undone.
    values: Result<Values>,
    /// One entry for each field if the actor has tasks, because they may refer to the objects in its state.
    objects: Vec<Option<Restore>>,
}

fn values_of(instance: &dyn Instance) -> Result<Values> {
    caught(|| instance.write_state().map_err(Error::other))
}

fn saved_values(head: &Head, state: &[u8]) -> Result<Values> {
    let Some(durable) = head.kind.state() else { return Ok(Vec::new()) };
    let with_notes = |SavedField { name, value, .. }| FieldValue {
        value,
        notes: notes_of(state, &name).unwrap_or_default().to_vec(),
    };
    Ok(durable.own_fields(state)?.map(with_notes).collect())
}

impl Checkpoint {
    /// `fields` is the state as [`Head::encode_fields`] has written it.
    pub(super) fn new(head: &Head, fields: Result<Bytes>) -> Self {
        Self { values: fields.and_then(|state| saved_values(head, &state)), objects: Vec::new() }
    }

    /// Remembers the objects of the state too.
    pub(super) fn with_objects(self, instance: &dyn Instance) -> Self {
        let fields = self.values.as_ref().map_or(0, Vec::len);
        Self { objects: (0..fields).map(|field| instance.remember_field(field)).collect(), ..self }
    }

    /// Runs a step that is not a part of the transaction. `ran_alone` returns whether the handler was suspended meanwhile.
    pub(super) fn exclude<T>(
        &mut self,
        instance: &dyn Instance,
        step: impl FnOnce() -> T,
        ran_alone: impl FnOnce() -> bool,
    ) -> T {
        let Ok(values) = &mut self.values else { return step() };
        let before = values_of(instance);
        let output = step();
        let after = values_of(instance);
        let changed = before.and_then(|before| {
            merge(values, &before, after?, ran_alone()).map_err(|field| {
                Error::other(format!(
                    "a task has changed `{}` while the handler was using it. Let the task send a message to its actor instead",
                    instance.field_name(field)
                ))
            })
        });
        match changed {
            Ok(changed) => {
                for (field, objects) in self.objects.iter_mut().enumerate().filter(|(field, _)| changed.contains(field))
                {
                    *objects = instance.remember_field(field);
                }
            }
            Err(error) => self.values = Err(error),
        }
        output
    }

    /// Restores the state, and returns whether it had changed.
    pub(super) fn restore(self, instance: &dyn Instance) -> Result<bool> {
        let values = self.values?;
        let is_restored = || values_of(instance).is_ok_and(|now| now == values);
        if is_restored() {
            return Ok(false);
        }
        let has_objects = !self.objects.is_empty();
        self.objects.into_iter().flatten().for_each(|restore| restore());
        if !has_objects || !is_restored() {
            let (bytes, notes) = FieldValue::join(&values);
            instance.load_state(&bytes, &notes, None).map_err(Error::other)?;
        }
        Ok(true)
    }
}

/// Applies the changes of one step to `values`. Returns the fields that it has changed, or one that the handler may have changed too.
fn merge(values: &mut Values, before: &Values, after: Values, ran_alone: bool) -> Result<Vec<usize>, usize> {
    let mut changed = Vec::new();
    for (field, ((value, before), after)) in values.iter_mut().zip(before).zip(after).enumerate() {
        if *before != after {
            if value != before || !ran_alone {
                return Err(field);
            }
            *value = after;
            changed.push(field);
        }
    }
    Ok(changed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tasks_change_is_kept_unless_the_handler_may_have_a_part_in_it() {
        let state =
            |fields: [u8; 2]| Vec::from(fields.map(|field| FieldValue { value: vec![field], notes: Vec::new() }));
        for (before, after, ran_alone, expected) in [
            ([1, 0], [1, 0], false, Ok([0, 0])),
            ([1, 0], [1, 2], true, Ok([0, 2])),
            ([1, 0], [1, 2], false, Err(1)),
            ([1, 0], [2, 0], true, Err(0)),
            ([1, 0], [0, 0], true, Err(0)),
        ] {
            let mut values = state([0, 0]);
            let merged = merge(&mut values, &state(before), state(after), ran_alone);
            assert_eq!(merged.map(|_| values), expected.map(state), "{before:?} to {after:?}");
        }
    }
}
