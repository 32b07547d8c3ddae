//! `odeon new NAME`: creates a project with a durable actor, a test, a Dockerfile and Compose files.

mod python;
mod rust;

use crate::{
    args::NewArgs,
    failure::{CommandFailure, CommandOutcome},
    output,
};
use serde_json::json;
use std::{
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
};

const NAME_BYTES_MAX: usize = 64;
/// The clone that this program was built from.
const OWN_SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// The contents of a new project.
struct Template {
    noun: &'static str,
    /// The path and the text of each file. Both can have placeholders such as `{{name}}`.
    files: &'static [(&'static str, &'static str)],
    values: Vec<(&'static str, String)>,
    /// Prepares the empty directory.
    initialize: fn(&Path) -> CommandOutcome,
    advice: &'static str,
}

impl Template {
    /// Replaces the placeholders. A line is left out if it has a placeholder without a value.
    fn fill(&self, text: &str) -> String {
        let fill_line = |line: &str| {
            let mut parts = line.split("{{");
            let first = parts.next()?.to_owned();
            parts.try_fold(first, |filled, part| {
                let (key, rest) = part.split_once("}}")?;
                Some(filled + &self.values.iter().find(|(name, _)| *name == key)?.1 + rest)
            })
        };
        text.split_inclusive('\n').filter_map(fill_line).collect()
    }

    fn write(&self, directory: &Path) -> CommandOutcome {
        (self.initialize)(directory)?;
        self.files.iter().try_for_each(|(file, text)| {
            let path = directory.join(self.fill(file));
            let folder = path.parent().map_or(Ok(()), fs::create_dir_all);
            folder
                .and_then(|()| fs::write(&path, self.fill(text)))
                .map_err(|error| CommandFailure::failed(format!("new: cannot write {}: {error}", path.display())))
        })
    }
}

pub(crate) fn run(NewArgs { name: path, python, odeon }: &NewArgs, as_json: bool) -> CommandOutcome {
    let name = project_name(path)?;
    let odeon = odeon.as_deref();
    let mut template = if *python { python::template(name, odeon) } else { rust::template(name, odeon) }?;
    template.values.push(("name", name.to_owned()));
    create_directory(path)?;
    // The directory did not exist before, so it contains nothing of the user's.
    template.write(path).inspect_err(|_| drop(fs::remove_dir_all(path)))?;
    if as_json {
        let files: Vec<_> = template.files.iter().map(|(file, _)| template.fill(file)).collect();
        output::json(&json!({ "name": name, "path": path.display().to_string(), "files": files }));
    } else {
        output::line(format!("created the {} {}", template.noun, path.display()));
        output::note(template.advice);
    }
    Ok(())
}

/// Returns the last part of the path, if it can be the name of a package, of a deployment and of a compose project.
fn project_name(path: &Path) -> Result<&str, CommandFailure> {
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
    Ok(name)
}

/// Returns the path of the `odeon` crate in the clone that `--odeon` names, or in the one that this program was built from.
fn library_of(odeon: Option<&str>) -> Result<PathBuf, CommandFailure> {
    library_in(Path::new(odeon.unwrap_or(OWN_SOURCE))).ok_or_else(|| {
        let cause = match odeon {
            Some(path) if path.starts_with("git@") => format!("{path} is not a URL such as ssh://git@HOST/PATH"),
            Some(path) => format!("{path} is not a clone of Odeon"),
            None => "the source code that this program was built from is not on this machine".to_owned(),
        };
        CommandFailure::usage(format!(
            "new: {cause}. Give the path of a clone or the URL of Odeon's repository with --odeon"
        ))
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    fn create(path: &Path) -> CommandOutcome {
        run(&NewArgs { name: path.to_owned(), python: false, odeon: None }, true)
    }

    #[test]
    fn a_crate_cannot_have_the_name_of_a_dependency() {
        assert!(rust::template("odeon", None).is_err());
    }

    #[test]
    fn a_name_is_the_last_part_of_the_path_and_needs_no_quoting() {
        assert_eq!(project_name(Path::new("projects/my-shop_2/")).unwrap(), "my-shop_2");
        for wrong in ["", ".", "..", "2fast", "My", "my shop", "a\"b", "shop-", "größe", &"x".repeat(65)] {
            assert!(project_name(Path::new(wrong)).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_name_that_cargo_refuses_leaves_no_directory() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("projects/test");
        let failure = create(&path).unwrap_err();
        assert!(failure.text.contains("`test`") && !failure.text.contains("--name"), "{failure:?}");
        assert!(!path.exists());
    }

    #[test]
    fn a_path_below_a_file_is_reported_with_its_cause() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let failure = create(&file.path().join("shop")).unwrap_err();
        assert!(failure.text.contains("Not a directory"), "{failure:?}");
    }

    #[test]
    fn an_existing_directory_is_left_unchanged() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("shop");
        create(&path).unwrap();
        for (file, _) in rust::template("shop", None).unwrap().files {
            assert!(!fs::read_to_string(path.join(file)).unwrap().contains("{{"), "{file}");
        }
        fs::write(path.join("src/main.rs"), "mine").unwrap();
        assert!(create(&path).unwrap_err().text.contains("already exists"));
        assert_eq!(fs::read_to_string(path.join("src/main.rs")).unwrap(), "mine");
    }
}
