//! The lowest layer of the agent: its access to the machine, and the building blocks that all other layers share.
//!
//! | module | responsibility |
//! |---|---|
//! | [`clock`] | time and randomness, which a simulation replaces |
//! | [`medium`] | files on a real or a simulated disk |
//! | [`wal`] | the write-ahead log of the states, and that of the name directory |
//! | [`reserve`] | space that lets the agent start on a full disk |
//! | [`queue`], [`task`] | passing work between threads and tasks |
//! | [`counter`] | counters and gauges |

pub mod clock;
pub mod counter;
pub mod medium;
pub mod queue;
pub mod reserve;
pub mod task;
pub mod wal;
