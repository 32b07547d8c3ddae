//! Transfers executables and backups. They are too large for the JSON of a request, so they have their own control messages.

use super::{AdminReply, Controller, workers::deployer};
use odeon_protocol::{
    Reason, WorkerId,
    access::Access,
    control::{FromAgent, Refusal},
    state::StateBytes,
};

/// Appends a part to an upload, and replies with the upload's id.
pub(in crate::controller) fn upload(
    controller: &Controller,
    upload: Option<u32>,
    bytes: StateBytes,
    reply: AdminReply<u32>,
) {
    controller.answer(reply, deployer(controller).upload(upload, bytes));
}

/// The request of a process for a transfer.
pub(in crate::controller) struct Transfer<'a> {
    pub(in crate::controller) controller: &'a Controller,
    pub(in crate::controller) process: WorkerId,
    pub(in crate::controller) request: u64,
}

impl Transfer<'_> {
    pub(in crate::controller) fn upload(self, id: Option<u32>, bytes: StateBytes) {
        if let Some(reply) = self.permit(Access::Admin, |request, result| FromAgent::Uploaded { request, result }) {
            upload(self.controller, id, bytes, reply);
        }
    }

    pub(in crate::controller) fn read_backup(self, stream: u64) {
        if let Some(reply) = self.permit(Access::Backup, |request, result| FromAgent::BackupRead { request, result }) {
            self.controller.answer(reply, self.controller.operator.backup_streams.clone().read(stream));
        }
    }

    /// Returns the callback for the reply, or refuses the request if the process lacks this access.
    fn permit<T: 'static>(
        &self,
        needed: Access,
        message: fn(u64, Result<T, Refusal>) -> FromAgent,
    ) -> Option<AdminReply<T>> {
        let Self { controller, process, request } = *self;
        let router = controller.parts.router.clone();
        let reply = move |result| {
            router.control(process, &message(request, result));
        };
        match controller.remote_clients.access(process).check(needed) {
            Ok(()) => Some(Box::new(reply)),
            Err(why) => {
                reply(Err(Refusal::new(Reason::Unsupported, why)));
                None
            }
        }
    }
}
