//! Deletes an actor's state and frees its global name.
//!
//! An actor that is running or has unfinished deliveries or tasks deletes itself. Any other one is deleted without starting it, which also works if
//! its type no longer exists. With `force`, that work is discarded.

use super::Workflows;
use odeon_cluster::{
    directory::NameRecord,
    workflow::{WorkflowRecord, WorkflowRequest},
};
use odeon_protocol::{
    Address, Direct, Reason,
    api::DeleteReply,
    control::{Refusal, ToAgent},
    limits::DELETE_WAIT,
};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long an actor that has deleted its state may take to end.
const END_WAIT: Duration = Duration::from_secs(2);

impl Workflows {
    pub(crate) async fn delete(self, target: String, force: bool) -> Result<DeleteReply, Refusal> {
        let name = match target.parse() {
            Ok(Address::Named { name, .. }) => name,
            Ok(_) => {
                return Err(Refusal::new(
                    Reason::Unsupported,
                    format!("{target} has no global name, so stop it instead"),
                ));
            }
            Err(error) => return Err(Refusal::new(Reason::Protocol, format!("{target}: {error}"))),
        };
        let (began, mut has_existed) = (Instant::now(), false);
        let request = if force { WorkflowRequest::ForceDelete } else { WorkflowRequest::Delete };
        while began.elapsed() < DELETE_WAIT {
            let record = self.states.record_without_idle_holder(&name).await?;
            let state = self.states.read(name.clone()).await?.and_then(|save| save.state);
            if record.is_none() && state.is_none() {
                return Ok(DeleteReply { deleted: has_existed });
            }
            has_existed = true;
            let has_work = !force && state.is_some_and(|state| may_have_work(&state.0));
            let is_deleted = match &record {
                _ if has_work => self.ask_to_delete(&name, record.as_ref(), &request, true).await?,
                Some(NameRecord { holder: Some(_), .. }) => {
                    self.ask_to_delete(&name, record.as_ref(), &request, false).await?
                }
                Some(record) => self.states.forget(record).await?,
                None => self.states.delete_unrecorded(&name).await?.free,
            };
            if is_deleted {
                return Ok(DeleteReply { deleted: true });
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(Refusal::new(
            Reason::Deadline,
            format!("{name} was not deleted, because it keeps running. Stop its senders first"),
        ))
    }

    /// Returns `false` if the actor has to be checked again.
    async fn ask_to_delete(
        &self,
        name: &Arc<str>,
        record: Option<&NameRecord>,
        request: &WorkflowRequest,
        has_work: bool,
    ) -> Result<bool, Refusal> {
        if record.and_then(|record| record.holder).is_some_and(|holder| holder.serial.is_troupe()) {
            return self.stop(name).await;
        }
        let Err(failure) = self.ask(name, record.is_none(), request, DELETE_WAIT).await else {
            self.until_freed(name).await?;
            return Ok(true);
        };
        match failure.reason {
            Reason::Deadline => Err(Refusal::new(
                Reason::Deadline,
                format!(
                    "{name} is still handling messages or finishing its deliveries and tasks, and is deleted after that. See \
                     `odeon inspect {name}`. `odeon delete --force` discards the deliveries and tasks"
                ),
            )),
            // A returned or rejected delivery prevents the deletion.
            Reason::Failed => Err(Refusal::new(failure.reason, failure.text)),
            // Its worker is too old for the request.
            Reason::Unsupported if !has_work => self.stop(name).await,
            Reason::Unsupported | Reason::StartFailed | Reason::NoSuchType | Reason::NoHost if has_work => {
                Err(Refusal::new(
                    failure.reason,
                    format!(
                        "{name} has to finish its deliveries and tasks first, but cannot run: {failure}. To delete it and lose them, run \
                     `odeon delete --force {name}`"
                    ),
                ))
            }
            _ => Ok(false),
        }
    }

    async fn stop(&self, name: &Arc<str>) -> Result<bool, Refusal> {
        let end =
            ToAgent::End { target: Address::named(name.clone(), false), kill: false, sender: Direct::NONE, flow: 0 };
        let sent = self.client().await.and_then(|client| client.notify(&end));
        sent.map(|()| false).map_err(|failure| Refusal::new(failure.reason, failure.text))
    }

    /// Waits until the instance that has deleted its state has given up its name. A new actor may have the name by then.
    async fn until_freed(&self, name: &str) -> Result<(), Refusal> {
        let (began, local) = (Instant::now(), self.convention.directory(|directory| Some(directory.name(name)?.epoch)));
        let mut record = self.convention.linear_read_name(name).await?;
        let Some(epoch) = record.as_ref().map(|record| record.epoch).or(local) else { return Ok(()) };
        while record.is_some_and(|record| record.epoch == epoch) && began.elapsed() < END_WAIT {
            sleep(POLL_INTERVAL / 10).await;
            record = self.convention.linear_read_name(name).await?;
        }
        self.states.until_record_is_gone(name, epoch).await;
        Ok(())
    }
}

/// A record that this agent cannot read counts too, because a worker of a later release may have written it.
fn may_have_work(state: &[u8]) -> bool {
    WorkflowRecord::of_state(state).map_or(true, |record| record.is_some_and(|record| record.has_unfinished_work()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::{shape::begin_state, workflow::append_serialized};

    #[test]
    fn a_record_of_a_later_release_may_have_deliveries() {
        let mut state = Vec::new();
        begin_state(&mut state);
        assert!(!may_have_work(&state));
        append_serialized(&mut state, &[99; 16]);
        assert!(may_have_work(&state));
    }
}
