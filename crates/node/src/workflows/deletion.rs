//! Deletes an actor's state and frees its global name.
//!
//! An actor that is running or has unfinished deliveries or tasks deletes itself. Any other one is deleted without starting it, which also works if
//! its type no longer exists. With `force`, that work is discarded.

use super::Workflows;
use odeon_cluster::{directory::NameRecord, workflow::WorkflowRequest};
use odeon_protocol::{
    Address, Direct, Reason,
    api::{DeleteReply, ForgetReply},
    control::{Refusal, ToAgent},
    limits::DELETE_WAIT,
    workflow::{may_have_work, refusal_to_forget},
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
        let began = Instant::now();
        let mut has_existed = false;
        let request = if force { WorkflowRequest::ForceDelete } else { WorkflowRequest::Delete };
        while began.elapsed() < DELETE_WAIT {
            let record = self.states.record_for_deletion(&name).await?;
            let state = self.states.read(name.clone()).await.map(|save| save?.state);
            if record.is_none() && matches!(state, Ok(None)) {
                return Ok(DeleteReply { deleted: has_existed });
            }
            has_existed = true;
            // With `force`, a state that cannot be read is deleted too.
            let has_work = !force && state?.is_some_and(|state| may_have_work(&state.0));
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

    /// Deletes the state of a name that no actor holds, and frees the name. It refuses to discard deliveries and tasks.
    pub(crate) async fn forget(self, target: String) -> Result<ForgetReply, Refusal> {
        let Ok(Address::Named { name, .. }) = target.parse() else {
            return Err(Refusal::new(Reason::Protocol, format!("{target} is not a global name")));
        };
        let record = self.states.record_for_deletion(&name).await?;
        if record.as_ref().is_some_and(|record| record.holder.is_some()) {
            return Ok(ForgetReply { free: false, unknown: None });
        }
        let state = self.states.read(name.clone()).await?.and_then(|save| save.state);
        if state.is_some_and(|state| may_have_work(&state.0)) {
            return Err(refusal_to_forget(&name));
        }
        match record {
            Some(record) => Ok(ForgetReply { free: self.states.forget(&record).await?, unknown: None }),
            None => self.states.delete_unrecorded(&name).await,
        }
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
        let began = Instant::now();
        let local = self.convention.directory(|directory| Some(directory.name(name)?.epoch));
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
