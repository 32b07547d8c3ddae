//! How values of one version of a type are read as another. It is computed once from the two shapes.
//!
//! Fields and variants are paired by name. A field that the writer did not have takes its default, and one that the reader does not
//! have is skipped. A number may change its size, and a value may become an option or stop being one, as long as the value fits.

use super::{FieldDefault, Plain, Shape, ShapeField, pair};

/// See the module documentation.
#[derive(Debug)]
pub enum Conversion {
    /// Both sides have the same shape.
    Same,
    /// A number that was written as this type.
    Number(Plain),
    /// The reader has a unit type, so it skips the value.
    Skip(Shape),
    /// Only the reader has an option.
    IntoOption(Box<Self>),
    /// Only the writer had an option.
    OutOfOption(Box<Self>),
    /// Both sides have an option.
    Option(Box<Self>),
    /// A list.
    List(Box<Self>),
    /// An array.
    Array(u32, Box<Self>),
    /// The keys and values of a map.
    Map(Box<(Self, Self)>),
    /// A tuple.
    Tuple(Vec<Self>),
    /// A struct.
    Struct(Vec<FieldStep>),
    /// The reader's variant for each of the writer's. An error affects only the values that have that variant.
    Enum(Vec<Result<(usize, Self), String>>),
    /// The value ends with fields that the reader does not have. They are not parsed, so they may be opaque.
    Leading(Box<Self>),
}

/// One step in reading a struct.
#[derive(Debug)]
pub enum FieldStep {
    /// Reads the next written field.
    Read {
        /// The position in the reader's struct.
        index: usize,
        /// The field's name, for errors.
        name: String,
        /// How it is read.
        conversion: Conversion,
    },
    /// Provides a field that was not written.
    Default {
        /// The position in the reader's struct.
        index: usize,
        /// Its value.
        bytes: Vec<u8>,
    },
    /// Skips the next written field.
    Skip(Shape),
}

impl Conversion {
    /// Returns the conversion for a value that no other bytes follow, such as a message.
    ///
    /// # Errors
    /// Names the field that is incompatible.
    pub fn of_whole(written: &Shape, own: &Shape) -> Result<Self, String> {
        if let (Some(written), Some(fields)) = (written.fields(), own.fields()) {
            let pairs = pair(written, fields);
            let leading = pairs.iter().rposition(Option::is_some).map_or(0, |last| last + 1);
            if leading < written.len() {
                let leading = match own {
                    Shape::Struct(own) => Self::Struct(steps(&written[..leading], own, &pairs)?),
                    _ => Self::Skip(Shape::Plain(Plain::Unit)),
                };
                return Ok(Self::Leading(leading.into()));
            }
        }
        Self::between(written, own)
    }

    /// Returns the conversion for a value that other bytes may follow.
    ///
    /// # Errors
    /// Names the field that is incompatible.
    pub fn between(written: &Shape, own: &Shape) -> Result<Self, String> {
        if let Some(((written_key, written_row), (key, row))) = written.table().zip(own.table()) {
            if written_key != key {
                return Err(format!(
                    "the keys of a table cannot change, but they were {written_key} and are {key} here. An upgrade cannot convert rows either, so add a second table"
                ));
            }
            // The root stays as it is, because each row is converted when it is read.
            return Self::of_whole(written_row, row).map(|_| Self::Same);
        }
        let inner = |written, own| Self::between(written, own).map(Box::new);
        Ok(match (written, own) {
            _ if written == own => Self::Same,
            (Shape::Opaque(written), Shape::WasOpaque(former, _)) if written == former => Self::Same,
            (Shape::WasOpaque(_, written), _) => Self::between(written, own)?,
            (_, Shape::WasOpaque(_, own)) => Self::between(written, own)?,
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
            (Shape::Plain(Plain::Unit), Shape::Struct(own)) => Self::Struct(steps(&[], own, &[])?),
            (Shape::Struct(written), Shape::Struct(own)) => Self::Struct(steps(written, own, &pair(written, own))?),
            (Shape::Enum(written), Shape::Enum(own)) => Self::Enum(
                written.iter().zip(pair(written, own)).map(|(one, index)| variant(one, own, index)).collect(),
            ),
            _ => {
                let advice = match (written, own) {
                    (Shape::Opaque(_), Shape::Opaque(_)) => {
                        ". If only the type's name has changed, add `was = \"OldName\"` to it"
                    }
                    (Shape::Opaque(_), _) => ". If only `opaque = \"LABEL\"` was removed, add `was_opaque = \"LABEL\"`",
                    _ => "",
                };
                return Err(format!("it was written as {written} and is {own} here{advice}"));
            }
        })
    }
}

fn variant(written: &ShapeField, own: &[ShapeField], index: Option<usize>) -> Result<(usize, Conversion), String> {
    let name = written.current_name();
    let index = index.ok_or_else(|| format!("there is no variant `{name}` here"))?;
    let conversion = Conversion::between(&written.shape, &own[index].shape);
    Ok((index, conversion.map_err(|why| format!("variant `{name}`: {why}"))?))
}

fn steps(written: &[ShapeField], own: &[ShapeField], pairs: &[Option<usize>]) -> Result<Vec<FieldStep>, String> {
    let mut steps = Vec::new();
    for (field, index) in written.iter().zip(pairs) {
        steps.push(match *index {
            Some(index) => FieldStep::read(index, &field.shape, &own[index])?,
            None if field.shape.has_opaque() => {
                let name = field.current_name();
                return Err(format!(
                    "field `{name}` is unknown to the reader, and cannot be skipped because its type is opaque"
                ));
            }
            None => FieldStep::Skip(field.shape.clone()),
        });
    }
    for (index, field) in own.iter().enumerate().filter(|(index, _)| !pairs.contains(&Some(*index))) {
        steps.extend(FieldStep::default_of(index, field)?);
    }
    Ok(steps)
}

impl FieldStep {
    /// Returns the step that reads a value of the written shape as the reader's field at `index`.
    ///
    /// # Errors
    /// Names the field if the shapes are incompatible.
    pub fn read(index: usize, written: &Shape, own: &ShapeField) -> Result<Self, String> {
        let name = own.current_name().to_owned();
        let conversion = Conversion::between(written, &own.shape).map_err(|why| format!("field `{name}`: {why}"))?;
        Ok(Self::Read { index, name, conversion })
    }

    /// Returns the step that provides a field that was not written, or `None` if serde provides it.
    ///
    /// # Errors
    /// The field has no default.
    pub fn default_of(index: usize, field: &ShapeField) -> Result<Option<Self>, String> {
        let bytes = match field.default {
            Some(FieldDefault::Declared) => return Ok(None),
            Some(FieldDefault::OfType(default)) => default(),
            None => None,
        };
        bytes.map(|bytes| Some(Self::Default { index, bytes })).ok_or_else(|| {
            format!(
                "field `{}` was not written and has no default: make it an `Option`, or give its type a `Default`",
                field.current_name()
            )
        })
    }
}

impl Plain {
    pub(super) const fn is_float(self) -> bool {
        matches!(self, Self::F32 | Self::F64)
    }

    const fn is_number(self) -> bool {
        !matches!(self, Self::Unit | Self::Bool | Self::Char | Self::Text | Self::Json)
    }

    const fn is_read_as(self, other: Self) -> bool {
        self.is_number() && other.is_number() && (other.is_float() || !self.is_float())
    }
}
