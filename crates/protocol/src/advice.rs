//! Translates the code in the advice of a review, which is written for Rust.

/// Rust code and its Python equivalent. `*` stands for a quoted name.
const TRANSLATIONS: [(&str, &str); 6] = [
    ("add `#[data(was = *)]`", "give the field the type `Annotated[…, odeon.Was(*)]`"),
    ("`#[message(was = *)]`", "the class keyword `was=*`"),
    ("`upgrade_from`", "`@odeon.upgrades`"),
    ("make it an `Option`, or give its type a `Default`", "give it one"),
    ("`start` or `Default`", "its default or `__init__`"),
    ("crate was renamed", "module was renamed"),
];

/// Replaces the Rust code in a text.
#[must_use]
pub fn in_python_terms(text: &str) -> String {
    TRANSLATIONS.iter().fold(text.to_owned(), |text, (rust, python)| {
        let Some((opening, closing)) = rust.split_once('*') else { return text.replace(rust, python) };
        let mut parts = text.split(opening);
        let first = parts.next().unwrap_or_default().to_owned();
        parts.fold(first, |translated, part| match part.split_once(closing) {
            Some((name, rest)) => translated + &python.replace('*', name) + rest,
            None => translated + opening + part,
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_attribute_is_translated_with_its_name() {
        let rust = r#"`#[message(was = "a")]`, `#[message(was = "b")]` or `upgrade_from`"#;
        let python = r#"the class keyword `was="a"`, the class keyword `was="b"` or `@odeon.upgrades`"#;
        assert_eq!(in_python_terms(rust), python);
        assert_eq!(in_python_terms("cut off: `#[message(was = "), "cut off: `#[message(was = ");
    }
}
