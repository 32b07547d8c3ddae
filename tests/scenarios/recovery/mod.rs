//! Recovery from damaged files and from a lost quorum.

mod damage;
mod quorum;
