//! Sends requests to an agent and converts its errors into command-line failures.

use crate::{
    args::CreateArgs,
    failure::{CommandFailure, ExitStatus},
    output,
};
use odeon::client::{self, Admin, JsonAnswer};
use odeon_node::requirement::Requirement;
use odeon_protocol::{
    Address, Direct, Reason,
    api::{BackupPart, CreatedActor, Request, Status, request},
    control::{Placed, Policy, Spec, WireCodec},
    limits::TELL_WAIT,
    operator::OperatorCommand,
};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::{path::Path, time::Duration};
use tokio::time::sleep;

/// How long `odeon tell` waits to see whether its message is returned.
const TELL_RETURN_WAIT: Duration = Duration::from_millis(500);

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// The exit code that a shell reports after Ctrl-C.
pub(crate) const INTERRUPTED: i32 = 130;

/// A connection to an agent.
#[derive(Clone, Debug)]
pub(crate) struct AgentClient {
    pub(crate) admin: Admin,
}

impl From<client::Failure> for CommandFailure {
    fn from(failure: client::Failure) -> Self {
        let is_unknown = failure.may_have_run && failure.reason != Reason::Failed;
        let maybe = if is_unknown { ". The handler may have run" } else { "" };
        Self::reason(failure.reason, format!("{}{maybe}", failure.text))
    }
}

/// Converts the failure of an operator command, which involves no handler.
fn command_failure(failure: client::Failure) -> CommandFailure {
    let maybe = if failure.may_have_run { ". The command may have taken effect" } else { "" };
    CommandFailure::reason(failure.reason, format!("{}{maybe}", failure.text))
}

impl AgentClient {
    /// Connects to the agent whose Unix socket is at `path`.
    pub(crate) async fn connect(path: &Path) -> Result<Self, CommandFailure> {
        let admin =
            Admin::connect(path).await.map_err(|failure| CommandFailure::new(ExitStatus::NoAgent, failure.text))?;
        Ok(Self { admin })
    }

    /// Sends a request, and returns its reply.
    pub(crate) async fn call<R: Request>(&self, request: R) -> Result<R::Reply, CommandFailure> {
        parse_reply(self.send(request.into_command()).await?)
    }

    /// Sends a request whose reply is only printed.
    pub(crate) fn call_json(&self, request: impl Request) -> impl Future<Output = Result<Value, CommandFailure>> {
        self.send(request.into_command())
    }

    /// Sends a request whose reply is both used and printed.
    pub(crate) async fn call_with_json<R: Request>(&self, request: R) -> Result<(R::Reply, Value), CommandFailure> {
        with_json(self.send(request.into_command()).await?)
    }

    async fn send(&self, command: OperatorCommand) -> Result<Value, CommandFailure> {
        parse_json(&self.admin.admin(serialize(&command)?).await.map_err(command_failure)?)
    }

    pub(crate) async fn read_backup(&self, stream: u64) -> Result<BackupPart, CommandFailure> {
        self.admin.read_backup(stream).await.map_err(command_failure)
    }

    /// Does the same as [`Self::call_json`] for an intervention, which the actor may refuse.
    pub(crate) async fn intervene(&self, request: request::Intervene) -> Result<Value, CommandFailure> {
        let reply = self.admin.admin(serialize(&request.into_command())?).await;
        parse_json(&reply.map_err(|failure| match failure.reason {
            Reason::Unsupported => CommandFailure::new(ExitStatus::Refused, failure.text),
            _ => command_failure(failure),
        })?)
    }

    /// Replaces the new name of a renamed actor type, also at the start of a global name, by the name under which it is stored.
    pub(crate) async fn use_stored_name(&self, name: &mut String) {
        if let Ok(Some(stored)) = self.call(request::StoredName { name: name.clone() }).await {
            *name = stored;
        }
    }

    /// Does the same as [`Self::call_with_json`] for a request that may take long, and prints its progress. `name` is the agent's name
    /// for the operation.
    pub(crate) async fn operation<R: Request>(
        &self,
        request: R,
        name: &str,
    ) -> Result<(R::Reply, Value), CommandFailure> {
        with_json(self.send_until_interrupted(request.into_command(), name).await?)
    }

