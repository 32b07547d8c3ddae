//! **CC-6.** An agent exits only if it is asked to, or if the cluster has declared its incarnation dead.

use odeon_node::AgentEnd;

/// Checks the reason for which an agent has exited.
pub fn check_exit(how: Result<(), AgentEnd>, was_asked: bool) -> Result<(), String> {
    match how {
        Err(AgentEnd::BootOver) => Ok(()),
        Ok(()) if was_asked => Ok(()),
        Ok(()) => Err("nobody asked it to end".into()),
        Err(why) => Err(why.to_string()),
    }
}
