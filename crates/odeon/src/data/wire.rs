//! Serializes and deserializes values: postcard between processes, and JSON for external clients.

use crate::data::{schema::Schema, shape::ShapeWriter};
use crate::error::{Error, Result, panic_text};
use bytes::{BufMut, BytesMut};
use odeon_protocol::{
    Reason,
    frame::{Codec, UnknownFields},
};
use postcard::{
    ser_flavors::{Flavor, Size},
    serialize_with_flavor,
};
use serde::{Serialize, de::DeserializeOwned};
use std::{
    any::{Any, type_name},
    cell::RefCell,
    fmt::Display,
    mem,
    panic::{AssertUnwindSafe, catch_unwind},
};

/// The initial capacity of a message's buffer.
const SMALL: usize = 112;

/// The maximum encoded length of a number below 2³⁵.
const NUMBER_BYTES: usize = 5;

/// The largest buffer that a thread keeps for the next message.
const KEPT_BYTES: usize = 4 << 10;

/// A serializable value whose type is erased.
pub(crate) trait Writable {
    /// Returns the serialized size. If it is at most `most`, the bytes are in `out`, which must be empty before the call.
    fn write_up_to(&self, codec: Codec, most: usize, out: &mut Vec<u8>) -> Result<usize, Box<Error>>;
    /// Appends the serialized value. After an error, part of it may have been appended.
    fn append(&self, codec: Codec, out: &mut BytesMut) -> Result;
}

impl<T: Serialize> Writable for T {
    fn write_up_to(&self, codec: Codec, most: usize, out: &mut Vec<u8>) -> Result<usize, Box<Error>> {
        if codec != Codec::Postcard {
            *out = write(codec, self)?;
            return Ok(out.len());
        }
        let Err(error) = serialize_with_flavor(self, UpTo { bytes: out, most }) else { return Ok(out.len()) };
        // The value is either too large or cannot be serialized. Counting its bytes shows which.
        match serialize_with_flavor(self, Size::default()) {
            Ok(bytes) if bytes > most => Ok(bytes),
            _ => Err(cannot::<T>("be serialized", &error).into()),
        }
    }

    fn append(&self, codec: Codec, out: &mut BytesMut) -> Result {
        if codec != Codec::Postcard {
            out.put_slice(&write(codec, self)?);
            return Ok(());
        }
        serialize_with_flavor(self, Append(out)).map_err(|error| cannot::<T>("be serialized", &error))
    }
}

/// Serializes a value.
pub(crate) fn write<T: Serialize + ?Sized>(codec: Codec, value: &T) -> Result<Vec<u8>> {
    match codec {
        // The initial capacity saves most messages from repeated reallocation.
        Codec::Postcard => {
            postcard(value, Vec::with_capacity(SMALL)).map_err(|error| cannot::<T>("be serialized", &error))
        }
        Codec::Json => crate::data::json::encode(value).map_err(|error| cannot::<T>("be serialized as JSON", &error)),
        Codec::Raw | Codec::Cbor => Err(cannot_write(type_name::<T>(), codec)),
    }
}

/// Like [`write`], but uses this thread's reusable buffer. Use it for bytes that are passed to [`keep`] soon.
pub(crate) fn write_short_lived<T: Serialize>(codec: Codec, value: &T) -> Result<Vec<u8>> {
    match codec {
        Codec::Postcard => {
            postcard(value, with_memory(mem::take)).map_err(|error| cannot::<T>("be serialized", &error))
        }
        _ => write(codec, value),
    }
}

/// Appends a value to `bytes`.
pub(crate) fn postcard<T: Serialize + ?Sized>(value: &T, mut bytes: Vec<u8>) -> postcard::Result<Vec<u8>> {
    append_postcard(value, &mut bytes)?;
    Ok(bytes)
}

/// Does the same in place. Moving the buffer would cost more than writing a number.
#[inline]
pub(crate) fn append_postcard<T: Serialize + ?Sized>(value: &T, bytes: &mut Vec<u8>) -> postcard::Result<()> {
    serialize_with_flavor(value, UpTo { bytes, most: usize::MAX })
}

