//! Handles the requests about the cluster, its hosts and its tokens.

use super::{Caller, Controller, Handler, command_event, to_json};
use crate::{
    controller::reports::OwnHost,
    operator::{Removal, TokenRequest},
};
use odeon_protocol::{
    api::{Event, request},
    limits::MOVE_WAIT,
    order::{self, PlannedStop, StopScope},
};

impl Handler for request::Status {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        controller.status(true, Box::new(|status| caller.reply(Ok(status))));
    }
}

impl Handler for request::Health {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        let workers = controller.parts.registered.borrow().clone();
        caller.reply(Ok(controller.reporter.health(&controller.processes, workers)));
    }
}

impl Handler for request::Doctor {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        controller.doctor(Box::new(|facts| caller.reply(to_json(&facts))));
    }
}

impl Handler for request::Hosts {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        let own = OwnHost::new(&controller.processes, controller.capabilities.effective());
        caller.reply(Ok(controller.reporter.host_rows(own)));
    }
}

impl Handler for request::Links {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply(Ok(controller.operator.link_list()));
    }
}

impl Handler for request::CloseLink {
    fn event(&self, here: &str) -> Option<Event> {
        Some(command_event(here, &format!("links close {}", self.host)))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply(controller.operator.close_link(&self.host));
    }
}

impl Handler for request::CreateToken {
    fn event(&self, _: &str) -> Option<Event> {
        let role = self.role.as_deref().unwrap_or("voter");
        Some(command_event("tokens", &format!("token create --role {role}")))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        let request = TokenRequest::new(self.role.as_deref(), self.ttl_ms, self.uses);
        let service = controller.operator.clone();
        caller.reply_after(controller, async move { service.create_token(request?).await });
    }
}

impl Handler for request::Tokens {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply(Ok(controller.operator.token_list()));
    }
}

impl Handler for request::RevokeToken {
    fn event(&self, _: &str) -> Option<Event> {
        Some(command_event("tokens", &format!("token revoke {}", self.id)))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply_after(controller, controller.operator.clone().revoke_token(self.id));
    }
}

impl Handler for request::Capabilities {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply(Ok(controller.capabilities.rows(&controller.parts.interpreters.capabilities())));
    }
}

impl Handler for request::ChangeCapabilities {
    fn event(&self, here: &str) -> Option<Event> {
        let detail = match self.unset.is_empty() {
            true => format!("capability set {}", self.set.join(" ")),
            false => format!("capability unset {}", self.unset.join(" ")),
        };
        Some(command_event(here, &detail))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply(controller.capability_change(&self.set, self.unset));
    }
}

impl Handler for request::Drain {
    fn event(&self, _: &str) -> Option<Event> {
        (!self.dry_run).then(|| command_event(&self.host, "drain"))
    }

    fn planned_stop(&self, _: &str) -> Option<PlannedStop> {
        (!self.dry_run).then(|| PlannedStop::once_saved(StopScope::Host(self.host.clone()), self.discard_unsaved))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        let service = controller.operator.clone();
        if self.dry_run {
            return caller.reply_after(controller, service.order_host(self.host, order::ReportDrain));
        }
        let within_ms = self.timeout_ms.unwrap_or(MOVE_WAIT.as_millis() as u32);
        caller.reply_after(controller, service.order_host(self.host, order::Drain { within_ms }));
    }
}

impl Handler for request::Undrain {
    fn event(&self, _: &str) -> Option<Event> {
        Some(command_event(&self.host, "undrain"))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply_after(controller, controller.operator.clone().order_host(self.host, order::Undrain));
    }
}

impl Handler for request::Rebalance {
    const IS_REPEATED: bool = true;

    fn event(&self, _: &str) -> Option<Event> {
        (!self.dry_run).then(|| command_event("actors", "rebalance"))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply_after(controller, controller.operator.clone().rebalance(!self.dry_run));
    }
}

impl Handler for request::Evict {
    fn event(&self, _: &str) -> Option<Event> {
        Some(command_event(&self.host, "evict"))
    }

    fn planned_stop(&self, _: &str) -> Option<PlannedStop> {
        Some(PlannedStop::once_saved(StopScope::Host(self.host.clone()), self.force || self.discard_unsaved))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        let removal = Removal { force: self.force, discard_unsaved: self.discard_unsaved };
        caller.reply_after(controller, controller.operator.clone().evict(self.host, removal));
    }
}

impl Handler for request::Leave {
    fn event(&self, here: &str) -> Option<Event> {
        Some(command_event(here, "leave"))
    }

    fn planned_stop(&self, here: &str) -> Option<PlannedStop> {
        Some(PlannedStop::once_saved(StopScope::Host(here.to_owned()), self.force || self.discard_unsaved))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        let removal = Removal { force: self.force, discard_unsaved: self.discard_unsaved };
        controller.leave(removal, caller.into_callback());
    }
}

impl Handler for request::Progress {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply(Ok(controller.operator.operations.list()));
    }
}
