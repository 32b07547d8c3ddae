//! Lists, wakes and deletes named actors, and addresses them without creating them.

use super::{System, SystemInner};
use crate::{
    error::Result,
    runtime::{
        actor::Actor,
        core::{envelope::AskPath, saves::sends::AskTurn, workflow::Builtin},
        reference::{ActorRef, RawRef},
        sending::Ask,
    },
};
use odeon_protocol::{Address, workflow::WorkflowRequest};
use std::{collections::VecDeque, fmt, future::poll_fn, sync::Arc};

async fn wake(actor: RawRef) -> Result {
    Ask::<(), _>::new(actor, Builtin(WorkflowRequest::Start), AskPath::to_any()).await.map(drop)
}

impl System {
    /// Returns a reference to the actor of type `A` with the given key that never creates the actor.
    ///
    /// A message wakes the actor if it is dormant. If there is no such actor, the message fails with `Error::NoSuchActor`.
    #[must_use]
    pub fn existing<A: Actor>(&self, key: impl AsRef<str>) -> ActorRef<A> {
        self.reference(Address::named(format!("{}/{}", A::TYPE, key.as_ref()), false))
    }

    /// Starts a named actor without a message, and waits until it has started. It does nothing to an actor that is running.
    ///
    /// # Errors
    ///
    /// Fails like an ask, for example with `Error::StartFailed`.
    pub async fn wake<A: Actor>(&self, actor: &ActorRef<A>) -> Result {
        wake(actor.raw().clone()).await
    }

    pub(crate) async fn wake_address(&self, address: Address) -> Result {
        wake(RawRef::bound(&self.inner, address)).await
    }

    /// Deletes a named actor with its state, its reminders and its idempotency keys, and frees its global name. Returns `false` if there was
    /// no such actor.
    ///
    /// A running actor first handles the messages in its mailbox and finishes its deliveries. See
    /// [`Context::delete`](crate::Context::delete).
    ///
    /// The deliveries that the actor has made and those that it has received usually finish in a few milliseconds. They take two minutes if a
    /// crash has interrupted a delivery to this actor. Meanwhile, asks fail with `Error::ActorStopped`, tells are returned with `Error::Full`,
    /// and new deliveries wait at their senders.
    ///
    /// `odeon delete NAME --force` discards the deliveries instead. A receiver that has handled a discarded delivery keeps its receipt, so that
    /// receiver can then only be deleted with `--force` too.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message(reply = u64)] pub struct Count;
    /// # #[derive(Default)] pub struct Counter { count: u64 }
    /// # #[actor("web.counter")] impl Counter { fn count(&mut self, _: Count) -> u64 { self.count } }
    /// # async fn example(system: System) -> odeon::Result {
    /// let visits = system.existing::<Counter>("visits");
    /// system.delete(&visits).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Cancelled deletions
    ///
    /// A delivery that is returned to the actor cancels its deletion. An actor without a `returned` hook stays for as long as it has a rejected
    /// delivery. An actor without a `TaskFailed` handler stays for as long as it has a failed task.
    ///
    /// Actors that wait for each other's deliveries cannot all be deleted, for example two that each deliver to the other and then delete
    /// themselves. After about two seconds, at least one of them cancels its deletion and handles the delivery.
    ///
    /// The problem `cancelled_deletion` is reported until the actor calls `ctx.delete()` again, for example in its `returned` hook. It also ends
    /// when a program or an operator deletes the actor, or with `odeon delete --dismiss NAME`.
    ///
    /// # Errors
    ///
    /// Returns `Error::Deadline` if the deliveries have not finished after ten seconds. The deletion then continues by itself. Returns
    /// `Error::Unsupported` if the reference has no global name.
    pub async fn delete<A: Actor>(&self, actor: &ActorRef<A>) -> Result<bool> {
        let Some(name) = actor.global_name() else {
            let text = format!("{actor:?} has no global name and no saved state. Use `stop` instead of `delete`");
            return Err(crate::Error::Unsupported(text));
        };
        if let Some(turn) = AskTurn::take() {
            poll_fn(|cx| turn.poll(cx.waker())).await?;
        }
        Ok(self.inner.backend().delete(name.into()).await?)
    }

    /// Lists the keys of the named actors of type `A` in order, including the dormant ones. It wakes none of them.
    ///
    /// The keys are fetched a page at a time. An actor that is created or deleted meanwhile may or may not be listed.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[data] #[derive(Default)] pub struct Account { cents: u64 }
    /// # #[actor("bank.account", durable)] impl Account {}
    /// # async fn example(system: System) -> odeon::Result {
    /// let mut keys = system.keys::<Account>();
    /// while let Some(key) = keys.next().await? {
    ///     println!("{key}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn keys<A: Actor>(&self) -> Keys {
        self.keys_of(A::TYPE)
    }

    pub(crate) fn keys_of(&self, type_name: &'static str) -> Keys {
        Keys { system: self.inner.clone(), type_name, page: VecDeque::new(), after: None, is_last_page: false }
    }
}

/// The keys of one type's named actors. See [`System::keys`].
pub struct Keys {
    system: Arc<SystemInner>,
    type_name: &'static str,
    page: VecDeque<String>,
    after: Option<String>,
    is_last_page: bool,
}

impl Keys {
    /// Returns the next key, or `None` at the end. This method is cancel safe.
    ///
    /// # Errors
    ///
    /// Fails if the next page cannot be read, for example with `Error::NoQuorum`. You can then call it again.
    pub async fn next(&mut self) -> Result<Option<String>> {
        while self.page.is_empty() && !self.is_last_page {
            let page = self.system.backend().keys(self.type_name, self.after.clone()).await?;
            self.page = page.items.into();
            self.is_last_page = page.next.is_none();
            self.after = page.next;
        }
        Ok(self.page.pop_front())
    }

    /// Collects the remaining keys.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`Self::next`].
    pub async fn all(mut self) -> Result<Vec<String>> {
        let mut keys = Vec::new();
        while let Some(key) = self.next().await? {
            keys.push(key);
        }
        Ok(keys)
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys").field("type", &self.type_name).field("after", &self.after).finish_non_exhaustive()
    }
}
