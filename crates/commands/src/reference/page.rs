//! Compares a page of the manual with its generated parts, or rewrites it.
//!
//! A part lies between the lines `<!-- generated: NAME -->` and `<!-- end -->`. The text around the parts is written by hand.

use std::{collections::BTreeMap, env, fs, path::PathBuf};

const BEGIN: &str = "<!-- generated: ";
const END: &str = "<!-- end -->";

/// The generated parts of a page, by name.
#[derive(Default)]
pub(super) struct Parts(BTreeMap<&'static str, String>);

impl Parts {
    pub(super) fn set(&mut self, part: &'static str, text: String) {
        self.0.insert(part, text);
    }

    /// Adds a row to the table that is this part. The first row also adds the `heads`.
    pub(super) fn add_row(&mut self, part: &'static str, heads: &[&str], cells: &[&str]) {
        self.0.entry(part).or_insert_with(|| table_head(heads)).push_str(&table_row(cells));
    }

    /// Fails unless the page has exactly these parts. With `UPDATE_DOCS`, it updates the page instead.
    #[track_caller]
    pub(super) fn assert_current(self, file: &str) {
        let written = read(file);
        let current = self.insert_into(&written, file);
        if written != current {
            let may_update = env::var_os("UPDATE_DOCS").is_some();
            assert!(may_update, "docs/{file} is outdated. Run `UPDATE_DOCS=1 cargo test --workspace reference_page`");
            fs::write(path(file), current).unwrap();
        }
    }

    fn insert_into(mut self, page: &str, file: &str) -> String {
        let mut pieces = page.split(BEGIN);
        let mut current = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let (name, rest) = piece.split_once(" -->").expect("the comment ends");
            let (_, after) = rest.split_once(END).unwrap_or_else(|| panic!("docs/{file}: {name:?} lacks `{END}`"));
            let text = self.0.remove(name).unwrap_or_else(|| panic!("docs/{file}: nothing generates {name:?}"));
            current.push_str(&format!("{BEGIN}{name} -->\n\n{text}\n{END}{after}"));
        }
        assert!(self.0.is_empty(), "docs/{file} has no place for the parts {:?}", self.0.keys());
        current
    }
}

fn path(file: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "../../docs", file].iter().collect()
}

pub(super) fn read(file: &str) -> String {
    fs::read_to_string(path(file)).unwrap_or_else(|error| panic!("docs/{file}: {error}"))
}

pub(super) fn table_head(heads: &[&str]) -> String {
    format!("{}|{}\n", table_row(heads), "---|".repeat(heads.len()))
}

pub(super) fn table_row(cells: &[&str]) -> String {
    let cells: Vec<_> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
    format!("| {} |\n", cells.join(" | "))
}

#[test]
fn only_the_generated_parts_are_replaced() {
    let mut parts = Parts::default();
    parts.add_row("a", &["head"], &["on|off"]);
    let page = parts.insert_into("before\n<!-- generated: a -->\nstale\n<!-- end -->\nafter\n", "test.md");
    assert_eq!(page, "before\n<!-- generated: a -->\n\n| head |\n|---|\n| on\\|off |\n\n<!-- end -->\nafter\n");
}

#[test]
#[should_panic = "has no place for"]
fn a_part_cannot_be_left_out() {
    let mut parts = Parts::default();
    parts.set("a", String::new());
    parts.insert_into("text", "test.md");
}
