//! Describes the JSON form of a message as a JSON Schema, and makes an example from a schema.
//!
//! This is the JSON of the type's serde implementation, which differs in places from that of [`json`](super::json).

use super::{
    FieldDefault, Plain, Shape, ShapeField,
    details::{NONZERO, listed_in},
};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// The facts about a field or variant that are not part of its shape.
#[derive(Clone, Copy, Debug)]
pub struct FieldNote {
    /// Its name in JSON.
    pub json_name: &'static str,
    /// Its doc comment.
    pub doc: &'static str,
}

/// Notes by [`ShapeField::offset`].
pub type FieldNotes = BTreeMap<usize, FieldNote>;

/// Returns the schema of a type. An opaque type accepts anything.
#[must_use]
pub fn schema(shape: &Shape, notes: &FieldNotes) -> Value {
    let of = |shape: &Shape| schema(shape, notes);
    match shape {
        Shape::Plain(plain) => of_plain(*plain),
        Shape::Option(inner) => json!({ "anyOf": [of(inner), { "type": "null" }] }),
        Shape::List(item) => json!({ "type": "array", "items": of(item) }),
        Shape::Array(count, item) => {
            json!({ "type": "array", "items": of(item), "minItems": count, "maxItems": count })
        }
        Shape::Tuple(parts) => {
            let count = parts.len();
            let items = parts.iter().map(of).collect::<Value>();
            let mut tuple = json!({ "type": "array", "prefixItems": items, "minItems": count, "maxItems": count });
            if let Some(dtype) = dtype_of_array(parts) {
                tuple["examples"] = json!([[dtype, [0], []]]);
            }
            tuple
        }
        Shape::Map(entry) => {
            json!({ "type": "object", "propertyNames": of_key(of(&entry.0)), "additionalProperties": of(&entry.1) })
        }
        Shape::Struct(fields) => of_struct(fields, notes),
        Shape::Enum(variants) => of_address(variants).unwrap_or_else(|| of_enum(variants, notes)),
        Shape::Opaque(_) => json!({}),
        Shape::WasOpaque(_, inner) => of(inner),
        Shape::Library(name, inner) if name == NONZERO => with(of(inner), "not", json!({ "const": 0 })),
        Shape::Library(name, inner) if let Some(values) = literal_values(name) => with(of(inner), "enum", values),
        Shape::Library(name, inner) => library_example(name).map_or_else(|| of(inner), |example| text(name, example)),
    }
}

fn of_plain(plain: Plain) -> Value {
    let format = plain.to_string();
    let integer = |minimum: i64, maximum: u64| json!({ "type": "integer", "format": format, "minimum": minimum, "maximum": maximum });
    match plain {
        Plain::Unit => json!({ "type": "null" }),
        Plain::Bool => json!({ "type": "boolean" }),
        Plain::U8 => integer(0, u8::MAX.into()),
        Plain::U16 => integer(0, u16::MAX.into()),
        Plain::U32 => integer(0, u32::MAX.into()),
        Plain::U64 => integer(0, u64::MAX),
        Plain::I8 => integer(i8::MIN.into(), i8::MAX as u64),
        Plain::I16 => integer(i16::MIN.into(), i16::MAX as u64),
        Plain::I32 => integer(i32::MIN.into(), i32::MAX as u64),
        Plain::I64 => integer(i64::MIN, i64::MAX as u64),
        // The other limits of these two do not fit into a `Value`.
        Plain::U128 => json!({ "type": "integer", "format": format, "minimum": 0 }),
        Plain::I128 => json!({ "type": "integer", "format": format }),
        Plain::F32 | Plain::F64 => json!({ "type": "number", "format": format }),
        Plain::Char => with(with(text("char", "a"), "minLength", 1.into()), "maxLength", 1.into()),
        Plain::Text => json!({ "type": "string" }),
        Plain::Json => json!({}),
    }
}

