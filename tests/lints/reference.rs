//! Checks that the hand-written references match the source code, and that the manual's links and examples work outside mdBook too.
//!
//! The names are extracted from the source text, so the tests need no running agent. Each extraction has a minimum count, which
//! fails the test if a refactoring hides the names from it.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

type Names = BTreeSet<String>;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the tests are in a folder of the workspace")
}

/// Reads a file. A relative path starts at the workspace root.
fn read(path: impl AsRef<Path>) -> String {
    let path = root().join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Returns the files with this extension below `folder`, relative to the workspace root.
fn files(folder: impl AsRef<Path>, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(root().join(&folder)).expect("the folder exists") {
        let path = folder.as_ref().join(entry.expect("the folder is readable").file_name());
        if root().join(&path).is_dir() && !path.ends_with("target") {
            found.extend(files(&path, extension));
        } else if path.extension().is_some_and(|actual| actual == extension) {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// Returns a Rust file without its comment lines and its inline test module.
fn source(path: impl AsRef<Path>) -> String {
    let text = read(path);
    let product = text.split_once("#[cfg(test)]\nmod tests {").map_or(&*text, |(product, _)| product);
    product.lines().filter(|line| !line.trim_start().starts_with("//")).flat_map(|line| [line, "\n"]).collect()
}

/// Returns the body of the first item whose opening line contains `opening`. It relies on rustfmt's indentation.
fn body<'a>(source: &'a str, opening: &str) -> &'a str {
    let (before, after) = source.split_once(opening).unwrap_or_else(|| panic!("the source has no `{opening}`"));
    let indent: String = before.rsplit('\n').next().unwrap_or_default().chars().take_while(|c| *c == ' ').collect();
    let (inside, _) = after.split_once(&format!("\n{indent}}}")).expect("the item has a closing brace");
    inside.split_once('\n').expect("the item has several lines").1
}

/// Returns the identifier at the start of `text`, which may be empty.
fn identifier(text: &str) -> &str {
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next().unwrap_or_default()
}

/// Returns the identifier after each occurrence of `marker`.
fn identifiers_after<'a>(text: &'a str, marker: &'a str) -> impl Iterator<Item = &'a str> {
    text.split(marker).skip(1).map(identifier).filter(|name| !name.is_empty())
}

fn without_whitespace(text: &str) -> String {
    text.split_whitespace().collect()
}

/// Returns the rows of the tables on a page or in a section, without their headers. Each row is a list of cells.
fn rows(markdown: &str) -> Vec<Vec<&str>> {
    let mut rows = Vec::new();
    for line in markdown.lines().filter(|line| line.starts_with('|')) {
        if line.contains("---") && line.chars().all(|c| "|-: ".contains(c)) {
            rows.pop();
        } else {
            rows.push(line.trim_matches('|').split('|').map(str::trim).collect());
        }
    }
    rows
}

/// Returns the text between a second-level heading and the next one.
fn section<'a>(page: &'a str, heading: &str) -> &'a str {
    let (_, rest) = page.split_once(&format!("\n## {heading}\n")).unwrap_or_else(|| panic!("no section {heading:?}"));
    rest.split_once("\n## ").map_or(rest, |(section, _)| section)
}

/// Returns the first code span in a cell.
fn code(cell: &str) -> Option<&str> {
    cell.split('`').nth(1)
}

/// Returns the first code span of each cell in a column of a section's tables.
fn column(page: &str, heading: &str, index: usize) -> Names {
    rows(section(page, heading)).iter().filter_map(|row| code(row[index])).map(str::to_owned).collect()
}

/// Returns the first two columns of a section's tables, as `Variant name`.
fn pairs(page: &str, heading: &str) -> Names {
    let pair = |row: &Vec<&str>| format!("{} {}", row[0], row[1]).replace('`', "");
    rows(section(page, heading)).iter().map(pair).collect()
}

#[track_caller]
fn assert_documented(subject: &str, in_source: &Names, on_page: &Names, minimum: usize) {
    assert!(in_source.len() >= minimum, "{subject}: expected at least {minimum} in the source, found {in_source:?}");
    let missing: Vec<_> = in_source.difference(on_page).collect();
    let unknown: Vec<_> = on_page.difference(in_source).collect();
    assert!(
        missing.is_empty() && unknown.is_empty(),
        "{subject}: missing from the page: {missing:?}. On the page, but not in the source: {unknown:?}"
    );
}

