//! Reads an agent's configuration file.

use crate::{
    args::{AgentSettings, layers::Repeated},
    failure::CommandFailure,
    toml_errors,
};
use serde::Deserialize;
use std::path::Path;

pub(super) fn read(path: &Path) -> Result<AgentSettings, CommandFailure> {
    let text = std::fs::read_to_string(path)
        .map_err(|error| CommandFailure::usage(format!("agent: --config {}: {error}", path.display())))?;
    let text = text.trim_start_matches('\u{feff}');
    let wrong = |why: String| CommandFailure::usage(format!("agent: --config {}, {why}", path.display()));
    let invalid = |error| wrong(toml_errors::explain(&error, text));
    let settings = toml::from_str(text).map_err(invalid)?;
    let section: CapabilitySection = toml::from_str(text).map_err(invalid)?;
    if let Some(key) = section.misplaced_key() {
        let line = last_line_of(key, text);
        return Err(wrong(format!(
            "line {line}: {key:?} is not a capability. Put settings above the first [section]. For a capability with the name \
             of a setting, write `capability = [\"{key}=VALUE\"]` there"
        )));
    }
    Ok(settings)
}

/// The capabilities in the form in which the file has them.
#[derive(Deserialize)]
struct CapabilitySection {
    capability: Option<Repeated>,
}

impl CapabilitySection {
    /// Returns a key that is not a capability. TOML assigns every key below `[capability]` to that table.
    fn misplaced_key(&self) -> Option<&str> {
        let Some(Repeated::Table(table)) = &self.capability else { return None };
        let misplaced = table.iter().find(|(key, value)| is_setting(key) || value.is_array() || value.is_table());
        misplaced.map(|(key, _)| key.as_str())
    }
}

fn is_setting(key: &str) -> bool {
    key == "config" || AgentSettings::KEYS.contains(&key.replace('-', "_").as_str())
}

/// Returns the number of the last line that begins with `key`. A misplaced key is below the same key of the top level.
fn last_line_of(key: &str, text: &str) -> usize {
    let has_key = |line: &str| line.trim_start().trim_start_matches(['"', '\'']).starts_with(key);
    text.lines().enumerate().filter(|(_, line)| has_key(line)).last().map_or(1, |(index, _)| index + 1)
}
