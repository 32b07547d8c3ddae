//! Finds the name that a field or variant has in JSON, and its doc comment. `odeon types` and the OpenAPI document show both.

use crate::serde_rules;
use proc_macro2::TokenStream;
use quote::quote;
use syn::{Attribute, Meta};

/// Returns an expression for the doc comment, or `None` if there is none.
pub(crate) fn doc(attributes: &[Attribute]) -> Option<TokenStream> {
    let lines = attributes.iter().filter_map(|attribute| match &attribute.meta {
        Meta::NameValue(pair) if pair.path.is_ident("doc") => Some(&pair.value),
        _ => None,
    });
    let lines: Vec<_> = lines.collect();
    (!lines.is_empty()).then(|| quote!(::core::concat!(#(#lines, "\n"),*)))
}

/// Returns the statement that notes both facts in the shape, unless there is nothing to note. `rule` is the container's `rename_all`.
pub(crate) fn note(name: &str, attributes: &[Attribute], rule: Option<&str>) -> Option<TokenStream> {
    let json_name = json_name(name, attributes, rule);
    let doc = doc(attributes).or_else(|| (json_name != name).then(|| quote!("")))?;
    Some(quote!(shape.note_of_next(#json_name, #doc);))
}

/// Returns the name of a field or variant in JSON.
pub(crate) fn json_name(name: &str, attributes: &[Attribute], rule: Option<&str>) -> String {
    serde_rules::renamed(attributes).unwrap_or_else(|| rule.map_or(name.to_owned(), |rule| convert(name, rule)))
}

/// Applies one of serde's `rename_all` rules to the name of a field or variant.
fn convert(name: &str, rule: &str) -> String {
    let mut snake = String::new();
    for (at, letter) in name.char_indices() {
        snake.extend((at > 0 && letter.is_uppercase()).then_some('_'));
        snake.push(letter.to_ascii_lowercase());
    }
    let capital = |word: &str| {
        let mut letters = word.chars();
        letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters).collect::<String>()
    };
    let (head, rest) = snake.split_once('_').unwrap_or((&snake, ""));
    match rule {
        "lowercase" => name.to_ascii_lowercase(),
        "UPPERCASE" => name.to_ascii_uppercase(),
        "PascalCase" => snake.split('_').map(capital).collect(),
        "camelCase" => [head.to_owned()].into_iter().chain(rest.split('_').map(capital)).collect(),
        "SCREAMING_SNAKE_CASE" => snake.to_ascii_uppercase(),
        "kebab-case" => snake.replace('_', "-"),
        "SCREAMING-KEBAB-CASE" => snake.replace('_', "-").to_ascii_uppercase(),
        _ => snake,
    }
}

#[cfg(test)]
mod tests {
    use super::convert;

    #[test]
    fn names_are_converted_as_serde_does() {
        for (rule, field, variant) in [
            ("lowercase", "max_size", "maxsize"),
            ("UPPERCASE", "MAX_SIZE", "MAXSIZE"),
            ("PascalCase", "MaxSize", "MaxSize"),
            ("camelCase", "maxSize", "maxSize"),
            ("snake_case", "max_size", "max_size"),
            ("SCREAMING-KEBAB-CASE", "MAX-SIZE", "MAX-SIZE"),
        ] {
            assert_eq!([convert("max_size", rule), convert("MaxSize", rule)], [field, variant], "{rule}");
        }
    }
}
