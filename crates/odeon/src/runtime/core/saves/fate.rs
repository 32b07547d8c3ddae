//! Fails the replies that may reveal the changes of a transaction that was undone (SV-7).

use super::ActorSaves;
use std::sync::{Arc, OnceLock};

/// The result of one transaction. It exists only if a reply depends on that transaction.
#[derive(Clone, Default)]
pub(crate) struct Fate(Arc<OnceLock<Option<String>>>);

impl Fate {
    pub(crate) fn keep(self) {
        self.0.get_or_init(|| None);
    }

    /// Makes the replies fail with this text.
    pub(crate) fn undo(self, text: String) {
        self.0.get_or_init(|| Some(text));
    }
}

/// The transactions on which one reply depends.
#[derive(Clone, Default)]
pub(crate) struct Fates(Vec<Fate>);

impl Fates {
    /// Forgets the transactions that no longer matter, so that a long chain of forwards does not collect them.
    pub(crate) fn add(&mut self, fate: Fate) {
        if self.error().is_none() {
            self.0.retain(|earlier| earlier.0.get() != Some(&None));
            self.0.push(fate);
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the error that replaces the reply, if a transaction was undone.
    pub(crate) fn error(&self) -> Option<String> {
        self.0.iter().find_map(|fate| fate.0.get()?.clone())
    }
}

impl ActorSaves {
    /// Returns the fate of the running transaction, if there is one.
    pub(super) fn fate(&self) -> Option<Fate> {
        self.workflow.is_in_transaction().then(|| self.lock().fate.get_or_insert_default().clone())
    }

    /// Takes the fate of the transaction that ends. Decide it before the next save.
    pub(crate) fn take_fate(&self) -> Option<Fate> {
        self.lock().fate.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_undone_transaction_in_a_long_chain_fails_the_reply() {
        let mut fates = Fates::default();
        for step in 0..100 {
            let fate = Fate::default();
            fates.add(fate.clone());
            if step == 50 {
                fate.undo("undone".to_owned())
            } else {
                fate.keep()
            }
            assert_eq!((fates.0.len(), fates.error().as_deref()), (1, (step >= 50).then_some("undone")));
        }
    }
}
