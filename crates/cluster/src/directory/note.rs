//! A human-readable note in the directory, which the next feature level adds. It is the example of how a level adds a feature.

use super::{Change, Decision, Denied, Directory, names::check_size};

/// The maximum length of the note.
const NOTE_BYTES_MAX: usize = 256;

impl Directory {
    /// Returns the note, which is empty until one is set.
    #[must_use]
    pub fn note(&self) -> &str {
        &self.state.note
    }

    pub(super) fn take_note(&self, text: &str) -> Result<Decision, Denied> {
        check_size("the note", text.len(), NOTE_BYTES_MAX)?;
        let changes = if text == self.state.note { Vec::new() } else { vec![Change::Noted(text.to_owned())] };
        Ok(Decision::done(changes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        directory::{Answer, Command},
        testing::founded,
    };

    fn note(text: &str) -> Command {
        Command::Note { text: text.to_owned() }
    }

    #[test]
    fn the_note_is_stored_and_replicated() {
        let mut directory = founded();
        let mut copy = directory.without_secrets();
        copy.follow(&directory.apply(&note("upgraded")).delta.unwrap()).unwrap();
        assert_eq!((directory.note(), copy.note()), ("upgraded", "upgraded"));
        assert_eq!(directory.apply(&note("upgraded")).delta, None);
        let long = directory.apply(&note(&"x".repeat(NOTE_BYTES_MAX + 1))).answer;
        assert!(matches!(long, Answer::Denied(Denied::TooBig { .. })), "{long:?}");
    }

    /// The note is appended to the snapshot, so a snapshot without a note has the format of an older build.
    #[test]
    fn a_snapshot_without_a_note_is_readable() {
        let mut directory = founded();
        let before = postcard::to_stdvec(&directory).unwrap();
        directory.apply(&note("a"));
        let after = postcard::to_stdvec(&directory).unwrap();
        assert_eq!(after.len(), before.len() + 2, "nothing is written of it before it is used");
        assert_eq!(postcard::from_bytes::<Directory>(&before).unwrap().note(), "");
        assert_eq!(postcard::from_bytes::<Directory>(&after).unwrap().note(), "a");
    }
}
