//! Passes each operator request to its [`Handler`]. [`odeon_protocol::api::request`] declares the requests.
//!
//! The handlers are short. Work that needs none of the loop's state belongs in [`crate::operator`] or [`crate::observe`].

mod actors;
mod cluster;
mod lists;
mod monitoring;
mod states;
pub(super) mod transfers;
mod workers;

use super::Controller;
use crate::{observe::events::event, stops};
use odeon_protocol::{
    Reason, WorkerId,
    api::{Event, EventKind, Request},
    control::{FromAgent, Refusal},
    operator::{OperatorCommand, Visitor},
    order::PlannedStop,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::marker::PhantomData;
use tokio_util::sync::CancellationToken;

/// Events keep this much of a user's name.
const USER_BYTES_MAX: usize = 64;

/// The part of a request that names its author.
#[derive(Deserialize)]
struct Author {
    user: String,
}

/// Called once with the reply.
pub(crate) type AdminReply<T> = Box<dyn FnOnce(Result<T, Refusal>) + Send>;

/// The agent's side of a request.
trait Handler: Request + Sized + Send + 'static {
    /// Whether one command sends the request many times, in which case its event is recorded only once.
    const IS_REPEATED: bool = false;

    /// Returns the event that records the request if it succeeds on the host `here`. A request that only reads has none.
    fn event(&self, _here: &str) -> Option<Event> {
        None
    }

    /// Returns whether a request with this reply has had an effect. Otherwise its event is not recorded.
    fn has_changed(_reply: &Self::Reply) -> bool {
        true
    }

    /// Returns the actors that the request stops. It is refused before [`Self::handle`] if they would lose changes.
    fn planned_stop(&self, _here: &str) -> Option<PlannedStop> {
        None
    }

    /// Executes the request, and replies now or later.
    fn handle(self, controller: &mut Controller, caller: Caller<Self>);
}

/// The reply to a request that has succeeded.
struct Success {
    json: Value,
    has_changed: bool,
}

/// The client that waits for the reply to an `R`.
struct Caller<R> {
    reply: AdminReply<Success>,
    /// Cancelled when the client disconnects. Snapshots that the request takes end with it.
    gone: CancellationToken,
    request: PhantomData<R>,
}

impl<R: Handler> Caller<R> {
    fn reply(self, result: Result<R::Reply, Refusal>) {
        (self.reply)(Self::serialize(result));
    }

    /// Runs `work` in the background, and replies with its result. A long reply is serialized there too.
    fn reply_after(
        self,
        controller: &Controller,
        work: impl Future<Output = Result<R::Reply, Refusal>> + Send + 'static,
    ) {
        controller.answer(self.reply, async move { Self::serialize(work.await) });
    }

    fn into_callback(self) -> AdminReply<R::Reply> {
        Box::new(|result| self.reply(result))
    }

    fn serialize(result: Result<R::Reply, Refusal>) -> Result<Success, Refusal> {
        let reply = result?;
        Ok(Success { json: to_json(&reply)?, has_changed: R::has_changed(&reply) })
    }
}

/// Fails for a path that is not valid UTF-8.
fn to_json(reply: &impl Serialize) -> Result<Value, Refusal> {
    serde_json::to_value(reply).map_err(|error| Refusal::new(Reason::Failed, error.to_string()))
}

/// Returns the event for a command. `detail` is the command as it would be typed.
fn command_event(subject: &str, detail: &str) -> Event {
    event(EventKind::Command, subject, detail)
}

/// A request on its way to its handler.
struct Dispatch<'a> {
    controller: &'a mut Controller,
    author: &'a dyn Fn() -> String,
    client_gone: CancellationToken,
    reply: AdminReply<Value>,
}

/// What [`Dispatch`] needs to know about a request. It has no type parameter, so that the common steps are compiled only once.
struct Prepared {
    event: Option<Event>,
    is_repeated: bool,
    stop: Option<PlannedStop>,
    handle: Box<HandleFn>,
}

type HandleFn = dyn FnOnce(&mut Controller, AdminReply<Success>, CancellationToken) + Send;

