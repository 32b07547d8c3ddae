//! The template of a Rust crate.

use super::{Template, library_of};
use crate::failure::{CommandFailure, CommandOutcome};
use std::{
    path::Path,
    process::{Command, Stdio},
};

/// The path of each file in the new crate, and its template.
const FILES: [(&str, &str); 7] = [
    ("Cargo.toml", include_str!("../../../templates/manifest.toml")),
    ("src/main.rs", include_str!("../../../templates/main.rs")),
    ("README.md", include_str!("../../../templates/readme.md")),
    ("Dockerfile", include_str!("../../../templates/Dockerfile")),
    (".dockerignore", include_str!("../../../templates/dockerignore")),
    ("compose.yaml", include_str!("../../../templates/compose.yaml")),
    ("cluster/compose.yaml", include_str!("../../../templates/cluster.yaml")),
];

pub(super) fn template(name: &str, odeon: Option<&str>) -> Result<Template, CommandFailure> {
    if ["odeon", "tokio"].contains(&name) {
        return Err(CommandFailure::usage(format!("new: the crate depends on `{name}`, so it needs another name")));
    }
    Ok(Template {
        noun: "crate",
        files: &FILES,
        values: vec![("source", dependency(odeon)?), ("base", "ODEON_IMAGE: ${ODEON_IMAGE:-odeon}".to_owned())],
        initialize: cargo_init,
        advice: "Run `cargo test` there. Its README.md shows how to run it on three hosts",
    })
}

/// Returns the TOML that tells Cargo where the `odeon` crate is.
fn dependency(odeon: Option<&str>) -> Result<String, CommandFailure> {
    Ok(match odeon.filter(|odeon| odeon.contains("://")) {
        Some(url) => format!("git = {}", toml::Value::from(url)),
        None => format!("path = {}", toml::Value::from(library_of(odeon)?.display().to_string())),
    })
}

/// Lets Cargo set up version control and workspace membership. It also refuses reserved names.
fn cargo_init(path: &Path) -> CommandOutcome {
    let mut command = Command::new("cargo");
    command.args(["init", "--quiet", "--bin", "--"]).arg(path).stdin(Stdio::null());
    let ran = command.output().map_err(|error| {
        CommandFailure::failed(format!("new: cannot run `cargo`: {error}. Install Rust from https://rustup.rs"))
    })?;
    if ran.status.success() {
        return Ok(());
    }
    let printed = String::from_utf8_lossy(&ran.stderr);
    Err(CommandFailure::failed(format!("new: {}", cause_of(&printed))))
}

/// Returns Cargo's error with its root cause. The other lines recommend options such as `--name`, which `odeon new` does not have.
fn cause_of(printed: &str) -> String {
    let error = printed.lines().find_map(|line| line.strip_prefix("error: ")).unwrap_or(printed.trim());
    match printed.rsplit_once("Caused by:") {
        Some((_, cause)) => format!("{error}: {}", cause.trim()),
        None => error.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::{super::OWN_SOURCE, *};

    #[test]
    fn odeon_comes_from_a_url_or_from_a_clone() {
        assert_eq!(
            dependency(Some("https://example.com/odeon.git")).unwrap(),
            r#"git = "https://example.com/odeon.git""#
        );
        let own = dependency(None).unwrap();
        assert!(own.starts_with("path = \"/") && own.ends_with("/crates/odeon\""), "{own}");
        assert_eq!(dependency(Some(&format!("{OWN_SOURCE}/crates/odeon"))).unwrap(), own);
        assert!(dependency(Some(env!("CARGO_MANIFEST_DIR"))).unwrap_err().text.contains("is not a clone of Odeon"));
    }
}
