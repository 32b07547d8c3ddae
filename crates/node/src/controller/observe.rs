//! Takes in the figures that workers report.

use super::Controller;
use odeon_protocol::WorkerId;
use odeon_sys::clock::now;

impl Controller {
    /// Handles a worker's periodic report.
    pub(super) fn on_activity(&mut self, process: WorkerId, json: &str) {
        if let Some(work) = self.inspector.take_activity(&self.processes, process, json) {
            self.rebalancing.load.add(process, work, now());
        }
    }
}
