//! Records dead letters for the dashboard. Publishing them costs the senders time, so they are recorded only while a dashboard requests
//! them.

use super::journal::Journal;
use odeon_protocol::{DeadLetter, Time, api::DeadLetterRow, frame::Codec};
use odeon_sys::clock::unix_millis;
use std::time::Duration;

/// Recording ends this long after the last request.
const RECORDING: Duration = Duration::from_secs(600);
const LISTED: usize = 200;

/// The recent dead letters of all hosts.
#[derive(Debug, Default)]
pub(crate) struct RecentLetters {
    last_request: Option<Time>,
    letters: Journal<DeadLetterRow>,
}

impl RecentLetters {
    pub(crate) fn is_recording(&self, now: Time) -> bool {
        self.last_request.is_some_and(|last| now.since(last) < RECORDING)
    }

    pub(crate) fn record(&mut self, letter: &DeadLetter, now: Time) {
        if !self.is_recording(now) {
            return;
        }
        let is_json = letter.codec == Codec::Json && !letter.is_cut();
        let row = DeadLetterRow {
            time: unix_millis(),
            host: letter.host.clone(),
            from: letter.from.to_string(),
            to: letter.to.to_string(),
            message: letter.message.clone(),
            kind: letter.reason.word().to_owned(),
            text: letter.text.clone(),
            may_have_run: letter.may_have_run,
            body: is_json.then(|| serde_json::from_slice(&letter.body).ok()).flatten(),
            count: letter.count,
            missed: letter.missed,
        };
        // Parsed JSON takes many times the memory of its text.
        let bytes = row.text.len() + row.to.len() + if is_json { 16 * letter.body.len() } else { 0 };
        self.letters.push(row, bytes);
    }

    /// Returns the last letters, the oldest first, and begins or prolongs the recording.
    pub(crate) fn request(&mut self, now: Time) -> Vec<DeadLetterRow> {
        self.last_request = Some(now);
        let mut letters: Vec<_> = self.letters.iter().rev().take(LISTED).cloned().collect();
        letters.reverse();
        letters
    }
}
