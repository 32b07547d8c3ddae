//! Explains the errors in the TOML files that operators write.

/// Returns the line and the cause of an error in `text`.
pub(crate) fn explain(error: &toml::de::Error, text: &str) -> String {
    let index = error.span().map_or(0, |span| text[..span.start].matches('\n').count());
    let line = text.lines().nth(index).unwrap_or_default();
    // Text that is copied from a web page often has these, and an editor shows them like ordinary spaces.
    let hint = line.chars().find(|letter| letter.is_whitespace() && !letter.is_ascii()).map(|space| {
        format!(
            ". The line has a no-break or other special space (U+{:04X}). Replace it with an ordinary one",
            u32::from(space)
        )
    });
    format!("line {}: {}{}", index + 1, error.message(), hint.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_no_break_space_is_named_only_on_the_line_of_the_error() {
        for line in ["b =\u{a0}'x'", "b\u{a0}= 'x'", "\u{a0}b = 'x'", "b = x"] {
            let text = format!("a = '\u{a0}'\n{line}\n");
            let why = explain(&toml::from_str::<toml::Table>(&text).unwrap_err(), &text);
            assert!(why.starts_with("line 2: ") && why.contains("U+00A0") != line.is_ascii(), "{why}");
        }
    }
}
