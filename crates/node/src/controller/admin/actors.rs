//! Handles the requests that inspect, stop, move or delete one actor, or that intervene in its work.

use super::{AdminReply, Caller, Controller, Handler, command_event};
use odeon_protocol::{
    Address, Reason,
    api::{DeleteReply, Event, ForgetReply, StopReply, request},
    control::Refusal,
    order::{PlannedStop, StopScope},
    workflow::Intervention,
};
use odeon_store::KnownName;

impl Handler for request::TroupeMembers {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        controller.troupe_members(self.troupe, caller.into_callback());
    }
}

impl Handler for request::StoredName {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply(Ok(controller.parts.convention.directory(|directory| directory.stored_name(&self.name))));
    }
}

impl Handler for request::Inspect {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply_after(controller, controller.reporter.observer().inspect(self.target));
    }
}

impl Handler for request::Stop {
    fn event(&self, _: &str) -> Option<Event> {
        Some(actor_event(&self.target, "stop"))
    }

    fn planned_stop(&self, _: &str) -> Option<PlannedStop> {
        Some(PlannedStop::at_once(scope_of(&self.target)?, self.discard_unsaved))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        stop_actor(controller, &self.target, false, caller.into_callback());
    }
}

impl Handler for request::Kill {
    fn event(&self, _: &str) -> Option<Event> {
        Some(actor_event(&self.target, "stop --kill"))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        stop_actor(controller, &self.target, true, caller.into_callback());
    }
}

impl Handler for request::Forget {
    fn event(&self, _: &str) -> Option<Event> {
        Some(actor_event(&self.target, "stop --forget"))
    }

    fn has_changed(reply: &ForgetReply) -> bool {
        reply.changed()
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply_after(controller, controller.parts.workflows.clone().forget(self.target));
    }
}

impl Handler for request::Delete {
    fn event(&self, _: &str) -> Option<Event> {
        Some(actor_event(&self.name, if self.force { "delete --force" } else { "delete" }))
    }

    fn has_changed(reply: &DeleteReply) -> bool {
        reply.deleted
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply_after(controller, controller.parts.workflows.clone().delete(self.name, self.force));
    }
}

impl Handler for request::Move {
    fn event(&self, _: &str) -> Option<Event> {
        Some(actor_event(&self.target, &format!("move to {}", self.host)))
    }

    fn planned_stop(&self, _: &str) -> Option<PlannedStop> {
        Some(PlannedStop::once_saved(scope_of(&self.target)?, self.discard_unsaved))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply_after(controller, controller.operator.clone().move_name(self.target, self.host));
    }
}

impl Handler for request::Intervene {
    fn event(&self, _: &str) -> Option<Event> {
        Some(actor_event(&self.name, &command_of(&self.intervention)))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        let stored = controller.parts.convention.directory(|directory| directory.stored_name(&self.name));
        let name = stored.unwrap_or(self.name);
        caller.reply_after(controller, controller.parts.workflows.clone().intervene(name, self.intervention));
    }
}

fn actor_event(target: &str, detail: &str) -> Event {
    command_event(target.strip_prefix("odeon:name/").unwrap_or(target), detail)
}

/// Returns `None` if the target is not a single actor.
fn scope_of(target: &str) -> Option<StopScope> {
    match target.parse().ok()? {
        Address::Named { name, .. } => Some(StopScope::Actor(name)),
        Address::Direct(place) => Some(StopScope::Instance(place)),
        Address::Troupe(_) => None,
    }
}

fn stop_actor(controller: &mut Controller, target: &str, kill: bool, reply: AdminReply<StopReply>) {
    let target = match target.parse::<Address>() {
        Ok(target) => target,
        Err(error) => return reply(Err(Refusal::new(Reason::Protocol, error.to_string()))),
    };
    let Address::Named { name, .. } = &target else {
        controller.end(&target, kill);
        return reply(Ok(StopReply { stopping: target.to_string(), unplaced: false }));
    };
    let name = name.clone();
    let states = controller.parts.states.clone();
    controller.begin(async move { states.look_up(&name).await }, move |controller, record| match record {
        Ok(Some(known)) => {
            let unplaced = matches!(&known, KnownName::Recorded(record) if record.state.is_unplaced());
            // Stopping a dormant actor has no effect.
            if let KnownName::Recorded(record) = known
                && let Some(holder) = record.holder
            {
                // A signal for the name would wait while its actor is stopping, which may be where the actor is stuck.
                let direct = (kill && !holder.serial.is_troupe()).then_some(Address::Direct(holder));
                controller.end(direct.as_ref().unwrap_or(&target), kill);
            }
            reply(Ok(StopReply { stopping: target.to_string(), unplaced }));
        }
        Ok(None) => reply(Err(Refusal::new(Reason::NoSuchActor, format!("{target}: no actor holds this global name")))),
        Err(why) => reply(Err(why)),
    });
}

fn command_of(intervention: &Intervention) -> String {
    match intervention {
        Intervention::RetryDelivery(id) => format!("deliveries retry {id}"),
        Intervention::ReturnDelivery { id, force } => {
            format!("deliveries return {id}{}", if *force { " --force" } else { "" })
        }
        Intervention::RetryReminder(key) => format!("reminders retry {key}"),
        Intervention::CancelReminder(key) => format!("reminders cancel {key}"),
        Intervention::RetryTask(key) => format!("tasks retry {key}"),
        Intervention::CancelTask(key) => format!("tasks cancel {key}"),
        Intervention::RetryRejected => "deliveries retry --all".to_owned(),
        Intervention::DiscardRejected(Some(id)) => format!("deliveries discard {id}"),
        Intervention::DiscardRejected(None) => "deliveries discard --all".to_owned(),
        Intervention::DismissDeletion => "delete --dismiss".to_owned(),
    }
}
