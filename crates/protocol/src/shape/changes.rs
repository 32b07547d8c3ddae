//! Lists the differences between the shape that wrote a value and the shape that reads it.
//!
//! It follows the same rules as [`Conversion`]. The property test in `odeon-cluster` checks that the two agree.

use super::{Conversion, FieldDefault, Plain, Shape, ShapeField, ValueCheck, pair};

/// One difference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShapeChange {
    /// Where it is in the reader's type, such as `orders.qty`. Empty for the whole value.
    pub path: String,
    /// Where it is in the writer's type.
    pub source: String,
    /// What happens to the values there.
    pub kind: ChangeKind,
    /// The type of a field that only one side has.
    pub shape: Option<Shape>,
}

/// What happens to the values of one field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    /// Only the reader has the field, so it gets a default.
    Added {
        /// Whether a JSON object may leave it out.
        is_optional_in_json: bool,
    },
    /// Only the writer has the field.
    Dropped,
    /// Only the writer has the field, and the reader's field of that name gets the value of another one.
    Replaced,
    /// The field or variant has another name, and keeps its values.
    Renamed,
    /// The value goes to a field with another name, although the reader has a field with its present name and declares no rename.
    Swapped,
    /// The field has another type.
    Converted {
        /// The writer's type.
        from: String,
        /// The reader's type.
        to: String,
        /// Whether every value survives.
        fit: Fit,
    },
    /// The writer's type was opaque, and the reader declares that the bytes are of this shape.
    FromOpaque(Shape),
    /// Only the reader has the variant.
    VariantAdded,
    /// Only the writer has the variant.
    VariantRemoved,
    /// Both have the variant, but its contents cannot be read, for this reason.
    VariantUnreadable(String),
}

/// Whether the values of one type survive as another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fit {
    /// All of them do.
    Always,
    /// Some cannot be read.
    Some,
    /// Some are rounded.
    Rounded,
}

impl ShapeChange {
    /// Returns whether the effect depends on the value.
    #[must_use]
    pub const fn depends_on_value(&self) -> bool {
        matches!(
            self.kind,
            ChangeKind::Converted { fit: Fit::Some | Fit::Rounded, .. }
                | ChangeKind::VariantRemoved
                | ChangeKind::VariantUnreadable(_)
        )
    }
}

/// The differences between two compatible shapes.
#[derive(Clone, Debug, Default)]
pub struct Comparison {
    /// The differences.
    pub changes: Vec<ShapeChange>,
    /// The test of a value. For a state there is one for each saved field.
    pub checks: Vec<ValueCheck>,
}

impl Comparison {
    /// Compares the shapes of a message, a reply or arguments.
    ///
    /// # Errors
    /// No value can be read, and the error names the field.
    pub fn of_whole(written: &Shape, own: &Shape) -> Result<Self, String> {
        Conversion::of_whole(written, own)?;
        let mut comparison = Self::default();
        let check = comparison.walk(written, own, &Place::default());
        Ok(Self { checks: vec![check], ..comparison })
    }

    /// Compares the fields of a state. The caller has checked that they are compatible.
    pub(super) fn of_state(written: &[ShapeField], own: &[ShapeField]) -> Self {
        let mut comparison = Self::default();
        let checks = comparison.fields(written, own, &Place::default());
        Self { checks, ..comparison }
    }

    fn note(&mut self, place: &Place, kind: ChangeKind) {
        self.changes.push(ShapeChange { path: place.path.clone(), source: place.source.clone(), kind, shape: None });
    }

    fn unpaired(&mut self, field: &ShapeField, parent: &Place, kind: ChangeKind) {
        let Place { path, source } = parent.within(field.current_name(), field.current_name());
        self.changes.push(ShapeChange { path, source, kind, shape: Some(field.shape.clone()) });
    }

    fn converted(&mut self, written: &Shape, own: &Shape, place: &Place, fit: Fit) {
        self.note(place, ChangeKind::Converted { from: written.to_string(), to: own.to_string(), fit });
    }

