//! Which hosts and processes subscribe to each topic.
//!
//! Every agent announces its topics to every other agent, so that a publication is sent only to the hosts that want it. Nothing is
//! stored in the name directory.

mod announcer;
mod table;

pub use announcer::Announcer;
pub use table::{TooManyTopics, TopicTable};

#[cfg(test)]
mod tests;
