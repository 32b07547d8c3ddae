//! Pairs the fields or variants that were written with those of the reader.
//!
//! A renamed field is stored under its oldest name and lists its other names. Either side may know of a rename, so a field is found
//! after several renames, and also after `was` has been removed again.

use super::ShapeField;

/// Decides whether a written field and a field of the reader are the same field.
type Rule<'a> = &'a dyn Fn(&ShapeField, &ShapeField) -> bool;

/// Returns, for each written field, the index of the reader's field that gets its value.
#[must_use]
pub fn pair(written: &[ShapeField], own: &[ShapeField]) -> Vec<Option<usize>> {
    if written.len() == own.len() && written.iter().zip(own).all(|(from, to)| from.name == to.name) {
        return (0..own.len()).map(Some).collect();
    }
    // A stored shape may have a reused name twice, in the order of the fields.
    let is_twice = |from: &ShapeField| written.iter().filter(|field| field.name == from.name).count() > 1;
    let is_renamed =
        |field: &ShapeField| !field.aliases.is_empty() && !is_former_name(field.current_name(), field, written);
    let rules: [Rule<'_>; 6] = [
        &|from, to| to.name.trim_end_matches("#2") == from.name && is_twice(from),
        // The writer's current name is more recent than its stored name, which the reader may have given to a new field.
        &|from, to| is_renamed(from) && from.current_name() == to.current_name(),
        &|from, to| is_renamed(from) && names(to).any(|name| name == from.current_name()),
        // The same holds for the reader, if one of its other fields now has the stored name.
        &|from, to| {
            from.current_name() == to.current_name()
                && !is_former_name(to.current_name(), to, own)
                && own.iter().any(|other| other.name != to.name && other.current_name() == to.name)
        },
        &|from, to| from.name == to.name,
        &|from, to| names(from).any(|name| names(to).any(|other| name == other)),
    ];
    let mut pairs = vec![None; written.len()];
    for rule in rules {
        for (at, from) in written.iter().enumerate() {
            if pairs[at].is_none() {
                pairs[at] = (0..own.len()).find(|index| rule(from, &own[*index]) && !pairs.contains(&Some(*index)));
            }
        }
    }
    pairs
}

fn names(field: &ShapeField) -> impl Iterator<Item = &str> {
    std::iter::once(&field.name).chain(&field.aliases).map(String::as_str)
}

/// Returns whether another field of the same type had this name before.
fn is_former_name(name: &str, field: &ShapeField, siblings: &[ShapeField]) -> bool {
    let had_it = |other: &ShapeField| other.current_name() != name && names(other).any(|former| former == name);
    siblings.iter().any(|other| other.name != field.name && had_it(other))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shape::{Plain, Shape};

    /// A field is written as `stored>current>former`.
    fn fields(text: &str) -> Vec<ShapeField> {
        let field = |text: &str| {
            let mut names = text.split('>').map(str::to_owned);
            let field = ShapeField::new(names.next().unwrap(), Shape::Plain(Plain::U8));
            ShapeField { aliases: names.collect(), ..field }
        };
        text.split(' ').map(field).collect()
    }

    #[track_caller]
    fn assert_pairs(written: &str, own: &str, expected: &str) {
        let own = fields(own);
        let names: Vec<_> = pair(&fields(written), &own)
            .iter()
            .map(|index| index.map_or("-", |index| own[index].current_name()))
            .collect();
        assert_eq!(names.join(" "), expected, "{written}");
    }

    #[test]
    fn a_rename_is_found_from_either_side() {
        assert_pairs("x a", "a>b y", "- b");
        assert_pairs("a>b x", "a", "a -");
        assert_pairs("a>b x", "b", "b -");
        assert_pairs("a>b x", "b>c", "c -");
        assert_pairs("b x", "a>c>b", "c -");
        assert_pairs("a x", "b>c", "- -");
    }

    #[test]
    fn a_name_can_be_reused_for_a_new_field() {
        let reused = "name#2>name name>title";
        assert_pairs("name", reused, "title");
        assert_pairs(reused, "name", "- name");
        assert_pairs(reused, "title name", "name title");
        assert_pairs("title name", reused, "title name");
        assert_pairs("name name", reused, "name title");
        assert_pairs("name name x", reused, "name title -");
        assert_pairs("name x", reused, "title -");
        assert_pairs("a>b", "a b", "b");
    }

    #[test]
    fn the_stored_name_wins_over_a_leftover_field_with_the_current_name() {
        assert_pairs("a b", "a>b", "b -");
        assert_pairs("b a", "a>b", "- b");
    }

    #[test]
    fn names_can_be_swapped_and_shifted() {
        assert_pairs("a b", "b>a a>b", "b a");
        assert_pairs("b>a a>b", "a b", "b a");
        assert_pairs("a b", "b>c a>b", "b c");
        assert_pairs("c b", "b>c a>b", "c b");
    }
}
