//! Poll analytics: HTTP in, a troupe that translates, one named actor per question, a cast that retires idle ones.
//!
//! - [`actors`]: the service itself; read this first. [`archive`], [`tally`]: what it keeps, and how it counts.
//! - [`http`]: the front. [`worker`] puts all of it into a process.
//! - [`survey`], [`client`], [`mod@replay`], [`mod@load`], [`mod@expected`]: real input for it, and whether it was counted right.

pub mod actors;
pub mod archive;
pub mod client;
pub mod expected;
mod front;
pub mod http;
pub mod load;
pub mod replay;
pub mod settings;
pub mod survey;
pub mod tally;

pub use expected::{Mismatch, expected, verify};
pub use load::load;
pub use replay::replay;

use actors::{Cast, Question, Translator};
use archive::Archive;
use odeon::{Error, System};

/// The poll as a worker: under an agent it joins its host's, else it serves on `System::local()`.
///
/// ```no_run
/// fn main() -> odeon::Result {
///     poll::worker().run()
/// }
/// ```
pub fn worker() -> odeon::Worker {
    let worker = match settings::has_archive() {
        // Under an agent, the operator decides which host has the file.
        true => odeon::worker![Question, Translator, Cast, Archive].capability_if_alone("archive", true),
        false => odeon::worker![Question, Translator, Cast],
    };
    worker.listen("poll", settings::listen()).serve(serve)
}

async fn serve(system: System) -> odeon::Result {
    let entry = system.create::<Translator>(()).await?; // once; kept for every request
    front::serve(&system, system.listener("poll")?, http::routes(entry)).await.map_err(Error::other)
}

/// The book's page on web servers, compiled here since it needs axum.
#[cfg(doctest)]
#[doc = include_str!("../../../../docs/web-server.md")]
struct WebServer;
