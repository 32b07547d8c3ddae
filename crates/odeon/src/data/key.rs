//! Converts the key of a global name into actor arguments, so that a message to `poll.question/pizza` can start that actor.

use crate::error::{Error, Result};
use odeon_protocol::rollout::KEY_REJECTED;
use std::{cell::Cell, sync::Arc};

/// Actor arguments that can be parsed from the key of a global name.
///
/// If an actor's `Args` type implements this trait, the first message to `ctx.named::<A>(key)` starts the actor.
///
/// Every spelling of a key is another global name, so an implementation should accept only one spelling of each value. For integers, that is
/// the one which `to_string` returns, so `017` and `+17` are rejected. A durable actor that already has a state under another spelling of an
/// integer or a time still starts.
///
/// UUIDs, dates and times also have only one spelling, and a time is written as in `2024-02-29T13:05:09Z`. Another spelling fails with
/// `Error::StartFailed`, whose text gives the right one.
///
/// # Examples
///
/// ```
/// use odeon::{FromKey, prelude::*};
///
/// #[odeon::data]
/// struct Cell { x: i32, y: i32 }
///
/// impl FromKey for Cell {
///     fn from_key(key: &str) -> odeon::Result<Self> {
///         let (x, y) = key.split_once(',').ok_or_else(|| Error::other("a cell's key is `x,y`"))?;
///         Ok(Self { x: i32::from_key(x)?, y: i32::from_key(y)? })
///     }
/// }
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be parsed from the key of a global name",
    note = "implement `odeon::FromKey` for it, or use `String`, an integer or `()` as the actor's arguments"
)]
pub trait FromKey: Sized {
    /// Parses the key.
    ///
    /// # Errors
    ///
    /// Returns an error if the key is invalid. The sender of the message that would have started the actor receives the error text in
    /// `Error::StartFailed`.
    fn from_key(key: &str) -> Result<Self>;
}

impl FromKey for String {
    fn from_key(key: &str) -> Result<Self> {
        Ok(key.to_owned())
    }
}

impl FromKey for Arc<str> {
    fn from_key(key: &str) -> Result<Self> {
        Ok(key.into())
    }
}

/// Accepts any key. The actor can read its key with `ctx.name()`.
impl FromKey for () {
    fn from_key(_: &str) -> Result<Self> {
        Ok(())
    }
}

thread_local! {
    /// Set while the key of an existing actor is parsed. It is not a parameter, because a program's own [`FromKey`] calls ours.
    static ACCEPTS_ANY_SPELLING: Cell<bool> = const { Cell::new(false) };
}

/// Rejects a key that is another spelling of `canonical`, because it would name a second actor for the same value.
pub(crate) fn check_spelling(key: &str, canonical: &str) -> Result {
    if key == canonical || ACCEPTS_ANY_SPELLING.get() {
        return Ok(());
    }
    Err(Error::other(format!("the key {key:?} is not in canonical form. Write it as {canonical:?}")))
}

/// Parses the key of an actor that may already exist, without [`check_spelling`]. `parse` must not panic.
pub(crate) fn in_any_spelling<T>(parse: impl FnOnce() -> T) -> T {
    let before = ACCEPTS_ANY_SPELLING.replace(true);
    let parsed = parse();
    ACCEPTS_ANY_SPELLING.set(before);
    parsed
}

macro_rules! integers {
    ($($integer:ty)*) => {$(
        impl FromKey for $integer {
            fn from_key(key: &str) -> Result<Self> {
                let number: Self = key.parse().map_err(|error| {
                    Error::other(format!("the key {key:?} is not a valid {}: {error}", stringify!($integer)))
                })?;
                check_spelling(key, &number.to_string()).map(|()| number)
            }
        }
    )*};
}
integers!(u8 u16 u32 u64 u128 usize i8 i16 i32 i64 i128 isize);

/// Lets `#[actor]` detect at compile time whether an argument type implements [`FromKey`].
///
/// Method resolution prefers fewer references, so `(&KeyProbe::<T>::new()).args_from_key(..)` uses [`ViaFromKey`] if it applies and
/// [`WithoutFromKey`] otherwise. This is David Tolnay's "autoref specialization".
#[derive(Debug)]
pub struct KeyProbe<T>(std::marker::PhantomData<fn() -> T>);

impl<T> KeyProbe<T> {
    /// Creates the probe.
    #[must_use]
    #[expect(clippy::new_without_default, reason = "only the macro calls it")]
    pub const fn new() -> Self {
        Self(std::marker::PhantomData)
    }
}

/// See [`KeyProbe`].
pub trait ViaFromKey<T> {
    /// Parses the arguments from the key.
    ///
    /// # Errors
    ///
    /// Returns `Error::StartFailed` if the key is invalid.
    fn args_from_key(&self, type_name: &str, key: &str) -> Result<T>;
}

impl<T: FromKey> ViaFromKey<T> for KeyProbe<T> {
    fn args_from_key(&self, type_name: &str, key: &str) -> Result<T> {
        T::from_key(key).map_err(|error| Error::StartFailed(format!("{type_name}/{key}: {KEY_REJECTED}: {error}")))
    }
}

/// See [`KeyProbe`].
pub trait WithoutFromKey<T> {
    /// Reports that the arguments cannot be parsed from a key.
    ///
    /// # Errors
    ///
    /// Always returns `Error::StartFailed`.
    fn args_from_key(&self, type_name: &str, key: &str) -> Result<T>;
}

impl<T> WithoutFromKey<T> for &KeyProbe<T> {
    fn args_from_key(&self, type_name: &str, key: &str) -> Result<T> {
        Err(Error::StartFailed(format!(
            "{type_name}/{key}: {KEY_REJECTED}. A message cannot start this actor, because {} does not implement \
             odeon::FromKey. Create the actor first with `create::<..>(args).global_name(..)`",
            std::any::type_name::<T>()
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_and_strings_are_parsed_from_keys() {
        assert_eq!(String::from_key("pizza").unwrap(), "pizza");
        assert_eq!(u32::from_key("42").unwrap(), 42);
        assert!(u8::from_key("300").unwrap_err().to_string().contains("300"));
    }

    #[test]
    fn an_integer_has_one_spelling_unless_its_actor_exists() {
        for (key, canonical) in [("017", "17"), ("+17", "17"), ("-0", "0"), ("-017", "-17")] {
            let error = i64::from_key(key).unwrap_err().to_string();
            assert!(error.contains(&format!("Write it as \"{canonical}\"")), "{error}");
            assert_eq!(in_any_spelling(|| i64::from_key(key)).unwrap(), i64::from_key(canonical).unwrap());
        }
    }

    #[test]
    #[expect(clippy::needless_borrow, reason = "as the macro writes it: the reference decides which method is found")]
    fn the_probe_detects_types_that_implement_from_key() {
        struct Foreign;
        assert_eq!((&KeyProbe::<u16>::new()).args_from_key("t", "7").unwrap(), 7);
        let error = (&KeyProbe::<Foreign>::new()).args_from_key("t", "7").err().map(|error| error.to_string()).unwrap();
        assert!(error.contains("Foreign does not implement odeon::FromKey"), "{error}");
    }
}