thread_local! {
    /// The buffer for the next message that is serialized on this thread.
    static KEPT: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Calls the function with this thread's empty buffer. A nested call gets another buffer, because serializing a message may send one.
#[inline(always)]
pub(crate) fn with_memory<T>(call: impl FnOnce(&mut Vec<u8>) -> T) -> T {
    KEPT.with(|kept| {
        let mut kept = kept.try_borrow_mut().ok();
        let mut other = Vec::new();
        let memory = kept.as_deref_mut().unwrap_or(&mut other);
        memory.clear();
        let answer = call(memory);
        if memory.capacity() > KEPT_BYTES {
            *memory = Vec::new();
        }
        answer
    })
}

/// Keeps the buffer of a queued message for reuse.
pub(crate) fn keep(bytes: Vec<u8>) {
    with_memory(|memory| *memory = bytes);
}

/// An output that accepts a limited number of bytes.
struct UpTo<'a> {
    bytes: &'a mut Vec<u8>,
    most: usize,
}

impl Flavor for UpTo<'_> {
    type Output = ();

    #[inline]
    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        if self.bytes.len() >= self.most {
            return Err(postcard::Error::SerializeBufferFull);
        }
        self.bytes.push(byte);
        Ok(())
    }

    #[inline(always)]
    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
        if bytes.len() > self.most - self.bytes.len() {
            return Err(postcard::Error::SerializeBufferFull);
        }
        // Most slices are short numbers that were just written byte by byte. A wider copy would stall until those stores complete.
        if bytes.len() <= NUMBER_BYTES {
            bytes.iter().for_each(|byte| self.bytes.push(*byte));
        } else {
            self.bytes.extend_from_slice(bytes);
        }
        Ok(())
    }

    fn finalize(self) -> postcard::Result<()> {
        Ok(())
    }
}

/// An output that appends to existing bytes.
struct Append<'a>(&'a mut BytesMut);

impl Flavor for Append<'_> {
    type Output = ();

    #[inline]
    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.0.put_u8(byte);
        Ok(())
    }

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    fn finalize(self) -> postcard::Result<()> {
        Ok(())
    }
}

/// Deserializes a value. Trailing bytes are an error.
///
/// A panic in the value's own code is caught here, because the calling thread may serve many actors.
pub(crate) fn read<T: DeserializeOwned>(codec: Codec, bytes: &[u8]) -> Result<T> {
    caught(|| read_unguarded(codec, bytes))
}

/// Deserializes the JSON of a message.
#[cold]
pub(crate) fn read_json<T: Schema>(bytes: &[u8], rule: UnknownFields) -> Result<T> {
    let unreadable = |why: &dyn Display| cannot::<T>("be deserialized from JSON", why);
    caught_cold(&mut || {
        let (value, unknown) = crate::data::json::decode_noting_unknown(bytes).map_err(|error| unreadable(&error))?;
        let judge = |field: String| {
            crate::data::json::judge_unknown(rule, type_name::<T>(), &field, bytes, &ShapeWriter::written::<T>)
        };
        unknown.map_or(Ok(()), judge).map(|()| value).map_err(|why| unreadable(&why))
    })
}

/// Runs a value's own code, and converts a panic into an error.
#[inline]
pub(crate) fn caught<T>(read: impl FnOnce() -> Result<T>) -> Result<T> {
    match catch_unwind(AssertUnwindSafe(read)) {
        Ok(result) => result,
        Err(panic) => Err(panicked(type_name::<T>(), panic)),
    }
}

/// Does the same as [`caught`] through indirect calls, so that less code is compiled for each caller.
pub(crate) fn caught_cold<T>(read: &mut dyn FnMut() -> Result<T>) -> Result<T> {
    fn run(type_name: &str, read: &mut dyn FnMut()) -> Result {
        catch_unwind(AssertUnwindSafe(read)).map_err(|panic| panicked(type_name, panic))
    }
    let mut result = None;
    run(type_name::<T>(), &mut || result = Some(read()))?;
    result.expect("the closure has returned")
}

#[inline]
fn read_unguarded<T: DeserializeOwned>(codec: Codec, bytes: &[u8]) -> Result<T> {
    match codec {
        Codec::Postcard => match postcard::take_from_bytes(bytes) {
            Ok((value, [])) => Ok(value),
            Ok((_, rest)) => Err(trailing_bytes(type_name::<T>(), rest.len())),
            Err(error) => Err(cannot::<T>("be deserialized", &error)),
        },
        Codec::Json => match crate::data::json::decode(bytes) {
            Ok(value) => Ok(value),
            Err(error) => Err(cannot::<T>("be deserialized from JSON", &error)),
        },
        Codec::Raw | Codec::Cbor => Err(cannot_read(type_name::<T>(), codec)),
    }
}

