//! Checks that a file is a complete executable, and finds its CPU architecture.

use super::BuildError;
use std::{fs::File, os::unix::fs::FileExt};

/// The values of `e_machine`, with Rust's name for each architecture.
const MACHINES: [(u64, &str); 7] = [
    (3, "x86"),
    (21, "powerpc64"),
    (40, "arm"),
    (62, "x86_64"),
    (183, "aarch64"),
    (243, "riscv64"),
    (258, "loongarch64"),
];

/// Returns the CPU architecture of a file of `bytes` bytes, if it is a known one. An error explains why the file cannot run on any host.
pub(super) fn machine(file: &File, bytes: u64) -> Result<Option<&'static str>, BuildError> {
    let mut head = [0; 64];
    file.read_at(&mut head, 0)?;
    if head.starts_with(b"#!") {
        return Err(BuildError::Script);
    }
    if !head.starts_with(b"\x7fELF") {
        return Err(BuildError::NotExecutable);
    }
    let number =
        |at: usize, length: usize| head[at..at + length].iter().rev().fold(0, |all, byte| all << 8 | u64::from(*byte));
    // Linkers put the section table last. Only 64-bit little-endian files are checked.
    let end =
        if head[4..6] == [2, 1] { number(40, 8).saturating_add(number(58, 2) * number(60, 2)) } else { 0 }.max(64);
    if bytes < end {
        return Err(BuildError::Truncated { bytes, needed: end });
    }
    Ok(MACHINES.iter().find(|(known, _)| *known == number(18, 2)).map(|(_, name)| *name))
}

/// Returns the dynamic loader that a 64-bit little-endian executable asks for.
pub(crate) fn interpreter(file: &File) -> Option<String> {
    const PT_INTERP: u64 = 3;
    let number = |at: u64, length: usize| {
        let mut bytes = [0; 8];
        file.read_exact_at(&mut bytes[..length], at).ok().map(|()| u64::from_le_bytes(bytes))
    };
    number(0, 6).filter(|head| head.to_le_bytes().starts_with(b"\x7fELF\x02\x01"))?;
    let table = number(32, 8)?;
    let size = number(54, 2)?;
    let header = (0..number(56, 2)?)
        .map(|index| table.saturating_add(index * size))
        .find(|at| number(*at, 4) == Some(PT_INTERP))?;
    let mut path = vec![0; number(header + 32, 8)?.min(4096) as usize];
    file.read_exact_at(&mut path, number(header + 8, 8)?).ok()?;
    Some(String::from_utf8_lossy(&path).trim_end_matches('\0').to_owned())
}
