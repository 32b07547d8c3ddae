//! Checks of the source and the manual as text. They start no agent.

mod layers;
mod reference;
mod releases;
mod tidy;
