//! Checks that the top-level modules of the agent's crates and of `odeon` import only downwards, so that they form no cycle.

use crate::tidy::{root, rust_files};
use std::collections::{BTreeMap, BTreeSet};

const CRATES: [&str; 6] = ["sys", "convention", "router", "store", "node", "odeon"];

/// The layers of `crates/odeon`, from the bottom. A module may use those of lower layers, but none of its own layer.
const ODEON_LAYERS: [&[&str]; 6] = [
    &["clock", "error"],
    &["data"],
    &["runtime"],
    &["link", "local", "log"],
    &["client", "testing", "web", "worker", "prelude"],
    &["dynamic", "fuzz", "hidden", "simulation"],
];

/// For each top-level module, the others that it uses.
type Imports = BTreeMap<String, BTreeSet<String>>;

fn identifiers(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_').filter(|word| !word.is_empty())
}

/// Returns the first segment of the path at the start of `text`, or of each path in a group such as `{a::B, c::{D, E}}`.
fn first_segments(text: &str) -> Vec<&str> {
    let Some(group) = text.strip_prefix('{') else { return identifiers(text).take(1).collect() };
    let mut starts = vec![0];
    let mut depth = 0;
    for (at, letter) in group.char_indices() {
        match letter {
            '{' => depth += 1,
            '}' if depth == 0 => {
                return starts.iter().filter_map(|start| identifiers(&group[*start..at]).next()).collect();
            }
            '}' => depth -= 1,
            ',' if depth == 0 => starts.push(at),
            _ => {}
        }
    }
    Vec::new()
}

/// Maps each name at the root of a crate to the module that defines it.
fn root_names(lib: &str) -> BTreeMap<&str, &str> {
    let mut names = BTreeMap::new();
    for statement in lib.split(';') {
        let mut words = identifiers(statement).skip_while(|word| !["use", "mod"].contains(word)).skip(1);
        if let Some(module) = words.next() {
            names.extend(words.map(|name| (name, module)).filter(|(name, _)| name.starts_with(char::is_uppercase)));
            names.insert(module, module);
        }
    }
    names
}

/// `files` are the paths below `src` with their text.
fn imports(files: &[(String, String)]) -> Imports {
    let code = |text: &str| text.lines().filter_map(|line| line.split("//").next()).collect::<Vec<_>>().join("\n");
    let lib = files.iter().find(|(path, _)| path == "lib.rs").map(|(_, text)| code(text)).unwrap_or_default();
    let names = root_names(&lib);
    let mut imports = Imports::new();
    for (path, text) in files.iter().filter(|(path, _)| path != "lib.rs") {
        let segments: Vec<&str> = path.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect();
        let text = code(text);
        let to_root = format!("\nuse {}", "super::".repeat(segments.len()));
        let paths = text.split("crate::").skip(1).chain(text.split(&to_root).skip(1));
        let used = paths.flat_map(first_segments).filter_map(|name| names.get(name).copied());
        imports
            .entry(segments[0].to_owned())
            .or_default()
            .extend(used.filter(|used| *used != segments[0]).map(str::to_owned));
    }
    imports
}

/// Removes the modules from the bottom and from the top. Those that remain are in or between cycles.
fn in_cycles(mut imports: Imports) -> Imports {
    loop {
        let before = imports.clone();
        let is_used = |module: &String| before.values().any(|used| used.contains(module));
        imports.values_mut().for_each(|used| used.retain(|module| before.contains_key(module)));
        imports.retain(|module, used| !used.is_empty() && is_used(module));
        if imports == before {
            return imports;
        }
    }
}

/// Returns the imports that do not lead to a lower layer.
fn not_downwards(imports: &Imports, layers: &[&[&str]]) -> Vec<String> {
    let layer_of = |module: &str| {
        layers.iter().position(|layer| layer.contains(&module)).unwrap_or_else(|| panic!("`{module}` is in no layer"))
    };
    let mut found = Vec::new();
    for (module, used) in imports {
        let layer = layer_of(module);
        // The other names are crates whose items the root exports.
        let modules = used.iter().filter(|used| imports.contains_key(*used));
        found.extend(modules.filter(|used| layer_of(used) >= layer).map(|used| format!("{module} uses {used}")));
    }
    found
}

fn imports_of_crate(name: &str) -> Imports {
    let folder = format!("crates/{name}/src");
    let relative = |path: std::path::PathBuf| path.strip_prefix(root().join(&folder)).unwrap().display().to_string();
    let files: Vec<_> = rust_files(&folder).into_iter().map(|(path, text)| (relative(path), text)).collect();
    let imports = imports(&files);
    assert!(imports.values().any(|used| !used.is_empty()) || name == "sys", "no imports were found in {folder}");
    imports
}

#[test]
fn the_modules_of_a_crate_form_no_cycle() {
    for name in CRATES {
        assert_eq!(
            in_cycles(imports_of_crate(name)),
            Imports::new(),
            "these modules of crates/{name} import each other"
        );
    }
}

#[test]
fn the_modules_of_odeon_import_only_from_lower_layers() {
    assert_eq!(not_downwards(&imports_of_crate("odeon"), &ODEON_LAYERS), Vec::<String>::new());
}

#[test]
fn an_import_within_a_layer_is_found() {
    let files = [
        (
            "lib.rs",
            "mod high;
mod low;
mod other;
pub use library::Address;",
        ),
        ("high.rs", "use crate::{Address, low::Queue, other::Part};"),
        ("low.rs", ""),
        ("other.rs", "use crate::low::Queue;"),
    ];
    let imports = imports(&files.map(|(path, text)| (path.to_owned(), text.to_owned())));
    assert_eq!(not_downwards(&imports, &[&["low"], &["high", "other"]]), ["high uses other"]);
}

#[test]
fn a_cycle_is_found_through_groups_and_re_exports() {
    let files = [
        ("lib.rs", "mod high;\nmod low;\nmod other;\npub use high::{Agent, inner::Part};"),
        ("high/inner.rs", "//! Text.\nuse super::super::low::Queue;"),
        ("low.rs", "use crate::{other::{a, b}, Part};"),
        ("other.rs", "// See crate::high."),
    ];
    let found = in_cycles(imports(&files.map(|(path, text)| (path.to_owned(), text.to_owned()))));
    assert_eq!(found.keys().collect::<Vec<_>>(), ["high", "low"]);
}