    fn walk(&mut self, written: &Shape, own: &Shape, place: &Place) -> ValueCheck {
        let unchanged = || ValueCheck::Skip(written.clone());
        if let Some(((_, written), (_, own))) = written.table().zip(own.table()) {
            // The rows are not a part of the value, so they are tested separately.
            self.walk(written, own, place);
            return unchanged();
        }
        match (written, own) {
            (Shape::Opaque(written), Shape::WasOpaque(former, own)) if written == former => {
                self.note(place, ChangeKind::FromOpaque((**own).clone()));
                ValueCheck::Skip((**own).clone())
            }
            (Shape::WasOpaque(_, written), _) => self.walk(written, own, place),
            (_, Shape::WasOpaque(_, own)) => self.walk(written, own, place),
            (Shape::Plain(from), Shape::Plain(to)) if from != to && *to != Plain::Unit => {
                self.converted(written, own, place, from.fit_as(*to));
                ValueCheck::Number(*from, *to)
            }
            (Shape::Option(written), Shape::Option(own)) => ValueCheck::Option(self.walk(written, own, place).into()),
            (Shape::Option(inner), _) => {
                self.converted(written, own, place, Fit::Some);
                ValueCheck::Required(self.walk(inner, own, place).into())
            }
            (_, Shape::Option(inner)) => {
                self.converted(written, own, place, Fit::Always);
                self.walk(written, inner, place)
            }
            (Shape::List(written), Shape::List(own)) => ValueCheck::List(vec![self.walk(written, own, place)]),
            (Shape::Array(length, written), Shape::Array(_, own)) => {
                ValueCheck::Array(*length, self.walk(written, own, place).into())
            }
            (Shape::Map(written), Shape::Map(own)) => {
                let key = self.walk(&written.0, &own.0, &place.within("(key)", "(key)"));
                ValueCheck::List(vec![key, self.walk(&written.1, &own.1, place)])
            }
            (Shape::Tuple(written), Shape::Tuple(own)) => {
                let item = |(index, (written, own)): (usize, _)| {
                    self.walk(written, own, &place.within(&index.to_string(), &index.to_string()))
                };
                ValueCheck::Parts(written.iter().zip(own).enumerate().map(item).collect())
            }
            (Shape::Enum(written), Shape::Enum(own)) => self.variants(written, own, place),
            _ => match (written.fields(), own.fields()) {
                (Some(written), Some(own)) => ValueCheck::Parts(self.fields(written, own, place)),
                (None, Some(_)) => {
                    self.note(place, ChangeKind::Dropped);
                    unchanged()
                }
                _ => unchanged(),
            },
        }
    }

    fn fields(&mut self, written: &[ShapeField], own: &[ShapeField], place: &Place) -> Vec<ValueCheck> {
        let pairs = pair(written, own);
        let mut checks = Vec::new();
        for (field, index) in written.iter().zip(&pairs) {
            let name = field.current_name();
            if let Some(target) =
                index.map(|index| &own[index]).filter(|target| target.aliases.is_empty() && target.name != name)
                && own.iter().any(|other| other.current_name() == name)
            {
                self.note(&place.within(&target.name, name), ChangeKind::Swapped);
            }
            checks.push(match index.map(|index| &own[index]) {
                Some(own) => ValueCheck::Field(own.current_name().to_owned(), self.paired(field, own, place).into()),
                None => {
                    let is_replaced = own.iter().any(|own| own.current_name() == name);
                    if !field.shape.is_empty() {
                        self.unpaired(
                            field,
                            place,
                            if is_replaced { ChangeKind::Replaced } else { ChangeKind::Dropped },
                        );
                    }
                    ValueCheck::Skip(field.shape.clone())
                }
            });
        }
        for (_, field) in own.iter().enumerate().filter(|(index, _)| !pairs.contains(&Some(*index))) {
            let is_optional_in_json =
                matches!(field.default, Some(FieldDefault::Declared)) || matches!(field.shape, Shape::Option(_));
            self.unpaired(field, place, ChangeKind::Added { is_optional_in_json });
        }
        checks
    }

    fn paired(&mut self, written: &ShapeField, own: &ShapeField, parent: &Place) -> ValueCheck {
        let place = parent.within(own.current_name(), written.current_name());
        if written.current_name() != own.current_name() {
            self.note(&place, ChangeKind::Renamed);
        }
        self.walk(&written.shape, &own.shape, &place)
    }

    fn variants(&mut self, written: &[ShapeField], own: &[ShapeField], place: &Place) -> ValueCheck {
        let pairs = pair(written, own);
        let mut checks = Vec::new();
        for (variant, index) in written.iter().zip(&pairs) {
            let name = variant.current_name();
            let Some(own) = index.map(|index| &own[index]) else {
                self.note(&place.within(name, name), ChangeKind::VariantRemoved);
                checks.push(Err(format!("it has the variant `{name}`, which was removed")));
                continue;
            };
            checks.push(match Conversion::between(&variant.shape, &own.shape) {
                Ok(_) => Ok(self.paired(variant, own, place)),
                Err(why) => {
                    let error = format!("it has the variant `{name}`, which cannot be read, because {why}");
                    self.note(&place.within(name, name), ChangeKind::VariantUnreadable(why));
                    Err(error)
                }
            });
        }
        for (_, variant) in own.iter().enumerate().filter(|(index, _)| !pairs.contains(&Some(*index))) {
            self.note(&place.within(variant.current_name(), variant.current_name()), ChangeKind::VariantAdded);
        }
        ValueCheck::Enum(checks)
    }
}

#[derive(Default)]
struct Place {
    path: String,
    source: String,
}

impl Place {
    fn within(&self, own: &str, written: &str) -> Self {
        let join =
            |parent: &str, name: &str| if parent.is_empty() { name.to_owned() } else { format!("{parent}.{name}") };
        Self { path: join(&self.path, own), source: join(&self.source, written) }
    }
}
