//! The web page, on which a visitor answers a question and sees the results change.
//!
//! A question publishes to its topic when it has changed. Each host forwards that to its browsers, which then fetch the tally. The tally
//! itself is not published, because a publication does not wait for the save, and a reply does.

use crate::actors::Question;
use axum::{
    Json, Router,
    extract::{Path, State},
    http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE},
    response::Response,
    routing::get,
};
use odeon::{Topic, prelude::*};
use std::sync::atomic::{AtomicBool, Ordering};

/// A question announces its changes at most this often.
const ANNOUNCE_AFTER: Duration = Duration::from_millis(250);
/// The number of questions that the page offers.
const QUESTIONS_LISTED: usize = 1000;

/// A question has counted new responses.
#[message]
#[derive(Debug)]
pub struct Changed {}

/// Tells a question that an announcement is due.
#[message]
#[derive(Debug)]
pub struct AnnounceDue;

fn changes(system: &System, question: &str) -> Topic<Changed> {
    system.topic(format!("poll/{question}"))
}

/// Announces the changes of one question.
#[derive(Debug, Default)]
pub struct Announcer {
    /// Atomic so that the question can announce with `&self`, which tells Odeon that the durable state is unchanged.
    is_due: AtomicBool,
}

impl Announcer {
    pub(crate) fn announce_soon(&self, ctx: &mut Context<Question>) {
        if !self.is_due.swap(true, Ordering::Relaxed) {
            ctx.after(ANNOUNCE_AFTER, AnnounceDue);
        }
    }

    pub(crate) fn announce(&self, ctx: &Context<Question>) {
        if self.is_due.swap(false, Ordering::Relaxed) {
            // Pages also refresh every ten seconds, so a failure only delays them.
            let _ = changes(&ctx.system(), ctx.key().unwrap_or_default()).publish(Changed {});
        }
    }
}

/// Returns the routes of the page. It also uses those of [`crate::http`].
pub fn routes(system: System) -> Router {
    let file = |kind, text: &'static str| {
        get(move || async move {
            ([(CONTENT_TYPE, kind), (CONTENT_SECURITY_POLICY, "default-src 'self'; img-src data:")], text)
        })
    };
    Router::new()
        .route("/", file("text/html; charset=utf-8", include_str!("page/index.html")))
        .route("/page.js", file("text/javascript; charset=utf-8", include_str!("page/page.js")))
        .route("/survey.js", file("text/javascript; charset=utf-8", include_str!("page/survey.js")))
        .route("/page.css", file("text/css; charset=utf-8", include_str!("page/page.css")))
        .route("/questions", get(questions))
        .route("/changes/{question}", get(follow))
        .with_state(system)
}

async fn questions(State(system): State<System>) -> odeon::Result<Json<Vec<String>>> {
    let mut keys = system.keys::<Question>();
    let mut questions = Vec::new();
    while questions.len() < QUESTIONS_LISTED
        && let Some(key) = keys.next().await?
    {
        questions.push(key);
    }
    Ok(Json(questions))
}

async fn follow(State(system): State<System>, Path(question): Path<String>) -> odeon::Result<Response> {
    Ok(odeon::web::events(changes(&system, question.trim()).subscribe().await?))
}
