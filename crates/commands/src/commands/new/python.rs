//! The template of a Python project with FastAPI.

use super::{Template, library_of};
use crate::{failure::CommandFailure, python::Search};
use serde::Deserialize;
use std::{
    fmt::Display,
    process::{Command, Stdio},
};

const FILES: [(&str, &str); 11] = [
    ("pyproject.toml", include_str!("../../../templates/python/project.toml")),
    ("src/{{module}}/__init__.py", ""),
    ("src/{{module}}/actors.py", include_str!("../../../templates/python/actors.py")),
    ("src/{{module}}/web.py", include_str!("../../../templates/python/web.py")),
    ("tests/test_counter.py", include_str!("../../../templates/python/test_counter.py")),
    ("README.md", include_str!("../../../templates/python/readme.md")),
    (".gitignore", include_str!("../../../templates/python/gitignore")),
    ("Dockerfile", include_str!("../../../templates/python/Dockerfile")),
    (".dockerignore", include_str!("../../../templates/python/dockerignore")),
    ("compose.yaml", include_str!("../../../templates/compose.yaml")),
    ("cluster/compose.yaml", include_str!("../../../templates/cluster.yaml")),
];
/// The packages that the project or its dependencies import.
const IMPORTED: &str = "annotated_doc annotated_types anyio certifi click fastapi h11 httpcore httpx idna iniconfig odeon \
                        odeon_actors packaging pluggy py pydantic pydantic_core pygments pytest starlette test tests \
                        typing_extensions typing_inspection uvicorn";
/// Prints an [`Installation`].
const INSPECTION: &str = "
import importlib.metadata, json, keyword, sys, urllib.parse
found = next(iter(importlib.metadata.distributions(name='odeon-actors')), None)
origin = found and json.loads(found.read_text('direct_url.json') or '{}')
if origin and origin['url'].startswith('file:'):
    origin['path'] = urllib.parse.unquote(urllib.parse.urlparse(origin['url']).path)
print(json.dumps(dict(minor=sys.version_info.minor, reserved=[*keyword.kwlist, *sys.stdlib_module_names], origin=origin)))
";

/// The interpreter with which the project would be deployed.
#[derive(Deserialize)]
struct Installation {
    minor: u8,
    /// Keywords and the modules of the standard library.
    reserved: Vec<String>,
    /// `None` if Odeon's package is not installed.
    origin: Option<Origin>,
}

/// Where a package was installed from (PEP 610). All fields are empty for a package index.
#[derive(Deserialize)]
struct Origin {
    url: Option<String>,
    path: Option<String>,
    vcs_info: Option<Commit>,
}

#[derive(Deserialize)]
struct Commit {
    commit_id: String,
}

pub(super) fn template(name: &str, odeon: Option<&str>) -> Result<Template, CommandFailure> {
    let Installation { minor, reserved, origin } = inspect()?;
    let module = name.replace('-', "_");
    if reserved.contains(&module) || IMPORTED.split(' ').any(|package| package == module) {
        let text = format!("new: Python or a dependency already uses the name `{module}`. Choose another name");
        return Err(CommandFailure::usage(text));
    }
    let mut values = vec![
        ("module", module),
        ("python", format!("3.{minor}")),
        ("base", format!("PYTHON_IMAGE: ${{PYTHON_IMAGE:-python:3.{minor}-slim}}")),
        ("port", "8000".to_owned()),
    ];
    values.extend(source(odeon, origin)?.map(|source| ("source", source)));
    Ok(Template {
        noun: "project",
        files: &FILES,
        values,
        initialize: |_| Ok(()),
        advice: "Run `uv run pytest` there. Its README.md shows how to use pip instead, and how to run it on three hosts",
    })
}

fn inspect() -> Result<Installation, CommandFailure> {
    let failed = |why: &dyn Display| CommandFailure::failed(format!("new: {why}"));
    let python = Search::from_environment().preferred().map_err(|why| failed(&why))?;
    let ran = Command::new(&python).args(["-P", "-c", INSPECTION]).stdin(Stdio::null()).output();
    ran.ok().and_then(|ran| serde_json::from_slice(&ran.stdout).ok()).ok_or_else(|| {
        failed(&format_args!("{} is not a working Python 3.11 or later. Set ODEON_PYTHON to one", python.display()))
    })
}

/// Returns the TOML that tells uv where Odeon's package is, or `None` for the package index.
fn source(odeon: Option<&str>, origin: Option<Origin>) -> Result<Option<String>, CommandFailure> {
    let entry = |key: &str, value: &dyn Display| format!("{key} = {}", toml::Value::from(value.to_string()));
    let is_archive = odeon.is_some_and(|odeon| odeon.ends_with(".whl") || odeon.ends_with(".tar.gz"));
    Ok(Some(match (odeon, origin) {
        (Some(url), _) if url.contains("://") => {
            entry(if is_archive { "url" } else { "git" }, &url.trim_start_matches("git+"))
        }
        (Some(file), _) if is_archive => {
            let path =
                std::fs::canonicalize(file).map_err(|error| CommandFailure::usage(format!("new: {file}: {error}")))?;
            entry("path", &path.display())
        }
        (None, Some(Origin { url: Some(url), vcs_info: Some(commit), .. })) => {
            format!("{}, {}", entry("git", &url), entry("rev", &commit.commit_id))
        }
        (None, Some(Origin { path: Some(path), .. })) => entry("path", &path),
        (None, Some(Origin { url, .. })) => return Ok(url.map(|url| entry("url", &url))),
        _ => entry("path", &library_of(odeon)?.display().to_string().trim_end_matches("/crates/odeon")),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn odeon_comes_from_the_flag_or_from_where_it_was_installed() {
        let of = |flag, origin: Value| source(flag, serde_json::from_value(origin).unwrap()).unwrap();
        let wheel = json!({ "url": "file:///a%20b.whl", "path": "/a b.whl" });
        assert_eq!(of(None, wheel.clone()).unwrap(), r#"path = "/a b.whl""#);
        assert_eq!(of(Some("git+https://example.com/o"), wheel).unwrap(), r#"git = "https://example.com/o""#);
        let git = json!({ "url": "file:///o", "path": "/o", "vcs_info": { "commit_id": "abc" } });
        assert_eq!(of(None, git).unwrap(), r#"git = "file:///o", rev = "abc""#);
        assert_eq!(of(None, json!({})), None);
        let clone: toml::Table = of(None, Value::Null).unwrap().parse().unwrap();
        assert!(std::path::Path::new(clone["path"].as_str().unwrap()).join("pyproject.toml").exists());
        assert!(source(Some("missing.whl"), None).is_err());
    }
}
