//! Passes an operator's request about a delivery, a reminder or a task to its actor.

use super::Workflows;
use odeon_protocol::{
    Reason,
    address::check_name,
    api::InterveneReply,
    control::Refusal,
    limits::DELETE_WAIT,
    workflow::{Intervention, WorkflowRequest},
};

impl Workflows {
    pub(crate) async fn intervene(self, name: String, intervention: Intervention) -> Result<InterveneReply, Refusal> {
        check_name(&name).map_err(|error| Refusal::new(Reason::NoSuchActor, error.to_string()))?;
        let request = WorkflowRequest::Intervene(intervention);
        let Err(failure) = self.ask(&name.as_str().into(), false, &request, DELETE_WAIT).await else {
            return Ok(InterveneReply { done: true });
        };
        Err(match failure.reason {
            Reason::Deadline => Refusal::new(
                Reason::Deadline,
                format!(
                    "{name} or its receiver has not responded, and the request may still take effect. See `odeon inspect {name}`"
                ),
            ),
            Reason::StartFailed | Reason::NoSuchType | Reason::NoHost => Refusal::new(
                failure.reason,
                format!(
                    "{name} has to run for this, but cannot: {failure}. Deploy a version that starts, or remove the actor \
                     with `odeon delete --force`"
                ),
            ),
            // Otherwise it would look like the error for a delivery that has already finished.
            Reason::ActorStopped => Refusal::new(
                Reason::Failed,
                format!(
                    "{failure}. If its `returned` hook has failed, the delivery was not returned and is still being retried. \
                     See `odeon logs --actor {name}`"
                ),
            ),
            reason => Refusal::new(reason, failure.text),
        })
    }
}
