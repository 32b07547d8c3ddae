//! Rules of the code base that the compiler does not know: which crate may see which, and what stays out of where.

use serde_json::Value;
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// Every crate, and the workspace's crates that it may depend on (not counting its tests).
///
/// The arrows that are absent matter most: `cluster` decides without doing, `odeon` does not know `node`, and `node`
/// knows no user type. A new crate or a new arrow needs a decision record.
const ARROWS: [(&str, &[&str]); 22] = [
    ("odeon-protocol", &[]),
    ("odeon-macros", &[]),
    ("odeon-cluster", &["odeon-protocol"]),
    ("odeon-transport", &["odeon-protocol"]),
    ("odeon-sys", &["odeon-protocol"]),
    ("odeon-convention", &["odeon-protocol", "odeon-cluster", "odeon-transport", "odeon-sys"]),
    ("odeon-router", &["odeon-protocol", "odeon-cluster", "odeon-transport", "odeon-sys"]),
    ("odeon-store", &["odeon-protocol", "odeon-cluster", "odeon-sys", "odeon-convention", "odeon-router"]),
    (
        "odeon-node",
        &[
            "odeon-protocol",
            "odeon-cluster",
            "odeon-transport",
            "odeon-sys",
            "odeon-convention",
            "odeon-router",
            "odeon-store",
        ],
    ),
    ("odeon", &["odeon-protocol", "odeon-cluster", "odeon-transport", "odeon-macros"]),
    ("odeon-bench", &["odeon-protocol", "odeon-transport", "odeon"]),
    ("odeon-python", &["odeon"]),
    ("chat", &["odeon"]),
    ("crawl", &["odeon"]),
    ("flights", &["odeon"]),
    ("poll", &["odeon"]),
    ("probe", &["odeon"]),
    ("shop", &["odeon"]),
    ("odeon-cli", &["odeon-commands"]),
    ("odeon-commands", &["odeon-protocol", "odeon-transport", "odeon-node", "odeon", "odeon-bench", "poll"]),
    (
        "odeon-testkit",
        &["odeon-protocol", "odeon-cluster", "odeon-transport", "odeon-node", "odeon", "poll", "probe", "odeon-cli"],
    ),
    ("odeon-tests", &["odeon-protocol"]),
];

/// What the crates that only say and decide must not do. Time and chance are their arguments.
const DOING: [&str; 12] = [
    "tokio",
    "Instant::now",
    "SystemTime",
    "std::fs",
    "std::io",
    "std::thread",
    "std::process",
    "std::env",
    "TcpStream",
    "UdpSocket",
    "UnixStream",
    "rand::rng",
];

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned()
}

