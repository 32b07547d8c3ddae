//! JSON support: free-form data inside messages, and messages that arrive as JSON from the command line or over HTTP.

mod floats;
pub(crate) mod newest_names;
pub(crate) mod renaming;

use crate::{
    clock,
    data::{
        schema::{Fingerprint, Schema},
        shape::ShapeWriter,
    },
};
use odeon_protocol::{
    frame::UnknownFields,
    limits::JSON_DEPTH_MAX,
    nesting::{self, TooDeep},
};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{DeserializeOwned, DeserializeSeed},
};
use std::{cell::Cell, fmt, ops::Deref};

/// A free-form JSON value that can be a field of a message.
///
/// Between processes, the value is sent as a JSON string, because the binary format is not self-describing. On the command line and
/// over HTTP, it appears as ordinary JSON. A value that is nested more than 256 levels deep cannot be saved or sent.
///
/// # Examples
///
/// ```
/// #[odeon::message]
/// struct Event { kind: String, detail: odeon::Json }
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Json(pub serde_json::Value);

impl Json {
    /// Converts a serializable value to JSON.
    ///
    /// # Errors
    ///
    /// Returns `Error::Other` if the value cannot be represented as JSON, such as a map whose keys cannot be written as strings.
    pub fn of<T: Serialize + ?Sized>(value: &T) -> crate::Result<Self> {
        serde_json::to_value(value).map(Self).map_err(crate::Error::other)
    }

    /// Deserializes the JSON value as a `T`.
    ///
    /// # Errors
    ///
    /// Returns `Error::Other` if the value does not match the structure of `T`.
    pub fn to<T: DeserializeOwned>(&self) -> crate::Result<T> {
        T::deserialize(&self.0).map_err(crate::Error::other)
    }
}

impl Schema for Json {
    const FINGERPRINT: u64 = Fingerprint::leaf("json");
    fn shape(shape: &mut ShapeWriter) {
        shape.known("json", Self::FINGERPRINT);
    }
}

impl Serialize for Json {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if !nesting::is_within(&self.0, JSON_DEPTH_MAX) {
            return Err(serde::ser::Error::custom(TooDeep(JSON_DEPTH_MAX)));
        }
        if serializer.is_human_readable() { self.0.serialize(serializer) } else { serializer.collect_str(&self.0) }
    }
}

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return serde_json::Value::deserialize(deserializer).map(Self);
        }
        let text = String::deserialize(deserializer)?;
        nesting::parse(&text, JSON_DEPTH_MAX).map(Self).map_err(serde::de::Error::custom)
    }
}

impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl Deref for Json {
    type Target = serde_json::Value;
    fn deref(&self) -> &serde_json::Value {
        &self.0
    }
}

impl From<serde_json::Value> for Json {
    fn from(value: serde_json::Value) -> Self {
        Self(value)
    }
}

/// Deserializes a message or arguments from JSON. For a type without fields, an empty body, `null` and `{}` are all accepted.
///
/// # Errors
///
/// Returns an error that describes the mismatch and its position.
pub(crate) fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, serde_json::Error> {
    let (value, unknown) = decode_noting_unknown(body)?;
    if let Some(field) = unknown {
        warn_of_unknown(std::any::type_name::<T>(), &field);
    }
    Ok(value)
}

/// Does the same as [`decode`], and returns the path of the first unknown field instead of logging it.
pub(crate) fn decode_noting_unknown<T: DeserializeOwned>(
    body: &[u8],
) -> Result<(T, Option<String>), serde_json::Error> {
    decode_seed(std::marker::PhantomData, body)
}

/// Does the same as [`decode_noting_unknown`], for a type that may be known only at run time.
pub(crate) fn decode_seed<'de, S: DeserializeSeed<'de> + Copy>(
    seed: S,
    body: &'de [u8],
) -> Result<(S::Value, Option<String>), serde_json::Error> {
    let mut value = None;
    let unknown = decode_with(body, &mut |json, mut note| {
        value = Some(seed.deserialize(serde_ignored::Deserializer::new(json, &mut note))?);
        Ok(())
    })?;
    Ok((value.expect("a successful read has stored the value"), unknown))
}

/// Deserializes a value and stores it. The second argument receives the unknown fields.
///
/// Both closures are trait objects. Otherwise each message would get its own copy of the deserializers of its fields.
type ReadValue<'a, 'de> =
    dyn FnMut(&mut JsonInput<'de>, &mut dyn FnMut(serde_ignored::Path<'_>)) -> serde_json::Result<()> + 'a;
type JsonInput<'de> = serde_json::Deserializer<serde_json::de::SliceRead<'de>>;

/// Reads the body, or one of its equivalents for a type without fields. Returns the path of the first unknown field.
fn decode_with<'de>(body: &'de [u8], read: &mut ReadValue<'_, 'de>) -> serde_json::Result<Option<String>> {
    let mut parse = |body: &'de [u8]| parse(body, read);
    let error = match parse(body) {
        Ok(unknown) => return Ok(unknown),
        Err(error) => error,
    };
    if !matches!(body.trim_ascii(), b"" | b"null" | b"{}") {
        return Err(error);
    }
    let error = if body.trim_ascii().is_empty() { None } else { Some(error) };
    // A unit is serialized as `null` and an empty struct as `{}`. For a struct with fields, the second error names the missing field.
    match (parse(b"null"), error) {
        (Ok(unknown), _) => Ok(unknown),
        (Err(_), None) => parse(b"{}"),
        (Err(_), Some(error)) => parse(b"{}").map_err(|_| error),
    }
}

