//! Reads the saved states of a type's actors without waking them.

use super::{System, SystemInner};
use crate::{
    error::{Error, Result},
    runtime::{actor::Actor, backend::ListedState, core::current, state::Durable},
};
use odeon_protocol::state::StateBytes;
use std::{collections::VecDeque, fmt, sync::Arc};

impl System {
    /// Reads the saved states of the actors of type `A` in the order of their keys. It wakes none of them.
    ///
    /// Each state is loaded into `A::default()`, including any `upgrade_from`, and no hook runs. The result is a copy of the latest save,
    /// whose tables cannot be read. The states are fetched a page at a time, so they are not of one moment.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[data] #[derive(Default)] pub struct Order { is_paid: bool }
    /// # #[actor("shop.order", durable)] impl Order {}
    /// # async fn example(system: System) -> odeon::Result {
    /// let mut orders = system.states::<Order>();
    /// while let Some((key, order)) = orders.next().await? {
    ///     if !order.is_paid {
    ///         println!("{key} is unpaid");
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn states<A: Actor + Default>(&self) -> States<A> {
        self.states_with(|_| A::default())
    }

    /// Does the same as [`Self::states`] for a type without `Default`. `initial` gets each key, and supplies the fields that were not saved.
    #[must_use]
    pub fn states_with<A: Actor>(&self, initial: impl FnMut(&str) -> A + Send + 'static) -> States<A> {
        States { saved: self.saved_states(A::TYPE), durable: A::durable(), initial: Box::new(initial) }
    }

    pub(crate) fn saved_states(&self, type_name: &'static str) -> SavedStates {
        SavedStates { system: self.inner.clone(), type_name, page: VecDeque::new(), after: None, is_last_page: false }
    }
}

type Initial<A> = Box<dyn FnMut(&str) -> A + Send>;

/// The saved states of one type's actors. See [`System::states`].
pub struct States<A> {
    saved: SavedStates,
    durable: Option<Durable<A>>,
    initial: Initial<A>,
}

impl<A: Actor> States<A> {
    /// Returns the next key with its state, or `None` at the end. This method is cancel safe.
    ///
    /// # Errors
    ///
    /// Fails if the next page cannot be fetched, and the next call then tries again. Returns `Error::Decode` for a state that this version
    /// cannot load, and the next call continues after it. Returns `Error::Unsupported` if the type is not durable.
    pub async fn next(&mut self) -> Result<Option<(String, A)>> {
        let Some(durable) = &self.durable else {
            return Err(Error::Unsupported(format!("{} is not durable, so it has no saved states", A::TYPE)));
        };
        let Some((key, state)) = self.saved.next().await? else { return Ok(None) };
        let mut actor = (self.initial)(&key);
        let _references = current::enter_system(&self.saved.system);
        durable.erased.read_copy(&mut actor, &key, &state.0).map(|()| Some((key, actor)))
    }
}

impl<A> fmt::Debug for States<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.saved.fmt(f)
    }
}

/// The same as [`States`], but it returns bytes.
pub struct SavedStates {
    system: Arc<SystemInner>,
    type_name: &'static str,
    page: VecDeque<ListedState>,
    after: Option<String>,
    is_last_page: bool,
}

impl SavedStates {
    /// Returns the next key with its state.
    pub async fn next(&mut self) -> Result<Option<(String, StateBytes)>> {
        while self.page.is_empty() && !self.is_last_page {
            let page = self.system.backend().list_states(self.type_name, self.after.clone()).await?;
            self.page = page.items.into();
            self.is_last_page = page.next.is_none();
            self.after = page.next;
        }
        Ok(self.page.pop_front().transpose()?)
    }
}

impl fmt::Debug for SavedStates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("States").field("type", &self.type_name).field("after", &self.after).finish_non_exhaustive()
    }
}
