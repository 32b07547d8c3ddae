//! How values of one version of a type are read as another: worked out once, from the two shapes.
//!
//! Fields and variants are found by their names. A field that the writer did not have takes its default, one that the reader does not
//! have is skipped. Numbers may have another size, and an option may stand for what it holds, as long as the value fits.

use super::{FieldDefault, Plain, Shape, ShapeField};

/// See the module's head.
#[derive(Debug)]
pub(crate) enum Conversion {
    /// Both have one shape.
    Same,
    /// A number that was written as this.
    Number(Plain),
    /// The reader has no fields, the writer had.
    Skip(Shape),
    /// Only the reader has an option.
    IntoOption(Box<Self>),
    /// Only the writer had one.
    OutOfOption(Box<Self>),
    Option(Box<Self>),
    List(Box<Self>),
    Array(u32, Box<Self>),
    Map(Box<(Self, Self)>),
    Tuple(Vec<Self>),
    Struct(Vec<FieldStep>),
    /// For each of the writer's variants the reader's, or why there is none: that fails only the values that have it.
    Enum(Vec<Result<(usize, Self), String>>),
    /// The value's last bytes are fields that the reader does not have. They are not looked at, so they may be opaque.
    Leading(Box<Self>),
}

/// One step in reading a struct. `index` is the field's place in the reader's struct.
#[derive(Debug)]
pub(crate) enum FieldStep {
    Read { index: usize, name: String, conversion: Conversion },
    Default { index: usize, bytes: Vec<u8> },
    Skip(Shape),
}

impl Conversion {
    /// For a value with which its bytes end, as a message's do. An error says which field does not fit, and why.
    pub(crate) fn of_whole(written: &Shape, own: &Shape) -> Result<Self, String> {
        if let (Some(written), Some(fields)) = (written.fields(), own.fields()) {
            let is_known = |field: &ShapeField| fields.iter().any(|own| own.name == field.name);
            let leading = written.iter().rposition(is_known).map_or(0, |last| last + 1);
            if leading < written.len() {
                return Ok(Self::Leading(Self::between(&Shape::Struct(written[..leading].to_vec()), own)?.into()));
            }
        }
        Self::between(written, own)
    }

    /// Fails if the writer has a variant that the reader has not.
    pub(crate) fn check_variants(&self) -> Result<(), String> {
        match self {
            Self::Same | Self::Number(_) | Self::Skip(_) => Ok(()),
            Self::IntoOption(inner) | Self::OutOfOption(inner) | Self::Option(inner) => inner.check_variants(),
            Self::List(inner) | Self::Array(_, inner) | Self::Leading(inner) => inner.check_variants(),
            Self::Map(entry) => entry.0.check_variants().and(entry.1.check_variants()),
            Self::Tuple(items) => items.iter().try_for_each(Self::check_variants),
            Self::Struct(steps) => steps.iter().try_for_each(|step| match step {
                FieldStep::Read { name, conversion, .. } => {
                    conversion.check_variants().map_err(|why| format!("field `{name}`: {why}"))
                }
                _ => Ok(()),
            }),
            Self::Enum(variants) => variants.iter().try_for_each(|variant| variant.as_ref()?.1.check_variants()),
        }
    }

    /// For a value that others may follow.
    pub(crate) fn between(written: &Shape, own: &Shape) -> Result<Self, String> {
        let inner = |written, own| Self::between(written, own).map(Box::new);
        Ok(match (written, own) {
            _ if written == own => Self::Same,
            (Shape::Plain(from), Shape::Plain(to)) if from.is_read_as(*to) => Self::Number(*from),
            (Shape::Option(written), Shape::Option(own)) => Self::Option(inner(written, own)?),
            (Shape::Option(written), _) => Self::OutOfOption(inner(written, own)?),
            (_, Shape::Option(own)) => Self::IntoOption(inner(written, own)?),
            (Shape::List(written), Shape::List(own)) => Self::List(inner(written, own)?),
            (Shape::Array(had, written), Shape::Array(has, own)) if had == has => {
                Self::Array(*has, inner(written, own)?)
            }
            (Shape::Map(written), Shape::Map(own)) => {
                Self::Map(Box::new((Self::between(&written.0, &own.0)?, Self::between(&written.1, &own.1)?)))
            }
            (Shape::Tuple(written), Shape::Tuple(own)) if written.len() == own.len() => {
                let items = written.iter().zip(own).map(|(written, own)| Self::between(written, own));
                Self::Tuple(items.collect::<Result<_, _>>()?)
            }
            (_, Shape::Plain(Plain::Unit)) if !written.has_opaque() => Self::Skip(written.clone()),
            (Shape::Plain(Plain::Unit), Shape::Struct(own)) => Self::Struct(steps(&[], own)?),
            (Shape::Struct(written), Shape::Struct(own)) => Self::Struct(steps(written, own)?),
            (Shape::Enum(written), Shape::Enum(own)) => {
                Self::Enum(written.iter().map(|one| variant(one, own)).collect())
            }
            _ => return Err(format!("it was written as {written} and is {own} here")),
        })
    }
}

