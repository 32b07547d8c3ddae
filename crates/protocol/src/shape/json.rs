//! Converts a value to and from JSON using only its shape, without its Rust type.
//!
//! Structs and maps with string keys become objects, and other maps become lists of pairs. A variant becomes its name, or an object
//! that maps its name to its contents. JSON has only one `null`, so an `Option` of a type that can itself be `null` becomes a list with
//! zero or one items. Numbers that JSON cannot represent become strings.

use super::{Plain, Postcard, SavedField, Shape, ShapeField, Unfit, library, next, unfit};
use crate::{
    limits::JSON_DEPTH_MAX,
    nesting::{self, TooDeep},
    state::hex,
    table::TableRoot,
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Map, Value};
use std::str::FromStr;

/// The key under which [`of_field`] shows bytes.
pub const BYTES: &str = "bytes";
/// Stands for a table, whose rows are not a part of the value.
const TABLE: &str = "(table)";

/// Reads the next value.
///
/// # Errors
/// Fails if the bytes do not match the shape, or if the type is opaque.
pub fn read(shape: &Shape, from: &mut Postcard<'_>) -> Result<Value, Unfit> {
    let named = |from: &mut Postcard<'_>, fields: &[ShapeField]| -> Result<Value, Unfit> {
        fields
            .iter()
            .map(|ShapeField { name, shape, .. }| Ok((name.clone(), read(shape, from)?)))
            .collect::<Result<Map<_, _>, _>>()
            .map(Value::Object)
    };
    Ok(match shape {
        Shape::Plain(plain) => match plain {
            Plain::Unit => Value::Null,
            Plain::Bool => next::<bool>(from)?.into(),
            Plain::U8 => next::<u8>(from)?.into(),
            Plain::U16 => next::<u16>(from)?.into(),
            Plain::U32 => next::<u32>(from)?.into(),
            Plain::U64 => next::<u64>(from)?.into(),
            Plain::U128 => next::<u128>(from)?.to_string().into(),
            Plain::I8 => next::<i8>(from)?.into(),
            Plain::I16 => next::<i16>(from)?.into(),
            Plain::I32 => next::<i32>(from)?.into(),
            Plain::I64 => next::<i64>(from)?.into(),
            Plain::I128 => next::<i128>(from)?.to_string().into(),
            Plain::F32 => number(f64::from(next::<f32>(from)?)),
            Plain::F64 => number(next(from)?),
            Plain::Char => next::<char>(from)?.to_string().into(),
            Plain::Text => next::<String>(from)?.into(),
            Plain::Json => serde_json::from_str(next(from)?).map_err(unfit)?,
        },
        Shape::Option(inner) => match (next::<u8>(from)?, may_be_null(inner)) {
            (0, false) => Value::Null,
            (0, true) => Value::Array(Vec::new()),
            (_, false) => read(inner, from)?,
            (_, true) => Value::Array(vec![read(inner, from)?]),
        },
        Shape::List(item) => {
            let count = next::<u64>(from)?;
            (0..count).map(|_| read(item, from)).collect::<Result<Vec<_>, _>>()?.into()
        }
        Shape::Array(count, item) => (0..*count).map(|_| read(item, from)).collect::<Result<Vec<_>, _>>()?.into(),
        Shape::Tuple(items) => items.iter().map(|item| read(item, from)).collect::<Result<Vec<_>, _>>()?.into(),
        Shape::Map(entry) => {
            let count = next::<u64>(from)?;
            let pairs = (0..count).map(|_| Ok((read(&entry.0, from)?, read(&entry.1, from)?)));
            let pairs = pairs.collect::<Result<Vec<(Value, Value)>, Unfit>>()?;
            match entry.0 {
                Shape::Plain(Plain::Text) | Shape::Library(..) if pairs.iter().all(|(key, _)| key.is_string()) => {
                    let text = |key| if let Value::String(text) = key { text } else { String::new() };
                    Value::Object(pairs.into_iter().map(|(key, value)| (text(key), value)).collect())
                }
                _ => pairs.into_iter().map(|(key, value)| Value::Array(vec![key, value])).collect(),
            }
        }
        Shape::Struct(fields) => named(from, fields)?,
        Shape::Enum(variants) => {
            let number = next::<u32>(from)?;
            let ShapeField { name, shape, .. } =
                variants.get(number as usize).ok_or_else(|| unfit("there is no such variant"))?;
            match (shape, read(shape, from)?) {
                (Shape::Plain(Plain::Unit), _) => name.as_str().into(),
                (_, held) => Value::Object([(name.clone(), held)].into_iter().collect()),
            }
        }
        Shape::Opaque(_) => return Err(unfit("its type is opaque")),
        Shape::WasOpaque(_, inner) => read(inner, from)?,
        Shape::Library(..) if shape.table().is_some() => next::<&[u8]>(from).map(|_| TABLE.into())?,
        Shape::Library(name, inner) => library::show(name, read(inner, from)?),
    })
}