    /// Does the same as [`Self::send_with_progress`], and tells a user who presses Ctrl-C that the agent continues.
    async fn send_until_interrupted(&self, command: OperatorCommand, name: &str) -> Result<Value, CommandFailure> {
        tokio::select! {
            done = self.send_with_progress(command, name) => done,
            Ok(()) = crate::signals::wait() => {
                output::note(format!("interrupted. The agent continues `{name}`, and will finish it by itself"));
                std::process::exit(INTERRUPTED)
            }
        }
    }

    /// Sends a command that may take long, and prints its progress to standard error. `name` is the agent's name for the operation.
    pub(crate) async fn send_with_progress(
        &self,
        command: OperatorCommand,
        name: &str,
    ) -> Result<Value, CommandFailure> {
        let json = serialize(&command)?;
        let report = async {
            let mut last = None;
            loop {
                sleep(PROGRESS_INTERVAL).await;
                match self.call(request::Progress).await.map(|mut running| running.remove(name)) {
                    Ok(Some(line)) if last.as_ref() != Some(&line) => {
                        output::note(&line);
                        last = Some(line);
                    }
                    // The agent hangs.
                    Err(failure) if failure.code == ExitStatus::TimedOut => return failure,
                    Ok(_) | Err(_) => {}
                }
            }
        };
        tokio::select! {
            reply = self.admin.admin_without_deadline(json) => parse_json(&reply.map_err(command_failure)?),
            failure = report => Err(failure),
        }
    }

    /// Creates an actor.
    pub(crate) async fn create(
        &self,
        args: &CreateArgs,
        fields: Option<String>,
    ) -> Result<CreatedActor, CommandFailure> {
        if let Some(Err(wrong)) = args.requires.as_deref().map(str::parse::<Requirement>) {
            output::note(format!("  {}\n  {:at$}^", wrong.text, "", at = wrong.at));
            return Err(CommandFailure::usage(format!("create: --requires: {}", wrong.why)));
        }
        let policy = args.requires.clone().map(|requires| Policy { requires, ..Policy::default() });
        let spec = Spec {
            type_name: args.type_name.as_str().into(),
            args: fields.unwrap_or_else(|| "null".to_owned()).into_bytes(),
            codec: WireCodec::Json,
            global_name: args.name.as_deref().map(Into::into),
            on: args.on.clone(),
            near: None,
            policy,
            parent: Direct::NONE,
            remaining_ms: u32::try_from(TELL_WAIT.saturating_add(args.wait).as_millis()).unwrap_or(u32::MAX),
        };
        let Placed { address, created, host } = match self.admin.create(spec).await {
            Err(failure) if failure.reason == Reason::NoHost => {
                return Err(self.no_host(args.on.as_deref(), failure).await);
            }
            created => created?,
        };
        Ok(CreatedActor { address: address.to_string(), name: args.name.clone(), host, created })
    }

    /// Converts a placement failure. The exit code is `NotFound` if the requested host does not exist.
    async fn no_host(&self, on: Option<&str>, failure: client::Failure) -> CommandFailure {
        let hosts = self.call(request::Hosts).await.ok();
        let is_there = |name| hosts.is_none_or(|hosts| hosts.iter().any(|host| host.name == name));
        let code = if on.is_none_or(is_there) { ExitStatus::Refused } else { ExitStatus::NotFound };
        CommandFailure::new(code, CommandFailure::from(failure).text)
    }

    /// Asks an actor, and returns the reply's JSON exactly as its worker wrote it.
    pub(crate) async fn ask(
        &self,
        target: &str,
        message: &str,
        fields: &str,
        wait: Duration,
    ) -> Result<String, CommandFailure> {
        Ok(self.admin.ask_json(&address(target)?, message, fields, wait).await?)
    }

