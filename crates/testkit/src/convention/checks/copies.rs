//! **CC-2.** Views of the directory with the same version are equal, and epochs increase from version to version.

use std::collections::BTreeMap;

/// The content hash and the epoch of the directory, by version.
#[derive(Debug, Default)]
pub(super) struct CopiesCheck(BTreeMap<u64, (u64, u64)>);

impl CopiesCheck {
    /// Checks a host's view of the directory against the other views.
    pub(super) fn check(&mut self, version: u64, epoch: u64, content: u64, name: &str) -> Result<(), String> {
        if self.0.get(&version).is_some_and(|known| *known != (content, epoch)) {
            return Err(format!("the copy of {name} differs from another one of version {version}"));
        }
        let earlier = self.0.range(..version).next_back().map(|(_, (_, epoch))| *epoch);
        let later = self.0.range(version + 1..).next().map(|(_, (_, epoch))| *epoch);
        if earlier.is_some_and(|earlier| earlier > epoch) || later.is_some_and(|later| later < epoch) {
            return Err(format!("the epoch {epoch} of version {version} is not between those before and after"));
        }
        self.0.insert(version, (content, epoch));
        Ok(())
    }
}
