//! `odeon capability set | unset | list`.

use crate::{
    args::CapabilityCommand,
    client::AgentClient,
    failure::{CommandFailure, CommandOutcome},
    output,
};
use odeon_node::capability;
use odeon_protocol::api::request;
use serde_json::Value;

/// Runs `odeon capability …`. Every subcommand prints the host's resulting capabilities.
pub(crate) async fn run(client: &AgentClient, command: CapabilityCommand, as_json: bool) -> CommandOutcome {
    let capabilities = match command {
        CapabilityCommand::Set { pairs } => {
            check(&pairs)?;
            client.call_json(request::ChangeCapabilities { set: pairs, unset: Vec::new() }).await?
        }
        CapabilityCommand::Unset { keys } => {
            client.call_json(request::ChangeCapabilities { set: Vec::new(), unset: keys }).await?
        }
        CapabilityCommand::List => client.call_json(request::Capabilities).await?,
    };
    show(&capabilities, as_json);
    Ok(())
}

fn check(pairs: &[String]) -> CommandOutcome {
    pairs.iter().try_for_each(|pair| {
        capability::parse(pair).map(drop).map_err(|error| CommandFailure::usage(format!("capability: {pair}: {error}")))
    })
}

fn show(capabilities: &Value, as_json: bool) {
    if as_json {
        return output::json(capabilities);
    }
    let columns = [("KEY", "key"), ("VALUE", "value"), ("FROM", "from")];
    output::list(capabilities, &columns, "no capabilities");
}
