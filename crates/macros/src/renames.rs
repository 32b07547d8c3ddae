//! The names under which a field or variant is stored and found.

use crate::serde_rules;
use syn::{Attribute, LitStr};

/// All names of a field or variant.
pub(crate) struct Names {
    /// Its name in the code.
    current: String,
    /// Its name from `#[serde(rename)]`.
    renamed: Option<String>,
    /// Its names from `was`, the oldest first.
    former: Vec<String>,
}

impl Names {
    pub(crate) fn new(current: String, attributes: &[Attribute], was: &[LitStr]) -> Self {
        Self { current, renamed: serde_rules::renamed(attributes), former: was.iter().map(LitStr::value).collect() }
    }

    /// Returns its name in the code.
    pub(crate) fn current(&self) -> &str {
        &self.current
    }

    /// Returns the name in the fingerprint. It is the oldest one, so that a rename does not change the fingerprint.
    pub(crate) fn oldest(&self) -> &str {
        self.former.first().or(self.renamed.as_ref()).unwrap_or(&self.current)
    }

    /// Returns the name under which it is stored, and then its current and other names if it has several.
    pub(crate) fn in_shape(&self, siblings: &[Self]) -> Vec<String> {
        let oldest = self.oldest().to_owned();
        let is_reused = self.former.is_empty() && siblings.iter().any(|other| other.former.first() == Some(&oldest));
        let mut names = vec![if is_reused { format!("{oldest}#2") } else { oldest }, self.current.clone()];
        for other in self.renamed.iter().chain(&self.former) {
            if !names.contains(other) {
                names.push(other.clone());
            }
        }
        // A `was` with its own name stays, because it asks for the values of a removed field of that name.
        names.truncate(if names.len() == 2 && names[0] == names[1] && self.former.is_empty() {
            1
        } else {
            names.len()
        });
        names
    }

    /// Returns the former names that JSON can use, because no field has them now. The oldest is first.
    pub(crate) fn json_aliases(&self, siblings: &[Self]) -> Vec<String> {
        let is_free =
            |name: &&String| siblings.iter().all(|other| other.renamed.as_ref().unwrap_or(&other.current) != *name);
        self.former.iter().filter(is_free).cloned().collect()
    }
}
