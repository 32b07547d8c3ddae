//! The rights of remote clients. `docs/access.md` has the same table for users.

use crate::control::ToAgent;

/// Ends the text of every refusal for lack of rights. The command line recognizes it, and exits with code 6.
pub const NOT_PERMITTED: &str = "is not permitted";

/// Who may send a request. Every caller has a client's rights, and a local one has all rights.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// A token with the role `client`, which uses actors and reads the cluster's status.
    Client,
    /// A token with the role `admin`, which also deploys and operates the cluster.
    Admin,
    /// A token with the role `backup`, which also takes backups.
    Backup,
    /// A process on the agent's own host.
    Local,
}

impl Access {
    /// Returns the access that a control message needs. An operator request or a transfer also checks its own.
    #[must_use]
    pub const fn for_message(message: &ToAgent) -> Self {
        use ToAgent as To;
        match message {
            To::Create { .. } | To::Find { .. } | To::End { .. } | To::Admin { .. } | To::Lease { .. } => Self::Client,
            To::Subscribe { .. } | To::Unsubscribe(_) | To::WatchHosts | To::ListenDeadLetters { .. } => Self::Client,
            To::Shapes(_) | To::FindShape { .. } | To::DeadLetter(_) | To::Counts(_) | To::Load { .. } => Self::Client,
            To::Leaving | To::Stopped | To::Upload { .. } | To::ReadBackup { .. } => Self::Client,
            _ => Self::Local,
        }
    }

    /// Checks that this access includes the `needed` one.
    ///
    /// # Errors
    /// Returns the explanation for the user.
    pub fn check(self, needed: Self) -> Result<(), String> {
        match needed {
            Self::Client => Ok(()),
            _ if self == needed || self == Self::Local => Ok(()),
            Self::Backup => Err(format!(
                "this command needs a token from `odeon token create --role backup`, so it {NOT_PERMITTED}"
            )),
            Self::Local => {
                Err(format!("this command works only on the agent's own host, so a remote call {NOT_PERMITTED}"))
            }
            Self::Admin => {
                Err(format!("this command needs a token from `odeon token create --role admin`, so it {NOT_PERMITTED}"))
            }
        }
    }
}
