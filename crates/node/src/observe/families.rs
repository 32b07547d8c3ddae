//! Declares the metrics that have labels, or that are computed for each request.

use odeon_sys::{counter::MetricFamily, metric_family};

/// Declares a constant for each metric, and lists them in `ALL`. The names in parentheses are the labels.
macro_rules! families {
    ($($topic:literal {
        $($(#[doc = $help:literal])+ $kind:ident $constant:ident = $name:ident $(($($label:ident),+))?,)+
    })+) => {
        $($(
            $(#[doc = $help])+
            pub(super) const $constant: MetricFamily = metric_family!($topic, $kind $name [$($($label)+)?] $($help)+);
        )+)+

        pub(super) const ALL: &[MetricFamily] = &[$($($constant),+),+];
    };
}

families! {
    "Hosts and workers" {
        /// The interval of this host's scheduled backups, if it has a schedule.
        gauge BACKUP_INTERVAL_SECONDS = backup_interval_seconds,
        /// The time since this host's last scheduled backup, even if you have moved that file away. It is absent until there is one.
        gauge BACKUP_AGE_SECONDS = backup_age_seconds,
        /// The problems that this host observes. Several hosts can count the same one. A kind without problems has no series.
        gauge PROBLEMS = problems(kind, severity),
        /// The busy share of the machine's processors in the last seconds, from 0 to 1.
        gauge HOST_CPU_BUSY_RATIO = host_cpu_busy_ratio,
        /// The memory of the machine, or the limit of the agent's container if that is lower.
        gauge HOST_MEMORY_BYTES = host_memory_bytes,
        /// The available memory of the machine or the container.
        gauge HOST_MEMORY_FREE_BYTES = host_memory_free_bytes,
        /// The size of the data directory's file system.
        gauge HOST_DISK_BYTES = host_disk_bytes,
        /// The available space in the data directory's file system.
        gauge HOST_DISK_FREE_BYTES = host_disk_free_bytes,
    }
    "Handlers" {
        /// Messages whose handler has begun.
        counter HANDLER_MESSAGES = handler_messages(type, message),
        /// Handlers that returned an error or panicked.
        counter HANDLER_ERRORS = handler_errors(type, message),
        /// The time in the handler, including its awaits. It is estimated from samples.
        histogram HANDLER_DURATION_SECONDS = handler_duration_seconds(type, message),
        /// The time in the mailbox. It is estimated from samples.
        histogram HANDLER_QUEUE_SECONDS = handler_queue_seconds(type, message),
        /// Handlers that have been running for ten seconds or more. Each worker reports at most 20.
        gauge HANDLERS_STUCK = handlers_stuck,
    }
    "Routing" {
        /// Messages that this agent returned, by reason. A series appears when its reason first occurs.
        counter RETURNED_FOR = returned_for(reason),
    }
    "Durable state" {
        /// Durable actors on this host whose last save failed.
        gauge STATES_UNSAVED = states_unsaved(type),
        /// The size of the states whose last save failed.
        gauge STATES_UNSAVED_BYTES = states_unsaved_bytes(type),
        /// The longest time for which a state whose last save failed has not been saved.
        gauge STATES_UNSAVED_SECONDS = states_unsaved_seconds(type),
        /// States in this host's replica, or in the whole database with Postgres.
        gauge STATES = states(type),
        /// The size of the stored states, including the pages of their tables.
        gauge STATE_BYTES = state_bytes(type),
    }
    "State replicas" {
        /// 1 if durable actors can start and save.
        gauge STATES_AVAILABLE = states_available,
        /// The number of hosts that can be lost now without losing a committed save.
        gauge STATES_MAY_LOSE = states_may_lose,
        /// 1 if the replica is reachable.
        gauge STATE_REPLICA_UP = state_replica_up(host),
        /// 1 if the replica counts toward quorums.
        gauge STATE_REPLICA_COMPLETE = state_replica_complete(host),
        /// States that the replica is known to lack. It is absent if that number is unknown.
        gauge STATE_REPLICA_BEHIND = state_replica_behind(host),
        /// 1 if the replica cannot write to its disk.
        gauge STATE_REPLICA_FAILING = state_replica_failing(host),
    }
}
