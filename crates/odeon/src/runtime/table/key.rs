//! The types that can be the keys of a table.

use serde::Serialize;

/// A key of a [`Table`](super::Table): an integer, a string, bytes, a UUID, or a tuple of up to five of these.
///
/// Rows are in the order of their keys' `Ord`. The trait is sealed, because the stored form has to sort in the same way.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be the key of a table",
    note = "use an integer, a `String`, a `Vec<u8>`, a `Uuid`, or a tuple of these"
)]
pub trait TableKey: Serialize + Send + Sync + 'static + sealed::Sealed {}

mod sealed {
    pub trait Sealed {}
}

macro_rules! keys {
    ($($type:ty),*) => {$(
        impl sealed::Sealed for $type {}
        impl TableKey for $type {}
    )*};
}
keys!(u8, u16, u32, u64, u128, usize, i8, i16, i32, i64, i128, isize, String, str, Vec<u8>, [u8]);
#[cfg(feature = "uuid")]
keys!(uuid::Uuid);

macro_rules! tuples {
    ($($($part:ident)+),*) => {$(
        impl<$($part: TableKey),+> sealed::Sealed for ($($part,)+) {}
        impl<$($part: TableKey),+> TableKey for ($($part,)+) {}
    )*};
}
tuples!(A B, A B C, A B C D, A B C D E);

#[cfg(test)]
mod tests {
    use crate::{Table, data::wire};
    use odeon_protocol::frame::Codec;

    type Mixed = ((i8, u8), (i16, u16), String, Vec<u8>, (i128, u128));

    proptest::proptest! {
        #[test]
        fn a_key_sorts_like_its_value_and_is_decoded_again(one: Mixed, other: Mixed) {
            let table = Table::<Mixed, ()>::new();
            let similar = (one.0, one.1, one.2.clone(), other.3.clone(), other.4);
            for other in [other, similar] {
                assert_eq!(table.encode(&one).cmp(&table.encode(&other)), one.cmp(&other));
            }
            let value = table.format().value_of(&table.encode(&one)).unwrap();
            assert_eq!(wire::read::<Mixed>(Codec::Postcard, &value).unwrap(), one);
        }
    }
}
