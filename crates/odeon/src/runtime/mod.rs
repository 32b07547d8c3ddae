//! Runs the actors of one process. It reaches other processes only through the trait [`backend::Backend`].
//!
//! | module | purpose |
//! |---|---|
//! | `actor` | the traits that define an actor |
//! | `context` | what a handler can do |
//! | `system` | what a program can do, and the state that all actors of a system share |
//! | `reference`, `sending`, `retry` | references to actors, and the futures of tells and asks |
//! | `supervision` | the options of an actor, and the notices about its children and its messages |
//! | `state`, `table`, `task` | durable state, tables and durable tasks |
//! | `live` | watches, topics, inboxes and streams |
//! | `core` | mailboxes, the scheduler, timers and saves |
//! | `backend` | the traits that `link` and `local` implement |
//! | `binding` | what the runtime needs to know about actors in other languages |
//! | `migrate` | reads old stored formats |

pub(crate) mod actor;
pub(crate) mod backend;
pub(crate) mod binding;
pub(crate) mod context;
pub(crate) mod core;
pub(crate) mod live;
mod migrate;
pub(crate) mod reference;
pub(crate) mod retry;
pub(crate) mod sending;
pub(crate) mod state;
pub(crate) mod supervision;
pub(crate) mod system;
pub(crate) mod table;
pub(crate) mod task;