/// Returns the `ODEON_*` variables that directly follow `opening` in `text`.
fn variables(text: &str, opening: &str) -> Names {
    identifiers_after(text, &format!("{opening}ODEON_")).map(|name| format!("ODEON_{name}")).collect()
}

#[test]
fn every_environment_variable_is_documented() {
    let mut product = variables(&["deploy/compose.yaml", "deploy/cluster/compose.yaml"].map(read).concat(), "${");
    let mut all = Names::new();
    for path in [files("crates", "rs"), files("tests", "rs")].concat() {
        all.extend(variables(&read(&path), "\""));
        if !path.iter().any(|part| part == "tests" || part == "tests.rs" || part == "testkit") {
            product.extend(variables(&source(&path), "\""));
        }
    }
    let page = read("docs/settings.md");
    let of_settings = variables(section(&page, "Agent settings"), "| `");
    let listed = &of_settings | &column(&page, "Other environment variables", 0);
    assert_documented("variables in settings.md", &product, &listed, 25);
    let listed = column(&read("docs/testing.md"), "Environment variables", 0);
    assert_documented("test variables in testing.md", &(&all - &product), &listed, 10);
}

/// Returns the arms of a `match self`, as the variant and the first string of the arm.
fn variants_with_names(function: &str) -> Names {
    let arm = |arm: &str| Some(format!("{} {}", identifier(arm), arm.split('"').nth(1)?));
    function.split("Self::").skip(1).filter_map(arm).collect()
}

#[test]
fn every_reason_is_documented() {
    let reasons = variants_with_names(body(&source("crates/protocol/src/reason.rs"), "fn word("));
    assert_documented("reasons in http.md", &reasons, &pairs(&read("docs/http.md"), "Reasons"), 20);
}

#[test]
fn every_error_variant_is_documented() {
    let variants = variants_with_names(body(&source("crates/odeon/src/error.rs"), "fn words("));
    assert_documented("variants in http.md", &variants, &pairs(&read("docs/http.md"), "Rust errors"), 20);
}

#[test]
fn every_http_error_kind_is_documented() {
    let mut kinds = Names::new();
    for path in files("crates/node/src/http", "rs") {
        // A kind is the string after a status: `(StatusCode::CONFLICT, "kind"` or `StatusCode::CONFLICT => ("kind"`.
        for rest in without_whitespace(&source(path)).split("StatusCode::").skip(1) {
            let rest = rest[identifier(rest).len()..].trim_start_matches([',', '=', '>', '{', '(']);
            kinds.extend(rest.strip_prefix('"').map(|kind| identifier(kind).to_owned()));
        }
    }
    let page = read("docs/http.md");
    let listed = &column(&page, "Reasons", 2) | &column(&page, "HTTP request errors", 0);
    assert_documented("HTTP kinds in http.md", &kinds, &listed, 25);
}

/// Returns the strings that are patterns of match arms, such as `a` and `b` in `"a" | "b" => ..`.
fn string_patterns(function: &str) -> Names {
    // A long pattern continues on a line that begins with `|`.
    let function = function.replace("\n            | ", " | ");
    let patterns = function.lines().filter_map(|line| line.trim_start().split_once(" =>"));
    let patterns = patterns.map(|(pattern, _)| pattern).filter(|pattern| pattern.starts_with('"'));
    patterns.flat_map(|pattern| identifiers_after(pattern, "\"")).map(str::to_owned).collect()
}

/// Returns the options that a parser recognizes with `is_ident`, in their order.
fn compared_options(function: &str) -> Vec<String> {
    identifiers_after(function, "is_ident(\"").map(str::to_owned).collect()
}

