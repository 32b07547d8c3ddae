//! The first line of a bundle, which is a deployable file with a Python program and its dependencies.
//!
//! The line is `#odeon-bundle FORMAT INTERPRETER MACHINE`, as in `#odeon-bundle 1 python3.12 x86_64`. A zip archive follows, which only
//! the interpreter reads.

use std::fmt;

/// The first bytes of every bundle.
pub const MAGIC: &[u8] = b"#odeon-bundle ";
/// The maximum length of the first line.
pub const HEADER_BYTES_MAX: usize = 128;

/// A minor version of CPython 3. Its text, such as `python3.12`, names both the executable and the capability.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PythonVersion(pub u8);

impl PythonVersion {
    /// The oldest version that the Python package supports.
    pub const OLDEST: Self = Self(11);

    /// Parses a name such as `python3.12`.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        name.strip_prefix("python3.")?.parse().ok().map(Self).filter(|version| version.to_string() == name)
    }
}

impl fmt::Display for PythonVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "python3.{}", self.0)
    }
}

/// What a host needs to run a bundle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BundleHeader {
    /// The interpreter.
    pub python: PythonVersion,
    /// Rust's name of the CPU architecture.
    pub machine: String,
}

impl BundleHeader {
    /// Parses the first bytes of a file. Returns `None` if it is not a bundle.
    ///
    /// # Errors
    ///
    /// Fails if the line is damaged or has a later format.
    pub fn parse(head: &[u8]) -> Result<Option<Self>, String> {
        let Some(rest) = head[..head.len().min(HEADER_BYTES_MAX)].strip_prefix(MAGIC) else { return Ok(None) };
        let read = |text: &str| {
            let (python, machine) = text.split_once('\n')?.0.strip_prefix("1 ")?.split_once(' ')?;
            let is_word = !machine.is_empty() && machine.bytes().all(|byte| byte.is_ascii_graphic());
            is_word.then_some(Self { python: PythonVersion::from_name(python)?, machine: machine.to_owned() })
        };
        let why =
            "the bundle is damaged, or was made by a newer release of Odeon. Pack it again, or upgrade the agents";
        read(&String::from_utf8_lossy(rest)).map(Some).ok_or_else(|| why.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_line_of_the_known_format_is_a_header() {
        let header = BundleHeader { python: PythonVersion(12), machine: "x86_64".to_owned() };
        assert_eq!(BundleHeader::parse(b"#odeon-bundle 1 python3.12 x86_64\nPK\xff"), Ok(Some(header)));
        assert_eq!((BundleHeader::parse(b""), BundleHeader::parse(b"#!/bin/sh\n")), (Ok(None), Ok(None)));
        for line in
            ["", "1 python3.12 arm", "2 python3.12 arm\n", "1 sh arm\n", "1 python3.+9 arm\n", "1 python3.12 \n"]
        {
            assert!(BundleHeader::parse(&[MAGIC, line.as_bytes()].concat()).is_err(), "{line}");
        }
    }
}
