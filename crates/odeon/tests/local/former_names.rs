//! JSON that uses the former names of fields.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use odeon::prelude::*;
use serde::{Deserialize, de::value};
use serde_json::{from_str, from_value, json};

#[data]
#[derive(Debug, Default, PartialEq)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Pay {
    #[data(was = "sum", was = "amount")]
    total_cents: u128,
    #[cfg_attr(test, serde(rename = "text"), doc = "A note.")]
    note: String,
    #[cfg(not(test))]
    #[data(was = "gone")]
    absent: u8,
}

#[data]
#[derive(Debug, Default, PartialEq)]
#[serde(rename_all = "snake_case")]
enum Change<T> {
    #[data(was = "put")]
    SetTo {
        #[data(was = "old")]
        new: T,
    },
    Swap {
        old: T,
        new: T,
    },
    One(T),
    Two(T, T),
    #[default]
    Clear,
}

#[data(opaque = "v1")]
#[derive(Debug)]
struct Chain {
    #[data(was = "tail")]
    next: Option<Box<Self>>,
}

#[data]
#[derive(Default)]
#[serde(default)]
struct Page<T: Default = u8> {
    #[data(was = "rows")]
    items: Vec<T>,
    #[serde(default = "Page::<T>::size")]
    size: u8,
    #[data(skip)]
    _cache: Option<std::fs::File>,
}

impl<T: Default> Page<T> {
    fn size() -> u8 {
        20
    }
}

#[test]
fn a_generic_type_keeps_its_defaults() {
    let page: Page = from_str(r#"{"rows": [1], "items": [2]}"#).unwrap();
    assert_eq!((page.items, page.size), (vec![2], 20));
}

#[test]
fn the_newest_name_of_a_field_wins() {
    for text in [
        r#"{"amount": 1, "totalCents": 5}"#,
        r#"{"totalCents": 5, "amount": 1}"#,
        r#"{"sum": null, "amount": "1.00", "totalCents": 5}"#,
        r#"{"sum": 1, "amount": 5}"#,
        r#"{"amount": 5, "sum": 1}"#,
        r#"{"sum": 5, "text": ""}"#,
        "[5]",
    ] {
        assert_eq!(from_str::<Pay>(text).unwrap().total_cents, 5, "{text}");
        assert_eq!(from_value::<Pay>(from_str(text).unwrap()).unwrap().total_cents, 5, "{text}");
    }
    for (value, expected) in [
        (json!({"set_to": {"old": 1, "new": 2}}), Change::SetTo { new: 2 }),
        (json!({"put": {"old": 1, "new": 2}}), Change::SetTo { new: 2 }),
        (json!({"swap": {"old": 1, "new": 2}}), Change::Swap { old: 1, new: 2 }),
        (json!({"one": 1}), Change::One(1)),
        (json!({"two": [1, 2]}), Change::Two(1, 2)),
        (json!("clear"), Change::Clear),
    ] {
        assert_eq!(from_str::<Change<u8>>(&value.to_string()).unwrap(), expected);
    }
}

#[test]
fn a_former_name_alone_is_read_like_the_current_one() {
    #[derive(Deserialize)]
    struct Flat {
        #[serde(flatten)]
        change: Change<u8>,
    }
    assert_eq!(from_str::<Flat>(r#"{"put": {"old": 1}}"#).unwrap().change, Change::SetTo { new: 1 });
    assert_eq!(from_str::<Pay>(&format!(r#"{{"sum": {}}}"#, u128::MAX)).unwrap().total_cents, u128::MAX);
    let other_format = value::MapDeserializer::<_, value::Error>::new([("sum", 5_u8)].into_iter());
    assert_eq!(Pay::deserialize(other_format).unwrap().total_cents, 5);
    for text in [r#"{"sum": 1, "sum": 2}"#, r#"{"totalCents": 1, "totalCents": 2}"#, r#"{"sum": "x"}"#, r#"{"x": 1}"#] {
        assert!(from_str::<Pay>(text).is_err(), "{text}");
    }
    let chain = |depth| from_str::<Chain>(&(r#"{"tail":"#.repeat(depth) + "null" + &"}".repeat(depth)));
    assert!(chain(100).is_ok() && chain(10_000).is_err());
}
