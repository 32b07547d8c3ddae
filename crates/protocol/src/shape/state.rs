//! Decides how a saved state is read: by the names of its fields, or by an upgrade from an earlier type.
//!
//! The worker that loads a state and the agent that checks a deployment both use this, so the check predicts the load.

use super::{
    ChangeKind, Comparison, Conversion, FieldStep, Plain, SavedField, Shape, ShapeField, pair, suspected_renames,
};
use crate::hash::{fnv1a, fnv1a_from};

/// Begins the name of a marker: an empty field that a version with `upgrade_from` saves for each earlier type. It keeps the version with
/// that type from misreading the converted values, and keeps the upgrade from being applied twice.
pub const CONVERTED: &str = "#converted";

/// The state of one durable actor type.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateSchema {
    /// The fields of the current type.
    pub own: Vec<ShapeField>,
    /// The fields of each type in `upgrade_from`.
    pub upgrades: Vec<Vec<ShapeField>>,
    /// The saved fields that are not carried any longer.
    pub purged: Vec<String>,
}

/// The type as which a saved state is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// The current type.
    Direct,
    /// The earlier type with this index, which is then upgraded.
    Upgrade(usize),
}

impl StateSchema {
    /// Returns the fields under which a type is saved.
    #[must_use]
    pub fn fields_of(shape: Shape) -> Vec<ShapeField> {
        match shape {
            Shape::Struct(fields) => fields,
            whole => vec![ShapeField::new("", whole)],
        }
    }

    /// Returns the fields of the route's type.
    #[must_use]
    pub fn fields(&self, route: Route) -> &[ShapeField] {
        match route {
            Route::Direct => &self.own,
            Route::Upgrade(index) => &self.upgrades[index],
        }
    }

    /// Returns the routes to try, in order. The first one that can read the values is taken.
    #[must_use]
    pub fn routes(&self, saved: &[ShapeField]) -> Vec<Route> {
        self.routes_unless(saved, |route| self.shows_conversion(saved, route))
    }

    /// Describes a state that counts as converted only because of its fields. It might instead be older than the earlier type.
    #[must_use]
    pub fn assumed_conversion(&self, saved: &[ShapeField]) -> Option<String> {
        (self.routes(saved)[0] == Route::Direct && self.routes_unless(saved, |_| false)[0] != Route::Direct).then(|| {
            let names: Vec<_> = saved.iter().map(ShapeField::current_name).collect();
            format!(
                "a state with the fields `{}` is read without a conversion, because it seems to be converted already. If \
                 it is not, add a type with exactly those fields to `upgrade_from`",
                names.join("`, `")
            )
        })
    }

    fn routes_unless(&self, saved: &[ShapeField], shows_conversion: impl Fn(Route) -> bool) -> Vec<Route> {
        let upgrades =
            || (0..self.upgrades.len()).map(Route::Upgrade).filter(|route| !is_marked(saved, self.fields(*route)));
        if self.upgrades.is_empty() || saved == self.own {
            return vec![Route::Direct];
        }
        let mut exact: Vec<_> = upgrades().filter(|route| self.was_written_as(saved, *route)).collect();
        exact.sort_by_key(|route| std::cmp::Reverse((leads(saved, self.fields(*route)), self.fields(*route).len())));
        let is_clean =
            |route| self.compare(saved, route).is_ok_and(|found| suspected_renames(&found.changes).is_empty());
        let is_unreadable = self.compare(saved, Route::Direct).is_err();
        // A state that is older than the earlier type has only some of its fields.
        let similar: Vec<_> = upgrades()
            .filter(|route| {
                let fit = likeness(saved, self.fields(*route));
                let direct = likeness(saved, &self.own);
                let is_converted = || is_clean(Route::Direct) && shows_conversion(*route);
                let is_better = match is_unreadable {
                    true => fit.1 > 0,
                    false => fit > direct && self.overwritten(saved, *route).is_empty() && !is_converted(),
                };
                !exact.contains(route) && is_better && is_clean(*route)
            })
            .collect();
        [exact, similar, vec![Route::Direct]].concat()
    }

