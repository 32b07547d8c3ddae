//! Extracts the command lines and code blocks from a page of the manual.

use crate::harness::http_client::Request;
use serde_json::Value;
use std::{
    collections::VecDeque,
    path::{Path, PathBuf},
    time::Duration,
};

/// Returns the workspace root.
pub(super) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("tests/ is in the workspace").to_owned()
}

/// The command lines of a page, to be taken in their order.
///
/// Every line has to be taken: a line that is added to a page and not to its scenario fails the scenario.
#[derive(Debug)]
pub(super) struct Page {
    name: &'static str,
    text: String,
    left: VecDeque<String>,
}

impl Page {
    pub(super) fn open(name: &'static str) -> Self {
        let text = std::fs::read_to_string(root().join(name)).unwrap_or_else(|error| panic!("{name}: {error}"));
        let left = blocks(&text, "sh").flat_map(|block| block.lines().map(str::to_owned).collect::<Vec<_>>()).collect();
        Self { name, text, left }
    }

    /// Returns the first block of that language.
    pub(super) fn block(&self, language: &'static str) -> &str {
        blocks(&self.text, language).next().unwrap_or_else(|| panic!("{}: no {language} block", self.name))
    }

    /// Returns all blocks of that language.
    pub(super) fn blocks(&self, language: &'static str) -> Vec<String> {
        blocks(&self.text, language).map(str::to_owned).collect()
    }

    /// Returns the code spans that begin the rows of the page's tables.
    pub(super) fn terms(&self) -> Vec<&str> {
        self.text.lines().filter_map(|line| line.strip_prefix("| `")?.split_once('`')).map(|(term, _)| term).collect()
    }

    /// Takes the next line, and asserts that it begins with `start`.
    #[track_caller]
    pub(super) fn take(&mut self, start: &str) -> String {
        let line = self.left.pop_front().unwrap_or_default();
        assert!(line.starts_with(start), "{}: expected `{start}…`, the page has `{line}`", self.name);
        line
    }

    /// Asserts that all lines were taken.
    #[track_caller]
    pub(super) fn end(self) {
        assert!(self.left.is_empty(), "{}: not followed: {:#?}", self.name, self.left);
    }
}

fn blocks<'a>(text: &'a str, language: &'a str) -> impl Iterator<Item = &'a str> {
    let code = text.split("\n```").filter_map(|block| block.split_once('\n'));
    code.filter(move |(head, _)| head.split(',').next() == Some(language)).map(|(_, code)| code)
}

/// Splits a command line into words as a shell does, and drops a trailing comment.
pub(super) fn words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut quote = None;
    for letter in line.chars() {
        match (quote, letter) {
            (Some(open), _) if open == letter => quote = None,
            (None, '\'' | '"') => {
                quote = Some(letter);
                word.get_or_insert_default();
            }
            (None, '#') if word.is_none() => break,
            (None, ' ') => words.extend(word.take()),
            _ => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    words
}

/// An HTTP response.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) status: u16,
    pub(super) body: Value,
}

/// Sends the request of a `curl` command line to `address` instead of the host in its URL.
pub(super) fn curl(line: &str, address: &str) -> Answer {
    let mut method = "GET".to_owned();
    let mut headers = String::new();
    let mut body = String::new();
    let mut path = None;
    let mut words = words(line).into_iter().skip(1);
    while let Some(word) = words.next() {
        match word.as_str() {
            "-X" => method = words.next().expect("a method"),
            "-H" => headers += &format!("{}\r\n", words.next().expect("a header")),
            "-d" => body = words.next().expect("a body"),
            url => path = url.split_once('/').map(|(_, path)| path.to_owned()),
        }
    }
    let path = path.expect("a URL with a path");
    let line = format!("{method} /{path} HTTP/1.1");
    let headers = format!("connection: close\r\n{headers}");
    let request = Request { line: &line, headers: &headers, body: &body, timeout: Some(Duration::from_secs(30)) };
    let response = request.send(address).expect("the agent serves HTTP");
    Answer { status: response.status, body: serde_json::from_str(&response.body).unwrap_or_default() }
}

#[test]
fn lines_are_read_as_a_shell_reads_them() {
    assert_eq!(words(r#"odeon tell c1 Add '{"by": 5}'"#), ["odeon", "tell", "c1", "Add", r#"{"by": 5}"#]);
    assert_eq!(words("odeon token create   # prints it"), ["odeon", "token", "create"]);
    let page = "text\n```sh\none\ntwo\n```\n```rust,no_run\ncode\n```\n";
    assert_eq!(blocks(page, "sh").collect::<Vec<_>>(), ["one\ntwo"]);
    assert_eq!(blocks(page, "rust").collect::<Vec<_>>(), ["code"]);
}
