//! Support for client programs, which send messages to actors in a cluster but do not host any.

mod admin;
mod agent;
mod connect;
mod rejoin;

use std::{env, path::PathBuf};

#[doc(hidden)]
pub use crate::local::stopped::{StoppedFolder, StoredActor};
#[doc(hidden)]
pub use crate::runtime::state::json::{state_from_json, state_to_json};
#[doc(hidden)]
pub use admin::JsonAnswer;
pub use admin::{Admin, Failure};

/// Returns the path of the socket of this host's agent.
///
/// This is `ODEON_AGENT` if that variable is set. Otherwise it is `agent.sock` in the default data directory, or in `/var/lib/odeon` if
/// there is no default.
#[must_use]
pub fn socket_path() -> PathBuf {
    let named = env::var_os("ODEON_AGENT").filter(|path| !path.is_empty()).map(PathBuf::from);
    // Without a home directory, the agent's data directory has to be configured explicitly.
    named.unwrap_or_else(|| state_directory().unwrap_or_else(|| "/var/lib/odeon".into()).join("agent.sock"))
}

/// Returns the agent's default data directory, which is `$XDG_STATE_HOME/odeon` or else `~/.local/state/odeon`.
///
/// Returns `None` if neither `XDG_STATE_HOME` nor `HOME` is set.
#[must_use]
pub fn state_directory() -> Option<PathBuf> {
    let set = |name| env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from);
    let state = set("XDG_STATE_HOME").or_else(|| Some(set("HOME")?.join(".local/state")))?;
    Some(state.join("odeon"))
}
