//! Every release in the table of `docs/upgrading.md` has a changelog entry, upgrade notes, fixtures and an upgrade test.

use std::{fs, path::PathBuf};

fn path(name: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "..", name].iter().collect()
}

fn read(name: &str) -> String {
    fs::read_to_string(path(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

/// Returns the first word after `start` of each line that begins with it.
fn words_after<'a>(text: &'a str, start: &str) -> Vec<&'a str> {
    text.lines().filter_map(|line| line.strip_prefix(start)?.split([' ', '"']).next()).collect()
}

#[test]
fn releases_notes_and_fixtures_agree() {
    let notes = read("docs/upgrading.md");
    let table =
        notes.lines().skip_while(|line| !line.starts_with("| release |")).skip(2).take_while(|line| !line.is_empty());
    let rows: Vec<Vec<&str>> =
        table.map(|row| row.split('|').skip(1).map(|cell| cell.trim_matches([' ', '`'])).collect()).collect();
    let versions: Vec<&str> = rows.iter().map(|row| row[0]).collect();
    assert_eq!(words_after(&read("CHANGELOG.md"), "## "), versions);
    assert_eq!(words_after(&notes, "## Upgrading to "), versions[..versions.len() - 1]);
    assert_eq!(words_after(&read("Cargo.toml"), "version = \""), versions[..1]);

    let fixtures = read("tests/data/README.md");
    let released = &rows[1..];
    for row in released {
        let version = row[0];
        let commit = row[1];
        let format = row[2];
        assert!(fixtures.contains(&format!("`{format}` was written by {version} (`{commit}`)")), "{row:?}");
        assert!(path(&format!("tests/data/{format}/h1/directory.redb")).exists(), "{row:?}");
        // The first release has no durable state that an upgrade could lose.
        for file in [".ci/long", "tests/scenarios/upgrading/releases.rs"] {
            assert!(version == "0.1.0" || read(file).contains(commit), "{file} lacks {row:?}");
        }
    }
    let folders =
        fs::read_dir(path("tests/data")).expect("it is there").flatten().filter(|entry| entry.path().is_dir());
    assert_eq!(folders.count(), released.len());
}
