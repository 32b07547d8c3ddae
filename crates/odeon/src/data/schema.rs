//! Schema fingerprints, which identify the structure of a type with one number that is computed at compile time.
//!
//! Messages between processes are encoded by position, so the reader must know the writer's exact schema. Each message carries its
//! fingerprint, which the reader compares first. A reader with a different schema therefore detects the mismatch instead of misreading
//! the bytes.
//!
//! - **S-1.** The fingerprint covers field names, field order, field types and variants. It does not cover type names.
//! - **S-2.** Types with the same wire format have the same fingerprint, for example `Vec<u8>` and `Box<[u8]>`, or `T` and `Box<T>`.

use crate::data::shape::ShapeWriter;
use odeon_protocol::hash::fnv1a_from;
use odeon_protocol::shape::details::{NONZERO, SET};
use serde::{Serialize, de::DeserializeOwned};
use std::{
    any::Any,
    borrow::Cow,
    collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque},
    hash::{BuildHasher, Hash},
    marker::PhantomData,
    sync::Arc,
    time::Duration,
};

/// A type that can be part of a message.
///
/// `#[odeon::data]` and `#[odeon::message]` implement this trait for your types. Odeon implements it for standard library types.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be part of a message or a saved state",
    label = "has no schema",
    note = "write `#[odeon::data]` on your own type",
    note = "a `Timer`, a connection or a cache cannot be saved. Mark such a field with `#[data(skip)]` if its type has a default, \
            or name the one field that is saved with `#[actor(.., durable, state = field)]`",
    note = "for free-form JSON use `odeon::Json` in place of `serde_json::Value`",
    note = "for the types of `uuid`, `chrono`, `time` or `jiff`, enable odeon's Cargo feature of that name",
    note = "wrap any other foreign type in a newtype, so that only that type is opaque: \
            `#[odeon::data] struct Id(#[data(opaque = \"v1\")] other::Id);`"
)]
pub trait Schema: Serialize + DeserializeOwned {
    /// The fingerprint of the type's schema. Types with equal fingerprints are treated as having the same schema.
    const FINGERPRINT: u64;

    /// Whether the type contains a [`ReplyTo`](crate::ReplyTo). Such a type cannot be persisted as durable state.
    const OWES: bool = false;

    /// Whether the type is a struct with a `#[data(skip)]` field, directly or in a nested struct.
    #[doc(hidden)]
    const SKIPS: bool = false;

    /// Exchanges those fields with another value, so that loading a state does not reset them.
    #[doc(hidden)]
    fn swap_skipped(&mut self, _other: &mut Self) {}

    /// Calls `visit` with the handle of this table, or else with those of the tables among its fields.
    #[doc(hidden)]
    fn visit_tables(&self, _visit: &mut dyn FnMut(&dyn Any)) {}

    /// Describes the type's schema, so that later versions of the type can read the values that this version writes.
    ///
    /// The default implementation makes the type opaque, which means that only a type with the same fingerprint can read its values.
    fn shape(shape: &mut ShapeWriter) {
        shape.opaque(Self::FINGERPRINT);
    }
}

/// Builds a fingerprint at compile time.
///
/// ```
/// use odeon::{Schema, hidden::{Fingerprint, serde}};
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// #[serde(crate = "odeon::hidden::serde")]
/// struct Point { x: f64, y: f64 }
/// impl Schema for Point {
///     const FINGERPRINT: u64 =
///         Fingerprint::new("struct").part("x", f64::FINGERPRINT).part("y", f64::FINGERPRINT).finish();
/// }
/// ```
#[derive(Clone, Copy, Debug)]
#[doc(hidden)]
pub struct Fingerprint(u64);

impl Fingerprint {
    const SEED: u64 = 0x6f64_656f_6e20_7631;
    /// Separates the parts, so that moving a character from one part to the next changes the fingerprint.
    const SEPARATOR: u8 = 0xff;

    /// Begins a fingerprint for the given kind of type, such as `"struct"` or `"enum"`.
    #[must_use]
    pub const fn new(kind: &str) -> Self {
        Self(Self::SEED).text(kind)
    }

    /// Returns the complete fingerprint of a type that has no fields.
    #[must_use]
    pub const fn leaf(kind: &str) -> u64 {
        Self::new(kind).finish()
    }

    /// Returns the fingerprint of a table, given those of its keys and rows.
    pub(crate) const fn table(key: u64, row: u64) -> u64 {
        Self::new("odeon table").part("", key).part("", row).finish()
    }

