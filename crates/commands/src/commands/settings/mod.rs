//! Merges an agent's flags, environment variables and configuration file.
//!
//! | module | responsibility |
//! |---|---|
//! | `file` | reads the configuration file |
//! | `config` | checks the merged settings, and converts them to what the agent uses |
//! | `values` | parses addresses, paths, durations and pairs |

mod config;
mod file;
#[cfg(test)]
mod tests;
mod values;

pub(super) use crate::args::layers::bare;
pub(super) use config::{ProcessSettings, agent_config, process_settings};
pub(super) use values::{at_home, join_address};

use crate::{
    args::{AgentArgs, AgentSettings},
    failure::CommandFailure,
    from_environment,
};
use std::{ffi::OsString, mem};

/// The settings that a running agent applies on SIGHUP.
const RELOADED: [&str; 4] = ["capability", "log", "leave_on_stop", "stop_delay"];

/// Merges the flags, the environment variables and the configuration file.
///
/// # Errors
/// Returns a usage error if the file is unreadable, or if it has an unknown key or a value of the wrong type.
pub(super) fn read(args: &AgentArgs) -> Result<AgentSettings, CommandFailure> {
    let mut file = args.config.as_deref().map(file::read).transpose()?.unwrap_or_default();
    let mut given = args.settings.clone();

    // `token` and `token_file` count as one setting, which comes from the first source that has either of them.
    if !has_token(&given) {
        given.token = from_environment("ODEON_TOKEN").map(lossy_string);
        given.token_file = from_environment("ODEON_TOKEN_FILE");
    }
    if has_token(&given) {
        file.token = None;
        file.token_file = None;
    }

    // Capabilities are merged key by key. A later entry replaces an earlier one.
    if given.capability.is_empty() {
        given.capability = from_environment("ODEON_CAPABILITY").map(split_at_commas).unwrap_or_default();
    }
    given.capability = [mem::take(&mut file.capability), given.capability].concat();

    Ok(given.or(file))
}

/// Returns the changed settings that take effect only after a restart.
pub(super) fn needing_restart(at_start: &AgentSettings, new: &AgentSettings) -> Vec<&'static str> {
    let mut keys = at_start.changed_keys(new);
    keys.retain(|key| !RELOADED.contains(key));
    keys
}

const fn has_token(settings: &AgentSettings) -> bool {
    settings.token.is_some() || settings.token_file.is_some()
}

/// Converts lossily. A token that is not valid UTF-8 is then rejected as an invalid token.
fn lossy_string(text: OsString) -> String {
    text.to_string_lossy().into_owned()
}

/// Splits an environment variable at commas. In a flag, a comma is part of the value.
fn split_at_commas(text: OsString) -> Vec<String> {
    lossy_string(text).split(',').map(str::to_owned).collect()
}
