//! `odeon secret new | member`. Neither needs an agent.

use crate::{
    args::SecretCommand,
    commands::lists::print_done,
    failure::{CommandFailure, CommandOutcome},
};
use odeon_node::convention::secret_in;
use odeon_transport::seed::ClusterSecret;
use serde_json::json;

pub(crate) fn run(command: &SecretCommand, as_json: bool) -> CommandOutcome {
    let secret = match command {
        SecretCommand::New => ClusterSecret::create().map_err(CommandFailure::failed)?,
        SecretCommand::Member { file } => secret_in(file).map_err(CommandFailure::usage)?.for_members(),
    };
    let text = secret.to_string();
    print_done(&json!({ "secret": text, "role": secret.role().word() }), as_json, &text);
    Ok(())
}
