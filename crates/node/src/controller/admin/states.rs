//! Handles the requests that read, import or back up the stored states.

use super::{Caller, Controller, Handler, command_event};
use crate::recovery::{BackupRequest, BackupTarget};
use odeon_protocol::api::{Event, request};
use odeon_store::RowQuery;

/// The subject of the events of these requests.
const SUBJECT: &str = "states";

impl Handler for request::States {
    fn event(&self, _: &str) -> Option<Event> {
        let begins_export = self.whole && self.after.is_none();
        begins_export.then(|| command_event(SUBJECT, "state export"))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        let states = controller.parts.states.clone();
        caller.reply_after(controller, async move { states.list(self.after, self.whole).await });
    }
}

impl Handler for request::ShowState {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        let states = controller.parts.states.clone();
        let observer = controller.reporter.observer();
        caller.reply_after(controller, async move {
            let hidden = observer.hidden_fields_of(&self.name).await?;
            states.show(&self.name, hidden).await
        });
    }
}

impl Handler for request::Rows {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        let Self { name, table, after, limit } = self;
        let states = controller.parts.states.clone();
        let observer = controller.reporter.observer();
        caller.reply_after(controller, async move {
            let hidden = observer.hidden_fields_of(&name).await?;
            states.rows(&name, RowQuery { table, after, limit }, &hidden).await
        });
    }
}

impl Handler for request::Pages {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply_after(controller, controller.operator.clone().pages(self.request, self.cut));
    }
}

impl Handler for request::OpenCut {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        let states = controller.parts.states.clone();
        let client_gone = caller.gone.clone();
        caller.reply_after(controller, async move { states.cuts.open(states.cut().await?, client_gone) });
    }
}

impl Handler for request::CloseCut {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply(Ok(controller.parts.states.cuts.close(self.cut)));
    }
}

impl Handler for request::CheckImport {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        controller.check_import(self.0, caller.into_callback());
    }
}

impl Handler for request::BeginImport {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        let import = controller.prepare_import(self.0);
        let states = controller.parts.states.clone();
        caller.reply_after(controller, async move { states.begin_import(import?).await });
    }
}

impl Handler for request::ImportState {
    const IS_REPEATED: bool = true;

    fn event(&self, _: &str) -> Option<Event> {
        Some(command_event(SUBJECT, "state import"))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        let import = controller.prepare_import(self.0);
        let states = controller.parts.states.clone();
        caller.reply_after(controller, async move { states.import(import?).await });
    }
}

impl Handler for request::EndImport {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        let states = controller.parts.states.clone();
        caller.reply_after(controller, async move { states.end_import().await });
    }
}

impl Handler for request::AdoptStore {
    fn event(&self, _: &str) -> Option<Event> {
        let store = self.host.as_deref().unwrap_or("built-in");
        Some(command_event(SUBJECT, &format!("state adopt {store}")))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply_after(controller, controller.operator.clone().adopt_store(self.host));
    }
}

impl Handler for request::Backup {
    fn event(&self, _: &str) -> Option<Event> {
        Some(command_event(SUBJECT, &format!("backup {}", self.file.display())))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        let Self { file, force, without_states, without_quorum } = self;
        let target = BackupTarget::File { path: file, force };
        let request = BackupRequest { target, without_states, without_quorum };
        caller.reply_after(controller, controller.operator.clone().backup(request));
    }
}

impl Handler for request::StreamBackup {
    fn event(&self, _: &str) -> Option<Event> {
        Some(command_event(SUBJECT, "began a backup to a pipe or another machine"))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        let service = controller.operator.clone();
        let stream = service.stream_backup(self.without_states, self.without_quorum, caller.gone.clone());
        caller.reply(stream);
    }
}
