//! Generates `docs/cli.md` from the help texts.

use super::page::{Parts, table_head, table_row};
use crate::args::help::{self, GROUPS};
use clap::{Arg, Command};

/// Returns an argument as it is typed, for example `--data DIR`.
pub(super) fn usage(arg: &Arg) -> String {
    let value =
        arg.get_value_names().map_or_else(|| arg.get_id().as_str().to_uppercase(), |names| names[0].to_string());
    match arg.get_long() {
        Some(flag) if arg.get_action().takes_values() && !arg.is_require_equals_set() => format!("--{flag} {value}"),
        Some(flag) => format!("--{flag}"),
        None => value,
    }
}

fn row(arg: &Arg) -> String {
    let mut text = arg.get_help().map(ToString::to_string).unwrap_or_default();
    let defaults = arg.get_default_values().iter().filter(|_| arg.get_action().takes_values());
    text.extend(defaults.map(|value| format!(" [default: {}]", value.display())));
    text.extend(arg.get_env().map(|variable| format!(" [env: {}]", variable.display())));
    table_row(&[&format!("`{}`", usage(arg)), &text])
}

fn options(command: &Command) -> String {
    let rows: String = command.get_arguments().filter(|arg| !arg.is_hide_set()).map(row).collect();
    if rows.is_empty() { rows } else { format!("\n{}{rows}", table_head(&["argument", "meaning"])) }
}

fn section(parent: &str, command: &Command) -> String {
    let name = format!("{parent} {}", command.get_name());
    let about = command.get_long_about().or(command.get_about()).unwrap();
    let mut text = format!("\n### {name}\n\n{}.\n{}", about.to_string().trim_end_matches('.'), options(command));
    let examples =
        command.get_after_help().map(|examples| examples.to_string().replace("Examples:", "").replace("\n  ", "\n"));
    text.extend(examples.map(|examples| format!("\n```sh{examples}\n```\n")));
    text.extend(command.get_subcommands().map(|child| section(&name, child)));
    text
}

#[test]
fn the_reference_page_is_current() {
    let root = help::command();
    let mut text = format!("Every command also takes these options:\n{}", options(&root));
    for (title, names) in GROUPS {
        text.push_str(&format!("\n## {title}\n"));
        text.extend(names.iter().map(|name| section("odeon", root.find_subcommand(name).unwrap())));
    }
    let mut parts = Parts::default();
    parts.set("commands", text);
    parts.assert_current("cli.md");
}
