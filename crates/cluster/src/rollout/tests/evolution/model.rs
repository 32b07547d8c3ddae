//! Random types, and random edits of them.

use odeon_protocol::shape::{FieldDefault, Plain, Shape, ShapeField};
use rand::{RngExt, SeedableRng, rngs::StdRng};

pub(super) const NUMBERS: [Plain; 9] =
    [Plain::U8, Plain::U16, Plain::U32, Plain::U64, Plain::I8, Plain::I32, Plain::I64, Plain::F32, Plain::F64];

pub(super) struct Random {
    rng: StdRng,
    next_id: u32,
}

impl Random {
    pub(super) fn new(seed: u64) -> Self {
        Self { rng: StdRng::seed_from_u64(seed), next_id: 0 }
    }

    pub(super) fn below(&mut self, end: usize) -> usize {
        self.rng.random_range(0..end)
    }

    const fn id(&mut self) -> u32 {
        self.next_id += 1;
        self.next_id
    }
}

#[derive(Clone, Debug)]
pub(super) enum Type {
    Plain(Plain),
    Option(Box<Self>),
    List(Box<Self>),
    /// A map from strings.
    Map(Box<Self>),
    Tuple(Vec<Self>),
    Struct(Vec<Member>),
    Enum(Vec<Member>),
}

/// A field or variant.
#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) id: u32,
    name: String,
    was: Vec<String>,
    pub(super) of: Type,
}

impl Member {
    fn random(random: &mut Random, depth: u32) -> Self {
        let id = random.id();
        Self { id, name: format!("m{id}"), was: Vec::new(), of: Type::random(random, depth) }
    }

    fn shape(&self) -> ShapeField {
        let aliases =
            self.was.get(1..).map(|later| [std::slice::from_ref(&self.name), later].concat()).unwrap_or_default();
        let field = ShapeField::new(self.was.first().unwrap_or(&self.name), self.of.shape());
        ShapeField { aliases, default: Some(FieldDefault::Declared), ..field }
    }
}

impl Type {
    pub(super) fn state(random: &mut Random) -> Self {
        Self::Struct((0..=random.below(4)).map(|_| Member::random(random, 2)).collect())
    }

    fn random(random: &mut Random, depth: u32) -> Self {
        let members = |random: &mut Random| (0..=random.below(3)).map(|_| Member::random(random, depth - 1)).collect();
        match random.below(if depth == 0 { 4 } else { 12 }) {
            0 => Self::Plain([Plain::Bool, Plain::Text][random.below(2)]),
            1..4 => Self::Plain(NUMBERS[random.below(NUMBERS.len())]),
            4 => Self::Option(Self::random(random, depth - 1).into()),
            5 => Self::List(Self::random(random, depth - 1).into()),
            6 => Self::Map(Self::random(random, depth - 1).into()),
            7 => Self::Tuple((0..2).map(|_| Self::random(random, depth - 1)).collect()),
            8 | 9 => Self::Struct(members(random)),
            _ => Self::Enum(members(random)),
        }
    }

    pub(super) fn shape(&self) -> Shape {
        match self {
            Self::Plain(plain) => Shape::Plain(*plain),
            Self::Option(inner) => Shape::Option(inner.shape().into()),
            Self::List(item) => Shape::List(item.shape().into()),
            Self::Map(value) => Shape::Map((Shape::Plain(Plain::Text), value.shape()).into()),
            Self::Tuple(items) => Shape::Tuple(items.iter().map(Self::shape).collect()),
            Self::Struct(fields) => Shape::Struct(fields.iter().map(Member::shape).collect()),
            Self::Enum(variants) => Shape::Enum(variants.iter().map(Member::shape).collect()),
        }
    }

    /// Descends to a random part of the type.
    fn part(&mut self, random: &mut Random, depth: usize) -> &mut Self {
        if depth == 0 || matches!(self, Self::Plain(_)) {
            return self;
        }
        let mut parts: Vec<&mut Self> = match self {
            Self::Option(inner) | Self::List(inner) | Self::Map(inner) => vec![inner],
            Self::Tuple(items) => items.iter_mut().collect(),
            Self::Struct(members) | Self::Enum(members) => members.iter_mut().map(|member| &mut member.of).collect(),
            Self::Plain(_) => unreachable!("it has returned above"),
        };
        parts.swap_remove(random.below(parts.len())).part(random, depth - 1)
    }
}

#[derive(Debug)]
pub(super) enum Edit {
    Add,
    Remove(String),
    RemoveVariant,
    Reorder,
    RenameWithWas,
    /// `was` names only the previous name.
    RenameForgettingOlderNames,
    RenameWithoutWas,
    RemoveWas,
    OtherPlainType,
    IntoOption,
    OutOfOption,
    IntoList,
}

impl Edit {
    pub(super) fn random(old: &Type, random: &mut Random) -> (Type, Self) {
        loop {
            let mut new = old.clone();
            let depth = random.below(4);
            let part = new.part(random, depth);
            let edit = if depth == 0 || random.below(4) > 0 { Self::of_members(part, random) } else { None };
            if let Some(edit) = edit.or_else(|| Self::of_value(part, random).filter(|_| depth > 0))
                && matches!(new, Type::Struct(_))
            {
                return (new, edit);
            }
        }
    }

    fn of_members(part: &mut Type, random: &mut Random) -> Option<Self> {
        let is_struct = matches!(part, Type::Struct(_));
        let (Type::Struct(members) | Type::Enum(members)) = part else { return None };
        let at = random.below(members.len());
        let fresh = format!("m{}", random.id());
        let member = &mut members[at];
        Some(match random.below(8) {
            0 => {
                members.insert(at, Member::random(random, 1));
                Self::Add
            }
            1 | 2 => {
                let removed = (members.len() > 1).then(|| members.remove(at))?;
                if is_struct { Self::Remove(removed.name) } else { Self::RemoveVariant }
            }
            3 => {
                members.rotate_left(1);
                Self::Reorder
            }
            4 => {
                member.was.push(std::mem::replace(&mut member.name, fresh));
                Self::RenameWithWas
            }
            5 if !member.was.is_empty() && random.below(2) == 0 => {
                member.was.clear();
                Self::RemoveWas
            }
            5 => {
                member.was = vec![std::mem::replace(&mut member.name, fresh)];
                Self::RenameForgettingOlderNames
            }
            _ => {
                member.name = fresh;
                member.was = Vec::new();
                Self::RenameWithoutWas
            }
        })
    }

    fn of_value(part: &mut Type, random: &mut Random) -> Option<Self> {
        let edit;
        (*part, edit) = match (part.clone(), random.below(6)) {
            (Type::Plain(_), 0..4) => (Type::random(random, 0), Self::OtherPlainType),
            (Type::Option(inner), _) => (*inner, Self::OutOfOption),
            (inner, 4) => (Type::Option(inner.into()), Self::IntoOption),
            (inner, 5) => (Type::List(inner.into()), Self::IntoList),
            _ => return None,
        };
        Some(edit)
    }

    /// Returns whether no plan may refuse the edit.
    pub(super) const fn is_always_safe(&self) -> bool {
        !matches!(
            self,
            Self::RemoveVariant | Self::RenameWithoutWas | Self::OtherPlainType | Self::OutOfOption | Self::IntoList
        )
    }
}
