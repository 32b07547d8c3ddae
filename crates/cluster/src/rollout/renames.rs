//! Decides which suspected renames refuse a version, and explains them.

use odeon_protocol::shape::{ShapeChange, SuspectedRename, suspected_renames};

/// Which pairs of a removed and an added field count as a rename.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RenameRule {
    /// Every pair. This applies if the previous version is known.
    #[default]
    AnyTypes,
    /// Only fields of compatible types. This applies if only the stored states are known, which may be of many versions.
    CompatibleTypes,
}

impl RenameRule {
    pub(super) const fn counts(self, rename: &SuspectedRename) -> bool {
        matches!((self, rename.is_compatible), (Self::AnyTypes, _) | (Self::CompatibleTypes, true))
    }

    pub(super) fn find(self, changes: &[ShapeChange]) -> Vec<SuspectedRename> {
        suspected_renames(changes).into_iter().filter(|rename| self.counts(rename)).collect()
    }
}

pub(super) fn describe_rename(SuspectedRename { from, to, is_compatible }: &SuspectedRename) -> String {
    let (parent, former) = from.rsplit_once('.').unwrap_or(("", from));
    let is_moved = to.iter().all(|to| to.rsplit_once('.').map_or("", |(parent, _)| parent) != parent);
    let advice = match (is_moved, is_compatible) {
        (true, _) => "To move a stored value to another struct, use `upgrade_from`".to_owned(),
        (false, true) => format!("If this is a rename, add `#[data(was = \"{former}\")]`"),
        (false, false) => "Their types differ. To convert a stored value, use `upgrade_from`".to_owned(),
    };
    format!(
        "field `{from}` is removed and `{}` is added, so the value would be replaced by a default. {advice}",
        to.join("` or `")
    )
}
