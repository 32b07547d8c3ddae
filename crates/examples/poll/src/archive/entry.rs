//! Keeps a question's row in the archive up to date. The tally is sent a second after a change, and when the question stops.
//!
//! The question's own state, which Odeon persists, is authoritative. Only the first start of a question waits for the archive.

use super::{Archive, Keep, Load, tally_of};
use crate::actors::Question;
use crate::settings;
use crate::tally::Tally;
use odeon::prelude::*;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The delay between a change and its save.
const SAVE_AFTER: Duration = Duration::from_secs(1);
/// The timeout for the archive. It is short, so that a question fails to start before its caller times out.
const WAIT: Duration = Duration::from_secs(3);

/// Tells a question that a save is due.
#[message]
#[derive(Debug)]
pub struct SaveDue;

/// A question's view of its row in the archive.
#[derive(Debug)]
pub struct Entry {
    question: String,
    /// The total of the last tally that was committed.
    saved: Arc<AtomicU64>,
    /// Atomic so that the question can handle [`SaveDue`] with `&self`, which tells Odeon that the durable state is unchanged.
    save_is_due: AtomicBool,
    /// False if the archive is disabled. The entry then neither loads nor saves.
    has_archive: bool,
}

impl Entry {
    /// Creates the entry for a question.
    pub fn new(question: String) -> Self {
        Self {
            question,
            saved: Arc::default(),
            save_is_due: AtomicBool::new(false),
            has_archive: settings::has_archive(),
        }
    }

    /// Loads the archived tally if the question has no responses yet. Such a tally comes from a previous cluster, or from a release that
    /// stored questions only in the archive.
    ///
    /// # Errors
    /// Fails if the archive is unreachable or knows of a newer instance. The question must not start then, because it would count from
    /// zero.
    pub async fn begin(&mut self, tally: &mut Tally, ctx: &mut Context<Question>) -> odeon::Result {
        if !self.has_archive {
            return Ok(());
        }
        if tally.total > 0 {
            // The archive may have missed the previous instance's last save.
            self.save_soon(ctx);
            return Ok(());
        }
        let load = Load { question: self.question.clone(), epoch: ctx.epoch() };
        if let Some(saved) = ctx.named::<Archive>("archive").ask(load).timeout(WAIT).await? {
            *tally = tally_of(&saved)?;
            self.saved = Arc::new(tally.total.into());
        }
        Ok(())
    }

    /// Schedules a [`SaveDue`], unless one is already scheduled.
    pub fn save_soon(&self, ctx: &mut Context<Question>) {
        if self.has_archive && !self.save_is_due.swap(true, Ordering::Relaxed) {
            ctx.after(SAVE_AFTER, SaveDue);
        }
    }

    /// Saves the tally if it has changed since the last save, and schedules a check that the save succeeded.
    pub fn save(&self, tally: &Tally, ctx: &mut Context<Question>) {
        self.save_is_due.store(false, Ordering::Relaxed);
        if self.lasts(tally) {
            return;
        }
        let saving = self.keep(tally, ctx);
        ctx.spawn(async move {
            if let Err(error) = saving.await {
                tracing::debug!(%error, "failed to save the tally to the archive; retrying");
            }
        });
        self.save_soon(ctx);
    }

    /// Saves the final tally. If that fails, the question's next instance saves it.
    pub async fn close(&self, tally: &Tally, ctx: &Context<Question>) {
        if !self.lasts(tally)
            && let Err(error) = self.keep(tally, ctx).await
        {
            tracing::warn!(question = self.question, %error, "failed to save the final tally to the archive");
        }
    }

    fn lasts(&self, tally: &Tally) -> bool {
        !self.has_archive || self.saved.load(Ordering::Relaxed) >= tally.total
    }

    /// Returns a future that completes when the archive has committed the current tally.
    fn keep(&self, tally: &Tally, ctx: &Context<Question>) -> impl Future<Output = odeon::Result> + Send + use<> {
        let text = serde_json::to_string(tally).map_err(Error::other);
        let question = self.question.clone();
        let epoch = ctx.epoch();
        let total = tally.total;
        let saved = Arc::clone(&self.saved);
        let archive = ctx.named::<Archive>("archive");
        async move {
            let keep = Keep { question: question.clone(), epoch, total, tally: text? };
            if !archive.ask(keep).timeout(WAIT).await? {
                tracing::warn!(question, epoch, "a newer instance has taken over the question");
            }
            saved.fetch_max(total, Ordering::Relaxed);
            Ok(())
        }
    }
}
