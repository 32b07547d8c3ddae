//! Tests actors within one process.

mod atomic;
mod creations;
mod damage;
mod data;
mod deadlocks;
mod deliveries;
mod durable;
mod families;
mod folder;
mod former_names;
mod idempotency;
mod large_records;
mod life;
mod life_cycle;
mod macros;
mod members;
mod messages;
mod overflow;
mod pipes;
mod poll;
mod progress;
mod reads;
mod reminders;
mod review;
mod round_trips;
#[cfg(feature = "cron")]
mod schedules;
mod states;
mod stop;
mod streams;
mod tables;
mod tasks;
mod test_kit;
mod topics;
mod unresolved;
mod watch;
