//! Looks up a password in a file with lines of the form `HOST:PORT:DATABASE:USER:PASSWORD`, usually `~/.pgpass`.

use std::{fs, os::unix::fs::MetadataExt, path::Path};

/// Returns the password of the first line that matches. Like libpq, it ignores a file that other users can access.
pub(super) fn lookup(file: &Path, wanted: [&str; 4]) -> Option<String> {
    fs::metadata(file).ok().filter(|metadata| metadata.is_file() && metadata.mode() & 0o077 == 0)?;
    find(&String::from_utf8_lossy(&fs::read(file).ok()?), wanted)
}

fn find(text: &str, wanted: [&str; 4]) -> Option<String> {
    text.lines().filter(|line| !line.starts_with('#')).find_map(|mut line| {
        for value in wanted {
            let (field, rest) = first_field(line);
            if field != value && !line.starts_with("*:") {
                return None;
            }
            line = rest?;
        }
        Some(first_field(line).0)
    })
}

/// Returns the text before the first unescaped colon with its escapes removed, and the text after that colon.
fn first_field(line: &str) -> (String, Option<&str>) {
    let mut field = String::new();
    let mut characters = line.chars();
    while let Some(character) = characters.next() {
        match character {
            ':' => return (field, Some(characters.as_str())),
            '\\' => field.push(characters.next().unwrap_or('\\')),
            _ => field.push(character),
        }
    }
    (field, None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_matching_line_wins() {
        let text =
            "#*:*:*:*:comment\ndb:5432:app:ann\n\\:\\:1:*:*:ann:a\\:b\\\\c:extra\r\n\\*:*:*:*:star\n*:5432:*:*:any";
        assert_eq!(find(text, ["::1", "5432", "app", "ann"]).as_deref(), Some("a:b\\c"));
        assert_eq!(find(text, ["db", "5432", "app", "ann"]).as_deref(), Some("any"));
        assert_eq!(find(text, ["db", "6432", "app", "ann"]), None);
    }
}
