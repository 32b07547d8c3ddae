//! Finds the fields that were probably renamed without `was`.

use super::{ChangeKind, Conversion, Shape, ShapeChange, pair};
use crate::planted::{self, Fault};

/// A field that is dropped while others are added. It was probably renamed or moved, and its values would become defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SuspectedRename {
    /// The dropped field.
    pub from: String,
    /// The added fields that it may have become.
    pub to: Vec<String>,
    /// Whether the type of one of them can hold its values.
    pub is_compatible: bool,
}

/// Finds the structs that both lose and gain a field, and the fields that move to another struct under the same name.
#[must_use]
pub fn suspected_renames(changes: &[ShapeChange]) -> Vec<SuspectedRename> {
    fn split(path: &str) -> (&str, &str) {
        path.rsplit_once('.').unwrap_or(("", path))
    }
    if planted::is(Fault::NoRenameCheck) {
        return Vec::new();
    }
    let suspect = |dropped: &ShapeChange| {
        let (parent, name) = split(&dropped.path);
        let added = changes.iter().filter(|change| matches!(change.kind, ChangeKind::Added { .. }));
        let related = added.filter(|added| split(&added.path).0 == parent || split(&added.path).1 == name);
        let mut shapes = related.clone().filter_map(|added| dropped.shape.as_ref().zip(added.shape.as_ref()));
        let is_compatible = shapes.any(|(from, to)| can_hold(from, to));
        let to: Vec<_> = related.map(|added| added.path.clone()).collect();
        (!to.is_empty()).then(|| SuspectedRename { from: dropped.source.clone(), to, is_compatible })
    };
    changes.iter().filter(|change| change.kind == ChangeKind::Dropped).filter_map(suspect).collect()
}

/// Returns whether anything of a value would survive. Two unrelated structs can be converted too, but only into defaults.
fn can_hold(from: &Shape, to: &Shape) -> bool {
    match (from, to) {
        (Shape::Option(from), to) => can_hold(from, to),
        (from, Shape::Option(to)) => can_hold(from, to),
        (Shape::List(from), Shape::List(to)) => can_hold(from, to),
        (Shape::Map(from), Shape::Map(to)) => can_hold(&from.0, &to.0) && (from.1 == to.1 || can_hold(&from.1, &to.1)),
        (Shape::Struct(from), Shape::Struct(to)) | (Shape::Enum(from), Shape::Enum(to)) => {
            pair(from, to).iter().any(Option::is_some)
        }
        _ => !to.is_empty() && Conversion::between(from, to).is_ok(),
    }
}
