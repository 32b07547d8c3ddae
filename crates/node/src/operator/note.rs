//! Operator commands for the note that is stored in the name directory.

use super::OperatorService;
use odeon_protocol::{
    api::{DirectoryView, NoteReply},
    control::Refusal,
};

impl OperatorService {
    /// Writes the note if `text` is given. Otherwise returns the note and the version of each host's view of the name directory.
    pub(crate) async fn note(self, text: Option<String>) -> Result<NoteReply, Refusal> {
        if let Some(text) = text {
            self.convention.set_note(text.clone()).await?;
            return Ok(NoteReply { note: text, copies: None });
        }
        let note = self.convention.directory(|directory| directory.note().to_owned());
        let copies = self.convention.copies().await.into_iter();
        let copies = copies.map(|(name, version)| DirectoryView { name, version });
        Ok(NoteReply { note, copies: Some(copies.collect()) })
    }
}