fn variant((name, written): &(String, Shape), own: &[(String, Shape)]) -> Result<(usize, Conversion), String> {
    let index =
        own.iter().position(|(own, _)| own == name).ok_or_else(|| format!("there is no variant `{name}` here"))?;
    Ok((index, Conversion::between(written, &own[index].1).map_err(|why| format!("variant `{name}`: {why}"))?))
}

fn steps(written: &[ShapeField], own: &[ShapeField]) -> Result<Vec<FieldStep>, String> {
    let mut steps = Vec::new();
    for ShapeField { name, shape, .. } in written {
        steps.push(match own.iter().position(|own| own.name == *name) {
            Some(index) => FieldStep::read(index, shape, &own[index])?,
            None if shape.has_opaque() => {
                return Err(format!("field `{name}` is unknown here, and cannot be skipped since its type is opaque"));
            }
            None => FieldStep::Skip(shape.clone()),
        });
    }
    for (index, field) in own.iter().enumerate().filter(|(_, own)| written.iter().all(|had| had.name != own.name)) {
        let bytes = match field.default {
            Some(FieldDefault::Declared) => continue,
            Some(FieldDefault::OfType(default)) => default(),
            None => None,
        };
        let none = || {
            format!(
                "field `{}` was not written and has no default: make it an `Option`, or give its type a `Default`",
                field.name
            )
        };
        steps.push(FieldStep::Default { index, bytes: bytes.ok_or_else(none)? });
    }
    Ok(steps)
}

impl FieldStep {
    /// Reads what was written in that shape as the reader's field at `index`.
    pub(crate) fn read(index: usize, written: &Shape, own: &ShapeField) -> Result<Self, String> {
        let name = own.name.clone();
        let conversion = Conversion::between(written, &own.shape).map_err(|why| format!("field `{name}`: {why}"))?;
        Ok(Self::Read { index, name, conversion })
    }
}

impl Plain {
    const fn is_float(self) -> bool {
        matches!(self, Self::F32 | Self::F64)
    }

    const fn is_number(self) -> bool {
        !matches!(self, Self::Unit | Self::Bool | Self::Char | Self::Text | Self::Json)
    }

    const fn is_read_as(self, other: Self) -> bool {
        self.is_number() && other.is_number() && (other.is_float() || !self.is_float())
    }
}

impl Shape {
    /// The fields of a struct; a unit struct is one without any.
    pub(crate) fn fields(&self) -> Option<&[ShapeField]> {
        match self {
            Self::Struct(fields) => Some(fields),
            Self::Plain(Plain::Unit) => Some(&[]),
            _ => None,
        }
    }

    /// Whether only its own type can tell where a value ends.
    fn has_opaque(&self) -> bool {
        match self {
            Self::Plain(_) => false,
            Self::Option(inner) | Self::List(inner) | Self::Array(_, inner) => inner.has_opaque(),
            Self::Map(entry) => entry.0.has_opaque() || entry.1.has_opaque(),
            Self::Tuple(items) => items.iter().any(Self::has_opaque),
            Self::Struct(fields) => fields.iter().any(|field| field.shape.has_opaque()),
            Self::Enum(variants) => variants.iter().any(|(_, shape)| shape.has_opaque()),
            Self::Opaque(_) => true,
        }
    }

    /// Whether its values take no bytes.
    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::Plain(Plain::Unit) | Self::Array(0, _) => true,
            Self::Array(_, item) => item.is_empty(),
            Self::Tuple(items) => items.iter().all(Self::is_empty),
            Self::Struct(fields) => fields.iter().all(|field| field.shape.is_empty()),
            _ => false,
        }
    }
}
