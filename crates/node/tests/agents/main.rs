//! Tests real agents with fake processes, all in one process. There is one test executable because each would link the whole agent.

mod capabilities;
mod common;
mod convention;
mod dead_letters;
mod doctor;
mod families;
mod host;
mod hostile;
mod hosts;
