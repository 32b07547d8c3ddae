//! The arguments of `odeon ask`, `odeon tell`, `odeon delete`, `odeon deliveries`, `odeon reminders` and `odeon tasks`.

use clap::{Args, Subcommand};
use odeon_protocol::{
    duration,
    workflow::{DeliveryId, check_idempotency_key},
};
use std::{num::NonZeroUsize, time::Duration};

#[derive(Debug, Args)]
pub(crate) struct AskArgs {
    /// The actor's global name or address.
    pub(crate) target: String,
    /// The message's name, such as `Get` or `probe.Get`.
    pub(crate) message: String,
    /// The message's fields as JSON. `@FILE` reads them from a file, and `-` from standard input.
    #[arg(value_name = "JSON")]
    pub(crate) fields: Option<String>,
    /// How long to wait for the reply.
    #[arg(long, default_value = "5s", value_parser = duration::parse)]
    pub(crate) timeout: Duration,
    /// Fail if the actor does not exist, instead of creating it.
    #[arg(long)]
    pub(crate) existing: bool,
    /// Let a durable actor handle the message only once for this key. Repeating the command prints the same reply.
    #[arg(long, value_name = "KEY", value_parser = idempotency_key)]
    pub(crate) idempotency_key: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct TellArgs {
    /// The actor's global name or address.
    pub(crate) target: String,
    /// The message's name.
    pub(crate) message: String,
    /// The message's fields as JSON. `@FILE` reads them from a file, and `-` from standard input.
    #[arg(value_name = "JSON")]
    pub(crate) fields: Option<String>,
    /// Wait until the message has been handled.
    #[arg(long)]
    pub(crate) settled: bool,
    /// Fail if the actor does not exist, instead of creating it.
    #[arg(long)]
    pub(crate) existing: bool,
    /// How long --settled waits [default: 5s].
    #[arg(long, value_parser = duration::parse, requires = "settled")]
    pub(crate) timeout: Option<Duration>,
}

fn idempotency_key(key: &str) -> Result<String, String> {
    check_idempotency_key(key).map(|()| key.to_owned())
}

#[derive(Debug, Args)]
pub(crate) struct DeleteArgs {
    /// The actor's global name.
    #[arg(required_unless_present = "type_name", conflicts_with = "type_name")]
    pub(crate) name: Option<String>,
    /// Delete every actor whose global name is TYPE/KEY. The command asks for confirmation.
    #[arg(long = "type", value_name = "TYPE")]
    pub(crate) type_name: Option<String>,
    /// Do not ask. Without a terminal, `--type` requires this flag.
    #[arg(long)]
    pub(crate) yes: bool,
    /// Discard the actor's unfinished deliveries and tasks instead of waiting for them. They may be lost.
    #[arg(long)]
    pub(crate) force: bool,
    /// Keep an actor whose deletion was cancelled, and stop reporting that as a problem.
    #[arg(long, conflicts_with_all = ["type_name", "force"])]
    pub(crate) dismiss: bool,
}

#[derive(Debug, Args)]
pub(crate) struct RemindersArgs {
    #[command(subcommand)]
    pub(crate) command: Option<ReminderCommand>,
    /// Only those of this actor type.
    #[arg(long = "type", value_name = "TYPE")]
    pub(crate) type_name: Option<String>,
    /// At most this many.
    #[arg(long, value_name = "N")]
    pub(crate) limit: Option<NonZeroUsize>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ReminderCommand {
    /// Run an overdue reminder now, without waiting for its backoff.
    Retry {
        /// The actor's global name.
        name: String,
        /// The reminder's key.
        key: String,
    },
    /// Remove a reminder without running it.
    Cancel {
        /// The actor's global name.
        name: String,
        /// The reminder's key.
        key: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct DeliveriesArgs {
    #[command(subcommand)]
    pub(crate) command: Option<DeliveryCommand>,
    /// Only those that were rejected, or are at least 15 seconds old.
    #[arg(long)]
    pub(crate) stuck: bool,
    /// At most this many.
    #[arg(long, value_name = "N")]
    pub(crate) limit: Option<NonZeroUsize>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum DeliveryCommand {
    /// Attempt a delivery now, without waiting for its backoff. One that was rejected is sent again, under a new id.
    ///
    /// Deliveries finish in order, so only the oldest unfinished one from a sender to a receiver can be retried or returned. The sender has
    /// to be able to run. A rejected delivery is sent behind the sender's other deliveries.
    Retry(SelectedDeliveries),
    /// Remove a delivery that was rejected. Its message is lost.
    Discard(SelectedDeliveries),
    /// Give a delivery to its sender's `returned` hook.
    ///
    /// If an attempt may have arrived, the receiver first has to confirm that the delivery has not taken effect.
    /// After a restart of the sender, an attempt is assumed to have arrived. The command exits with 6 if the receiver cannot be reached or
    /// started. If the receiver is busy for 10 s, it exits with 5, and the request stays pending.
    ///
    /// Without a `returned` hook, the delivery becomes a rejected one, which you can discard.
    Return {
        /// The sender's global name.
        sender: String,
        /// The delivery's id.
        id: DeliveryId,
        /// Do not ask the receiver. The delivery may then both take effect and be returned, so the message has `may_have_run`.
        #[arg(long)]
        force: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct SelectedDeliveries {
    /// The sender's global name.
    pub(crate) sender: String,
    /// The delivery's id.
    #[arg(required_unless_present = "all", conflicts_with = "all")]
    pub(crate) id: Option<DeliveryId>,
    /// All rejected deliveries of the sender.
    #[arg(long)]
    all: bool,
}

#[derive(Debug, Args)]
pub(crate) struct TasksArgs {
    #[command(subcommand)]
    pub(crate) command: Option<TaskCommand>,
    /// Only those of this actor type.
    #[arg(long = "type", value_name = "TYPE")]
    pub(crate) type_name: Option<String>,
    /// At most this many.
    #[arg(long, value_name = "N")]
    pub(crate) limit: Option<NonZeroUsize>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum TaskCommand {
    /// Continue a task now, without waiting for its backoff. A task that has failed gets another attempt.
    Retry {
        /// The actor's global name.
        name: String,
        /// The task's key.
        key: String,
    },
    /// End a task, and send `TaskFailed` to its actor. A failed task whose `TaskFailed` cannot be handled is removed.
    Cancel {
        /// The actor's global name.
        name: String,
        /// The task's key.
        key: String,
    },
}
