//! Hosts change and leave, and their actors move.

mod capabilities;
mod long_queues;
mod membership;
mod moves;
mod rebalancing;
