//! Serializes each field of a struct separately.

use crate::data::wire;
use serde::{
    Serialize, Serializer,
    ser::{Error as _, Impossible, SerializeStruct},
};

/// A serializer that collects the bytes of each field of a struct.
#[derive(Default)]
pub(super) struct FieldSplitter {
    pub(super) fields: Vec<Vec<u8>>,
    /// Why the field after the last of `fields` could not be serialized.
    pub(super) failure: Option<String>,
}

impl FieldSplitter {
    pub(super) fn push<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), postcard::Error> {
        let bytes = wire::postcard(value, Vec::new()).inspect_err(|error| self.failure = cause(value, error))?;
        self.fields.push(bytes);
        Ok(())
    }
}

/// Postcard drops the message with which a value refuses to be serialized. JSON keeps it.
#[cold]
fn cause<T: Serialize + ?Sized>(value: &T, error: &postcard::Error) -> Option<String> {
    let again = serde_json::to_writer(std::io::sink(), value).err()?;
    (*error == postcard::Error::SerdeSerCustom && again.is_data()).then(|| again.to_string())
}

type Never = Impossible<(), postcard::Error>;

macro_rules! no_struct {
    ($($write:ident($($argument:ident: $type:ty),*) $(-> $answer:ty)?;)*) => {$(
        fn $write(self, $($argument: $type),*) -> Result<no_struct!(@ $($answer)?), postcard::Error> {
            $(let _ = $argument;)*
            Err(postcard::Error::custom("it is not a struct with named fields"))
        }
    )*};
    (@) => { () };
    (@ $answer:ty) => { $answer };
}

impl Serializer for &mut FieldSplitter {
    type Ok = ();
    type Error = postcard::Error;
    type SerializeSeq = Never;
    type SerializeTuple = Never;
    type SerializeTupleStruct = Never;
    type SerializeTupleVariant = Never;
    type SerializeMap = Never;
    type SerializeStruct = Self;
    type SerializeStructVariant = Never;

    fn serialize_struct(self, _: &'static str, fields: usize) -> Result<Self, postcard::Error> {
        self.fields.reserve(fields);
        Ok(self)
    }

    no_struct! {
        serialize_bool(value: bool);
        serialize_i8(value: i8);
        serialize_i16(value: i16);
        serialize_i32(value: i32);
        serialize_i64(value: i64);
        serialize_u8(value: u8);
        serialize_u16(value: u16);
        serialize_u32(value: u32);
        serialize_u64(value: u64);
        serialize_f32(value: f32);
        serialize_f64(value: f64);
        serialize_char(value: char);
        serialize_str(value: &str);
        serialize_bytes(value: &[u8]);
        serialize_none();
        serialize_unit();
        serialize_unit_struct(name: &'static str);
        serialize_unit_variant(name: &'static str, number: u32, variant: &'static str);
        serialize_seq(length: Option<usize>) -> Never;
        serialize_tuple(length: usize) -> Never;
        serialize_tuple_struct(name: &'static str, length: usize) -> Never;
        serialize_tuple_variant(name: &'static str, number: u32, variant: &'static str, length: usize) -> Never;
        serialize_map(length: Option<usize>) -> Never;
        serialize_struct_variant(name: &'static str, number: u32, variant: &'static str, length: usize) -> Never;
    }

    fn serialize_some<T: Serialize + ?Sized>(self, _: &T) -> Result<(), postcard::Error> {
        self.serialize_none()
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, held: &T) -> Result<(), postcard::Error> {
        held.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: &T,
    ) -> Result<(), postcard::Error> {
        self.serialize_none()
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

impl SerializeStruct for &mut FieldSplitter {
    type Ok = ();
    type Error = postcard::Error;

    fn serialize_field<T: Serialize + ?Sized>(&mut self, _: &'static str, value: &T) -> Result<(), postcard::Error> {
        self.push(value)
    }

    fn end(self) -> Result<(), postcard::Error> {
        Ok(())
    }
}