#[test]
fn every_attribute_option_is_documented() {
    let page = read("docs/attributes.md");
    let check = |heading: &str, options: Names, minimum: usize| {
        assert_documented(&format!("{heading} in attributes.md"), &options, &column(&page, heading, 0), minimum);
    };
    let actor = source("crates/macros/src/actor/options.rs");
    // An option with nested options has a function of its name, and is listed as `troupe(max, idle)`.
    let with_nested = |option: String| {
        let opening = format!("\nfn {option}(");
        let nested = if actor.contains(&opening) { compared_options(body(&actor, &opening)) } else { Vec::new() };
        if nested.is_empty() { option } else { format!("{option}({})", nested.join(", ")) }
    };
    check("Actor options", string_patterns(body(&actor, "fn option(")).into_iter().map(with_nested).collect(), 15);
    check("Message options", string_patterns(body(&source("crates/macros/src/message.rs"), "fn parse(")), 5);
    let data = compared_options(body(&source("crates/macros/src/data.rs"), "fn expand("));
    check("Data options", data.into_iter().collect(), 2);
    let field = compared_options(body(&source("crates/macros/src/attribute.rs"), "parse_nested_meta("));
    check("Field and variant options", field.into_iter().collect(), 3);
}

#[test]
fn every_hook_is_documented() {
    let block = source("crates/macros/src/actor/block.rs");
    let (_, rest) = block.split_once("const HOOKS").expect("the macro has a table of hooks");
    let table = without_whitespace(rest.split_once("\n];").expect("the table ends").0).replace("Some(\"", "");
    // `start` is not in the table, because it has no `self`.
    let hooks = identifiers_after(&table, "(\"").chain(["start"]).map(str::to_owned).collect();
    assert_documented("hooks in attributes.md", &hooks, &column(&read("docs/attributes.md"), "Hooks", 0), 5);
}

fn pages() -> Vec<PathBuf> {
    let pages = [vec!["README.md".into(), "CHANGELOG.md".into()], files("docs", "md")].concat();
    assert!(pages.len() >= 40, "found only {} pages", pages.len());
    pages
}

/// Returns each line of a page with the info string of its fenced code block, or with `None` outside such blocks.
/// The fences themselves become empty lines.
fn lines_with_language(page: &str) -> Vec<(&str, Option<&str>)> {
    let mut open: Option<(usize, &str)> = None;
    let mut lines = Vec::new();
    for line in page.lines() {
        let info = line.trim().trim_start_matches('`');
        let backticks = line.trim().len() - info.len();
        let is_fence = match open {
            None => backticks >= 3 && !info.contains('`'),
            Some((length, _)) => backticks >= length && info.is_empty(),
        };
        if is_fence {
            open = open.is_none().then_some((backticks, info.trim()));
        }
        lines.push(if is_fence { ("", None) } else { (line, open.map(|(_, language)| language)) });
    }
    lines
}

/// Returns a page without its fenced code blocks.
fn prose(page: &str) -> String {
    let lines = lines_with_language(page).into_iter().filter(|(_, language)| language.is_none());
    lines.flat_map(|(line, _)| [line, "\n"]).collect()
}

/// Returns the targets of a page's inline links and link definitions, except for absolute URLs.
fn relative_links(page: &str) -> Vec<String> {
    let mut targets = Vec::new();
    for paragraph in prose(page).split("\n\n") {
        let text: String = paragraph.split('`').step_by(2).collect();
        let inline = text.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
        let definitions = text.lines().filter_map(|line| line.strip_prefix('[')?.split_once("]: "));
        let definitions = definitions.filter(|(label, _)| !label.starts_with('^') && !label.contains(']'));
        let all = inline.chain(definitions.map(|(_, target)| target));
        targets.extend(all.filter_map(|target| target.split_whitespace().next()).map(str::to_owned));
    }
    targets.retain(|target| !target.contains("://") && !target.starts_with("mailto:"));
    targets
}

/// Returns the anchor that mdBook gives to the first heading with this text.
fn anchor(heading: &str) -> String {
    if let Some((_, explicit)) = heading.strip_suffix('}').and_then(|heading| heading.rsplit_once("{#")) {
        return explicit.trim().to_owned();
    }
    let mut parts = heading.split("](");
    let first = parts.next().unwrap_or_default();
    let text: String = [first].into_iter().chain(parts.filter_map(|part| Some(part.split_once(')')?.1))).collect();
    let kept = text.chars().filter(|c| c.is_alphanumeric() || c.is_whitespace() || "-_".contains(*c));
    kept.map(|c| if c.is_whitespace() { '-' } else { c }).collect::<String>().to_lowercase()
}