fn cargo(arguments: &[&str]) -> String {
    let output = Command::new(env!("CARGO")).args(arguments).arg("--offline").current_dir(root()).output().unwrap();
    assert!(output.status.success(), "cargo {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// The files below a directory whose names end in one of `endings`, without what is built.
fn files(directory: &Path, endings: &[&str], found: &mut Vec<PathBuf>) {
    let mut entries: Vec<PathBuf> = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    entries.sort();
    for path in entries {
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if path.is_dir() && !["target", ".git"].contains(&name.as_str()) {
            files(&path, endings, found);
        } else if path.is_file() && endings.iter().any(|ending| name.ends_with(ending)) {
            found.push(path);
        }
    }
}

pub(crate) fn rust_files(directory: &str) -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    files(&root().join(directory), &[".rs"], &mut found);
    assert!(!found.is_empty(), "nothing in {directory}");
    found.into_iter().map(|path| (path.clone(), fs::read_to_string(path).unwrap())).collect()
}

#[test]
fn the_arrows_between_crates_are_those_of_the_design() {
    let metadata: Value = serde_json::from_str(&cargo(&["metadata", "--no-deps", "--format-version", "1"])).unwrap();
    let packages = metadata["packages"].as_array().unwrap();
    let names: BTreeSet<&str> = packages.iter().map(|package| package["name"].as_str().unwrap()).collect();
    let known: BTreeSet<&str> = ARROWS.iter().map(|(name, _)| *name).collect();
    assert_eq!(names, known, "a new crate needs a decision record and a line in ARROWS");
    for package in packages {
        let name = package["name"].as_str().unwrap();
        let (_, allowed) = ARROWS.iter().find(|(known, _)| *known == name).unwrap();
        let dependencies = package["dependencies"].as_array().unwrap();
        for dependency in dependencies.iter().filter(|dependency| dependency["kind"].is_null()) {
            let on = dependency["name"].as_str().unwrap();
            assert!(!known.contains(on) || allowed.contains(&on), "{name} must not depend on {on}");
        }
    }
}

#[test]
fn users_of_odeon_build_no_quic_tls_or_gossip() {
    let tree = cargo(&["tree", "--package", "odeon", "--edges", "normal", "--prefix", "none"]);
    let crates: BTreeSet<&str> = tree.lines().filter_map(|line| line.split(' ').next()).collect();
    assert!(crates.contains("odeon-protocol"), "the tree is not read: {tree}");
    for heavy in [
        "quinn",
        "quinn-proto",
        "rustls",
        "ring",
        "aws-lc-rs",
        "rcgen",
        "openraft",
        "redb",
        "foca",
        "imbl",
        "odeon-node",
    ] {
        assert!(
            !crates.contains(heavy),
            "odeon depends on {heavy}: `cargo tree -p odeon -e normal -i {heavy}` says why"
        );
    }
}

/// Lists the crates and features of one package's build, without the features that the rest of the workspace enables.
fn features_of(package: &str) -> String {
    cargo(&["tree", "--package", package, "--edges", "normal", "--prefix", "none", "--format", "{lib} {f}"])
}

#[test]
fn users_compile_no_test_support_and_no_sqlite() {
    for package in ["odeon", "odeon-cli"] {
        let tree = features_of(package);
        assert!(tree.contains("odeon_protocol"), "the tree was not parsed: {tree}");
        for unwanted in ["simulation", "test-util", "sqlite"] {
            let line = tree.lines().find(|line| line.contains(unwanted));
            assert_eq!(line, None, "a build of {package} includes {unwanted}");
        }
    }
}

#[test]
fn the_agent_enables_tls_1_2_for_postgres_itself() {
    let tree = features_of("odeon-node");
    let rustls = tree.lines().find(|line| line.starts_with("rustls ")).unwrap();
    assert!(rustls.contains("tls12"), "enable `tls12` in crates/store/Cargo.toml: {rustls}");
}

#[test]
fn the_demo_and_the_tests_share_their_build() {
    let resolve = |edges: &str, more: &[&str]| -> BTreeSet<String> {
        let arguments = ["tree", "--edges", edges, "--prefix", "none", "--format", "{p} {f}"];
        cargo(&[&arguments[..], more].concat()).lines().map(|line| line.replace(" (*)", "")).collect()
    };
    let demo = resolve("normal,build", &[]);
    let tests = resolve("normal,build,dev", &["--workspace"]);
    let compiled_twice: Vec<_> = demo.difference(&tests).collect();
    assert!(compiled_twice.is_empty(), "enable the tests' features in crates/testkit/Cargo.toml: {compiled_twice:?}");
}

#[test]
fn what_decides_does_nothing() {
    for package in ["odeon-cluster", "odeon-protocol"] {
        let tree = cargo(&["tree", "--package", package, "--edges", "normal", "--prefix", "none"]);
        let doing = tree.lines().find(|line| ["tokio ", "rustix ", "mio "].iter().any(|name| line.starts_with(name)));
        assert_eq!(doing, None, "{package} depends on what does I/O");
    }
    for (path, text) in rust_files("crates/cluster/src").into_iter().chain(rust_files("crates/protocol/src")) {
        for (number, line) in product_lines(&text) {
            let found = DOING.iter().find(|word| line.contains(**word));
            assert!(
                found.is_none(),
                "{}:{number}: `{}` in a crate without I/O and clock",
                path.display(),
                found.unwrap()
            );
        }
    }
}

/// The numbered lines of a source file without comments and without what follows its `#[cfg(test)]`.
fn product_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.lines()
        .enumerate()
        .take_while(|(_, line)| line.trim() != "#[cfg(test)]")
        .filter(|(_, line)| !line.trim_start().starts_with("//"))
        .map(|(at, line)| (at + 1, line))
}

/// `cargo package` fails if a link is broken.
#[test]
fn every_published_crate_has_both_licences() {
    let mut manifests = Vec::new();
    files(&root().join("crates"), &["Cargo.toml"], &mut manifests);
    manifests.retain(|path| !fs::read_to_string(path).unwrap().contains("publish = false"));
    assert!(manifests.len() > 10, "{manifests:?}");
    for manifest in manifests {
        for licence in ["LICENSE-APACHE", "LICENSE-MIT"].map(|name| manifest.with_file_name(name)) {
            assert!(licence.is_file(), "{} is missing, or is a broken link", licence.display());
        }
    }
}

