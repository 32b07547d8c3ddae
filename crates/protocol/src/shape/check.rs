//! Tests whether one serialized value survives a change of its shape, without the reader's type.

use super::{
    Fit, Plain, Postcard, Shape, Unfit, next,
    read::{AnyNumber, length, number, skip, variant},
};

/// The test for the values of one written shape. [`Comparison`](super::Comparison) builds it.
#[derive(Clone, Debug)]
pub enum ValueCheck {
    /// Every value passes.
    Skip(Shape),
    /// A number of the first type has to fit the second.
    Number(Plain, Plain),
    /// An option.
    Option(Box<Self>),
    /// An option that must not be `None`.
    Required(Box<Self>),
    /// A list or a map, with the parts of one item.
    List(Vec<Self>),
    /// An array.
    Array(u32, Box<Self>),
    /// A tuple or a struct.
    Parts(Vec<Self>),
    /// A field, whose name is added to errors.
    Field(String, Box<Self>),
    /// The test of each variant, or why it cannot be read.
    Enum(Vec<Result<Self, String>>),
}

/// Why a value does not survive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Misfit {
    /// The reader would refuse it.
    Unreadable(String),
    /// The reader would round it.
    Rounded(String),
    /// An opaque value hides where the affected part begins.
    Hidden,
}

impl From<Unfit> for Misfit {
    fn from(error: Unfit) -> Self {
        Self::Unreadable(error.to_string())
    }
}

impl ValueCheck {
    /// Tests a value.
    ///
    /// # Errors
    /// The worst thing that would happen to it.
    pub fn check(&self, bytes: &[u8]) -> Result<(), Misfit> {
        let mut rounded = None;
        if self.can_fail() {
            self.next(&mut Postcard::from_bytes(bytes), &mut rounded, true)?;
        }
        rounded.map_or(Ok(()), |why| Err(Misfit::Rounded(why)))
    }

    fn can_fail(&self) -> bool {
        match self {
            Self::Skip(_) => false,
            Self::Number(from, to) => from.fit_as(*to) != Fit::Always,
            Self::Required(_) => true,
            Self::Option(inner) | Self::Array(_, inner) | Self::Field(_, inner) => inner.can_fail(),
            Self::List(parts) | Self::Parts(parts) => parts.iter().any(Self::can_fail),
            Self::Enum(variants) => variants.iter().any(|variant| variant.as_ref().map_or(true, Self::can_fail)),
        }
    }

    /// `is_last` means that nothing after this value is tested, so its end need not be found.
    fn next(&self, from: &mut Postcard<'_>, rounded: &mut Option<String>, is_last: bool) -> Result<(), Misfit> {
        match self {
            Self::Skip(_) if is_last => Ok(()),
            Self::Skip(shape) => {
                skip(shape, from).map_err(|why| if shape.has_opaque() { Misfit::Hidden } else { why.into() })
            }
            Self::Number(written, own) => check_number(&number(*written, from)?, *own, rounded),
            Self::Option(inner) | Self::Required(inner) if next::<bool>(from)? => inner.next(from, rounded, is_last),
            Self::Option(_) => Ok(()),
            Self::Required(_) => {
                Err(Misfit::Unreadable("it is `None`, and its type is no longer an option".to_owned()))
            }
            Self::List(parts) => {
                (0..length(from)?).try_for_each(|_| parts.iter().try_for_each(|part| part.next(from, rounded, false)))
            }
            Self::Array(length, item) => (0..*length).try_for_each(|_| item.next(from, rounded, false)),
            Self::Parts(parts) => {
                let count = if is_last {
                    parts.iter().rposition(Self::can_fail).map_or(0, |last| last + 1)
                } else {
                    parts.len()
                };
                (0..count).try_for_each(|at| parts[at].next(from, rounded, is_last && at + 1 == count))
            }
            Self::Field(name, inner) => {
                let named = |why: String| if name.is_empty() { why } else { format!("field `{name}`: {why}") };
                let before = rounded.take();
                let checked = inner.next(from, rounded, is_last);
                *rounded = before.or_else(|| rounded.take().map(named));
                checked.map_err(|misfit| {
                    if let Misfit::Unreadable(why) = misfit { Misfit::Unreadable(named(why)) } else { misfit }
                })
            }
            Self::Enum(variants) => match variant(variants, from)? {
                Ok(content) => content.next(from, rounded, is_last),
                Err(why) => Err(Misfit::Unreadable(why.clone())),
            },
        }
    }
}

#[expect(clippy::float_cmp, reason = "any difference is a changed value")]
fn check_number(value: &AnyNumber, own: Plain, rounded: &mut Option<String>) -> Result<(), Misfit> {
    let round = |float: f64| if own == Plain::F32 { f64::from(float as f32) } else { float };
    match *value {
        AnyNumber::Whole(whole) if !own.is_float() => {
            let (least, most) = own.exact_range();
            if whole < least || whole > most {
                return Err(Misfit::Unreadable(format!("the value {whole} does not fit in {own}")));
            }
        }
        AnyNumber::Whole(whole) if round(whole as f64) as i128 != whole => {
            rounded.get_or_insert_with(|| format!("the value {whole} is rounded when converted to {own}"));
        }
        AnyNumber::Float(float) if round(float) != float && !float.is_nan() => {
            rounded.get_or_insert_with(|| format!("the value {float} is rounded when converted to {own}"));
        }
        AnyNumber::Whole(_) | AnyNumber::Float(_) => {}
    }
    Ok(())
}

impl Plain {
    /// Returns the integers that a number type holds exactly. A conversion goes through `i128`, which limits `u128`.
    const fn exact_range(self) -> (i128, i128) {
        match self {
            Self::U8 => (0, u8::MAX as i128),
            Self::U16 => (0, u16::MAX as i128),
            Self::U32 => (0, u32::MAX as i128),
            Self::U64 => (0, u64::MAX as i128),
            Self::U128 => (0, i128::MAX),
            Self::I8 => (i8::MIN as i128, i8::MAX as i128),
            Self::I16 => (i16::MIN as i128, i16::MAX as i128),
            Self::I32 => (i32::MIN as i128, i32::MAX as i128),
            Self::I64 => (i64::MIN as i128, i64::MAX as i128),
            Self::F32 => (-(1 << f32::MANTISSA_DIGITS), 1 << f32::MANTISSA_DIGITS),
            Self::F64 => (-(1 << f64::MANTISSA_DIGITS), 1 << f64::MANTISSA_DIGITS),
            _ => (i128::MIN, i128::MAX),
        }
    }

    /// Returns whether the values of this number type survive as the other one.
    pub(super) fn fit_as(self, other: Self) -> Fit {
        let (least, most) = self.exact_range();
        let (other_least, other_most) = other.exact_range();
        match self != Self::U128 && other_least <= least && most <= other_most {
            true => Fit::Always,
            false if other.is_float() => Fit::Rounded,
            false => Fit::Some,
        }
    }
}
