//! A durable counter that is deactivated almost at once. It runs in a worker of its own, `probe sleepers`.

pub mod crowd;

use odeon::prelude::*;

/// Adds one to the count.
#[message(reply = Instance)]
#[derive(Debug)]
pub struct Bump;

/// Reads the count without changing it.
#[message(reply = Instance)]
#[derive(Debug)]
pub struct Peek;

/// Looks a global name up, and asks its actor through a reference that never creates one. The reply is `None` if there is no actor.
#[message(reply = Option<Instance>)]
#[derive(Debug)]
pub struct Seek {
    /// The key of a [`Sleeper`].
    pub key: String,
}

/// What one instance of a [`Sleeper`] knows.
#[data]
#[derive(Debug)]
pub struct Instance {
    /// The number of [`Bump`] messages.
    pub count: u64,
    /// How often the `stopping` hook has run.
    pub stops: u64,
    /// The instance's epoch.
    pub epoch: u64,
}

/// See the module documentation.
#[data]
#[derive(Debug, Default)]
pub struct Sleeper {
    count: u64,
    stops: u64,
}

#[actor("probe.sleeper", durable, idle = "200ms")]
impl Sleeper {
    fn bump(&mut self, _: Bump, ctx: &mut Context<Self>) -> Instance {
        self.count += 1;
        Instance { count: self.count, stops: self.stops, epoch: ctx.epoch() }
    }

    fn peek(&self, _: Peek, ctx: &mut Context<Self>) -> Instance {
        Instance { count: self.count, stops: self.stops, epoch: ctx.epoch() }
    }

    async fn seek(&mut self, seek: Seek, ctx: &mut Context<Self>) -> odeon::Result<Option<Instance>> {
        let Some(found) = ctx.find::<Self>(&seek.key).await? else { return Ok(None) };
        found.ask(Peek).await.map(Some)
    }

    fn stopping(&mut self) {
        self.stops += 1;
    }
}

/// The worker that runs [`Sleeper`].
pub fn worker() -> odeon::Worker {
    odeon::worker![Sleeper, crowd::SleeperCrowd]
}