#[test]
fn no_path_of_one_machine_is_written_down() {
    // In two pieces, so that this file passes.
    let machine = [["/wo", "rk/"].concat(), ["/ro", "ot/"].concat(), ["/home", "/"].concat()];
    let mut found = Vec::new();
    files(&root(), &[".rs", ".toml", ".md", ".sh", ".yaml", ".yml", ".stderr", "Dockerfile", ".service"], &mut found);
    for path in found {
        let text = fs::read_to_string(&path).unwrap();
        for (at, line) in text.lines().enumerate() {
            let hit = machine.iter().find(|prefix| line.contains(prefix.as_str()));
            assert!(hit.is_none(), "{}:{}: {line}", path.display(), at + 1);
        }
    }
}

#[test]
fn what_references_offer_themselves_is_no_handlers_name() {
    let references = rust_files("crates/odeon/src/runtime/reference");
    let of_actors = |(_, text): &(PathBuf, String)| Some(text.split_once("impl<A: Actor> ActorRef<A> {")?.1.to_owned());
    let own = references.iter().find_map(of_actors).unwrap();
    let (own, _) = own.split_once("\n}").unwrap();
    let methods: Vec<&str> = own
        .lines()
        .filter_map(|line| line.trim().strip_prefix("pub "))
        .filter_map(|line| line.trim_start_matches("async ").strip_prefix("fn "))
        .filter_map(|line| line.split(['(', '<']).next())
        .collect();
    assert!(methods.contains(&"tell"), "the methods are not found: {methods:?}");
    let block = fs::read_to_string(root().join("crates/macros/src/actor/block.rs")).unwrap();
    for method in methods {
        assert!(block.contains(&format!("\"{method}\"")), "`TAKEN` in the macros lacks `{method}`");
    }
}

#[test]
fn the_macros_know_how_long_a_name_may_be() {
    let text = fs::read_to_string(root().join("crates/macros/src/attribute.rs")).unwrap();
    let expected = format!("const NAME_BYTES_MAX: usize = {};", odeon_protocol::limits::TYPE_NAME_BYTES_MAX);
    assert!(text.contains(&expected), "the macros lack `{expected}`");
}

#[test]
fn rust_in_the_book_is_compiled() {
    let crates = ["crates/odeon/src/lib.rs", "crates/examples/poll/src/lib.rs"];
    let compiled = crates.map(|file| fs::read_to_string(root().join(file)).unwrap()).concat();
    let mut pages = vec![root().join("README.md")];
    files(&root().join("docs"), &[".md"], &mut pages);
    for page in pages {
        let text = fs::read_to_string(&page).unwrap();
        let rust = text.lines().any(|line| line.starts_with("```rust"));
        let path = page.strip_prefix(root()).unwrap().display().to_string();
        let included = compiled.contains(&format!("../{path}\")]"));
        assert!(!rust || included, "{path} has Rust in it: name it in `mod book` of crates/odeon/src/lib.rs");
    }
}

/// These words were part of a private vocabulary that readers had to decode. `docs/concepts.md` has the terms to use.
#[test]
fn comments_and_messages_avoid_the_old_dialect() {
    #[rustfmt::skip]
    const WORDS: [&str; 8] = ["mend", "whoever", "counted back", "borne", "in vain", "of before", "stand by", "module s head"];
    let mut hits = Vec::new();
    for (path, text) in rust_files("crates").into_iter().chain(rust_files("tests")) {
        for (index, line) in text.lines().enumerate().filter(|(_, line)| !line.contains("const WORDS")) {
            // Inline code may quote a name.
            let prose = line.split('`').step_by(2).collect::<String>().to_lowercase();
            let words = prose.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
            let words = format!(" {} ", words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" "));
            // `anew` is also a public field and a JSON key, so it is only refused in comments.
            let in_comments = line.trim_start().starts_with("//").then_some("anew");
            if WORDS.into_iter().chain(in_comments).any(|word| words.contains(&format!(" {word} "))) {
                hits.push(format!("{}:{}: {line}", path.display(), index + 1));
            }
        }
    }
    assert!(hits.is_empty(), "{}", hits.join("\n"));
}
