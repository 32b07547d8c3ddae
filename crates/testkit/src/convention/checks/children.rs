//! Checks the notifications of child exits.
//!
//! - **CH-1.** A parent is notified of a child's exit at most once.
//! - **CH-2.** The parent is notified unless its own process has exited.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug, Default)]
struct CheckedChild {
    process: u32,
    ended: bool,
}

/// See the module documentation.
#[derive(Debug, Default)]
pub(in crate::convention) struct ChildrenCheck {
    all: BTreeMap<String, CheckedChild>,
}

impl ChildrenCheck {
    pub(in crate::convention) fn born(&mut self, child: &str, process: u32) {
        self.all.entry(child.to_owned()).or_default().process = process;
    }

    /// Records that a parent in this process was notified of a child's exit. The child's creation may not have been
    /// recorded.
    pub(in crate::convention) fn ended(&mut self, child: &str, process: u32) -> Result<(), String> {
        let known = self.all.entry(child.to_owned()).or_default();
        if std::mem::replace(&mut known.ended, true) {
            return Err(format!("the end of child {child} is told twice, now in process {process}"));
        }
        Ok(())
    }

    /// Finds a child of these processes whose exit was not reported.
    pub(in crate::convention) fn open(&self, processes: &BTreeSet<u32>) -> Option<&str> {
        let open = |child: &CheckedChild| !child.ended && processes.contains(&child.process);
        self.all.iter().find(|(_, child)| open(child)).map(|(name, _)| &**name)
    }
}
