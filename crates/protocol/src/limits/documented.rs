//! The limits that users can meet. Each constant is a row of `docs/limits.md`, so its doc comment is written for users.

use super::CONTROL_BYTES_MAX;
use std::time::Duration;

/// A limit as the manual lists it.
#[doc(hidden)]
#[derive(Debug)]
pub struct DocumentedLimit {
    /// The section of the page.
    pub topic: &'static str,
    /// The name of the constant. It contains `BYTES` if the value is a size.
    pub name: &'static str,
    /// The doc comment of the constant.
    pub meaning: &'static str,
    /// The value of the constant.
    pub value: LimitValue,
}

/// The value of a [`DocumentedLimit`].
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub enum LimitValue {
    /// A count or a size.
    Number(u64),
    /// A timeout.
    Time(Duration),
}

/// Declares constants, which are grouped by their section of the page, and lists them in `DOCUMENTED`.
macro_rules! documented {
    ($($topic:literal { $($(#[doc = $meaning:literal])+ pub const $name:ident: $type:ident = $value:expr;)+ })+) => {
        $($($(#[doc = $meaning])+ pub const $name: $type = $value;)+)+

        /// The limits that the manual lists.
        #[doc(hidden)]
        pub const DOCUMENTED: &[DocumentedLimit] = &[$($(DocumentedLimit {
            topic: $topic,
            name: stringify!($name),
            meaning: concat!($($meaning),+).trim_ascii(),
            value: documented!(@value $name: $type),
        }),+),+];
    };
    (@value $name:ident: Duration) => { LimitValue::Time($name) };
    (@value $name:ident: $integer:ident) => { LimitValue::Number($name as u64) };
}

documented! {
    "Cluster" {
        /// The hosts in a cluster.
        pub const HOSTS_MAX: usize = 4096;
        /// The seeds that form a cluster together.
        pub const SEEDS_MAX: usize = 15;
        /// The tokens of a cluster. A token counts until it expires or is revoked.
        pub const TOKENS_MAX: usize = 4096;
        /// The global names in a cluster. Archived actors do not count.
        pub const NAMES_MAX: usize = 1 << 20;
        /// The size of the name directory in a backup.
        pub const BACKUP_BYTES_MAX: u64 = 4 << 30;
        /// The entries in one page of a list, or in one reply with events or log lines.
        pub const PAGE_ENTRIES_MAX: usize = 10_000;
        /// The actors of one worker in a list.
        pub const ACTORS_LISTED_MAX: usize = 100_000;
        /// The archived actors in a list of the global names.
        pub const ARCHIVED_LISTED_MAX: usize = 100_000;
    }
    "Hosts" {
        /// The length of a host's name.
        pub const HOST_NAME_BYTES_MAX: usize = 64;
        /// The workers on a host. Each process of a worker counts.
        pub const WORKERS_MAX: usize = 1024;
        /// The processes of one worker on one host.
        pub const PROCESSES_MAX: usize = 256;
        /// The actor types of one worker.
        pub const TYPES_MAX: usize = 4096;
        /// The clients of one agent.
        pub const CLIENTS_MAX: usize = 1024;
        /// The remote clients of one agent. The other places are kept for local clients, so that operators can always connect.
        pub const REMOTE_CLIENTS_MAX: usize = CLIENTS_MAX / 4 * 3;
        /// The capabilities of a host.
        pub const CAPABILITIES_MAX: usize = 128;
        /// The length of a capability's key.
        pub const CAPABILITY_KEY_BYTES_MAX: usize = 64;
        /// The length of a capability's value, as a string.
        pub const CAPABILITY_VALUE_BYTES_MAX: usize = 256;
    }
    "Actors" {
        /// The length of a complete global name.
        pub const NAME_BYTES_MAX: usize = 512;
        /// The length of the name of an actor type or a message.
        pub const TYPE_NAME_BYTES_MAX: usize = 128;
        /// The size of the arguments of an actor that an agent places or records, for example because it has a name, a restart policy or a
        /// remote parent.
        pub const ARGS_BYTES_MAX: usize = 16 << 10;
        /// The length of a requirement expression.
        pub const REQUIREMENT_BYTES_MAX: usize = 1024;
        /// The members of a troupe.
        pub const TROUPE_MEMBERS_MAX: usize = 4096;
        /// The creations that wait in one agent for a suitable host. Further ones fail immediately if no host is suitable.
        pub const CREATIONS_WAITING_MAX: usize = 4096;
    }
    "Messages" {
        /// The size of a message or a reply.
        pub const BODY_BYTES_MAX: usize = 64 << 20;
        /// The messages in a mailbox, unless the actor's type sets another capacity.
        pub const MAILBOX_DEFAULT: usize = 1024;
        /// The outstanding asks of one worker.
        pub const ASKS_MAX: usize = 1 << 20;
        /// The nested arrays and objects in an `odeon::Json` that is saved or sent.
        pub const JSON_DEPTH_MAX: usize = 256;
        /// The size of a message that is published to a topic. A second copy as JSON is added if both together fit.
        pub const PUBLICATION_BYTES_MAX: usize = 120 << 10;
        /// The topics that one host subscribes to, and the topics for which one process keeps counting its publications.
        pub const TOPICS_MAX: usize = 256 << 10;
        /// The messages that a subscription outside of an actor buffers.
        pub const SUBSCRIPTION_MESSAGES: usize = 1024;
        /// The size of the messages that a subscription outside of an actor buffers.
        pub const SUBSCRIPTION_BYTES: usize = 4 << 20;
    }
    "State and tables" {
        /// The serialized size of a durable actor's fields, without its tables.
        pub const STATE_BYTES_MAX: usize = 1 << 20;
        /// The size of a saved state. It includes the fields, and the rows, reminders, tasks, deliveries and idempotency keys that are
        /// not in pages.
        pub const SAVE_BYTES_MAX: usize = 10 << 20;
        /// The size of the tells and publications of one handler of a durable actor, which wait for its commit.
        pub const HANDLER_SENDS_BYTES_MAX: usize = 64 << 20;
        /// The size of a type's schema. A type with a larger schema is opaque.
        pub const SHAPE_BYTES_MAX: usize = 64 << 10;
        /// The size of an encoded key of a table.
        pub const TABLE_KEY_BYTES_MAX: usize = 4 << 10;
        /// The size of a row's serialized value.
        pub const TABLE_ROW_BYTES_MAX: usize = 64 << 10;
        /// The size of the changed rows that an actor buffers before its tables refuse changes. It is enough to convert any map that fits
        /// into a state.
        pub const TABLE_CHANGES_BYTES_MAX: usize = 3 << 20;
        /// The size of a range of rows that is collected into one list.
        pub const TABLE_RANGE_BYTES_MAX: usize = 32 << 20;
    }
    "Deliveries, reminders and tasks" {
        /// The unfinished deliveries at which an actor's outbox is full. The actor then takes no messages that could add more.
        pub const OUTBOX_DELIVERIES: usize = 512;
        /// The size of the unfinished deliveries at which an actor's outbox is full.
        pub const OUTBOX_BYTES: usize = 128 << 10;
        /// The unfinished deliveries of one actor. A cycle of deliveries stops when its outboxes have this many.
        pub const OUTBOX_DELIVERIES_MAX: usize = 1 << 19;
        /// The size of the unfinished deliveries of one actor.
        pub const OUTBOX_BYTES_MAX: usize = OUTBOX_DELIVERIES_MAX * (OUTBOX_BYTES / OUTBOX_DELIVERIES);
        /// The stored size of the deliveries, reminders and tasks that one handler adds. That is about 40,000 small reminders or 25,000 tasks.
        pub const OVERFLOW_CHANGES_BYTES_MAX: usize = 3 << 20;
        /// The size of one actor's receipts of deliveries. Further deliveries wait at their senders.
        pub const RECEIPTS_BYTES_MAX: usize = 32 << 20;
        /// The size of an actor's reminders and tasks. A handler that exceeds it is undone.
        pub const WORKFLOW_BYTES_MAX: usize = 48 << 20;
        /// The size of one reminder, or of one task with its input.
        pub const ENTRY_BYTES_MAX: usize = 1 << 20;
        /// The size of an actor's tasks at which it refuses the messages whose handlers are known to add tasks.
        pub const TASKS_BYTES: usize = WORKFLOW_BYTES_MAX / 2;
        /// The size of one actor's running tasks at which its other tasks wait.
        pub const ACTIVE_TASKS_BYTES: usize = 1 << 20;
        /// The size of a task's result, and of all results that are stored with one actor.
        pub const TASK_RESULT_BYTES_MAX: usize = 512 << 10;
        /// The length of an idempotency key.
        pub const IDEMPOTENCY_KEY_BYTES_MAX: usize = 255;
        /// The idempotency keys of one actor. Asks with new keys are then refused until earlier ones have expired.
        pub const IDEMPOTENCY_KEYS_MAX: usize = 10_000_000;
        /// The size of a reply that is stored for an idempotency key. A larger reply is sent but not stored.
        pub const STORED_REPLY_BYTES_MAX: usize = 64 << 10;
    }
    "Deployments" {
        /// The deployments of a cluster.
        pub const DEPLOYMENTS_MAX: usize = 256;
        /// The size of a deployed executable.
        pub const BUILD_BYTES_MAX: u64 = 1 << 30;
        /// The rollouts in the history of one deployment.
        pub const HISTORY_ENTRIES_MAX: usize = 50;
        /// The earlier builds of one deployment that voters keep for `odeon rollback --to`.
        pub const HISTORY_BUILDS_MAX: usize = 5;
    }
    "HTTP" {
        /// The HTTP connections of one agent. The limit is lower if the agent's limit on open files is low.
        pub const HTTP_CONNECTIONS_MAX: usize = 1024;
        /// The total size of the large HTTP requests that one agent handles at once. Further ones get the status 429.
        pub const HTTP_BODIES_BYTES: usize = 4 * BODY_BYTES_MAX;
        /// The size of an HTTP request that creates an actor. It has to fit into a request to another agent.
        pub const HTTP_CREATION_BYTES_MAX: usize = CONTROL_BYTES_MAX - (1 << 20);
        /// The time for receiving the headers of an HTTP request, measured from the previous request.
        pub const HTTP_HEAD_WAIT: Duration = Duration::from_secs(15);
        /// The time for receiving the body of an HTTP request.
        pub const HTTP_BODY_WAIT: Duration = Duration::from_secs(60);
        /// The time for which a client may read nothing of a pending response before its connection is closed.
        pub const HTTP_UNREAD_FOR: Duration = Duration::from_secs(60);
    }
}
