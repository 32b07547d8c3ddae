//! Damaged files and interrupted work on real processes. `.ci/long damage` runs the seeded and the exhaustive tests.

mod files;
mod interruptions;
mod kills;