    /// Returns whether the state differs from the route's earlier type in a way in which the current type does too.
    ///
    /// A converted state may have no marker, and this is then the only sign of its conversion. For example, the
    /// state lacks a field that the conversion consumes, or it has a wider number than the earlier type.
    fn shows_conversion(&self, saved: &[ShapeField], route: Route) -> bool {
        let changes = |route| self.compare(saved, route).map(|found| found.changes).unwrap_or_default();
        let direct = changes(Route::Direct);
        let earlier = self.fields(route);
        let pairs = earlier.iter().zip(pair(earlier, &self.own));
        let names: Vec<_> =
            pairs.filter_map(|(field, own)| Some((field.current_name(), self.own[own?].current_name()))).collect();
        changes(route).iter().filter(|change| change.kind != ChangeKind::Renamed).any(|change| {
            let mut same_field = direct
                .iter()
                .filter(|other| other.source == change.source || names.contains(&(&change.source, &other.source)));
            !same_field.any(|other| other.depends_on_value() || !change.depends_on_value())
        })
    }

    /// Returns whether this version's type has saved the state. The writer's own fields come first.
    #[must_use]
    pub fn has_written(&self, saved: &[ShapeField]) -> bool {
        leads(saved, &self.own)
    }

    /// Returns whether the state has every field of the route's type, with the same shape.
    #[must_use]
    pub fn matches(&self, saved: &[ShapeField], route: Route) -> bool {
        contains(saved, self.fields(route))
    }

    /// Returns whether the state has the route's earlier type, and has not been upgraded yet.
    fn was_written_as(&self, saved: &[ShapeField], route: Route) -> bool {
        let replaces_a_field = || {
            let mut own = self.own.iter().zip(pair(&self.own, self.fields(route)));
            let is_unconverted = self.has_unconverted_fields(saved, route);
            own.any(|(own, earlier)| self.is_purged(own) && (is_unconverted || earlier.is_none()))
        };
        self.matches(saved, route)
            && self.overwritten(saved, route).is_empty()
            && (!contains(saved, &self.own) || self.own.len() < self.fields(route).len() || replaces_a_field())
    }

    /// Returns whether the state has all fields of the route's earlier type, including one that the upgrade would have removed.
    fn has_unconverted_fields(&self, saved: &[ShapeField], route: Route) -> bool {
        let earlier = self.fields(route);
        let is_consumed = |(field, own): (&ShapeField, Option<usize>)| own.is_none() && !self.is_purged(field);
        self.matches(saved, route)
            && !is_marked(saved, earlier)
            && earlier.iter().zip(pair(earlier, &self.own)).any(is_consumed)
    }

    /// Returns the upgrade that is skipped because a version without it has already added one of the new fields.
    fn skipped_upgrade(&self, saved: &[ShapeField]) -> Option<Route> {
        let is_skipped =
            |route: &Route| self.has_unconverted_fields(saved, *route) && !self.overwritten(saved, *route).is_empty();
        (0..self.upgrades.len()).map(Route::Upgrade).find(is_skipped)
    }

    /// Returns an earlier type whose upgrade is due but cannot apply, because the state also has a field that this type lacks. The
    /// second value explains that.
    #[must_use]
    pub fn blocked_upgrade(&self, saved: &[ShapeField]) -> Option<(&Vec<ShapeField>, String)> {
        if contains(saved, &self.own) || self.routes(saved)[0] != Route::Direct {
            return None;
        }
        self.upgrades.iter().enumerate().find_map(|(index, earlier)| {
            let is_due = contains(saved, earlier) && !is_marked(saved, earlier);
            let omitted = self.overwritten(saved, Route::Upgrade(index)).join("`, `");
            let why = format!(
                "its `upgrade_from` would not run, because the earlier type lacks the stored field `{omitted}`. Add that field \
                 to the earlier type"
            );
            (is_due && !omitted.is_empty()).then_some((earlier, why))
        })
    }

    /// Returns the name of the marker that must not be saved with this state, so that its upgrade can still apply later.
    #[must_use]
    pub fn skipped_marker(&self, saved: &[ShapeField]) -> Option<String> {
        self.skipped_upgrade(saved).map(|route| marker_of(self.fields(route)))
    }

