//! Tests a stored value against a detailed shape, which also marks the reader's sets, its nonzero numbers and the strings that it parses.
//!
//! A mark is a [`Shape::Library`] around the type, with the name [`SET`], [`NONZERO`] or that of a [`TextFormat`]. It can also list
//! the values of a Python `Literal`, as in `value in {1, 2}`, or the prefixes of an array's dtypes, as in `dtype in {f4, U}`.
//!
//! Detailed shapes are only used to review a deployment. States, messages and fingerprints have no marks, so that they stay compatible
//! with `Vec` and `String`.

use super::{FieldDefault, Plain, Postcard, Shape, ShapeField, TextFormat, json, pair, read::skip};
use crate::limits::BODY_BYTES_MAX;
use serde::Deserialize;
use std::{collections::BTreeSet, fmt};

/// The mark of a list that is read as a set.
pub const SET: &str = "set";
/// The mark of an integer that must not be zero.
pub const NONZERO: &str = "nonzero number";

/// A finding shows this many characters of a string.
const SHOWN_CHARS: usize = 40;

/// Returns whether the name of a [`Shape::Library`] is a mark.
#[must_use]
pub fn is_mark(name: &str) -> bool {
    name == SET || name == NONZERO || TextFormat::named(name).is_some() || listed_in(name).is_some()
}

pub(super) fn listed_in(mark: &str) -> Option<impl Iterator<Item = &str>> {
    let list = mark.strip_prefix("value in {").or_else(|| mark.strip_prefix("dtype in {"))?;
    Some(list.strip_suffix('}')?.split(", "))
}

/// The first places at which a value does not survive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Findings {
    /// A string or a number that the reader rejects.
    pub unparsed: Option<String>,
    /// Items or keys of which the reader would keep only one.
    pub merged: Option<String>,
}

impl Findings {
    /// Tests a value whose path is `field`. Differences of the plain shapes are left to [`ValueCheck`](super::ValueCheck).
    pub fn check(&mut self, field: &str, written: &Shape, detailed: &Shape, value: &[u8]) {
        let path = Vec::from_iter(Some(field).filter(|field| !field.is_empty()));
        Walk { rest: value, path, normalized: Vec::new(), findings: self }.value(written, detailed);
    }
}

/// Each step returns `None` if the bytes cannot be followed any further.
struct Walk<'a> {
    rest: &'a [u8],
    path: Vec<&'a str>,
    /// The values so far, in a form in which equal ones have equal bytes.
    normalized: Vec<u8>,
    findings: &'a mut Findings,
}

