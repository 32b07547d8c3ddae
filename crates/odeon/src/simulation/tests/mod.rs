//! Tests of the link that need a whole process.

mod receiving;
mod replies;
mod rerouting;
