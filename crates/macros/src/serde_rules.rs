//! Checks which serde attributes a message may use.
//!
//! Postcard, the wire format between processes, writes fields in sequence without their names. An attribute that changes the number of
//! fields, or that needs a self-describing format, would corrupt the message or fail at run time. This module rejects such attributes
//! at compile time and suggests an alternative.

use crate::errors::Errors;
use proc_macro2::TokenStream;
use syn::{Attribute, Meta, Token, meta::ParseNestedMeta, punctuated::Punctuated, token::Paren};

/// The attributes that are always rejected, each with a suggested alternative.
const CORRUPTING: &[(&str, &str)] = &[
    ("skip_serializing_if", "Remove it. A field that is `None` takes only one byte"),
    ("skip_serializing", INSTEAD_OF_SKIP),
    ("skip_deserializing", INSTEAD_OF_SKIP),
    ("skip", INSTEAD_OF_SKIP),
    ("untagged", "Remove it, or use `odeon::Json` for free-form data"),
    ("tag", INSTEAD_OF_TAG),
    ("content", INSTEAD_OF_TAG),
    ("flatten", "Remove it, list the inner fields here, or use `odeon::Json` for free-form data"),
];
const INSTEAD_OF_SKIP: &str = "Write `#[data(skip)]` instead";
const INSTEAD_OF_TAG: &str = "Remove it. Variants are encoded by number, and by name in JSON";

/// The attributes that are rejected unless the type or field is opaque, because they make the encoding differ from the declared fields.
const HIDING: &[&str] = &["with", "serialize_with", "deserialize_with", "from", "try_from", "into", "remote", "getter"];

/// Checks the serde attributes of a type, variant or field.
pub(crate) fn check(attributes: &[Attribute], opaque: bool, errors: &mut Errors) {
    for attribute in &of_serde(attributes) {
        let parsed = attribute.parse_nested_meta(|meta| {
            check_one(&meta, opaque, errors);
            skip_value(&meta)
        });
        errors.take(parsed);
    }
}

/// Returns the serde attributes. Those inside `cfg_attr` are included, because a macro cannot evaluate the condition.
fn of_serde(attributes: &[Attribute]) -> Vec<Attribute> {
    let mut found = Vec::new();
    for attribute in attributes {
        if attribute.path().is_ident("serde") {
            found.push(attribute.clone());
        } else if attribute.path().is_ident("cfg_attr")
            && let Ok(parts) = attribute.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated)
        {
            let behind: Vec<_> =
                parts.into_iter().skip(1).map(|meta| Attribute { meta, ..attribute.clone() }).collect();
            found.extend(of_serde(&behind));
        }
    }
    found
}

fn check_one(meta: &ParseNestedMeta<'_>, opaque: bool, errors: &mut Errors) {
    let Some(word) = meta.path.get_ident().map(ToString::to_string) else { return };
    if let Some((_, instead)) = CORRUPTING.iter().find(|(name, _)| *name == word) {
        errors.at(&meta.path, format!("Odeon's binary encoding does not support `{word}`. {instead}"));
    } else if HIDING.contains(&word.as_str()) && !opaque {
        errors.at(
            &meta.path,
            format!(
                "`{word}` hides the encoding from the schema. Add `#[data(opaque = \"v1\")]` here, \
                 and change \"v1\" whenever the encoding changes"
            ),
        );
    } else if word == "crate" {
        errors.at(&meta.path, "remove `crate`, because the macro sets it");
    }
}

fn skip_value(meta: &ParseNestedMeta<'_>) -> syn::Result<()> {
    if meta.input.peek(Token![=]) {
        meta.value()?.parse::<syn::Expr>()?;
    } else if meta.input.peek(Paren) {
        let inner;
        syn::parenthesized!(inner in meta.input);
        inner.parse::<TokenStream>()?;
    }
    Ok(())
}

/// The name that a field or variant has on the wire, if `#[serde(rename = "..")]` gives it one.
pub(crate) fn renamed(attributes: &[Attribute]) -> Option<String> {
    text_of(attributes, "rename")
}

/// Returns the value of a serde option of the form `word = "value"`.
pub(crate) fn text_of(attributes: &[Attribute], word: &str) -> Option<String> {
    texts_of(attributes, word).pop()
}

/// Returns the values of a serde option that can be repeated.
pub(crate) fn texts_of(attributes: &[Attribute], word: &str) -> Vec<String> {
    let mut texts = Vec::new();
    for attribute in &of_serde(attributes) {
        // Errors in the attribute are reported by `check` or by serde.
        let _ = attribute.parse_nested_meta(|meta| {
            if meta.path.is_ident(word) && meta.input.peek(Token![=]) {
                texts.push(meta.value()?.parse::<syn::LitStr>()?.value());
                return Ok(());
            }
            skip_value(&meta)
        });
    }
    texts
}

/// Returns `true` if a serde attribute contains the option `word`.
pub(crate) fn has(attributes: &[Attribute], word: &str) -> bool {
    let mut found = false;
    for attribute in &of_serde(attributes) {
        // Errors in the attribute are reported by `check` or by serde.
        let _ = attribute.parse_nested_meta(|meta| {
            found |= meta.path.is_ident(word);
            skip_value(&meta)
        });
    }
    found
}

/// Returns the serde derives to add. If the user already derives one of them, this reports an error and omits the duplicate.
pub(crate) fn missing_derives(attributes: &[Attribute], errors: &mut Errors) -> Vec<&'static str> {
    let mut missing = vec!["Serialize", "Deserialize"];
    for attribute in attributes.iter().filter(|attribute| attribute.path().is_ident("derive")) {
        let parsed = attribute.parse_nested_meta(|meta| {
            let last = meta.path.segments.last().map(|segment| segment.ident.to_string()).unwrap_or_default();
            if missing.contains(&last.as_str()) {
                errors.at(&meta.path, format!("remove `{last}`, because the macro derives it"));
                missing.retain(|word| *word != last);
            }
            Ok(())
        });
        errors.take(parsed);
    }
    missing
}
