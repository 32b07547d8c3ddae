//! Handles the requests for statistics, logs, events and dead letters.

use super::{Caller, Controller, Handler, command_event};
use odeon_protocol::api::{Event, LogLevelReply, request};

impl Handler for request::Stats {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply_after(controller, controller.reporter.observer().stats());
    }
}

impl Handler for request::Logs {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply_after(controller, controller.reporter.observer().logs(self.0));
    }
}

impl Handler for request::Events {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply_after(controller, controller.reporter.observer().events(self.0));
    }
}

impl Handler for request::DeadLetters {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply(Ok(controller.dead_letters.recent()));
    }
}

impl Handler for request::LogLevel {
    fn event(&self, here: &str) -> Option<Event> {
        let level = self.level.as_deref().unwrap_or("(the original)");
        Some(command_event(here, &format!("log-level {level}")))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        controller.parts.log_level.send_replace(self.level.clone());
        caller.reply(Ok(LogLevelReply { level: self.level }));
    }
}