/// Returns the value of a saved field. A value that cannot be read, because its type is opaque, is shown as its bytes.
#[must_use]
pub fn of_field(field: &SavedField) -> Value {
    let value = Shape::read(&field.shape).and_then(|shape| read(&shape, &mut Postcard::from_bytes(&field.value)).ok());
    value.unwrap_or_else(|| serde_json::json!({ BYTES: hex(&field.value) }))
}

fn number(value: f64) -> Value {
    serde_json::Number::from_f64(value).map_or_else(|| value.to_string().into(), Value::Number)
}

pub(super) fn may_be_null(shape: &Shape) -> bool {
    match shape {
        Shape::WasOpaque(_, inner) => may_be_null(inner),
        _ => matches!(shape, Shape::Option(_) | Shape::Plain(Plain::Unit | Plain::Json)),
    }
}

/// Appends a value in the encoding that its type would use. After an error, `out` may contain part of the value.
///
/// # Errors
/// Returns a description of the mismatch between the value and the shape.
pub fn write(shape: &Shape, value: &Value, out: &mut Vec<u8>) -> Result<(), String> {
    let wants = |what: &str| format!("{value} is not a {what}");
    let list = || value.as_array().ok_or_else(|| wants("list"));
    match shape {
        Shape::Plain(plain) => write_plain(*plain, value, out),
        Shape::Option(inner) => {
            let held = match (value, may_be_null(inner)) {
                (Value::Null, false) => None,
                (other, false) => Some(other),
                _ => list()?.first(),
            };
            out.push(u8::from(held.is_some()));
            held.map_or(Ok(()), |held| write(inner, held, out))
        }
        Shape::List(item) => {
            let items = list()?;
            append(&(items.len() as u64), out)?;
            items.iter().try_for_each(|value| write(item, value, out))
        }
        Shape::Array(count, item) => {
            let items = list()?;
            if items.len() != *count as usize {
                return Err(format!("the list has length {}, but {count} is required", items.len()));
            }
            items.iter().try_for_each(|value| write(item, value, out))
        }
        Shape::Tuple(shapes) => {
            let items = list()?;
            if items.len() != shapes.len() {
                return Err(format!("the list has length {}, but {} is required", items.len(), shapes.len()));
            }
            shapes.iter().zip(items).try_for_each(|(shape, value)| write(shape, value, out))
        }
        Shape::Map(entry) => match value {
            Value::Object(fields) => {
                append(&(fields.len() as u64), out)?;
                fields.iter().try_for_each(|(key, value)| {
                    write(&entry.0, &key.as_str().into(), out)?;
                    write(&entry.1, value, out)
                })
            }
            _ => {
                let pairs = list()?;
                append(&(pairs.len() as u64), out)?;
                pairs.iter().try_for_each(|pair| {
                    let [key, value] = pair.as_array().map_or(&[][..], Vec::as_slice) else {
                        return Err(wants("list of pairs"));
                    };
                    write(&entry.0, key, out)?;
                    write(&entry.1, value, out)
                })
            }
        },
        Shape::Struct(fields) => write_struct(fields, value, out),
        Shape::Enum(variants) => write_variant(variants, value, out),
        Shape::Opaque(_) => Err("its type is opaque".to_owned()),
        Shape::WasOpaque(_, inner) => write(inner, value, out),
        Shape::Library(..) if shape.table().is_some() => match value == TABLE {
            true => append(&TableRoot::default().encode(), out),
            false => Err(format!("a table has the value {TABLE:?}, and its rows have their own lines")),
        },
        Shape::Library(name, inner) => write(inner, &library::parse(name, value)?, out),
    }
}

