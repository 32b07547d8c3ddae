//! The `odeon` program. Its commands are in `odeon-commands`, which the release profile optimizes for size.
//!
//! This package is separate because the optimization level of a program also applies to link-time optimization, and so to the path of
//! every message.

use std::process::ExitCode;

/// With the C library's allocator, a million names take twice the memory and a third more time. See `docs/decisions/0006-allocator.md`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    odeon_commands::main()
}
