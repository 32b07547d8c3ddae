//! **CC-8.** A name handles the messages of each sender in the order in which they were sent.

use std::collections::BTreeMap;

/// The id of the newest handled message, by name and sender.
#[derive(Debug, Default)]
pub(super) struct OrderCheck(BTreeMap<(u64, u64), u64>);

impl OrderCheck {
    /// Checks the order of a message that a name handles.
    pub(super) fn handled(&mut self, id: u64, (name, by): (u64, u64)) -> Result<(), String> {
        let newest = self.0.entry((name, by)).or_default();
        if *newest > id {
            return Err(format!("name {name} handles message {id} of {by} after its message {newest}"));
        }
        *newest = id;
        Ok(())
    }
}