fn parse<'de>(body: &'de [u8], read: &mut ReadValue<'_, 'de>) -> serde_json::Result<Option<String>> {
    let mut json = serde_json::Deserializer::from_slice(body);
    let mut unknown = None;
    let mut note = |path: serde_ignored::Path<'_>| _ = unknown.get_or_insert_with(|| path.to_string());
    newest_names::take_unknown();
    read(&mut json, &mut note)?;
    json.end()?;
    Ok(unknown.or_else(newest_names::take_unknown))
}

/// Applies the rule for JSON that was read although it has the unknown `field`. `shape` returns the reader's type.
#[cold]
pub(crate) fn judge_unknown(
    rule: UnknownFields,
    type_name: &str,
    field: &str,
    json: &[u8],
    shape: &dyn Fn() -> ShapeWriter,
) -> Result<(), String> {
    match rule {
        UnknownFields::Refuse => Err(format!("unknown field `{field}`")),
        UnknownFields::RefuseMisspelled => {
            shape().into_misspelling(json).map_or(Ok(()), Err).inspect(|()| warn_of_unknown(type_name, field))
        }
        UnknownFields::Ignore => Ok(()),
    }
}

/// Serializes a value as JSON.
pub(crate) fn encode<T: Serialize + ?Sized>(value: &T) -> serde_json::Result<Vec<u8>> {
    serde_json::to_vec(&floats::KeepFloats(value))
}

/// Logs at most one warning in ten seconds for each thread, because a client usually repeats its mistake in every request.
#[cold]
fn warn_of_unknown(type_name: &str, field: &str) {
    const PAUSE_NANOS: u64 = 10_000_000_000;
    thread_local! {
        static QUIET_UNTIL: Cell<u64> = const { Cell::new(0) };
    }
    let now = clock::coarse();
    if now >= QUIET_UNTIL.get() {
        QUIET_UNTIL.set(now + PAUSE_NANOS);
        let field = &field[..field.floor_char_boundary(200)];
        tracing::warn!(
            r#type = type_name,
            field,
            "ignoring an unknown JSON field. Over HTTP, `?strict=true` makes this an error"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::shape::WrittenAs;
    use serde_json::json;

    #[derive(Debug, PartialEq, Deserialize)]
    struct Unit;
    #[derive(Debug, PartialEq, Deserialize)]
    struct Braces {}
    #[derive(Debug, PartialEq, Deserialize)]
    struct Full {
        by: u32,
    }

    #[test]
    fn json_round_trips_through_both_codecs() {
        let value = Json(json!({"a": [1, 2.5, null], "b": {"c": "d"}}));
        let bytes = postcard::to_stdvec(&value).unwrap();
        assert_eq!(postcard::from_bytes::<Json>(&bytes).unwrap(), value);
        assert_eq!(serde_json::to_string(&value).unwrap(), value.to_string());
        assert_eq!(decode::<Json>(value.to_string().as_bytes()).unwrap(), value);
    }

    #[test]
    fn a_message_without_fields_accepts_an_empty_body_null_or_braces() {
        for body in ["", " ", "null", "{}", " {}\n"] {
            assert_eq!(decode::<Unit>(body.as_bytes()).unwrap(), Unit, "{body:?}");
            assert_eq!(decode::<Braces>(body.as_bytes()).unwrap(), Braces {}, "{body:?}");
            decode::<()>(body.as_bytes()).unwrap();
        }
    }

    #[test]
    fn an_unknown_field_is_noted_under_a_former_name_too() {
        #[crate::data]
        struct Renamed {
            #[data(was = "old")]
            new: Inner,
        }
        #[crate::data]
        struct Inner {}
        let unknown = |body: &str| decode_noting_unknown::<Renamed>(body.as_bytes()).unwrap().1;
        assert_eq!(unknown(r#"{"old": {"typo": 1}}"#).as_deref(), Some("old.typo"));
        assert_eq!(unknown(r#"{"old": {"typo": 1}, "new": {}}"#), None);
    }

    #[test]
    fn an_unknown_field_is_refused_if_its_object_also_omits_one() {
        #[crate::data]
        #[serde(rename_all = "camelCase")]
        struct Line {
            #[data(was = "item")]
            item_name: String,
            #[serde(default)]
            piece_count: u32,
        }
        let read = |rule, line: &str| {
            let written = WrittenAs { unknown_fields: rule, ..WrittenAs::own(odeon_protocol::frame::Codec::Json) };
            written.read::<Vec<Option<Line>>>(format!("[null, {line}]").as_bytes()).is_ok()
        };
        for (line, expected) in [
            (r#"{"itemName": "a"}"#, [true, true, true]),
            (r#"{"itemName": "a", "qty": 12}"#, [false, false, true]),
            (r#"{"itemName": "a", "piece_count": 12}"#, [false, false, true]),
            (r#"{"itemName": "a", "pieceCount": 12, "extra": 1}"#, [true, false, true]),
            (r#"{"item": "a", "pieceCount": 12, "extra": 1}"#, [true, false, true]),
        ] {
            let rules = [UnknownFields::RefuseMisspelled, UnknownFields::Refuse, UnknownFields::Ignore];
            assert_eq!(rules.map(|rule| read(rule, line)), expected, "{line}");
        }
    }

    #[test]
    fn a_decode_error_names_the_field_or_position() {
        assert!(decode::<Unit>(b"3").is_err());
        assert!(decode::<Full>(b"").unwrap_err().to_string().contains("missing field `by`"));
        assert!(decode::<Full>(b"{}").unwrap_err().to_string().contains("missing field `by`"));
        let error = decode::<Full>(br#"{"by": "x"}"#).unwrap_err().to_string();
        assert!(error.contains("line 1 column"), "{error}");
    }
}
