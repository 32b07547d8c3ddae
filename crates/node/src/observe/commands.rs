//! Describes the operators' commands that change or export something, as events.

use super::events::event;
use odeon_protocol::{
    api::{Event, EventKind},
    operator::OperatorCommand as Command,
    workflow::Intervention,
};

/// Returns the event for a command that succeeds on `here`, or `None` if it only reads. Rollouts have their own events.
pub(crate) fn event_of(command: &Command, here: &str) -> Option<Event> {
    let actor = |target: &str| target.strip_prefix("odeon:name/").unwrap_or(target).to_owned();
    let (subject, detail) = match command {
        Command::Stop { target, forget: false, .. } => (actor(target), "stop".to_owned()),
        Command::Stop { target, forget: true, .. } => (actor(target), "stop --forget".to_owned()),
        Command::Delete { name, force } => (actor(name), if *force { "delete --force" } else { "delete" }.to_owned()),
        Command::Intervene { name, intervention } => (actor(name), command_of(intervention)),
        Command::Kill { target } => (actor(target), "stop --kill".to_owned()),
        Command::Move { target, host, .. } => (actor(target), format!("move to {host}")),
        Command::Run { path, .. } => (here.to_owned(), format!("run {}", path.display())),
        Command::StopWorker { id, .. } => (here.to_owned(), format!("workers stop {id}")),
        Command::RestartWorker { id, .. } => (here.to_owned(), format!("workers restart {id}")),
        Command::CloseLink { host } => (here.to_owned(), format!("links close {host}")),
        Command::ChangeCapabilities { set, unset } if unset.is_empty() => {
            (here.to_owned(), format!("capability set {}", set.join(" ")))
        }
        Command::ChangeCapabilities { unset, .. } => (here.to_owned(), format!("capability unset {}", unset.join(" "))),
        Command::LogLevel { level } => {
            (here.to_owned(), format!("log-level {}", level.as_deref().unwrap_or("(the original)")))
        }
        Command::Leave { .. } => (here.to_owned(), "leave".to_owned()),
        Command::Drain { host, dry_run: false, .. } => (host.clone(), "drain".to_owned()),
        Command::Undrain { host } => (host.clone(), "undrain".to_owned()),
        Command::Evict { host, .. } => (host.clone(), "evict".to_owned()),
        Command::Rebalance { dry_run: false } => ("actors".to_owned(), "rebalance".to_owned()),
        Command::Undeploy { name, .. } => (name.clone(), "undeploy".to_owned()),
        Command::CreateToken { role, .. } => {
            ("tokens".to_owned(), format!("token create --role {}", role.as_deref().unwrap_or("voter")))
        }
        Command::RevokeToken { id } => ("tokens".to_owned(), format!("token revoke {id}")),
        Command::Backup { file, .. } => ("states".to_owned(), format!("backup {}", file.display())),
        Command::StreamBackup { .. } => ("states".to_owned(), "began a backup to a pipe or another machine".to_owned()),
        Command::States { after: None, whole: true, .. } => ("states".to_owned(), "state export".to_owned()),
        Command::ImportState(_) => ("states".to_owned(), "state import".to_owned()),
        Command::AdoptStore { host } => {
            ("states".to_owned(), format!("state adopt {}", host.as_deref().unwrap_or("built-in")))
        }
        _ => return None,
    };
    Some(event(EventKind::Command, subject, detail))
}

fn command_of(intervention: &Intervention) -> String {
    match intervention {
        Intervention::RetryDelivery(id) => format!("deliveries retry {id}"),
        Intervention::ReturnDelivery { id, force } => {
            format!("deliveries return {id}{}", if *force { " --force" } else { "" })
        }
        Intervention::RetryReminder(key) => format!("reminders retry {key}"),
        Intervention::CancelReminder(key) => format!("reminders cancel {key}"),
        Intervention::RetryTask(key) => format!("tasks retry {key}"),
        Intervention::CancelTask(key) => format!("tasks cancel {key}"),
        Intervention::RetryRejected => "deliveries retry --all".to_owned(),
        Intervention::DiscardRejected(Some(id)) => format!("deliveries discard {id}"),
        Intervention::DiscardRejected(None) => "deliveries discard --all".to_owned(),
        Intervention::DismissDeletion => "delete --dismiss".to_owned(),
    }
}
