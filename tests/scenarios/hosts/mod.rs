//! Hosts change and leave, and their actors move.

mod capabilities;
mod membership;
mod moves;
mod rebalancing;