impl<R: Handler> Visitor<R> for Dispatch<'_> {
    fn visit(self, request: R) {
        let here = &self.controller.parts.config.name;
        let prepared = Prepared {
            event: request.event(here),
            is_repeated: R::IS_REPEATED,
            stop: request.planned_stop(here),
            handle: Box::new(|controller, reply, gone| {
                request.handle(controller, Caller { reply, gone, request: PhantomData });
            }),
        };
        self.run(prepared);
    }
}

impl Dispatch<'_> {
    fn run(self, prepared: Prepared) {
        let Self { controller, author, client_gone, reply } = self;
        let Prepared { event, is_repeated, stop, handle } = prepared;
        let log = controller.parts.event_log.clone();
        let event = event.map(|event| Event { by: Some(author()), ..event });
        let record_and_reply: AdminReply<Success> = Box::new(move |result| {
            if let Some(event) = event
                && result.as_ref().is_ok_and(|success| success.has_changed)
            {
                if is_repeated { log.record_once(event) } else { log.record(event) }
            }
            reply(result.map(|success| success.json));
        });
        let Some(stop) = stop else {
            return handle(controller, record_and_reply, client_gone);
        };
        let check = stops::check(stop, controller.parts.convention.clone());
        controller.begin(check, |controller, checked| match checked {
            Ok(_) => handle(controller, record_and_reply, client_gone),
            Err(why) => record_and_reply(Err(why)),
        });
    }
}

/// Describes who has sent a request. The name of a user is the client's own claim.
fn author(json: &str, worker: Option<&str>, host: &str) -> String {
    match (serde_json::from_str(json), worker) {
        (Ok(Author { user }), _) => format!("{}@{host}", &user[..user.floor_char_boundary(USER_BYTES_MAX)]),
        (_, Some(worker)) => format!("the worker {worker} on {host}"),
        (_, None) => format!("a client on {host}"),
    }
}

impl Controller {
    pub(super) fn on_admin(&mut self, process: WorkerId, request: u64, json: &str) {
        let router = self.parts.router.clone();
        let reply: AdminReply<Value> = Box::new(move |result| {
            let result = result.map(|value| value.to_string());
            router.control(process, &FromAgent::Admin { request, result });
        });
        let command: OperatorCommand = match serde_json::from_str(json) {
            Ok(command) => command,
            Err(error) => {
                let text = format!("the operator request is not valid: {error}");
                return reply(Err(Refusal::new(Reason::Protocol, text)));
            }
        };
        if let Err(why) = self.remote_clients.access(process).check(command.access()) {
            return reply(Err(Refusal::new(Reason::Unsupported, why)));
        }
        let host = self.remote_clients.origin(process).unwrap_or_else(|| self.parts.config.name.clone());
        let worker = self.processes.workers.get(&process).map(|worker| worker.name.clone());
        let client_gone = self.closings.entry(process).or_default().clone();
        self.admin(command, &|| author(json, worker.as_deref(), &host), client_gone, reply);
    }

    /// Executes an operator's command. If it changes something, an event records that and its `author`.
    ///
    /// Snapshots that the command takes end with `client_gone`.
    pub(crate) fn admin(
        &mut self,
        command: OperatorCommand,
        author: &dyn Fn() -> String,
        client_gone: CancellationToken,
        reply: AdminReply<Value>,
    ) {
        command.visit(Dispatch { controller: self, author, client_gone, reply });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_author_is_the_claimed_user_or_else_the_process() {
        assert_eq!(author(r#"{"user":"ann"}"#, Some("poll"), "h1"), "ann@h1");
        assert_eq!(
            [Some("poll"), None].map(|worker| author("{}", worker, "h1")),
            ["the worker poll on h1", "a client on h1"]
        );
        let long = json!({ "user": "€".repeat(USER_BYTES_MAX) }).to_string();
        assert_eq!(author(&long, None, "h1"), format!("{}@h1", "€".repeat(USER_BYTES_MAX / 3)));
    }
}
