//! Poll analytics, with an HTTP frontend, a troupe (pool) of translators, one named actor per question, and a cast that retires idle
//! questions.
//!
//! - [`actors`] is the service itself. Read it first. [`archive`] stores the results, and [`tally`] counts them.
//! - [`http`] is the HTTP frontend, and [`page`] is the web page. [`worker`] assembles everything into a process.
//! - [`survey`], [`client`], [`mod@replay`], [`mod@load`] and [`mod@expected`] supply real input and verify the counts.

pub mod actors;
pub mod archive;
pub mod client;
pub mod expected;
pub mod http;
pub mod load;
mod messages;
pub mod page;
pub mod replay;
pub mod settings;
pub mod survey;
pub mod tally;

pub use expected::{Mismatch, expected, verify};
pub use load::load;
pub use replay::replay;

use actors::{Cast, Question, Translator};
use archive::Archive;
use odeon::System;

/// Returns the poll's worker. It connects to its host's agent if an agent started it, and otherwise runs on `System::local()`.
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
    let entry = system.create::<Translator>(()).await?; // created once and shared by all requests
    odeon::web::serve(&system, "poll", http::routes(entry).merge(page::routes(system.clone()))).await
}

/// The manual's page on web servers. It is compiled here because it needs axum.
#[cfg(doctest)]
#[doc = include_str!("../../../../docs/web.md")]
struct WebServer;