/// Returns the names that JSON can use for the field that is stored as `name`. An alias under which a field is stored belongs to that field.
pub fn newest_first<'a>(
    name: &'a str,
    aliases: &'a [String],
    is_stored: impl Fn(&str) -> bool,
) -> impl Iterator<Item = &'a str> {
    let aliases = aliases.iter().take(1).chain(aliases.iter().skip(1).rev());
    aliases.map(String::as_str).filter(move |alias| !is_stored(alias)).chain([name])
}

fn write_struct(fields: &[ShapeField], value: &Value, out: &mut Vec<u8>) -> Result<(), String> {
    for ShapeField { name, aliases, shape, .. } in fields {
        let is_stored = |alias: &str| fields.iter().any(|other| other.name == alias);
        let field = newest_first(name, aliases, is_stored).find_map(|name| value.get(name));
        let field = field.ok_or_else(|| format!("`{name}` is missing"))?;
        write(shape, field, out).map_err(|why| format!("`{name}`: {why}"))?;
    }
    let is_known = |key: &String| fields.iter().any(|field| field.name == *key || field.aliases.contains(key));
    match value.as_object().and_then(|object| object.keys().find(|key| !is_known(key))) {
        Some(key) => Err(format!("the version that wrote the value has no field `{key}`")),
        None => Ok(()),
    }
}

fn write_variant(variants: &[ShapeField], value: &Value, out: &mut Vec<u8>) -> Result<(), String> {
    let not_a_variant = || format!("{value} is not an enum variant");
    let (name, held) = match value {
        Value::String(name) => (name, &Value::Null),
        Value::Object(fields) if fields.len() == 1 => fields.iter().next().ok_or_else(not_a_variant)?,
        _ => return Err(not_a_variant()),
    };
    let number = variants.iter().position(|variant| variant.name == *name);
    let number = number.or_else(|| variants.iter().position(|variant| variant.aliases.contains(name)));
    let number = number.ok_or_else(|| format!("there is no variant `{name}`"))?;
    append(&(number as u32), out)?;
    write(&variants[number].shape, held, out)
}

fn write_plain(plain: Plain, value: &Value, out: &mut Vec<u8>) -> Result<(), String> {
    match plain {
        Plain::Unit => Ok(()),
        Plain::Bool => put::<bool>(value, out),
        Plain::U8 => put::<u8>(value, out),
        Plain::U16 => put::<u16>(value, out),
        Plain::U32 => put::<u32>(value, out),
        Plain::U64 => put::<u64>(value, out),
        Plain::U128 => put_text::<u128>(value, out),
        Plain::I8 => put::<i8>(value, out),
        Plain::I16 => put::<i16>(value, out),
        Plain::I32 => put::<i32>(value, out),
        Plain::I64 => put::<i64>(value, out),
        Plain::I128 => put_text::<i128>(value, out),
        Plain::F32 if value.is_string() => put_text::<f32>(value, out),
        Plain::F32 => put::<f32>(value, out),
        Plain::F64 if value.is_string() => put_text::<f64>(value, out),
        Plain::F64 => put::<f64>(value, out),
        Plain::Char => put::<char>(value, out),
        Plain::Text => put::<String>(value, out),
        Plain::Json if !nesting::is_within(value, JSON_DEPTH_MAX) => Err(TooDeep(JSON_DEPTH_MAX).to_string()),
        Plain::Json => append(&value.to_string(), out),
    }
}

fn append<T: Serialize>(value: &T, out: &mut Vec<u8>) -> Result<(), String> {
    out.extend(postcard::to_stdvec(value).map_err(|error| error.to_string())?);
    Ok(())
}

fn put<T: DeserializeOwned + Serialize>(value: &Value, out: &mut Vec<u8>) -> Result<(), String> {
    append(&T::deserialize(value).map_err(|error| error.to_string())?, out)
}

fn put_text<T: FromStr + Serialize>(value: &Value, out: &mut Vec<u8>) -> Result<(), String> {
    let number = value
        .as_str()
        .and_then(|text| text.parse::<T>().ok())
        .ok_or_else(|| format!("{value} is not a string that contains a valid number"))?;
    append(&number, out)
}