impl<'a> Walk<'a> {
    fn take<T: Deserialize<'a>>(&mut self) -> Option<T> {
        let (value, rest) = postcard::take_from_bytes(self.rest).ok()?;
        self.rest = rest;
        Some(value)
    }

    /// Reads a length, a variant or the tag of an option.
    fn number(&mut self) -> Option<usize> {
        let number = self.take::<usize>().filter(|number| *number <= BODY_BYTES_MAX)?;
        self.normalized.extend((number as u32).to_le_bytes());
        Some(number)
    }

    fn skip(&mut self, written: &Shape) -> Option<&'a [u8]> {
        let mut from = Postcard::from_bytes(self.rest);
        skip(written, &mut from).ok()?;
        let length = self.rest.len() - from.finalize().ok()?.len();
        self.rest.split_off(..length)
    }

    fn here(&self, problem: impl fmt::Display) -> String {
        if self.path.is_empty() { problem.to_string() } else { format!("field `{}`: {problem}", self.path.join(".")) }
    }

    fn value(&mut self, written: &Shape, own: &'a Shape) -> Option<()> {
        match (written, own) {
            (Shape::WasOpaque(_, written), _) => self.value(written, own),
            (Shape::Option(written), _) => (0..self.number()?.min(1)).try_for_each(|_| self.value(written, own)),
            (_, Shape::Option(own)) => self.value(written, own),
            (Shape::Plain(_), Shape::Library(mark, _)) if listed_in(mark).is_some() => self.listed(written, mark),
            (Shape::Plain(Plain::Text), Shape::Library(mark, _)) => self.text(TextFormat::named(mark)),
            (Shape::Plain(_), Shape::Library(mark, _)) if mark == NONZERO => self.nonzero(written),
            (Shape::Array(length, written), Shape::Array(_, own)) if !written.is_empty() => {
                (0..*length).try_for_each(|_| self.value(written, own))
            }
            (Shape::List(written), Shape::Library(mark, list)) if mark == SET => {
                let Shape::List(own) = &**list else { return None };
                self.distinct((written, own), None)
            }
            (Shape::List(written), Shape::List(own)) if !written.is_empty() => {
                (0..self.number()?).try_for_each(|_| self.value(written, own))
            }
            (Shape::Map(written), Shape::Map(own)) => self.distinct((&written.0, &own.0), Some((&written.1, &own.1))),
            (Shape::Tuple(written), Shape::Tuple(own)) => {
                written.iter().zip(own).try_for_each(|(written, own)| self.value(written, own))
            }
            (_, Shape::Struct(own)) => self.fields(written.fields()?, own),
            (Shape::Enum(written), Shape::Enum(own)) => {
                let variant = self.number()?;
                let own = &own[(*pair(written, own).get(variant)?)?];
                self.named(own.current_name(), &written[variant].shape, &own.shape)
            }
            _ => self.skip(written).map(|bytes| self.normalized.extend(bytes)),
        }
    }

    fn fields(&mut self, written: &[ShapeField], own: &'a [ShapeField]) -> Option<()> {
        let pairs = pair(written, own);
        for (index, field) in own.iter().enumerate() {
            // An added field without a default is read as an empty string.
            if matches!(&field.shape, Shape::Library(mark, _) if TextFormat::named(mark).is_some())
                && !matches!(field.default, Some(FieldDefault::Declared))
                && !pairs.contains(&Some(index))
            {
                let problem = self.here(format_args!("the added field `{}` needs a default", field.current_name()));
                self.findings.unparsed.get_or_insert(problem);
            }
        }
        written.iter().zip(pairs).try_for_each(|(field, index)| match index {
            Some(index) => self.named(own[index].current_name(), &field.shape, &own[index].shape),
            None => self.skip(&field.shape).map(drop),
        })
    }

    fn named(&mut self, name: &'a str, written: &Shape, own: &'a Shape) -> Option<()> {
        self.path.push(name);
        self.value(written, own)?;
        self.path.pop().map(drop)
    }

    fn nonzero(&mut self, written: &Shape) -> Option<()> {
        let bytes = self.skip(written)?;
        if bytes == [0] && self.findings.unparsed.is_none() {
            self.findings.unparsed = Some(self.here("0 is not a `NonZero`"));
        }
        self.normalized.extend(bytes);
        Some(())
    }

    fn listed(&mut self, written: &Shape, mark: &str) -> Option<()> {
        let bytes = self.skip(written)?;
        let json = json::read(written, &mut Postcard::from_bytes(bytes)).ok()?.to_string();
        // A dtype begins with its byte order, and may end with a length or a unit.
        let value: String = json.trim_matches(['"', '<', '>', '|']).chars().take(SHOWN_CHARS).collect();
        let is_dtype = matches!(written, Shape::Plain(Plain::Text));
        let is_listed = listed_in(mark)?.any(|one| if is_dtype { value.starts_with(one) } else { value == one });
        if !is_listed && self.findings.unparsed.is_none() {
            self.findings.unparsed = Some(self.here(format_args!("{value} is not a {mark}")));
        }
        self.normalized.extend(bytes);
        Some(())
    }

    /// The format is `None` if it is one of a later release.
    fn text(&mut self, format: Option<TextFormat>) -> Option<()> {
        let text: &str = self.take()?;
        let normalized = format.and_then(|format| format.normalize(text));
        if let (Some(format), None, None) = (format, &normalized, &self.findings.unparsed) {
            let shown: String = text.chars().take(SHOWN_CHARS).collect();
            self.findings.unparsed = Some(self.here(format_args!("{shown:?} is not a {}", format.name())));
        }
        // UTF-8 never has this byte, so it ends the string.
        self.normalized.extend(normalized.as_deref().unwrap_or(text).bytes().chain([u8::MAX]));
        Some(())
    }

    /// Reads a set, or a map if it has `values`.
    fn distinct(&mut self, keys: (&Shape, &'a Shape), values: Option<(&Shape, &'a Shape)>) -> Option<()> {
        let mut seen = BTreeSet::new();
        // Only entries without bytes can outnumber the bytes, and two of them are enough to find a duplicate.
        for _ in 0..self.number()?.min(self.rest.len() + 2) {
            let start = self.normalized.len();
            self.value(keys.0, keys.1)?;
            if !seen.insert(self.normalized.split_off(start)) && self.findings.merged.is_none() {
                let what = if values.is_some() { "keys" } else { "items" };
                self.findings.merged = Some(self.here(format_args!("two {what} are equal")));
            }
            values.into_iter().try_for_each(|(written, own)| self.value(written, own))?;
        }
        self.normalized.extend(seen.into_iter().flatten());
        Some(())
    }
}