/// Returns the schema of a map's keys, which are strings in JSON.
fn of_key(key: Value) -> Value {
    match key["type"].as_str() {
        Some("string") => key,
        Some("boolean") => json!({ "enum": ["false", "true"] }),
        Some("integer") if key["minimum"] == 0 => json!({ "pattern": "^(0|[1-9][0-9]*)$" }),
        Some("integer") => json!({ "pattern": "^(0|-?[1-9][0-9]*)$" }),
        _ => json!({}),
    }
}

fn with(mut schema: Value, keyword: &str, value: Value) -> Value {
    schema[keyword] = value;
    schema
}

fn text(format: &str, example: &str) -> Value {
    json!({ "type": "string", "format": format, "examples": [example] })
}

/// Recognizes the addresses, which are enums in the binary form and strings in JSON.
fn of_address(variants: &[ShapeField]) -> Option<Value> {
    match variants {
        [v4, v6] if v4.name == "V4" && v6.name == "V6" => match v4.shape {
            Shape::Array(4, _) => Some(text("IP address", "192.0.2.1")),
            Shape::Tuple(_) => Some(text("socket address", "192.0.2.1:80")),
            _ => None,
        },
        _ => {
            let is_actor = variants.iter().map(|variant| &*variant.name).eq(["Direct", "Named", "Troupe"]);
            is_actor.then(|| text("actor address", "odeon:name/example"))
        }
    }
}

/// Returns the values of a Python `Literal`. The other marks that have a list, such as that of dtypes, do not list JSON.
fn literal_values(mark: &str) -> Option<Value> {
    listed_in(mark)?.map(|value| serde_json::from_str::<Value>(value).ok()).collect()
}

/// Recognizes the parts of a numpy array, and returns a dtype that it accepts.
fn dtype_of_array(parts: &[Shape]) -> Option<&str> {
    let [dtype, Shape::List(size), Shape::List(byte)] = parts else { return None };
    match (dtype, &**size, &**byte) {
        (Shape::Plain(Plain::Text), Shape::Plain(Plain::U64), Shape::Plain(Plain::U8)) => Some("f8"),
        (Shape::Library(mark, _), Shape::Plain(Plain::U64), Shape::Plain(Plain::U8)) => listed_in(mark)?.next(),
        _ => None,
    }
}

/// Takes the name of a library's type, or a `format` of JSON Schema.
fn library_example(name: &str) -> Option<&'static str> {
    Some(match name {
        "uuid::Uuid" | "uuid" => "67e55044-10b1-426f-9247-bb680e5fe0c8",
        "chrono::DateTime<Utc>" | "chrono::DateTime<FixedOffset>" | "jiff::Timestamp" => "2026-01-31T12:00:00Z",
        "chrono::NaiveDate" | "jiff::civil::Date" | "time::Date" | "date" => "2026-01-31",
        "decimal" => "19.99",
        "chrono::NaiveTime" | "jiff::civil::Time" | "time::Time" => "12:00:00.0",
        "chrono::NaiveDateTime" | "jiff::civil::DateTime" => "2026-01-31T12:00:00",
        "chrono::Weekday" => "Mon",
        "jiff::ZonedDateTime" => "2026-01-31T12:00:00+00:00[UTC]",
        "jiff::Span" | "jiff::SignedDuration" | "duration" => "PT1H",
        "time::PrimitiveDateTime" | "time::UtcDateTime" => "2026-01-31 12:00:00.0",
        "time::OffsetDateTime" => "2026-01-31 12:00:00.0 +00:00:00",
        "time::UtcOffset" => "+01:00:00",
        "time::Duration" => "60.000000000",
        "python datetime" | "date-time" => "2026-01-31T12:00:00+01:00",
        "python time" | "time" => "12:00:00",
        "python zone" | "zoneinfo" => "UTC",
        "python IPv4Address"
        | "python IPv4Interface"
        | "python IPv4Network"
        | "ipv4"
        | "ipv4interface"
        | "ipv4network" => "192.0.2.1",
        "python IPv6Address"
        | "python IPv6Interface"
        | "python IPv6Network"
        | "ipv6"
        | "ipv6interface"
        | "ipv6network" => "2001:db8::1",
        "python AnyUrl" | "python AnyHttpUrl" | "python HttpUrl" | "uri" => "https://example.com/",
        "email" => "ann@example.com",
        _ => return None,
    })
}

