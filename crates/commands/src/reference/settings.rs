//! Generates the table of `docs/settings.md` from the arguments of `odeon agent`.

use super::{cli::usage, page::Parts};
use crate::args::{AgentSettings, help};

const HEADS: [&str; 5] = ["flag", "key in the file", "variable", "default", "meaning"];

/// Removes a note such as ` [default: 24]` from a help text, and returns its value.
fn take_note(help: &mut String, name: &str) -> Option<String> {
    let (before, rest) = help.split_once(&format!(" [{name}: "))?;
    let (value, after) = rest.split_once(']')?;
    let value = value.to_owned();
    *help = format!("{before}{after}");
    Some(value)
}

fn code(text: &str) -> String {
    format!("`{text}`")
}

#[test]
fn the_reference_page_is_current() {
    let root = help::command();
    let mut parts = Parts::default();
    for arg in root.find_subcommand("agent").unwrap().get_arguments().filter(|arg| !arg.is_hide_set()) {
        let mut help = arg.get_long_help().or(arg.get_help()).unwrap().to_string();
        let name = arg.get_id().as_str();
        let key = if AgentSettings::KEYS.contains(&name) { code(name) } else { "none".to_owned() };
        let variable = take_note(&mut help, "env").or_else(|| Some(arg.get_env()?.display().to_string()));
        let variable = variable.unwrap_or_else(|| panic!("the setting {name} has no variable"));
        let default = match take_note(&mut help, "default") {
            Some(description) if description.contains(' ') => description,
            Some(value) => code(&value),
            None if arg.is_require_equals_set() => code("false"),
            None => "none".to_owned(),
        };
        let meaning = format!("{}.", help.replace("\n\n", " ").trim_end_matches('.'));
        parts.add_row("settings", &HEADS, &[&code(&usage(arg)), &key, &code(&variable), &default, &meaning]);
    }
    parts.assert_current("settings.md");
}
