//! Reads a value from JSON or from another version of its type, and writes it as postcard of its own type.

use super::{Field, Fields, Type, foreign, put};
use crate::data::{
    json::{
        Json, decode_seed,
        newest_names::{FieldName, JsonText, NewestNames},
    },
    shape::Plain,
};
use odeon_protocol::{
    Address, ExitCause,
    limits::BODY_BYTES_MAX,
    state::{StateBytes, unhex},
};
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{DeserializeSeed, EnumAccess, Error, IgnoredAny, MapAccess, SeqAccess, VariantAccess, Visitor},
};
use std::{
    fmt,
    time::{Duration, SystemTime},
};

/// The field of a pydantic model that allows undeclared keys.
const EXTRAS: &str = "model_extra";
/// The first duration that is too long for Python's `timedelta`.
const DURATION_END: Duration = Duration::from_secs(86_400 * 1_000_000_000);
/// The time from 1970 until the year 9999 has ended in every time zone.
const TIME_END: Duration = Duration::from_secs(253_402_300_800 + 86_400);

impl<'de> DeserializeSeed<'de> for &Type {
    type Value = Vec<u8>;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Vec<u8>, D::Error> {
        let mut out = Vec::new();
        Append(self, &mut out).deserialize(from)?;
        Ok(out)
    }
}

impl<'de> DeserializeSeed<'de> for &Field {
    type Value = Vec<u8>;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Vec<u8>, D::Error> {
        match &self.ty {
            // The key is present, so `null` is a value of the inner type.
            Type::Option(inner) if self.is_omittable && from.is_human_readable() => {
                let mut out = vec![1];
                Append(inner, &mut out).deserialize(from).map(|()| out)
            }
            ty => ty.deserialize(from),
        }
    }
}

/// Appends the next value, which has this type.
struct Append<'a>(&'a Type, &'a mut Vec<u8>);

/// Appends a text without allocating it.
struct AppendText<'a>(&'a mut Vec<u8>);

impl Visitor<'_> for AppendText<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<E>(self, text: &str) -> Result<(), E> {
        put(self.0, text);
        Ok(())
    }
}

fn copy<'de, T: Deserialize<'de> + Serialize, D: Deserializer<'de>>(
    from: D,
    out: &mut Vec<u8>,
) -> Result<(), D::Error> {
    T::deserialize(from).map(|value| put(out, &value))
}

fn copy_if<'de, T: Deserialize<'de> + Serialize, D: Deserializer<'de>>(
    from: D,
    out: &mut Vec<u8>,
    expected: &str,
    is_valid: impl FnOnce(&T) -> bool,
) -> Result<(), D::Error> {
    let value = Some(T::deserialize(from)?).filter(is_valid);
    value.map(|value| put(out, &value)).ok_or_else(|| Error::custom(format_args!("expected a {expected}")))
}

impl<'de> DeserializeSeed<'de> for Append<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<(), D::Error> {
        let Some(library) = self.0.foreign_json().filter(|_| from.is_human_readable()) else { return self.read(from) };
        let read_own = |from| {
            let mut out = Vec::new();
            Append(self.0, &mut out).read(from).map(|()| out)
        };
        foreign::read(library, from, read_own).map(|bytes| self.1.extend(bytes))
    }
}

impl Append<'_> {
    fn read<'de, D: Deserializer<'de>>(self, from: D) -> Result<(), D::Error> {
        match self.0 {
            ty if ty.is_unit() => <()>::deserialize(from),
            // Parsing it would sort its keys and round its large numbers.
            Type::Plain(Plain::Json) if !from.is_human_readable() => from.deserialize_str(AppendText(self.1)),
            Type::Plain(Plain::Text) => from.deserialize_str(AppendText(self.1)),
            Type::Plain(Plain::Json) => exact_json(from).map(|(text, _)| put(self.1, &text)),
            Type::Plain(plain) | Type::Restricted(plain, _) => with_plain!(plain, copy(from, self.1)),
            // A value that Python cannot represent is the sender's mistake, so it must not look like a failed handler.
            Type::Parsed(format) if from.is_human_readable() => {
                copy_if(from, self.1, format.name(), |text: &String| format.may_accept(text))
            }
            Type::Duration if from.is_human_readable() => {
                copy_if(from, self.1, "duration below a billion days", |duration: &Duration| *duration < DURATION_END)
            }
            Type::Time if from.is_human_readable() => {
                copy_if(from, self.1, "time before the year 10000", |time: &SystemTime| {
                    *time < SystemTime::UNIX_EPOCH + TIME_END
                })
            }
            Type::Parsed(_) | Type::Library(_) => copy::<String, _>(from, self.1),
            Type::Reference | Type::Stream(_) if from.is_human_readable() => {
                let address = String::deserialize(from)?.parse::<Address>();
                address.map(|address| put(self.1, &address)).map_err(Error::custom)
            }
            Type::Uuid if from.is_human_readable() => {
                let bytes = unhex(&String::deserialize(from)?.replace('-', "")).filter(|bytes| bytes.len() == 16);
                bytes.map(|bytes| put(self.1, &bytes)).ok_or_else(|| Error::custom("expected a UUID"))
            }
            Type::Reference | Type::Stream(_) => copy::<Address, _>(from, self.1),
            Type::Table(_) => copy::<StateBytes, _>(from, self.1),
            Type::Uuid => copy::<Vec<u8>, _>(from, self.1),
            Type::Duration => copy::<Duration, _>(from, self.1),
            Type::Time => copy::<SystemTime, _>(from, self.1),
            Type::ExitCause => copy::<ExitCause, _>(from, self.1),
            Type::Option(_) => from.deserialize_option(self),
            Type::List(_) | Type::Set(_) => from.deserialize_seq(self),
            Type::Map(_) => from.deserialize_map(self),
            Type::Tuple(items) => from.deserialize_tuple(items.len(), self),
            Type::Struct(fields) if from.is_human_readable() => from.deserialize_map(JsonObject(fields, self.1)),
            Type::Struct(fields) => from.deserialize_struct("", fields.names, self),
            Type::Untagged(variants) if from.is_human_readable() => read_untagged(variants, from, self.1),
            Type::Enum(variants) | Type::Untagged(variants) => from.deserialize_enum("", variants.names, self),
        }
    }
}