fn anchors(page: &str) -> Names {
    let prose = prose(page);
    let mut anchors = Names::new();
    let headings = prose.lines().filter_map(|line| line.strip_prefix('#')?.trim_start_matches('#').strip_prefix(' '));
    for base in headings.map(|heading| anchor(heading.trim())) {
        let mut candidates = [base.clone()].into_iter().chain((1..).map(|number| format!("{base}-{number}")));
        anchors.insert(candidates.find(|candidate| !anchors.contains(candidate)).expect("the numbers never run out"));
    }
    anchors.extend(prose.split("<a id=\"").skip(1).filter_map(|rest| Some(rest.split_once('"')?.0.to_owned())));
    anchors
}

#[test]
fn markdown_is_parsed_like_mdbook_does() {
    let page = "# HTTP, and `exit_codes`\n## Again\n## Again\n## A [link](a.md)\n## Named {#other}\n\
                ```sh\n# comment [b](b.md)\n```\n`[c](c.md)` [`d`](d.md#e) [f](https://example.com)\n\n[g]: g.md\n";
    assert_eq!(Vec::from_iter(anchors(page)), ["a-link", "again", "again-1", "http-and-exit_codes", "other"]);
    assert_eq!(relative_links(page), ["a.md", "d.md#e", "g.md"]);
}

#[test]
fn every_relative_link_has_a_target() {
    let mut count = 0;
    let mut broken = Vec::new();
    for page in pages() {
        for link in relative_links(&read(&page)) {
            count += 1;
            let (file, fragment) = link.split_once('#').unwrap_or((&link, ""));
            let target = if file.is_empty() { root().join(&page) } else { root().join(&page).with_file_name(file) };
            let needs_anchor = !fragment.is_empty() && target.extension().is_some_and(|extension| extension == "md");
            // The book has only the folder `docs`.
            let leaves_book = page.parent() == Some(Path::new("docs")) && file.starts_with("../");
            if leaves_book || !target.exists() || needs_anchor && !anchors(&read(&target)).contains(fragment) {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(count >= 150, "found only {count} links");
    assert!(
        broken.is_empty(),
        "these links point to a missing file or anchor, or out of the book:\n{}",
        broken.join("\n")
    );
}

#[test]
fn every_page_is_in_the_summary() {
    let summary = Path::new("docs/SUMMARY.md");
    let listed = relative_links(&read(summary)).iter().map(|link| format!("docs/{link}")).collect();
    let pages = files("docs", "md").into_iter().filter(|page| page != summary);
    assert_documented("SUMMARY.md", &pages.map(|page| page.display().to_string()).collect(), &listed, 40);
}

/// Each of these words has an ordinary alternative, such as fix, restart empty, reported as lost, failed, previous, standby or holder.
#[test]
fn the_manual_avoids_the_old_dialect() {
    const WORDS: [&str; 8] = ["mend", "anew", "whoever", "counted back", "borne", "in vain", "of before", "stand by"];
    for page in pages() {
        // Inline code may quote a JSON field or the program's output.
        let text = prose(&read(&page)).split('`').step_by(2).collect::<Vec<_>>().join(" ").to_lowercase();
        let words: Vec<_> =
            text.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty()).collect();
        let text = format!(" {} ", words.join(" "));
        assert_eq!(WORDS.iter().find(|word| text.contains(&format!(" {word} "))), None, "{}", page.display());
    }
}

/// Only rustdoc and mdBook hide lines that begin with `# `. Other Markdown viewers show them as part of the example.
#[test]
fn no_rust_example_has_a_hidden_line() {
    let mut count = 0;
    let mut hidden = Vec::new();
    for page in pages() {
        for (index, (line, language)) in lines_with_language(&read(&page)).into_iter().enumerate() {
            if language.is_some_and(|language| language.starts_with("rust")) {
                count += 1;
                if line.split_whitespace().next() == Some("#") {
                    hidden.push(format!("{}:{}: {line}", page.display(), index + 1));
                }
            }
        }
    }
    assert!(count >= 200, "found only {count} lines of Rust");
    assert!(hidden.is_empty(), "make these doctest lines visible, or remove them:\n{}", hidden.join("\n"));
}
