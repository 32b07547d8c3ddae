//! Reads the arguments of an actor type that is defined at run time.

use crate::{
    data::{
        key::check_spelling,
        shape::{Plain, Shape, WrittenAs},
        value::{Type, Value, ValueType},
    },
    error::{Error, Result},
    runtime::core::ActorType,
};
use odeon_protocol::{
    control::WireCodec,
    frame::{Codec, UnknownFields},
    rollout::KEY_REJECTED,
    shape::split_args,
};
use std::any::Any;

/// Takes arguments as postcard and the JSON from which they were read, and runs the program's validation on them.
pub type FinishArgs = Box<dyn Fn(Vec<u8>, &[u8]) -> Result<Vec<u8>, String> + Send + Sync>;

/// The part of an [`ActorType`] that only dynamic types have.
pub(crate) struct DynamicClass {
    pub(crate) args: &'static ValueType,
    pub(crate) parameters: Vec<String>,
    pub(crate) finish_args: FinishArgs,
    /// Creates the instances. Only the actor that calls it knows its type.
    pub(crate) factory: Box<dyn Any + Send + Sync>,
}

/// Why a key cannot be converted into an actor's arguments.
#[derive(Debug, thiserror::Error)]
enum KeyError {
    #[error("its arguments cannot be built from a key, so create the actor first")]
    Unsupported,
    #[error("the key {key:?} is not valid for {type_name}")]
    Invalid { key: String, type_name: &'static str },
    #[error(transparent)]
    Spelling(Error),
}

impl DynamicClass {
    pub(crate) fn of(kind: &ActorType) -> &Self {
        kind.dynamic.as_ref().expect("a dynamic actor has a dynamic type")
    }

    /// Converts a client's JSON to postcard.
    pub(crate) fn convert_args(&self, json: &[u8]) -> Result<Vec<u8>> {
        let bytes = self.args.read_json(json, UnknownFields::RefuseMisspelled)?;
        (self.finish_args)(bytes, json).map_err(|text| Error::Decode { text, may_have_run: false })
    }

    pub(crate) fn read_args(&self, type_name: &str, codec: WireCodec, args: &[u8]) -> Result<Value> {
        let bytes = match codec {
            WireCodec::Json => {
                return Ok(Value::FromJson(
                    self.args,
                    self.args.read_stored_json(args, UnknownFields::Ignore)?,
                    args.into(),
                ));
            }
            WireCodec::Key => self.read_key(&String::from_utf8_lossy(args)).map_err(|why| {
                Error::StartFailed(format!("{type_name}/{}: {KEY_REJECTED}: {why}", String::from_utf8_lossy(args)))
            })?,
            WireCodec::Postcard => {
                let (shape, value) = split_args(args);
                // Empty arguments are stored without a shape. The fingerprint only has to differ from the type's own.
                let shape = shape.and_then(Shape::read).or(value.is_empty().then_some(Shape::Plain(Plain::Unit)));
                let own = WrittenAs::own(Codec::Postcard);
                self.args
                    .read(&shape.map_or(own, |shape| WrittenAs::shaped(!self.args.fingerprint, Some(shape))), value)?
            }
        };
        Ok(Value::Typed(self.args, bytes))
    }

    fn read_key(&self, key: &str) -> Result<Vec<u8>, KeyError> {
        let json = match &self.args.ty {
            ty if ty.is_unit() => return Ok(Vec::new()),
            Type::Plain(Plain::Text) | Type::Parsed(_) | Type::Uuid => serde_json::Value::from(key).to_string(),
            Type::Plain(_) | Type::Restricted(..) => key.to_owned(),
            _ => return Err(KeyError::Unsupported),
        };
        // Another spelling of the same value would name a different actor.
        let is_canonical = |bytes: &Vec<u8>| self.args.write_json(bytes).is_ok_and(|again| again == json.as_bytes());
        let bytes = self.args.read_json(json.as_bytes(), UnknownFields::Refuse).ok().filter(is_canonical);
        let bytes = bytes.ok_or_else(|| KeyError::Invalid { key: key.to_owned(), type_name: self.args.name })?;
        // These types are stored as the text that was read, so the test above accepts every spelling.
        if let Type::Parsed(format) = self.args.ty
            && let Some(canonical) = format.canonical(key)
        {
            check_spelling(key, &canonical).map_err(KeyError::Spelling)?;
        }
        Ok(bytes)
    }
}