    /// Adds a field or variant, given its name (or index) and the fingerprint of its type.
    #[must_use]
    pub const fn part(self, name: &str, fingerprint: u64) -> Self {
        let named = self.text(name);
        Self(fnv1a_from(named.0, &fingerprint.to_le_bytes()))
    }

    /// Returns the fingerprint, which is never zero.
    #[must_use]
    pub const fn finish(self) -> u64 {
        // Zero stands for "no fingerprint" in frames.
        if self.0 == 0 { 1 } else { self.0 }
    }

    const fn text(self, text: &str) -> Self {
        Self(fnv1a_from(fnv1a_from(self.0, text.as_bytes()), &[Self::SEPARATOR]))
    }
}

/// The fingerprint of a container of one type.
const fn of(kind: &str, item: u64) -> u64 {
    Fingerprint::new(kind).part("", item).finish()
}

macro_rules! leaves {
    ($($type:ty = $kind:literal),* $(,)?) => {$(
        impl Schema for $type {
            const FINGERPRINT: u64 = Fingerprint::leaf($kind);
            fn shape(shape: &mut ShapeWriter) {
                shape.known($kind, Self::FINGERPRINT);
            }
        }
    )*};
}

leaves! {
    u8 = "u8", u16 = "u16", u32 = "u32", u64 = "u64", u128 = "u128", usize = "u64",
    i8 = "i8", i16 = "i16", i32 = "i32", i64 = "i64", i128 = "i128", isize = "i64",
    f32 = "f32", f64 = "f64", bool = "bool", char = "char", String = "string", () = "unit",
    Box<str> = "string", Arc<str> = "string", Cow<'static, str> = "string",
    Duration = "duration", std::time::SystemTime = "system time",
    std::net::IpAddr = "ip", std::net::Ipv4Addr = "ipv4", std::net::Ipv6Addr = "ipv6",
    std::net::SocketAddr = "socket address", std::net::SocketAddrV4 = "ipv4 socket address",
    std::net::SocketAddrV6 = "ipv6 socket address",
    odeon_protocol::Address = "odeon address", odeon_protocol::ExitCause = "odeon exit cause",
    odeon_protocol::Reason = "odeon reason",
}

macro_rules! nonzero {
    ($($type:ty),*) => {$(
        impl Schema for std::num::NonZero<$type> {
            const FINGERPRINT: u64 = <$type>::FINGERPRINT;
            fn shape(shape: &mut ShapeWriter) {
                <$type>::shape(shape.marked(NONZERO));
            }
        }
    )*};
}
nonzero!(u8, u16, u32, u64, usize);

macro_rules! transparent {
    ($($type:ty),* $(,)?) => {$(
        impl<T: Schema> Schema for $type {
            const FINGERPRINT: u64 = T::FINGERPRINT;
            const OWES: bool = T::OWES;
            fn shape(shape: &mut ShapeWriter) {
                T::shape(shape);
            }
        }
    )*};
}
transparent!(Box<T>, Arc<T>, std::cmp::Reverse<T>);

macro_rules! sequences {
    ($($type:ty),* $(,)?) => {$(
        impl<T: Schema> Schema for $type {
            const FINGERPRINT: u64 = of("seq", T::FINGERPRINT);
            const OWES: bool = T::OWES;
            fn shape(shape: &mut ShapeWriter) {
                shape.list(T::shape);
            }
        }
    )*};
}
sequences!(Vec<T>, VecDeque<T>, Box<[T]>, Arc<[T]>);

impl<T: Schema + Ord> Schema for std::collections::BinaryHeap<T> {
    const FINGERPRINT: u64 = of("seq", T::FINGERPRINT);
    const OWES: bool = T::OWES;
    fn shape(shape: &mut ShapeWriter) {
        shape.list(T::shape);
    }
}

impl<T: Schema + Ord> Schema for BTreeSet<T> {
    const FINGERPRINT: u64 = of("seq", T::FINGERPRINT);
    const OWES: bool = T::OWES;
    fn shape(shape: &mut ShapeWriter) {
        shape.marked(SET).list(T::shape);
    }
}

impl<T: Schema + Eq + Hash, S: BuildHasher + Default> Schema for HashSet<T, S> {
    const FINGERPRINT: u64 = of("seq", T::FINGERPRINT);
    const OWES: bool = T::OWES;
    fn shape(shape: &mut ShapeWriter) {
        shape.marked(SET).list(T::shape);
    }
}

