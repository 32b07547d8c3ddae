//! Refuses the messages of named actors once this host's lease has expired, even if their worker has not noticed that.

use super::Router;
use crate::back::Why;
use odeon_protocol::{
    Reason,
    frame::{Header, Kind, flags},
    planted::{self, Fault},
};

impl Router {
    /// Returns whether a named actor sent this frame although its host's lease was not renewed in time. Fences are exempt because
    /// they carry no message.
    pub(super) fn is_too_late(&self, header: &Header) -> bool {
        header.from_epoch != 0
            && self.names_until.is_some_and(|until| self.now >= until)
            && matches!(header.kind, Kind::Tell | Kind::Ask | Kind::Reply)
            && !header.has(flags::FENCE)
            && !planted::is(Fault::GateOff)
    }

    pub(super) fn refuse_late(&mut self, header: &Header, frame: &[u8]) {
        let text = format!("{}: its host's lease was not renewed in time", header.from);
        if header.kind == Kind::Reply {
            self.ask_ended(header);
            let why = Why { reason: Reason::Fenced, text, may_have_run: true };
            self.fail((header.to, header.correlation), header.from, &why);
        } else {
            self.give_back(frame, &Why::not_run(Reason::Fenced, text));
        }
    }
}
