//! Tests the conversion between values and JSON with the shapes of real types.

use crate::data::{schema::Schema, shape::ShapeWriter};
use odeon_protocol::shape::{
    Postcard, Shape,
    json::{read, write},
};
use serde_json::{Value, json};
use std::collections::BTreeMap;

fn shown<T: Schema>(value: &T) -> Value {
    let bytes = postcard::to_stdvec(value).unwrap();
    let shape = Shape::read(&ShapeWriter::of::<T>()).unwrap();
    let mut from = Postcard::from_bytes(&bytes);
    let json = read(&shape, &mut from).unwrap();
    assert_eq!(from.finalize().unwrap(), [0_u8; 0]);
    let mut again = Vec::new();
    write(&shape, &json, &mut again).unwrap();
    assert_eq!(again, bytes, "{json}");
    json
}

#[crate::data]
enum Choice {
    No,
    Yes { how: Option<Option<u8>> },
}

#[test]
fn every_value_is_shown_and_written_back() {
    assert_eq!(shown(&vec![Choice::No, Choice::Yes { how: Some(None) }]), json!(["No", {"Yes": {"how": [null]}}]));
    assert_eq!(shown(&BTreeMap::from([("a".to_owned(), 1_u8)])), json!({"a": 1}));
    assert_eq!(shown(&BTreeMap::from([((1_u8, 'x'), u128::MAX)])), json!([[[1, "x"], u128::MAX.to_string()]]));
    assert_eq!(shown(&(f64::INFINITY, -0.5_f32, (), [7_i64, i64::MIN])), json!(["inf", -0.5, null, [7, i64::MIN]]));
    assert_eq!(shown(&crate::Json(json!({"free": [null]}))), json!({"free": [null]}));
}

#[test]
fn a_mismatch_names_its_field() {
    let shape = Shape::read(&ShapeWriter::of::<Choice>()).unwrap();
    let wrong = |value: Value| write(&shape, &value, &mut Vec::new()).unwrap_err();
    assert_eq!(wrong(json!("Maybe")), "there is no variant `Maybe`");
    assert_eq!(wrong(json!({"Yes": {}})), "`how` is missing");
    assert!(wrong(json!({"Yes": {"how": [300]}})).starts_with("`how`: invalid value: integer `300`"));
}
