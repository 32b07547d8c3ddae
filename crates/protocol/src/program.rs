//! What a worker declares about its program in the handshake: the number of its processes, and the age of its code.
//!
//! The agent needs both before it admits the worker. They travel in [`Extension::Program`].

use crate::{
    appended::decode_known,
    control::DecodeError,
    frame::{Extension, Frame},
    limits::PROCESSES_MAX,
};
use serde::{Deserialize, Serialize};
use std::str::FromStr;

/// The environment variable that overrides a worker's [`ProcessCount`].
pub const PROCESSES_VARIABLE: &str = "ODEON_PROCESSES";

/// The contents of [`Extension::Program`] on a `Hello`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramInfo {
    /// How many processes of the worker the agent should run.
    pub processes: ProcessCount,
    /// When interpreted code was last changed, in nanoseconds since 1970. Without it, the agent uses the time of the executable.
    pub built: Option<i64>,
}

impl ProgramInfo {
    /// Reads the extension of a `Hello`. A frame without it has the default.
    ///
    /// # Errors
    ///
    /// Fails if the extension cannot be decoded.
    pub fn of_frame(frame: &Frame) -> Result<Self, DecodeError> {
        extension_of(frame).map_or_else(|| Ok(Self::default()), decode_known)
    }
}

fn extension_of(frame: &Frame) -> Option<&[u8]> {
    frame.extensions().flatten().find_map(|extension| match extension {
        Extension::Program(bytes) => Some(bytes),
        _ => None,
    })
}

/// The number of processes of one worker on one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProcessCount {
    /// This many.
    Fixed(usize),
    /// One for each core of the host.
    PerCore,
}

impl Default for ProcessCount {
    fn default() -> Self {
        Self::Fixed(1)
    }
}

impl ProcessCount {
    /// Returns the count if it is in range.
    ///
    /// # Errors
    ///
    /// Fails if a fixed count is 0 or above [`PROCESSES_MAX`].
    pub fn checked(self) -> Result<Self, String> {
        match self {
            Self::Fixed(1..=PROCESSES_MAX) | Self::PerCore => Ok(self),
            Self::Fixed(count) => Err(format!("a worker can have 1 to {PROCESSES_MAX} processes, not {count}")),
        }
    }

    /// Returns the number of processes on a host with this many cores. It is always in range.
    #[must_use]
    pub fn on_host(self, cores: usize) -> usize {
        let count = match self {
            Self::Fixed(count) => count,
            Self::PerCore => cores,
        };
        count.clamp(1, PROCESSES_MAX)
    }
}

/// Parses a value of [`PROCESSES_VARIABLE`].
impl FromStr for ProcessCount {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let count = if text == "cores" { Some(Self::PerCore) } else { text.parse().ok().map(Self::Fixed) };
        count.and_then(|count| count.checked().ok()).ok_or_else(|| {
            format!("{PROCESSES_VARIABLE} is {text:?}. Set it to a number from 1 to {PROCESSES_MAX}, or to `cores`")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        control::encode,
        frame::{Header, Kind},
    };

    fn read(extensions: &[Extension<'_>]) -> Result<ProgramInfo, DecodeError> {
        ProgramInfo::of_frame(&Frame::new(Header::new(Kind::Control), extensions, &[]))
    }

    #[test]
    fn the_extension_is_optional_and_may_grow() {
        let info = ProgramInfo { processes: ProcessCount::Fixed(3), built: Some(2) };
        assert_eq!(encode(&info), [0, 3, 1, 4]);
        assert_eq!(read(&[Extension::Program(&[0, 3, 1, 4, 99])]), Ok(info));
        assert_eq!(read(&[]), Ok(ProgramInfo { processes: ProcessCount::Fixed(1), built: None }));
        assert!(read(&[Extension::Program(&[7])]).is_err());
    }

    #[test]
    fn a_count_is_always_in_range() {
        assert_eq!("4".parse(), Ok(ProcessCount::Fixed(4)));
        assert_eq!("cores".parse(), Ok(ProcessCount::PerCore));
        for text in ["0", "-1", "257", "many", "1.5"] {
            assert!(text.parse::<ProcessCount>().unwrap_err().contains("from 1 to 256"), "{text}");
        }
        assert_eq!([0, 8, 1000].map(|cores| ProcessCount::PerCore.on_host(cores)), [1, 8, PROCESSES_MAX]);
    }
}
