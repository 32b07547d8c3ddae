//! The rights of remote clients. `docs/remote.md` has the same table for users.

use crate::{control::ToAgent, operator::OperatorCommand};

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
    /// Returns the access that an operator command needs.
    #[must_use]
    pub const fn for_command(command: &OperatorCommand) -> Self {
        use OperatorCommand as Command;
        match command {
            Command::Status | Command::Health | Command::Stats | Command::Capabilities | Command::Progress => {
                Self::Client
            }
            Command::Hosts | Command::Names | Command::Actors | Command::Troupes | Command::List { .. } => Self::Client,
            Command::Types | Command::DescribeTypes { .. } | Command::StoredName { .. } => Self::Client,
            Command::Keys { .. }
            | Command::Reminders { .. }
            | Command::Tasks { .. }
            | Command::TroupeMembers { .. } => Self::Client,
            Command::Inspect { .. } | Command::DeadLetters | Command::Deliveries { .. } => Self::Client,
            Command::Stop { .. } | Command::Kill { .. } | Command::Delete { .. } | Command::Intervene { .. } => {
                Self::Client
            }
            // Deployments, workers and logs can reveal secrets in arguments and environment variables.
            Command::Deployments | Command::History { .. } | Command::Workers | Command::Logs(_) => Self::Admin,
            Command::Upload { .. } | Command::Deploy(_) | Command::RollbackTo { .. } | Command::Undeploy { .. } => {
                Self::Admin
            }
            Command::StopWorker { .. } | Command::RestartWorker { .. } | Command::Events(_) => Self::Admin,
            Command::CreateToken { .. } | Command::Tokens | Command::RevokeToken { .. } => Self::Admin,
            Command::Drain { .. } | Command::Undrain { .. } | Command::Evict { .. } => Self::Admin,
            Command::Move { .. } | Command::Rebalance { .. } | Command::ChangeCapabilities { .. } => Self::Admin,
            Command::Links | Command::CloseLink { .. } | Command::LogLevel { .. } => Self::Admin,
            Command::States { .. } | Command::ShowState { .. } | Command::ImportState(_) => Self::Admin,
            Command::Rows { .. } | Command::Pages { .. } | Command::OpenCut | Command::CloseCut { .. } => Self::Admin,
            Command::CheckImport(_) => Self::Admin,
            Command::BeginImport(_) | Command::EndImport | Command::AdoptStore { .. } => Self::Admin,
            // A backup has the cluster's private key.
            Command::StreamBackup { .. } | Command::ReadBackup { .. } => Self::Backup,
            // These refer to the files or the machine of the caller.
            Command::Run { .. } | Command::Backup { .. } | Command::Leave { .. } | Command::Doctor => Self::Local,
        }
    }

    /// Returns the access that a control message needs. An operator command is also checked by itself.
    #[must_use]
    pub const fn for_message(message: &ToAgent) -> Self {
        use ToAgent as To;
        match message {
            To::Create { .. } | To::Find { .. } | To::End { .. } | To::Admin { .. } | To::Lease { .. } => Self::Client,
            To::Subscribe { .. } | To::Unsubscribe(_) | To::WatchHosts | To::ListenDeadLetters { .. } => Self::Client,
            To::Shapes(_) | To::FindShape { .. } | To::DeadLetter(_) | To::Counts(_) | To::Load { .. } => Self::Client,
            To::Leaving | To::Stopped => Self::Client,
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
