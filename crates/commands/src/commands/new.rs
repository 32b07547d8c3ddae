//! `odeon new NAME`: runs `cargo init` in a new directory, and adds a durable actor with a test, a Dockerfile and Compose files.

use crate::{
    failure::{CommandFailure, CommandOutcome},
    output,
};
use serde_json::json;
use std::{
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// The path of each file in the new crate, and its template.
const FILES: [(&str, &str); 7] = [
    ("Cargo.toml", include_str!("../../templates/manifest.toml")),
    ("src/main.rs", include_str!("../../templates/main.rs")),
    ("README.md", include_str!("../../templates/readme.md")),
    ("Dockerfile", include_str!("../../templates/Dockerfile")),
    (".dockerignore", include_str!("../../templates/dockerignore")),
    ("compose.yaml", include_str!("../../templates/compose.yaml")),
    ("cluster/compose.yaml", include_str!("../../templates/cluster.yaml")),
];
const NAME_BYTES_MAX: usize = 64;
/// The clone that this program was built from.
const OWN_SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// Creates the crate in the new directory `path`. `odeon` is the value of `--odeon`.
pub(crate) fn run(path: &Path, odeon: Option<&str>, as_json: bool) -> CommandOutcome {
    let (name, source) = (crate_name(path)?, dependency(odeon)?);
    create_directory(path)?;
    // The directory did not exist before, so it contains nothing of the user's.
    let clean_up = || drop(fs::remove_dir_all(path));
    cargo_init(path).inspect_err(|_| clean_up())?;
    for (file, template) in FILES {
        let text = template.replace("{{name}}", name).replace("{{source}}", &source);
        let folder = path.join(file).parent().map_or(Ok(()), fs::create_dir_all);
        if let Err(error) = folder.and_then(|()| fs::write(path.join(file), text)) {
            clean_up();
            return Err(CommandFailure::failed(format!("new: cannot write {}: {error}", path.join(file).display())));
        }
    }
    if as_json {
        output::json(
            &json!({ "name": name, "path": path.display().to_string(), "files": FILES.map(|(file, _)| file) }),
        );
    } else {
        output::line(format!("created the crate {}", path.display()));
        output::note("Run `cargo test` there. Its README.md shows how to run it on three hosts");
    }
    Ok(())
}

/// Returns the last part of the path, if it can be the name of a crate, of a deployment and of a compose project.
fn crate_name(path: &Path) -> Result<&str, CommandFailure> {
    let name = path.file_name().unwrap_or(path.as_os_str()).to_str().unwrap_or_default();
    let is_valid = name.len() <= NAME_BYTES_MAX
        && name.starts_with(|letter: char| letter.is_ascii_lowercase())
        && name.ends_with(|letter: char| letter.is_ascii_alphanumeric())
        && name.chars().all(|letter| matches!(letter, 'a'..='z' | '0'..='9' | '-' | '_'));
    if !is_valid {
        return Err(CommandFailure::usage(format!(
            "new: {name:?} is not a valid name. Use up to {NAME_BYTES_MAX} lower-case letters and digits, with `-` or `_` \
             between them, and begin with a letter"
        )));
    }
    if ["odeon", "tokio"].contains(&name) {
        return Err(CommandFailure::usage(format!("new: the crate depends on `{name}`, so it needs another name")));
    }
    Ok(name)
}

/// Returns the TOML that tells Cargo where the `odeon` crate is.
fn dependency(odeon: Option<&str>) -> Result<String, CommandFailure> {
    if let Some(url) = odeon.filter(|odeon| odeon.contains("://")) {
        return Ok(format!("git = {}", toml::Value::from(url)));
    }
    let library = library_in(Path::new(odeon.unwrap_or(OWN_SOURCE))).ok_or_else(|| {
        let cause = match odeon {
            Some(path) => format!("{path} is not a clone of Odeon"),
            None => "the source code that this program was built from is not on this machine".to_owned(),
        };
        CommandFailure::usage(format!(
            "new: {cause}. Give the path of a clone or the URL of Odeon's repository with --odeon"
        ))
    })?;
    Ok(format!("path = {}", toml::Value::from(library.display().to_string())))
}

/// Returns the absolute path of the `odeon` crate, given a clone or that crate's own directory.
fn library_in(clone: &Path) -> Option<PathBuf> {
    let is_library = |folder: &PathBuf| {
        fs::read_to_string(folder.join("Cargo.toml"))
            .is_ok_and(|text| text.lines().any(|line| line == "name = \"odeon\""))
            && folder.join("src/lib.rs").exists()
    };
    [clone.join("crates/odeon"), clone.to_owned()].into_iter().find(is_library)?.canonicalize().ok()
}

/// Creates the directory and its parents. It fails if the directory exists, even if another program has only just created it.
fn create_directory(path: &Path) -> CommandOutcome {
    let failed = |error| CommandFailure::failed(format!("new: cannot create {}: {error}", path.display()));
    let created = fs::create_dir(path).or_else(|error| match path.parent() {
        Some(parent) if error.kind() == ErrorKind::NotFound => {
            fs::create_dir_all(parent).and_then(|()| fs::create_dir(path))
        }
        _ => Err(error),
    });
    created.map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => {
            CommandFailure::failed(format!("new: {} already exists. Choose another name", path.display()))
        }
        _ => failed(error),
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
    use super::*;

    #[test]
    fn a_name_is_the_last_part_of_the_path_and_needs_no_quoting() {
        assert_eq!(crate_name(Path::new("projects/my-shop_2/")).unwrap(), "my-shop_2");
        for wrong in ["", ".", "..", "2fast", "My", "my shop", "a\"b", "shop-", "größe", "odeon", &"x".repeat(65)] {
            assert!(crate_name(Path::new(wrong)).is_err(), "{wrong}");
        }
    }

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

    #[test]
    fn a_name_that_cargo_refuses_leaves_no_directory() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("projects/test");
        let failure = run(&path, None, true).unwrap_err();
        assert!(failure.text.contains("`test`") && !failure.text.contains("--name"), "{failure:?}");
        assert!(!path.exists());
    }

    #[test]
    fn a_path_below_a_file_is_reported_with_its_cause() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let failure = run(&file.path().join("shop"), None, true).unwrap_err();
        assert!(failure.text.contains("Not a directory"), "{failure:?}");
    }

    #[test]
    fn an_existing_directory_is_left_unchanged() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("shop");
        run(&path, None, true).unwrap();
        for (file, _) in FILES {
            assert!(!fs::read_to_string(path.join(file)).unwrap().contains("{{"), "{file}");
        }
        fs::write(path.join("src/main.rs"), "mine").unwrap();
        assert!(run(&path, None, true).unwrap_err().text.contains("already exists"));
        assert_eq!(fs::read_to_string(path.join("src/main.rs")).unwrap(), "mine");
    }
}