impl<K: Schema + Ord, V: Schema> Schema for BTreeMap<K, V> {
    const FINGERPRINT: u64 = map(K::FINGERPRINT, V::FINGERPRINT);
    const OWES: bool = K::OWES | V::OWES;
    fn shape(shape: &mut ShapeWriter) {
        shape.map(K::shape, V::shape);
    }
}

impl<K: Schema + Eq + Hash, V: Schema, S: BuildHasher + Default> Schema for HashMap<K, V, S> {
    const FINGERPRINT: u64 = map(K::FINGERPRINT, V::FINGERPRINT);
    const OWES: bool = K::OWES | V::OWES;
    fn shape(shape: &mut ShapeWriter) {
        shape.map(K::shape, V::shape);
    }
}

const fn map(key: u64, value: u64) -> u64 {
    Fingerprint::new("map").part("", key).part("", value).finish()
}

impl<T: Schema> Schema for Option<T> {
    const FINGERPRINT: u64 = of("option", T::FINGERPRINT);
    const OWES: bool = T::OWES;
    fn shape(shape: &mut ShapeWriter) {
        shape.option(T::shape);
    }
}

impl<T: Schema, E: Schema> Schema for Result<T, E> {
    const FINGERPRINT: u64 = Fingerprint::new("result").part("", T::FINGERPRINT).part("", E::FINGERPRINT).finish();
    const OWES: bool = T::OWES | E::OWES;
    fn shape(shape: &mut ShapeWriter) {
        let variants = shape.begin_enum();
        shape.named(variants, "Ok", T::shape);
        shape.named(variants, "Err", E::shape);
    }
}

impl<T: Schema, const N: usize> Schema for [T; N]
where
    Self: Serialize + DeserializeOwned,
{
    const FINGERPRINT: u64 = Fingerprint::new("array").part("", T::FINGERPRINT).part("", N as u64).finish();
    const OWES: bool = T::OWES;
    fn shape(shape: &mut ShapeWriter) {
        shape.array(N, T::shape);
    }
}

impl<T> Schema for PhantomData<T> {
    const FINGERPRINT: u64 = <()>::FINGERPRINT;
    fn shape(shape: &mut ShapeWriter) {
        shape.unit();
    }
}

macro_rules! tuples {
    ($($name:ident)+) => {
        impl<$($name: Schema),+> Schema for ($($name,)+) {
            const FINGERPRINT: u64 = Fingerprint::new("tuple")$(.part("", $name::FINGERPRINT))+.finish();
            const OWES: bool = $($name::OWES)|+;
            fn shape(shape: &mut ShapeWriter) {
                let items = shape.begin_tuple();
                $(shape.item(items, $name::shape);)+
            }
        }
    };
}
tuples!(A);
tuples!(A B);
tuples!(A B C);
tuples!(A B C D);
tuples!(A B C D E);
tuples!(A B C D E F);
tuples!(A B C D E F G);
tuples!(A B C D E F G H);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_with_the_same_encoding_share_a_fingerprint() {
        assert_eq!(Vec::<u8>::FINGERPRINT, <Box<[u8]>>::FINGERPRINT);
        assert_eq!(Vec::<u32>::FINGERPRINT, std::collections::BinaryHeap::<std::cmp::Reverse<u32>>::FINGERPRINT);
        assert_eq!(String::FINGERPRINT, <Arc<str>>::FINGERPRINT);
        assert_eq!(HashMap::<String, u8>::FINGERPRINT, BTreeMap::<String, u8>::FINGERPRINT);
    }

    #[test]
    fn any_difference_in_shape_changes_the_fingerprint() {
        let all = [
            u32::FINGERPRINT,
            i32::FINGERPRINT,
            Option::<u32>::FINGERPRINT,
            Vec::<u32>::FINGERPRINT,
            <(u32,)>::FINGERPRINT,
            <(u32, u32)>::FINGERPRINT,
            <[u32; 2]>::FINGERPRINT,
            <[u32; 3]>::FINGERPRINT,
            Result::<u32, String>::FINGERPRINT,
            Result::<String, u32>::FINGERPRINT,
            Fingerprint::new("struct").part("ab", 1).part("c", 1).finish(),
            Fingerprint::new("struct").part("a", 1).part("bc", 1).finish(),
            Fingerprint::new("struct").part("c", 1).part("ab", 1).finish(),
        ];
        let distinct: BTreeSet<u64> = all.into_iter().collect();
        assert_eq!(distinct.len(), all.len());
    }
}
