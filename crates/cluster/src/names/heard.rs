//! Detects when this agent's local view of the directory is behind the grants that the agent has heard of.
//!
//! An agent can learn of a grant before its local view contains it, either because it received the grant itself or because another host
//! reported the name's location. Every grant of any name increases the epoch, so a single number tells how far the view must have advanced.
//!
//! A stale view would route messages to a name's previous location, under an epoch that the senders' processes know to be obsolete. Those
//! processes would not consider the messages as sent there, and would not wait for them.

/// The highest epoch of any name that this agent has heard of.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Heard(u64);

impl Heard {
    /// Records a grant with this epoch.
    pub(super) fn of(&mut self, epoch: u64) {
        self.0 = self.0.max(epoch);
    }

    /// Returns whether a local view whose latest epoch is `copy` has caught up.
    pub(super) const fn is_in(self, copy: u64) -> bool {
        copy >= self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_view_behind_a_known_grant_does_not_count() {
        let mut heard = Heard::default();
        assert!(heard.is_in(0));
        // The name was on another host under epoch 42. It then ran here under epoch 45, and has stopped.
        heard.of(45);
        heard.of(42);
        assert!(!heard.is_in(44) && heard.is_in(45) && heard.is_in(50));
    }
}