impl<'de> Visitor<'de> for Append<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Type::List(_) | Type::Set(_) => f.write_str("a list"),
            Type::Tuple(items) => write!(f, "a list of {} items", items.len()),
            Type::Enum(variants) => write!(f, "one of {:?}", variants.names),
            _ => f.write_str("an object"),
        }
    }

    fn visit_none<E>(self) -> Result<(), E> {
        self.1.push(0);
        Ok(())
    }

    fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<(), D::Error> {
        let Type::Option(inner) = self.0 else { return Err(Error::custom("unexpected option")) };
        self.1.push(1);
        Append(inner, self.1).deserialize(from)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let Self(ty, out) = self;
        let mut next = |ty, out: &mut Vec<u8>| items.next_element_seed(Append(ty, out));
        let too_short = || Error::custom("the list has too few items");
        match ty {
            Type::List(item) | Type::Set(item) => counted(out, |out| next(item, out)),
            Type::Tuple(types) => types.iter().try_for_each(|ty| next(ty, out)?.ok_or_else(too_short)),
            Type::Struct(fields) => {
                fields.list.iter().try_for_each(|field| next(&field.ty, out)?.ok_or_else(too_short))
            }
            _ => Err(Error::custom("unexpected list")),
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        match self.0 {
            Type::Map(entry) => counted(self.1, |out| {
                let key = entries.next_key_seed(Append(&entry.0, out))?;
                key.map(|()| entries.next_value_seed(Append(&entry.1, out))).transpose()
            }),
            Type::Struct(fields) => read_fields(fields, entries, self.1, Source::Conversion),
            _ => Err(Error::custom("unexpected object")),
        }
    }

    fn visit_enum<A: EnumAccess<'de>>(self, from: A) -> Result<(), A::Error> {
        let (Type::Enum(variants) | Type::Untagged(variants)) = self.0 else {
            return Err(Error::custom("unexpected variant"));
        };
        let (index, content) = from.variant_seed(Position(variants))?;
        let index = index.map_err(|UnknownName(name)| Error::unknown_variant(&name, variants.names))?;
        put(self.1, &index);
        let ty = &variants.list[index].ty;
        if ty.is_unit() { content.unit_variant() } else { content.newtype_variant_seed(Append(ty, self.1)) }
    }
}

/// Returns the text of a value on one line, and the parsed value, in which large numbers are rounded.
fn exact_json<'de, D: Deserializer<'de>>(from: D) -> Result<(String, serde_json::Value), D::Error> {
    let text = JsonText.deserialize(from)?.replace(['\n', '\r'], "");
    let parsed = serde_json::from_str(&text).map_err(Error::custom)?;
    Ok((text, parsed))
}

/// Reads the first variant that has all fields of the JSON, or else the first that accepts it.
fn read_untagged<'de, D: Deserializer<'de>>(variants: &Fields, from: D, out: &mut Vec<u8>) -> Result<(), D::Error> {
    let (json, parsed) = exact_json(from)?;
    let has_extras = |ty: &Type| match (ty, parsed.as_object()) {
        (Type::Struct(fields), Some(object)) => object.keys().any(|key| identify(fields, key).is_none()),
        _ => false,
    };
    let mut accepted = Vec::new();
    let mut refusals = Vec::new();
    for (index, variant) in variants.list.iter().enumerate() {
        match decode_seed(&variant.ty, json.as_bytes()) {
            Ok((bytes, unknown)) => accepted.push((unknown.is_some() || has_extras(&variant.ty), index, bytes)),
            Err(why) => refusals.push(format!("{} ({why})", variant.name)),
        }
    }
    let (_, index, bytes) =
        accepted.into_iter().min().ok_or_else(|| Error::custom(format_args!("expected {}", refusals.join(" or "))))?;
    put(out, &index);
    out.extend(bytes);
    Ok(())
}

