//! Handles the requests for lists of actors, types, reminders, tasks and deliveries.

use super::{Caller, Controller, Handler};
use crate::controller::reports::OwnHost;
use odeon_protocol::{
    Reason,
    api::{ListKind, ListQuery, Page, request},
    control::Refusal,
    limits::PAGE_ENTRIES_MAX,
    order,
};
use serde::Serialize;
use serde_json::{Value, json};

impl Handler for request::Names {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply_after(controller, controller.reporter.observer().all_names());
    }
}

impl Handler for request::Actors {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        let all = controller.all_actors();
        caller.reply_after(controller, async move { Ok(all.await.items) });
    }
}

impl Handler for request::Troupes {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply(Ok(controller.troupes.rows()));
    }
}

impl Handler for request::Types {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply(Ok(controller.processes.types.rows()));
    }
}

impl Handler for request::DescribeTypes {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply_after(controller, controller.reporter.observer().describe_types(self.name));
    }
}

impl Handler for request::Keys {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply_after(controller, controller.parts.workflows.clone().keys(self.type_name, self.after));
    }
}

impl Handler for request::Reminders {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply_after(controller, controller.parts.workflows.clone().reminders(self.type_name, self.after));
    }
}

impl Handler for request::Tasks {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply_after(controller, controller.parts.workflows.clone().tasks(self.type_name, self.after));
    }
}

impl Handler for request::Deliveries {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply_after(controller, controller.parts.workflows.clone().deliveries(self.stuck, self.after));
    }
}

impl Handler for request::List {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        let Self { list, query } = self;
        if let Err(why) = query.check(list) {
            return caller.reply(Err(Refusal::new(Reason::Protocol, why)));
        }
        let observer = controller.reporter.observer();
        let is_page = query.limit.is_some_and(|limit| limit <= PAGE_ENTRIES_MAX);
        match list {
            ListKind::Hosts => {
                let own = OwnHost::new(&controller.processes, controller.capabilities.effective());
                caller.reply(Ok(json_rows(query.select(controller.reporter.host_rows(own)))));
            }
            ListKind::Troupes => caller.reply(Ok(json_rows(query.select(controller.troupes.rows())))),
            ListKind::Types => caller.reply(Ok(json_rows(query.select(controller.processes.types.rows())))),
            ListKind::AllTroupes => caller.reply_with_page(controller, observer.union(order::Troupes, query)),
            ListKind::AllTypes => caller.reply_with_page(controller, observer.union(order::Types, query)),
            ListKind::Names if is_page => caller.reply_with_page(controller, observer.page_of_names(query)),
            ListKind::Names => {
                caller.reply_with_page(controller, async move { Ok(query.select(observer.all_names().await?)) })
            }
            ListKind::Actors if is_page => caller.reply_with_page(controller, observer.actors(query)),
            ListKind::Actors => {
                let all = controller.all_actors();
                // Without any parameter, the actors keep their order by host and worker.
                let select = move |all| if query == ListQuery::default() { all } else { query.merge([all]) };
                caller.reply_with_page(controller, async move { Ok(select(all.await)) });
            }
        }
    }
}

impl Caller<request::List> {
    fn reply_with_page<T: Serialize>(
        self,
        controller: &Controller,
        page: impl Future<Output = Result<Page<T>, Refusal>> + Send + 'static,
    ) {
        self.reply_after(controller, async move { page.await.map(json_rows) });
    }
}

fn json_rows<T: Serialize>(page: Page<T>) -> Page<Value> {
    page.map(|row| json!(row))
}
