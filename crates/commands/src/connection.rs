//! Connects to the agent that the global flags select: this host's, one of `odeon dev`, or a remote one.

use crate::{
    args::Global,
    client::AgentClient,
    failure::{Cause, CommandFailure, ExitStatus},
    from_environment, local_hosts,
};
use odeon::{System, client::Admin};
use odeon_node::identity;
use odeon_transport::{
    remote::{RemoteCluster, RemoteError},
    socket::Socket,
};
use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};

/// Returns the addresses of the remote agents. A flag that selects a local agent takes precedence over `ODEON_REMOTE`.
pub(crate) fn remote(global: &Global) -> Option<String> {
    let from_variable = || text_variable("ODEON_REMOTE").filter(|_| global.host.is_none() && global.agent.is_none());
    global.remote.clone().or_else(from_variable)
}

fn text_variable(name: &str) -> Option<String> {
    from_environment::<OsString>(name).map(|value| value.to_string_lossy().into_owned())
}

async fn remote_link(global: &Global) -> Result<Option<Socket>, CommandFailure> {
    let Some(addresses) = remote(global) else {
        return match global.token {
            Some(_) => Err(CommandFailure::usage("--token has no effect without --remote HOST:PORT")),
            None => Ok(None),
        };
    };
    let missing = || {
        CommandFailure::usage(
            "--remote needs --token or ODEON_TOKEN. Create one with `odeon token create --role client`, or with the role \
             admin or backup",
        )
    };
    let token = global.token.clone().or_else(|| text_variable("ODEON_TOKEN")).ok_or_else(missing)?;
    let connected = async { RemoteCluster::new(&addresses, &token)?.connect().await };
    connected.await.map(Some).map_err(|error| match error {
        RemoteError::Invalid(text) => CommandFailure::usage(text),
        RemoteError::Refused(text) => CommandFailure::new(ExitStatus::Refused, text),
        RemoteError::Unreachable(text) => CommandFailure::new(ExitStatus::NoAgent, text),
    })
}

pub(crate) async fn connect(global: &Global) -> Result<AgentClient, CommandFailure> {
    if let Some(link) = remote_link(global).await? {
        return Ok(AgentClient { admin: Admin::over(link).await? });
    }
    let path = socket(global);
    AgentClient::connect(&path).await.map_err(|failure| explain(failure, global, &path))
}

pub(crate) async fn system(global: &Global) -> Result<System, CommandFailure> {
    if let Some(link) = remote_link(global).await? {
        return System::connect_in(link).await.map_err(|error| CommandFailure::unconnected(&error));
    }
    let path = socket(global);
    System::connect_once(&path).await.map_err(|error| explain(CommandFailure::unconnected(&error), global, &path))
}

/// Adds the likely cause to a failure to reach the agent, if one is known.
fn explain(failure: CommandFailure, global: &Global, path: &Path) -> CommandFailure {
    if let Some(why) = path.parent().and_then(identity::waits_for) {
        return CommandFailure::new(
            failure.code,
            format_args!("the agent is running, but is still waiting to join the cluster: {why}"),
        );
    }
    let runs = local_hosts::dev_runs();
    let text = match &global.host {
        Some(host) if runs && path.parent().is_some_and(Path::exists) => {
            format!("host {host} is down. Use another host, or start it with `odeon dev --restart {host}`")
        }
        Some(host) if runs => format!("`odeon dev` has no host {host}. Its hosts are named h1, h2 and so on"),
        Some(host) => format!("cannot reach host {host}. --host selects a host of `odeon dev`, which is not running"),
        None if runs && global.agent.is_none() => {
            format!("{}. `odeon dev` is running: add --host h1 to use its first host", failure.text)
        }
        None => return failure,
    };
    CommandFailure::new(failure.code, text).caused_by(Cause::DevHosts)
}

pub(crate) fn socket(global: &Global) -> PathBuf {
    if let Some(host) = &global.host {
        return local_hosts::socket_of(host);
    }
    global.agent.clone().unwrap_or_else(odeon::client::socket_path)
}