/// Reads a struct from JSON.
struct JsonObject<'a>(&'a Fields, &'a mut Vec<u8>);

impl<'de> Visitor<'de> for JsonObject<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, entries: A) -> Result<(), A::Error> {
        match self.0.list.iter().all(|field| field.former_names.is_empty()) {
            true => read_fields(self.0, entries, self.1, Source::Json),
            false => read_fields(self.0, NewestNames::new(entries, |key| identify(self.0, key)), self.1, Source::Json),
        }
    }
}

/// Appends items until `next` has none, and inserts their number before them.
fn counted<E: Error>(out: &mut Vec<u8>, mut next: impl FnMut(&mut Vec<u8>) -> Result<Option<()>, E>) -> Result<(), E> {
    let start = out.len();
    let mut count = 0_usize;
    while next(out)?.is_some() {
        count += 1;
        // Items may take no bytes of the input, so its size does not bound them.
        if count.max(out.len()) > BODY_BYTES_MAX {
            return Err(E::custom("a list is too long"));
        }
    }
    let end = out.len();
    put(out, &count);
    out[start..].rotate_left(end - start);
    Ok(())
}

#[derive(Clone, Copy)]
enum Source {
    Json,
    /// Another version of the type. It names the field in an error by itself.
    Conversion,
}

fn read_fields<'de, A: MapAccess<'de>>(
    fields: &Fields,
    mut entries: A,
    out: &mut Vec<u8>,
    source: Source,
) -> Result<(), A::Error> {
    let mut values = vec![None; fields.list.len()];
    while let Some(position) = entries.next_key_seed(Position(fields))? {
        let Ok(index) = position else {
            match source {
                // The binding takes the value from the JSON, so it must not be reported as ignored.
                Source::Json if fields.names.contains(&EXTRAS) => drop(entries.next_value_seed(JsonText)?),
                _ => drop(entries.next_value::<IgnoredAny>()?),
            }
            continue;
        };
        let field = &fields.list[index];
        let value = entries.next_value_seed(field).map_err(|error| match source {
            Source::Json => Error::custom(format_args!("field `{}`: {error}", field.name)),
            Source::Conversion => error,
        })?;
        if values[index].replace(value).is_some() {
            return Err(Error::duplicate_field(field.name));
        }
    }
    for (field, value) in fields.list.iter().zip(&mut values) {
        // For JSON, the binding calls the factory when it validates the object.
        if let (None, Some(factory), Source::Conversion) = (&value, &field.default_factory, source) {
            *value = Some(factory.compute().map_err(Error::custom)?);
        }
        match (value.as_ref().or(field.default.as_ref()), &field.ty) {
            (Some(bytes), _) => out.extend(bytes),
            (None, Type::Option(_)) => out.push(0),
            (None, _) => return Err(Error::missing_field(field.name)),
        }
    }
    Ok(())
}

/// Finds the field or variant that has a name now, or else the one that had it.
fn identify(fields: &Fields, name: &str) -> Option<FieldName> {
    let current = fields.names.iter().position(|current| *current == name);
    let current = current.or_else(|| fields.list.iter().position(|field| field.alias.as_deref() == Some(name)));
    current.map(|field| FieldName { field, age: 0 }).or_else(|| {
        fields.list.iter().enumerate().find_map(|(field, own)| {
            Some(FieldName { field, age: 1 + own.former_names.iter().rev().position(|former| *former == name)? })
        })
    })
}

/// The name or number of a field or variant that the type does not have.
struct UnknownName(String);

/// Finds a field or variant by its name or number.
struct Position<'a>(&'a Fields);

impl<'de> DeserializeSeed<'de> for Position<'_> {
    type Value = Result<usize, UnknownName>;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Self::Value, D::Error> {
        from.deserialize_identifier(self)
    }
}

impl Visitor<'_> for Position<'_> {
    type Value = Result<usize, UnknownName>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "one of {:?}", self.0.names)
    }

    fn visit_u64<E>(self, number: u64) -> Result<Self::Value, E> {
        Ok(usize::try_from(number)
            .ok()
            .filter(|index| *index < self.0.list.len())
            .ok_or_else(|| UnknownName(number.to_string())))
    }

    fn visit_str<E>(self, name: &str) -> Result<Self::Value, E> {
        Ok(identify(self.0, name).map(|found| found.field).ok_or_else(|| UnknownName(name.to_owned())))
    }
}