pub(super) fn json_name<'a>(field: &'a ShapeField, notes: &FieldNotes) -> &'a str {
    notes.get(&field.offset).map_or_else(|| field.current_name(), |note| note.json_name)
}

fn property(field: &ShapeField, notes: &FieldNotes) -> (String, Value) {
    let mut property = schema(&field.shape, notes);
    if let Some(note) = notes.get(&field.offset).filter(|note| !note.doc.is_empty()) {
        property["description"] = doc_text(note.doc).into();
    }
    (json_name(field, notes).to_owned(), property)
}

/// Omits the last field of a pydantic model, which exists only in the binary form.
pub(super) fn without_fields_set(fields: &[ShapeField]) -> &[ShapeField] {
    match fields {
        [others @ .., last] if last.name == "model_fields_set" && matches!(last.shape, Shape::Map(_)) => others,
        all => all,
    }
}

fn of_struct(fields: &[ShapeField], notes: &FieldNotes) -> Value {
    let fields = without_fields_set(fields);
    let is_required = |field: &&ShapeField| {
        !matches!(field.shape, Shape::Option(_)) && !matches!(field.default, Some(FieldDefault::Declared))
    };
    let required: Value = fields.iter().filter(is_required).map(|field| json_name(field, notes)).collect();
    let properties: Map<_, _> = fields.iter().map(|field| property(field, notes)).collect();
    json!({ "type": "object", "properties": properties, "required": required })
}

fn of_enum(variants: &[ShapeField], notes: &FieldNotes) -> Value {
    let (units, others): (Vec<_>, Vec<_>) = variants.iter().partition(|one| one.shape == Shape::Plain(Plain::Unit));
    let names: Vec<_> = units.into_iter().map(|variant| json_name(variant, notes)).collect();
    let mut choices: Vec<_> =
        (!names.is_empty()).then(|| json!({ "type": "string", "enum": names })).into_iter().collect();
    choices.extend(others.into_iter().map(|variant| {
        let (name, content) = property(variant, notes);
        json!({ "type": "object", "properties": { &name: content }, "required": [name], "additionalProperties": false })
    }));
    if choices.len() > 1 { json!({ "anyOf": choices }) } else { choices.pop().unwrap_or_else(|| json!({})) }
}

/// Removes the space with which each line of a doc comment begins.
#[must_use]
pub fn doc_text(doc: &str) -> String {
    let lines: Vec<_> = doc.lines().map(|line| line.strip_prefix(' ').unwrap_or(line)).collect();
    lines.join("\n").trim().to_owned()
}

/// Returns a value that matches a schema from [`schema`].
#[must_use]
pub fn example(schema: &Value) -> Value {
    let listed = schema["examples"].get(0).or_else(|| schema["enum"].get(0));
    if let Some(given) = listed.or_else(|| schema.get("const")).or_else(|| schema.get("default")) {
        return given.clone();
    }
    if let Some(first) = schema["anyOf"].get(0).or_else(|| schema["oneOf"].get(0)) {
        return example(first);
    }
    match schema["type"].as_str() {
        Some("boolean") => true.into(),
        Some("integer") => 1.into(),
        Some("number") => 1.5.into(),
        Some("string") => schema["format"].as_str().and_then(library_example).unwrap_or("text").into(),
        Some("array") => match schema["prefixItems"].as_array() {
            Some(items) => items.iter().map(example).collect(),
            // serde supports arrays of up to 32 items.
            None => vec![example(&schema["items"]); schema["minItems"].as_u64().unwrap_or(1).min(32) as usize].into(),
        },
        Some("object") => {
            let properties = schema["properties"].as_object().into_iter().flatten();
            properties.map(|(name, property)| (name.clone(), example(property))).collect::<Map<_, _>>().into()
        }
        _ => Value::Null,
    }
}