#[cold]
fn cannot<T: ?Sized>(what: &str, why: &dyn Display) -> Error {
    codec_error(type_name::<T>(), what, why)
}

// These errors take the name of the type, so that they are not compiled for each message.

#[cold]
fn codec_error(type_name: &str, what: &str, why: &dyn Display) -> Error {
    Error::new(Reason::Decode, format!("{type_name} cannot {what}: {why}"))
}

#[cold]
fn cannot_write(type_name: &str, codec: Codec) -> Error {
    codec_error(type_name, "be serialized", &format_args!("codec {codec:?} only supports raw bytes"))
}

#[cold]
fn cannot_read(type_name: &str, codec: Codec) -> Error {
    codec_error(type_name, "be deserialized", &format_args!("codec {codec:?} is not supported"))
}

#[cold]
fn trailing_bytes(type_name: &str, count: usize) -> Error {
    codec_error(type_name, "be deserialized", &format_args!("unexpected trailing bytes ({count})"))
}

#[cold]
fn panicked(type_name: &str, panic: Box<dyn Any + Send>) -> Error {
    codec_error(type_name, "be deserialized", &format_args!("its code panicked: {}", panic_text(&*panic)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Serializer;

    #[test]
    fn a_value_above_the_limit_is_measured_and_can_be_appended() {
        let value = (7_u64, "a text".to_owned(), vec![1_u8; 1000], format_args!("{:>200}", 1).to_string());
        for codec in [Codec::Postcard, Codec::Json] {
            let whole = write(codec, &value).unwrap();
            for most in (0..=whole.len() + 1).chain([usize::MAX]) {
                let mut out = Vec::new();
                assert_eq!(value.write_up_to(codec, most, &mut out).unwrap(), whole.len(), "up to {most}");
                assert!(most < whole.len() || out == whole, "up to {most}");
            }
            let mut out = BytesMut::from(&b"before"[..]);
            value.append(codec, &mut out).unwrap();
            assert_eq!(out, [b"before", &whole[..]].concat());
        }
    }

    #[test]
    fn a_nested_serialization_gets_its_own_buffer() {
        with_memory(|outer| {
            outer.push(1);
            keep(write_short_lived(Codec::Postcard, &2_u8).unwrap());
            with_memory(|inner| inner.push(3));
            assert_eq!(outer, &[1]);
        });
        assert_eq!(write_short_lived(Codec::Postcard, &4_u8).unwrap(), [4]);
    }

    #[test]
    fn a_panic_during_deserialization_is_an_error() {
        #[derive(Debug, serde::Deserialize)]
        #[serde(try_from = "u8")]
        struct Even;
        impl TryFrom<u8> for Even {
            type Error = String;
            fn try_from(number: u8) -> std::result::Result<Self, String> {
                assert!(number.is_multiple_of(2), "{number} is odd");
                Ok(Self)
            }
        }
        assert!(read::<Even>(Codec::Postcard, &[2]).is_ok());
        let error = read::<Even>(Codec::Postcard, &[3]).unwrap_err();
        assert!(error.reason() == Reason::Decode && error.to_string().contains("3 is odd"), "{error}");
    }

    #[test]
    fn a_serialization_error_is_reported_under_any_size_limit() {
        struct Never;
        impl Serialize for Never {
            fn serialize<S: Serializer>(&self, to: S) -> std::result::Result<S::Ok, S::Error> {
                to.collect_seq([0_u8; 100])?;
                Err(serde::ser::Error::custom("never"))
            }
        }
        for most in [0, 10, 1000] {
            let error = Never.write_up_to(Codec::Postcard, most, &mut Vec::new()).unwrap_err();
            assert_eq!(error.reason(), Reason::Decode, "{error}");
            assert!(error.to_string().contains("Never cannot be serialized"), "{error}");
        }
        assert!(Never.append(Codec::Postcard, &mut BytesMut::new()).is_err());
        assert!(().write_up_to(Codec::Raw, 10, &mut Vec::new()).is_err());
    }
}