    /// Returns a field of the current type that keeps an upgrade from applying, although the state has not been converted.
    ///
    /// That happens after a version that added the field without an upgrade, and after a save that has dropped the marker.
    #[must_use]
    pub fn blocks_upgrade<'a>(&self, saved: &'a [ShapeField]) -> Option<&'a str> {
        let mut routes = (0..self.upgrades.len()).map(Route::Upgrade);
        let route = routes
            .find(|route| leads(saved, self.fields(*route)) && !contains(&self.own, self.fields(*route)))
            .or_else(|| self.skipped_upgrade(saved).filter(|_| self.routes(saved)[0] == Route::Direct))?;
        self.overwritten(saved, route).first().copied()
    }

    /// Returns the markers that this version saves with every state. See [`CONVERTED`].
    #[must_use]
    pub fn markers(&self) -> Vec<SavedField> {
        let marker = |fields: &Vec<_>| SavedField {
            name: marker_of(fields),
            shape: vec![Plain::Unit as u8],
            ..SavedField::default()
        };
        self.upgrades.iter().filter(|fields| **fields != self.own).map(marker).collect()
    }

    /// Returns whether this version reads states that another one has converted from this version's type.
    #[must_use]
    pub fn accepts_converted(&self) -> bool {
        self.purged.iter().any(|name| name == CONVERTED)
    }

    /// Returns the saved fields of the current type that an upgrade would replace without reading them.
    fn overwritten<'a>(&self, saved: &'a [ShapeField], route: Route) -> Vec<&'a str> {
        let pairs = pair(saved, &self.own).into_iter().zip(pair(saved, self.fields(route)));
        let unread = saved
            .iter()
            .zip(pairs)
            .filter(|(field, (own, earlier))| own.is_some() && earlier.is_none() && !self.is_purged(field));
        unread.map(|(field, _)| field.current_name()).collect()
    }

    /// Lists what happens to the saved fields on this route.
    ///
    /// # Errors
    /// No state of this shape can be read on this route.
    pub fn compare(&self, saved: &[ShapeField], route: Route) -> Result<Comparison, String> {
        let fields = self.fields(route);
        // The current type takes missing fields from the actor that `start` has made.
        let blanks = if route == Route::Direct { vec![Vec::new(); fields.len()] } else { Vec::new() };
        self.conversion(saved, route, &blanks)?;
        let mut comparison = Comparison::of_state(saved, fields);
        comparison
            .changes
            .retain(|change| !(change.path.is_empty() && matches!(change.kind, ChangeKind::Added { .. })));
        Ok(comparison)
    }

    /// Returns the conversion for a route, and the saved fields whose values it reads in sequence. `missing` has the values of fields
    /// that were not saved. If it is empty, they take their defaults.
    ///
    /// # Errors
    /// No state of this shape can be read on this route.
    pub fn conversion(
        &self,
        saved: &[ShapeField],
        route: Route,
        missing: &[Vec<u8>],
    ) -> Result<(Conversion, Vec<usize>), String> {
        if route == Route::Direct && is_marked(saved, &self.own) && !self.accepts_converted() {
            return Err(format!(
                "another version has converted it from this type with `upgrade_from`. If its values are already \
                 correct, add `purge = \"{CONVERTED}\"`"
            ));
        }
        let own = self.fields(route);
        let whole = saved.iter().position(|field| field.name.is_empty());
        if let [ShapeField { name, shape, .. }] = own
            && name.is_empty()
        {
            let whole = whole.ok_or_else(|| format!("it was written as a struct and is {shape} here"))?;
            return Ok((Conversion::of_whole(&saved[whole].shape, shape)?, vec![whole]));
        }
        if let Some(shape) = whole.map(|whole| &saved[whole].shape).filter(|shape| **shape != Shape::Plain(Plain::Unit))
        {
            return Err(format!("it was written as {shape} and is a struct here"));
        }
        let pairs = pair(saved, own);
        let mut steps = Vec::new();
        let mut sources = Vec::new();
        for (index, field) in own.iter().enumerate() {
            match (pairs.iter().position(|paired| *paired == Some(index)), missing.get(index)) {
                (Some(source), _) => {
                    sources.push(source);
                    steps.push(FieldStep::read(index, &saved[source].shape, field)?);
                }
                (None, Some(bytes)) => steps.push(FieldStep::Default { index, bytes: bytes.clone() }),
                (None, None) => steps.extend(FieldStep::default_of(index, field)?),
            }
        }
        Ok((Conversion::Struct(steps), sources))
    }

    /// Returns the saved fields that are written again with every save, so that other versions find them.
    #[must_use]
    pub fn carried(&self, saved: Vec<SavedField>, parsed: &[ShapeField], route: Route) -> Vec<SavedField> {
        let pairs = pair(parsed, &self.own).into_iter().zip(pair(parsed, self.fields(route)));
        let is_obsolete_marker = |field: &SavedField| {
            let is_known = || self.upgrades.iter().chain([&self.own]).any(|fields| marker_of(fields) == field.name);
            field.name.starts_with(CONVERTED) && (self.accepts_converted() || is_known())
        };
        let mut carried = Vec::<SavedField>::new();
        for ((mut field, parsed), pairs) in saved.into_iter().zip(parsed).zip(pairs) {
            if pairs != (None, None) || self.is_purged(parsed) || is_obsolete_marker(&field) {
                continue;
            }
            while self.own.iter().any(|own| own.name == field.name)
                || carried.iter().any(|other| other.name == field.name)
            {
                field.name = format!("{}#replaced", field.name);
                field.aliases = Vec::new();
            }
            carried.push(field);
        }
        carried
    }

    /// Returns the saved tables that the route's upgrade has to keep. It cannot read their rows, so dropping one would delete them all.
    #[must_use]
    pub fn tables_to_keep<'a>(&self, saved: &'a [ShapeField], route: Route) -> Vec<&'a ShapeField> {
        let consumed =
            saved.iter().zip(pair(saved, self.fields(route))).filter_map(|(field, index)| index.and(Some(field)));
        consumed
            .filter(|field| route != Route::Direct && field.shape.table().is_some() && !self.is_purged(field))
            .collect()
    }

    /// Explains why an upgrade that drops one of those tables is refused.
    #[must_use]
    pub fn describe_dropped_table(table: &ShapeField) -> String {
        let name = table.current_name();
        format!(
            "the upgrade does not keep the table `{name}`, so its rows would be deleted. Move it into the new state, or name it in `purge`"
        )
    }

    /// Returns whether `purge` names the saved field at this path, such as `note` or `address.city`.
    #[must_use]
    pub fn purges_path(&self, saved: &[ShapeField], path: &str) -> bool {
        self.purged.iter().any(|name| name == path)
            || saved.iter().any(|field| field.current_name() == path && self.is_purged(field))
    }

    /// Returns whether a saved field is removed instead of being carried.
    #[must_use]
    pub fn is_purged(&self, field: &ShapeField) -> bool {
        self.purged.iter().any(|name| *name == field.name || field.aliases.contains(name))
    }
}

