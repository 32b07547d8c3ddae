//! Warnings about the parts of durable states that will not survive a restart, which workers report for `odeon doctor`.

use crate::limits::{STATE_WARNING_BYTES_MAX, STATE_WARNINGS_MAX, STATE_WARNINGS_PER_TYPE_MAX};
use serde::{Deserialize, Serialize};

/// One field that a save loses or changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StateWarning {
    /// The actor type.
    pub type_name: String,
    /// The path of the field, such as `Cart.items[*].price`.
    pub field: String,
    /// The first actor in which it was found.
    pub actor: String,
    /// The problem and its remedy.
    pub text: String,
}

/// A bounded list with one warning for each type and field.
///
/// It is an additional key in the JSON of [`ToAgent::Activity`](crate::control::ToAgent::Activity) and of the reply to `doctor`.
/// Earlier releases ignore that key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StateWarnings {
    state_warnings: Vec<StateWarning>,
}

/// A JSON object with the additional key of [`StateWarnings`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct WithWarnings<T> {
    /// The other keys.
    #[serde(flatten)]
    pub report: T,
    /// The warnings.
    #[serde(flatten)]
    pub warnings: StateWarnings,
}

impl StateWarnings {
    /// Adds a warning. Returns `false` if its field already has one, or if a limit is reached.
    pub fn add(&mut self, mut warning: StateWarning) -> bool {
        for text in [&mut warning.type_name, &mut warning.field, &mut warning.actor, &mut warning.text] {
            text.truncate(text.floor_char_boundary(STATE_WARNING_BYTES_MAX));
        }
        let of_type = || self.state_warnings.iter().filter(|known| known.type_name == warning.type_name);
        let has_room =
            self.state_warnings.len() < STATE_WARNINGS_MAX && of_type().count() < STATE_WARNINGS_PER_TYPE_MAX;
        let is_added = has_room && of_type().all(|known| known.field != warning.field);
        self.state_warnings.extend(is_added.then_some(warning));
        is_added
    }

    /// Returns the warnings, oldest first.
    #[must_use]
    pub fn list(&self) -> &[StateWarning] {
        &self.state_warnings
    }
}

impl<'a> Extend<&'a StateWarning> for StateWarnings {
    fn extend<I: IntoIterator<Item = &'a StateWarning>>(&mut self, warnings: I) {
        for warning in warnings {
            self.add(warning.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_listed_once_and_one_type_cannot_fill_the_list() {
        let mut all = StateWarnings::default();
        let mut add = |kind: usize, field: usize| {
            let (type_name, field, text) = (kind.to_string(), field.to_string(), "€".repeat(1000));
            all.add(StateWarning { type_name, field, text, actor: String::new() })
        };
        assert!(add(0, 0) && !add(0, 0));
        assert_eq!((0..1000).filter(|field| add(1, *field)).count(), STATE_WARNINGS_PER_TYPE_MAX);
        assert!((2..1000).filter(|kind| add(*kind, 0)).count() > 0);
        assert_eq!(all.list().len(), STATE_WARNINGS_MAX);
        assert!(all.list()[0].text.len() <= STATE_WARNING_BYTES_MAX);
    }
}
