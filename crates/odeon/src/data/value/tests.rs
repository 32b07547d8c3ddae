//! Compares dynamic types with their Rust twins.

use super::*;
use crate::{Json, data, data::shape::Plain};
use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

const TEXT: Type = Type::Plain(Plain::Text);
const U8: Type = Type::Plain(Plain::U8);

fn field(name: &'static str, ty: Type) -> Field {
    Field {
        name,
        former_names: Vec::new(),
        ty,
        default: None,
        is_default_computed: false,
        default_factory: None,
        is_required: false,
        alias: None,
        is_hidden: false,
        is_omittable: false,
    }
}

fn structure<const N: usize>(fields: [Field; N]) -> Type {
    Type::Struct(fields.into_iter().collect())
}

#[data]
struct Empty;

#[data]
enum Figure {
    Dot,
    Circle { radius: f64 },
}

#[data]
struct Order {
    #[data(was = ["cents", "amount"])]
    price: u8,
    note: Option<String>,
    figures: Vec<Figure>,
}

fn order() -> Order {
    Order { price: 200, note: Some("é\"".into()), figures: vec![Figure::Dot, Figure::Circle { radius: 0.1 }] }
}

fn figures(is_reversed: bool) -> Field {
    let mut variants =
        [field("Dot", structure([])), field("Circle", structure([field("radius", Type::Plain(Plain::F64))]))];
    variants.rotate_left(is_reversed.into());
    field("figures", Type::List(Type::Enum(variants.into_iter().collect()).into()))
}

fn order_type() -> Type {
    let price = Field { former_names: vec!["cents", "amount"], ..field("price", U8) };
    structure([price, field("note", Type::Option(TEXT.into())), figures(false)])
}

pub(crate) fn assert_twin<T: Schema>(value: &T, ty: Type) {
    let name = std::any::type_name::<T>();
    let ty = ValueType::new("twin", ty);
    let [bytes, json] = [Codec::Postcard, Codec::Json].map(|codec| wire::write(codec, value).unwrap());
    assert_eq!(ty.named_shape(), ShapeWriter::named_shape::<T>(), "{name}");
    assert_eq!(ty.read_json(&json, UnknownFields::Refuse).unwrap(), bytes, "{name}");
    assert_eq!(ty.write_json(&bytes).unwrap(), json, "{name}");
    assert_eq!(wire::write(Codec::Postcard, &Value::Typed(ty, bytes.clone())).unwrap(), bytes, "{name}");
    for end in 0..bytes.len() {
        assert!(ty.write_json(&bytes[..end]).is_err(), "{name} cut off at {end}");
    }
}

#[test]
fn a_dynamic_type_has_the_schema_the_bytes_and_the_json_of_its_rust_twin() {
    assert_twin(&(), Type::Plain(Plain::Unit));
    assert_twin(&Empty, structure([]));
    assert_twin(
        &(true, i64::MIN, u128::MAX, 1.5_f32),
        Type::Tuple([Plain::Bool, Plain::I64, Plain::U128, Plain::F32].map(Type::Plain).into()),
    );
    assert_twin(&vec![7_u8; 300], Type::List(U8.into()));
    assert_twin(&BTreeMap::from([(1_u8, "a".to_owned()), (2, String::new())]), Type::Map((U8, TEXT).into()));
    assert_twin(&Json(serde_json::json!({"a": [1, null]})), Type::Plain(Plain::Json));
    assert_twin(&Duration::from_millis(1500), Type::Duration);
    assert_twin(&(SystemTime::UNIX_EPOCH + Duration::from_millis(1500)), Type::Time);
    assert_twin(&crate::ExitCause::Failed("why".into()), Type::ExitCause);
    assert_twin(&order(), order_type());
    #[cfg(feature = "uuid")]
    assert_twin(&uuid::Uuid::from_u128(0x0123_4567_89ab_cdef << 40), Type::Uuid);
}

#[test]
fn bytes_that_look_like_a_nan_are_sent_unchanged() {
    for word in [0x7ff0_0000_0000_0001_u64, 0xfff8_0000_0000_0002, u64::MAX] {
        let value = Value::Typed(ValueType::new("any", U8), word.to_le_bytes().into());
        assert_eq!(wire::write(Codec::Postcard, &value).unwrap(), word.to_le_bytes());
    }
}

fn read_order(ty: Type) -> Result<String> {
    let ty = ValueType::new("Order", ty);
    let written = WrittenAs::shaped(1, Some(ShapeWriter::parsed::<Order>()));
    let bytes = ty.read(&written, &wire::write(Codec::Postcard, &order())?)?;
    Ok(String::from_utf8(ty.write_json(&bytes)?).unwrap())
}

#[test]
fn another_version_is_read_by_the_names_of_its_fields() {
    let declared = Field { default: Some(vec![9]), ..field("declared", U8) };
    let ty = structure([figures(true), declared, field("plain", TEXT), field("cents", Type::Plain(Plain::I64))]);
    let expected = r#"{"figures":["Dot",{"Circle":{"radius":0.1}}],"declared":9,"plain":"","cents":200}"#;
    assert_eq!(read_order(ty).unwrap(), expected);
}

#[test]
fn a_value_that_does_not_fit_is_refused_with_its_field() {
    for field in [field("cents", Type::Plain(Plain::I8)), field("note", U8), field("owner", Type::Reference)] {
        let name = field.name;
        let error = read_order(structure([field])).unwrap_err();
        assert!(error.text().contains(name) && !error.may_have_run(), "{error}");
    }
    let ty = ValueType::new("Order", order_type());
    assert_eq!(ty.read_json(br#"{"figures":[],"amount":1}"#, UnknownFields::Refuse).unwrap(), [1, 0, 0]);
    for (json, why) in [
        (r#"{"price":256,"figures":[]}"#, "field `price`"),
        (r#"{"price":1}"#, "missing field `figures`"),
        (r#"{"price":1,"price":1}"#, "duplicate field `price`"),
        (r#"{"price":1,"figures":["Line"]}"#, "unknown variant `Line`"),
        (r#"{"price":1,"figures":[],"prize":2}"#, "unknown field `prize`"),
    ] {
        let error = ty.read_json(json.as_bytes(), UnknownFields::Refuse).unwrap_err();
        assert!(error.text().contains(why), "{json}: {error}");
    }
}
