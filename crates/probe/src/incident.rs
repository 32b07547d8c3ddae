//! Actors that cause the problems that operators investigate. They run in a worker of their own, `probe incidents`.

use odeon::prelude::*;
use std::time::Duration;

/// Records a note, and logs it.
#[message(reply = u64)]
#[derive(Debug)]
#[serde(rename_all = "camelCase")]
pub struct Note {
    /// The text of the note.
    pub note_text: String,
    /// How urgent it is.
    pub urgency: Option<Urgency>,
}

/// See [`Note`].
#[data]
#[derive(Debug)]
#[serde(rename_all = "lowercase")]
pub enum Urgency {
    /// It can wait.
    Low,
    /// It cannot.
    High,
}

/// Sends notes to another desk without waiting.
#[message]
#[derive(Debug)]
pub struct Spam {
    /// The key of that desk.
    pub to: String,
    /// The number of notes.
    pub count: u32,
}

/// Asks another desk for a nap, and waits for it.
#[message]
#[derive(Debug)]
pub struct Delegate {
    /// The key of that desk.
    pub to: String,
    /// The length of the nap.
    pub millis: u64,
}

/// Awaits for a while.
#[message]
#[derive(Debug)]
pub struct Nap {
    /// For how long.
    pub millis: u64,
}

/// Occupies the thread for a while.
#[message]
#[derive(Debug)]
pub struct Block {
    /// For how long.
    pub millis: u64,
}

/// Returns an error.
#[message]
#[derive(Debug)]
pub struct Refuse;

/// Forgets all notes. The desk sends this to itself once an hour.
#[message(internal)]
#[derive(Debug)]
pub struct Tidy;

/// Counts notes.
#[data]
#[derive(Debug, Default)]
pub struct Desk {
    notes: u64,
    last: String,
}

const HOUR: Duration = Duration::from_secs(3600);

#[actor("probe.desk", durable)]
impl Desk {
    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.every(HOUR, Tidy);
    }

    fn note(&mut self, note: Note) -> u64 {
        tracing::info!("noted {}", note.note_text);
        self.notes += 1;
        self.last = note.note_text;
        self.notes
    }

    async fn spam(&mut self, spam: Spam, ctx: &mut Context<Self>) -> odeon::Result {
        for _ in 0..spam.count {
            ctx.named::<Self>(&spam.to).note(Note { note_text: "spam".into(), urgency: None }).tell().await?;
        }
        Ok(())
    }

    async fn delegate(&mut self, Delegate { to, millis }: Delegate, ctx: &mut Context<Self>) -> odeon::Result {
        ctx.named::<Self>(&to).nap(Nap { millis }).timeout(HOUR).await
    }

    async fn nap(&mut self, nap: Nap) {
        tokio::time::sleep(Duration::from_millis(nap.millis)).await;
    }

    fn block(&mut self, block: Block) {
        let end = std::time::Instant::now() + Duration::from_millis(block.millis);
        while let Some(left) = end.checked_duration_since(std::time::Instant::now()) {
            std::thread::park_timeout(left);
        }
    }

    fn refuse(&mut self, _: Refuse) -> odeon::Result {
        Err(odeon::Error::other("the desk is closed"))
    }

    fn tidy(&mut self, _: Tidy) {
        self.notes = 0;
    }
}

/// The worker with the desk.
pub fn worker() -> odeon::Worker {
    odeon::worker![Desk]
}
