//! Support for client programs, which send messages to actors in a cluster but do not host any.

mod admin;
mod agent;
mod connect;
mod rejoin;
mod states;

use std::{
    env, io,
    path::{Path, PathBuf},
};

#[doc(hidden)]
pub use crate::local::stopped::{StoppedFolder, StoredActor};
#[doc(hidden)]
pub use admin::JsonAnswer;
pub use admin::{Admin, Failure};
#[doc(hidden)]
pub use states::{state_from_json, state_to_json};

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

/// Returns the error text for a failed connection to the agent's socket.
pub(crate) fn no_agent(path: &Path, error: &io::Error) -> String {
    let path = path.display();
    match error.kind() {
        // An agent is probably running. Do not suggest starting another one, because that would form a second cluster.
        io::ErrorKind::PermissionDenied => {
            format!(
                "this user cannot access the agent's socket {path}: {error}. Run the program as root or as the \
                 agent's user"
            )
        }
        _ => format!(
            "no agent is listening at {path}: {error}. Start one with `odeon agent`, or set ODEON_AGENT to the \
             path of its socket"
        ),
    }
}
