//! Lists the fields at every depth of a type.

use super::{Field, Type};
use odeon_protocol::shape::HiddenFields;

/// A field or a variant somewhere within a type.
pub(crate) struct NestedField<'a> {
    pub(crate) field: &'a Field,
    /// The names that lead to it, as they are in the code and as they are stored.
    pub(crate) path: String,
    pub(crate) stored_path: String,
    pub(crate) is_in_row: bool,
}

impl Type {
    pub(crate) fn nested_fields(&self) -> Vec<NestedField<'_>> {
        match self {
            Self::Option(inner) | Self::List(inner) | Self::Set(inner) => inner.nested_fields(),
            Self::Map(entry) => entry.1.nested_fields(),
            Self::Table(entry) => {
                entry.1.nested_fields().into_iter().map(|nested| NestedField { is_in_row: true, ..nested }).collect()
            }
            Self::Tuple(items) => items.iter().flat_map(Self::nested_fields).collect(),
            Self::Struct(fields) | Self::Enum(fields) | Self::Untagged(fields) => {
                fields.list.iter().flat_map(Field::with_nested_fields).collect()
            }
            _ => Vec::new(),
        }
    }
}

impl Field {
    fn with_nested_fields(&self) -> Vec<NestedField<'_>> {
        let mut fields = self.ty.nested_fields();
        for nested in &mut fields {
            nested.path = HiddenFields::path_of(self.name, &nested.path);
            nested.stored_path = HiddenFields::path_of(self.stored_name(), &nested.stored_path);
        }
        let stored_path = self.stored_name().to_owned();
        fields.push(NestedField { field: self, path: self.name.to_owned(), stored_path, is_in_row: false });
        fields
    }
}