fn marker_of(fields: &[ShapeField]) -> String {
    format!("{CONVERTED} {:016x}", fnv1a_from(fnv1a(""), &Shape::Struct(fields.to_vec()).without_aliases().to_bytes()))
}

/// Returns whether a state has been converted from the type with these fields.
fn is_marked(saved: &[ShapeField], fields: &[ShapeField]) -> bool {
    saved.iter().any(|field| field.name.starts_with(CONVERTED) && field.name == marker_of(fields))
}

/// Returns how many saved fields a type has with the same shape, and how many it has at all.
fn likeness(saved: &[ShapeField], fields: &[ShapeField]) -> (usize, usize) {
    let paired =
        saved.iter().zip(pair(saved, fields)).filter_map(|(field, index)| Some(fields[index?].shape == field.shape));
    paired.fold((0, 0), |(same, all), is_same| (same + usize::from(is_same), all + 1))
}

/// Returns whether every field of `part` is in `fields`, with the same shape.
fn contains(fields: &[ShapeField], part: &[ShapeField]) -> bool {
    likeness(fields, part).0 == part.len()
}

fn leads(saved: &[ShapeField], fields: &[ShapeField]) -> bool {
    saved.get(..fields.len()).is_some_and(|leading| contains(leading, fields))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shape::FieldDefault;
    use Route::{Direct, Upgrade};

    fn fields(names: &str) -> Vec<ShapeField> {
        let default = Some(FieldDefault::OfType(|| Some(vec![0])));
        // A name that ends in `+` has a wider type.
        let field = |name: &str| {
            let plain = if name.ends_with('+') { Plain::U64 } else { Plain::U8 };
            ShapeField { default, ..ShapeField::new(name.trim_end_matches('+'), Shape::Plain(plain)) }
        };
        names.split(' ').map(field).collect()
    }

    fn route(own: &str, upgrades: &[&str], saved: &str) -> Route {
        let upgrades = upgrades.iter().map(|names| fields(names)).collect();
        StateSchema { own: fields(own), upgrades, purged: Vec::new() }.routes(&fields(saved))[0]
    }

    #[test]
    fn an_upgrade_applies_whatever_else_the_state_carries() {
        for saved in ["cents", "cents dropped", "dropped cents"] {
            assert_eq!(route("euros", &["cents"], saved), Upgrade(0), "{saved}");
        }
        assert_eq!(route("euros", &["cents note"], "cents"), Upgrade(0), "the state is older than the kept type");
        assert_eq!(route("euros", &["cents"], "euros dropped"), Direct);
    }

    #[test]
    fn an_upgrade_never_overwrites_a_field_of_the_current_type() {
        assert_eq!(route("euros", &["cents"], "cents euros"), Direct);
        assert_eq!(route("euros", &["cents"], "euros cents"), Direct);
        assert_eq!(route("euros added", &["cents"], "euros cents"), Direct);
        assert_eq!(route("amount", &["cents", "euros"], "euros cents"), Upgrade(1));
    }

    #[test]
    fn an_upgrade_whose_type_omits_a_stored_field_is_blocked_and_can_be_made_up_for() {
        let schema = |earlier, purged: &[&str]| StateSchema {
            own: fields("euros note cents"),
            upgrades: vec![fields(earlier)],
            purged: purged.iter().map(|name| (*name).to_owned()).collect(),
        };
        let wrong = schema("euros", &[]);
        let before = fields("euros note");
        assert!(wrong.blocked_upgrade(&before).unwrap().1.contains("`note`"));
        assert_eq!(schema("euros note", &[]).blocked_upgrade(&before), None);
        let marked = [wrong.own.clone(), wrong.markers().iter().map(SavedField::parsed).collect()].concat();
        assert_eq!(schema("euros note", &[]).routes(&marked)[0], Direct);
        assert_eq!(schema("euros note", &["cents"]).routes(&marked)[0], Upgrade(0));
    }

    #[test]
    fn an_upgrade_that_only_adds_or_removes_fields_applies_once() {
        assert_eq!(route("a b", &["a"], "a"), Upgrade(0));
        assert_eq!(route("a b c", &["a"], "a b"), Direct);
        assert_eq!(route("a", &["a b"], "a b"), Upgrade(0));
        assert_eq!(route("a", &["a b"], "a dropped"), Direct);
    }

    #[test]
    fn a_state_that_was_converted_without_a_marker_is_not_converted_again() {
        assert_eq!(route("amount+", &["amount factor"], "amount"), Direct);
        assert_eq!(route("amount+ added", &["amount factor"], "amount"), Direct);
        assert_eq!(route("amount", &["amount factor note"], "amount note"), Direct);
        assert_eq!(route("a+ b+ c+", &["a b c"], "a+ b c"), Direct);
        assert_eq!(route("amount+", &["amount factor"], "amount factor"), Upgrade(0));
    }

    #[test]
    fn an_upgrade_of_a_fields_type_applies_once_whatever_is_added_or_carried() {
        assert_eq!(route("a+ added", &["a"], "a+ dropped"), Direct);
        assert_eq!(route("a+ added", &["a"], "a dropped"), Upgrade(0));
        assert_eq!(route("a+ b", &["a b"], "a"), Upgrade(0), "the state is older than the kept type");
    }
}