    /// Does the same as [`Self::ask`], with an idempotency key if there is one. The reply may be a stream.
    pub(crate) async fn ask_with_key(
        &self,
        target: &Address,
        key: Option<&str>,
        message: &str,
        fields: &str,
        wait: Duration,
    ) -> Result<JsonAnswer, CommandFailure> {
        Ok(match key {
            Some(key) => JsonAnswer::Value(self.admin.ask_json_with_key(target, key, message, fields, wait).await?),
            None => self.admin.ask_json_or_stream(target, message, fields, wait).await?,
        })
    }

    /// Adds an explanation to a timed-out ask if the cluster has no leader, because named actors are then paused.
    pub(crate) async fn explain(&self, failure: CommandFailure) -> CommandFailure {
        if failure.code == ExitStatus::TimedOut
            && let Ok(Status { leader: None, .. }) = self.call(request::Status).await
        {
            let why = "Named actors are paused because no quorum of the voters is reachable. See `odeon hosts`";
            return CommandFailure::new(failure.code, format_args!("{}. {why}", failure.text));
        }
        failure
    }

    /// Sends a tell, and returns whether it is known to have been handled. Fails if the message is returned or its handler fails within
    /// `until_settled`, or within a short default time. With `until_settled`, a timeout is also a failure.
    pub(crate) async fn tell(
        &self,
        target: &Address,
        message: &str,
        fields: &str,
        until_settled: Option<Duration>,
    ) -> Result<bool, CommandFailure> {
        let wait = until_settled.unwrap_or(TELL_RETURN_WAIT);
        let settled = self.admin.tell_json(target, message, fields, wait).await?;
        if until_settled.is_some() && !settled {
            let target = target.name().map_or_else(|| target.to_string(), ToString::to_string);
            let text = format!("tell: {target} did not handle {message} within {wait:?}. It may still do so");
            return Err(CommandFailure::new(ExitStatus::TimedOut, text));
        }
        Ok(settled)
    }

    /// Frees a global name. Fails if an actor holds it.
    pub(crate) async fn forget(&self, name: &str) -> Result<(), CommandFailure> {
        let Address::Named { .. } = address(name)? else {
            return Err(CommandFailure::usage(format!(
                "{name} is an address, but only a global name can be forgotten"
            )));
        };
        let reply = self.call(request::Forget { target: address(name)?.to_string() }).await?;
        if reply.unknown == Some(true) {
            let text = format!("{name}: there is no global name or stored state of this name. See `odeon state list`");
            return Err(CommandFailure::reason(Reason::NoSuchActor, text));
        }
        match reply.free {
            true => Ok(()),
            false => Err(CommandFailure::failed(format!("the actor {name} is running. Run `odeon stop {name}` first"))),
        }
    }
}

/// Serializes a command, and adds the name of the user for the event that records it.
fn serialize(command: &OperatorCommand) -> Result<String, CommandFailure> {
    // Serialization fails if a path is not valid UTF-8.
    let mut request = serde_json::to_value(command).map_err(CommandFailure::usage)?;
    if let Some(user) = ["SUDO_USER", "USER"].into_iter().find_map(|variable| std::env::var(variable).ok()) {
        request["user"] = user.into();
    }
    Ok(request.to_string())
}

/// Converts a reply to its type.
pub(crate) fn parse_reply<T: DeserializeOwned>(reply: Value) -> Result<T, CommandFailure> {
    serde_json::from_value(reply).map_err(|error| {
        CommandFailure::failed(format!(
            "cannot parse the agent's reply: {error}. Use the same Odeon version as the agent"
        ))
    })
}

fn with_json<T: DeserializeOwned>(reply: Value) -> Result<(T, Value), CommandFailure> {
    Ok((parse_reply(reply.clone())?, reply))
}

fn parse_json(reply: &str) -> Result<Value, CommandFailure> {
    serde_json::from_str(reply)
        .map_err(|error| CommandFailure::failed(format!("the agent's reply is not valid JSON: {error}")))
}

pub(crate) fn address(target: &str) -> Result<Address, CommandFailure> {
    target.parse().map_err(|error| CommandFailure::usage(format!("{target}: {error}")))
}
