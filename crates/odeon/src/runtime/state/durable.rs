//! The declaration of an actor type's durable state, and the code that serializes and loads that state.

use super::{
    LoadError, SavedField, StatePolicy,
    access::{KeptPart, StateAccess, actor_mut, unreadable},
    layout::fields_of,
    read_fields,
    trial::{self, TryLoad, TryUpgrade},
};
use crate::{
    data::{
        schema::Schema,
        shape::{Conversion, ShapeField, ShapeWriter},
    },
    error::{Error, Result, panic_text},
    runtime::table::RawTable,
};
use odeon_protocol::{
    Reason,
    deployment::{StateDescription, ValueDetails, ValueRole},
    shape::{Route, StateSchema, append_field, notes_field, notes_of, pair, suspected_renames},
    table::{StoredTable, TableRoot},
};
use parking_lot::Mutex;
use serde::de::DeserializeSeed;
use std::{
    any::Any,
    collections::BTreeSet,
    fmt,
    marker::PhantomData,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

/// The value of [`StatePolicy::within`] if the type declares none.
const WITHIN: Duration = Duration::from_secs(1);

/// A type that can be the state of a durable actor.
///
/// Declare the type with `#[odeon::data]`. It must not contain a [`ReplyTo`](crate::ReplyTo), because a pending reply cannot be
/// persisted.
#[diagnostic::on_unimplemented(
    message = "the state of a durable actor cannot be `{Self}`",
    label = "lacks `#[odeon::data]`, or has a field that cannot be saved",
    note = "write `#[odeon::data]` above the actor's struct, or name the one field that is saved: \
            `#[actor(\"..\", durable, state = field)]`"
)]
pub trait Keepable: Schema {}

#[diagnostic::do_not_recommend]
impl<T: Schema> Keepable for T {}

#[doc = include_str!("durable.md")]
pub struct Durable<A> {
    pub(crate) erased: ErasedDurable,
    actor: PhantomData<fn(A) -> A>,
}

/// A [`Durable`] without its type parameter, so that the code that saves and loads states is not compiled for each actor type.
///
/// Its methods must be given an actor of the type that declared it.
pub(crate) struct ErasedDurable {
    access: Box<dyn StateAccess>,
    upgrades: Vec<StateUpgrade>,
    schema: StateSchema,
    /// See [`StateSchema::markers`].
    markers: Vec<SavedField>,
    has_warned: AtomicBool,
    /// The messages for which an undo has been logged.
    logged_undos: Mutex<BTreeSet<&'static str>>,
    pub(crate) policy: StatePolicy,
    /// Set for a dynamic type, whose binding can make an object without starting it.
    pub(crate) try_load: Option<TryLoad>,
}

/// An earlier state type, and the function that converts it and stores the result in the actor.
struct StateUpgrade {
    shape: UpgradeShape,
    apply: ApplyUpgrade,
    /// Set if the conversion needs no actor.
    trial: Option<TryUpgrade>,
}

type UpgradeShape = Box<dyn Fn() -> ShapeWriter + Send + Sync>;
type ApplyUpgrade = Box<dyn Fn(&mut dyn Any, &Loading<'_>) -> Result<(), LoadError> + Send + Sync>;

/// A saved state, and the type as which it is read.
pub(crate) struct Loading<'a> {
    schema: &'a StateSchema,
    state: &'a [u8],
    saved: &'a [SavedField],
    parsed: &'a [ShapeField],
    route: Route,
}

impl Loading<'_> {
    pub(crate) fn has_every_field(&self) -> bool {
        self.schema.matches(self.parsed, self.route)
    }

    /// Returns the notes of each field of the reader's type. `missing` holds those for fields that were not saved.
    pub(crate) fn notes<'a>(&'a self, missing: &'a [Vec<u8>]) -> Vec<&'a [u8]> {
        let fields = self.schema.fields(self.route);
        let mut notes = Vec::from_iter(missing.iter().map(Vec::as_slice));
        notes.resize(fields.len(), &[]);
        for (saved, own) in self.saved.iter().zip(pair(self.parsed, fields)) {
            if let Some(own) = own {
                notes[own] = notes_of(self.state, &saved.name).unwrap_or_default();
            }
        }
        notes
    }

    /// Deserializes the state. `missing` holds the values for fields that were not saved.
    pub(super) fn read<S: Schema>(&self, missing: &[Vec<u8>]) -> Result<S, LoadError> {
        self.read_seed(PhantomData, missing)
    }

    /// Does the same as [`Self::read`], for a type that may be known only at run time.
    pub(crate) fn read_seed<T>(
        &self,
        seed: impl for<'de> DeserializeSeed<'de, Value = T>,
        missing: &[Vec<u8>],
    ) -> Result<T, LoadError> {
        let (conversion, bytes) = self.prepare(missing)?;
        Ok(conversion.read_seed(seed, &bytes)?)
    }

    /// Returns the conversion to the reader's type, and the saved values that it reads.
    fn prepare(&self, missing: &[Vec<u8>]) -> Result<(Conversion, Vec<u8>), LoadError> {
        let (conversion, sources) =
            self.schema.conversion(self.parsed, self.route, missing).map_err(LoadError::Schema)?;
        Ok((conversion, sources.iter().map(|source| &self.saved[*source].value[..]).collect::<Vec<_>>().concat()))
    }
}

impl<A: 'static> Durable<A> {
    fn new<S: Keepable + 'static>(access: KeptPart<A, S>) -> Self {
        let has_unsaved_fields = size_of::<A>() > size_of::<S>() || S::SKIPS;
        Self { erased: ErasedDurable::new(Box::new(access), fields_of::<S>(), has_unsaved_fields), actor: PhantomData }
    }

    /// Persists the whole actor.
    #[must_use]
    pub fn whole() -> Self
    where
        A: Keepable,
    {
        Self::new(KeptPart::new(|actor: &A| actor, |actor: &mut A| actor))
    }

    /// Persists only the part of the actor that `get` and `get_mut` return. The rest is initialized again for each instance.
    #[must_use]
    pub fn part<S: Keepable + 'static>(get: fn(&A) -> &S, get_mut: fn(&mut A) -> &mut S) -> Self {
        Self::new(KeptPart::new(get, get_mut))
    }

    /// Saves each change immediately, and delays replies and messages until it is committed. This is the default.
    #[must_use]
    pub fn always(mut self) -> Self {
        self.erased.policy.always = true;
        self
    }

    /// Replies at once, and saves changes after this delay. A crash loses the changes that are not saved yet.
    #[must_use]
    pub fn within(mut self, within: Duration) -> Self {
        self.erased.policy.always = false;
        self.erased.policy.within = within;
        self
    }

    /// Sets whether a handler of an `#[actor]` block that fails is undone. By default it is, unless the type has [`Self::within`].
    #[must_use]
    pub fn transactional(mut self, is_transactional: bool) -> Self {
        self.erased.policy.transactional = Some(is_transactional);
        self
    }

    /// Deactivates the actor when it has received no message for this long. The next message reactivates it.
    #[must_use]
    pub fn idle(mut self, idle: Duration) -> Self {
        self.erased.policy.idle = Some(idle);
        self
    }

    /// Deletes the actor and its state when it has received no message for this long. Its own timers and reminders do not count.
    #[must_use]
    pub fn expire(mut self, expire: Duration) -> Self {
        self.erased.policy.expire = Some(expire);
        self
    }

    /// Keeps idempotency keys for this long instead of 24 hours. A time below one minute counts as one minute.
    #[must_use]
    pub fn keep_keys(mut self, kept: Duration) -> Self {
        self.erased.policy.keep_keys = Some(kept);
        self
    }

    /// Converts states that were saved as `Old`, for changes that reading fields by name cannot express.
    ///
    /// It applies to states that have the fields of `Old`, and to those that are compatible with `Old` but not with the current type.
    #[must_use]
    pub fn upgrade_from<Old: Keepable + 'static>(mut self, upgrade: fn(&mut A, Old)) -> Self {
        let apply = move |actor: &mut dyn Any, loading: &Loading<'_>| {
            upgrade(actor_mut(actor), loading.read(&[])?);
            Ok(())
        };
        self.erased.add_upgrade(Box::new(ShapeWriter::written::<Old>), fields_of::<Old>(), Box::new(apply));
        self
    }

    /// Does the same as [`Self::upgrade_from`] with a conversion that needs no actor, so that a review can try it.
    #[doc(hidden)]
    #[must_use]
    pub fn convert_from<Old: Keepable + 'static, S: Keepable + 'static>(
        mut self,
        state: fn(&mut A) -> &mut S,
        convert: fn(Old) -> S,
    ) -> Self {
        let apply = move |actor: &mut dyn Any, loading: &Loading<'_>| {
            *state(actor_mut(actor)) = convert(loading.read(&[])?);
            Ok(())
        };
        self.erased.add_upgrade(Box::new(ShapeWriter::written::<Old>), fields_of::<Old>(), Box::new(apply));
        self.erased.upgrades.last_mut().expect("it was just added").trial = Some(trial::of_conversion(convert));
        self
    }

    /// Removes a field of an earlier version from each state when that state is next saved.
    ///
    /// Without this, a saved field that the type does not have is kept, so that a rollback finds its value. A field within
    /// another one cannot be kept, so a review refuses its removal until its path, such as `address.city`, is named here.
    #[must_use]
    pub fn purge(mut self, field: &str) -> Self {
        self.erased.purge(field);
        self
    }
}

impl<A> fmt::Debug for Durable<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Durable").field(&self.erased.policy).finish()
    }
}

impl ErasedDurable {
    pub(crate) fn new(access: Box<dyn StateAccess>, own: Vec<ShapeField>, has_unsaved_fields: bool) -> Self {
        let has_tables = own.iter().any(|field| field.shape.has_table());
        let has_opaque_fields = own.iter().any(|field| field.shape.has_opaque());
        Self {
            access,
            upgrades: Vec::new(),
            schema: StateSchema { own, ..StateSchema::default() },
            markers: Vec::new(),
            has_warned: AtomicBool::new(false),
            logged_undos: Mutex::default(),
            try_load: None,
            policy: StatePolicy {
                always: true,
                within: WITHIN,
                transactional: None,
                idle: None,
                expire: None,
                keep_keys: None,
                has_unsaved_fields,
                has_tables,
                has_opaque_fields,
            },
        }
    }

    pub(crate) fn add_upgrade(&mut self, shape: UpgradeShape, fields: Vec<ShapeField>, apply: ApplyUpgrade) {
        self.upgrades.push(StateUpgrade { shape, apply, trial: None });
        self.schema.upgrades.push(fields);
        self.markers = self.schema.markers();
    }

    pub(crate) fn purge(&mut self, field: &str) {
        self.schema.purged.push(field.to_owned());
    }

    /// Returns whether this is the first undo of the handler of a message.
    pub(crate) fn note_undo(&self, message: &'static str) -> bool {
        self.logged_undos.lock().insert(message)
    }

    /// Returns the type's own fields in a state that it has written.
    pub(crate) fn own_fields(&self, state: &[u8]) -> Result<impl Iterator<Item = SavedField> + use<>> {
        Ok(read_fields(state)?.into_iter().take(self.schema.own.len()))
    }

    pub(crate) fn tables(&self, actor: &dyn Any) -> Vec<RawTable> {
        if self.policy.has_tables { self.access.tables(actor) } else { Vec::new() }
    }

    /// Refuses a state with a table inside of another type. Only top-level fields are carried by the builds that lack them.
    pub(crate) fn check_tables(&self, actor: &dyn Any) -> Result {
        let fields = self.schema.own.iter().filter(|field| self.policy.has_tables && field.shape.has_table());
        let is_direct = |field: &ShapeField| field.shape.table().is_some_and(|(_, row)| !row.has_table());
        if fields.clone().all(is_direct) && fields.count() == self.tables(actor).len() {
            return Ok(());
        }
        let why = "a table has to be a top-level field, and not a part of an option, a collection or another type. To group rows, \
            use a tuple as their key";
        Err(unreadable(self.access.type_name(), "be saved", &why))
    }

    /// Serializes the actor's state, including the `carried` fields that another version wrote.
    pub(crate) fn write(&self, actor: &dyn Any, carried: &[SavedField]) -> Result<Vec<u8>> {
        // A last entry without a shape is not a field. It names the marker of an upgrade that was skipped.
        let (carried, skipped) = match carried.split_last() {
            Some((last, fields)) if last.shape.is_empty() => (fields, &*last.name),
            _ => (carried, ""),
        };
        let mut state = RawTable::in_save(&self.tables(actor), || self.access.write(actor, carried))?;
        self.markers
            .iter()
            .filter(|marker| marker.name != skipped)
            .for_each(|marker| append_field(&mut state, marker, &[]));
        Ok(state)
    }

    /// Replaces the actor's state with a saved one. Returns the fields that this version has to carry.
    pub(crate) fn read(&self, actor: &mut dyn Any, bytes: &[u8]) -> Result<Vec<SavedField>> {
        let saved = read_fields(bytes)?;
        let parsed: Vec<_> = saved.iter().map(SavedField::parsed).collect();
        let route = self.on_first_route(bytes, &saved, &parsed, |loading| {
            match loading.route {
                Route::Direct => RawTable::in_save(&self.tables(actor), || self.access.read(actor, loading))?,
                Route::Upgrade(index) => (self.upgrades[index].apply)(actor, loading)?,
            }
            Ok(loading.route)
        })?;
        if parsed == self.schema.own {
            return Ok(Vec::new());
        }
        self.schema
            .tables_to_keep(&parsed, route)
            .into_iter()
            .try_for_each(|table| self.check_kept(actor, table, bytes))?;
        self.warn_of_defaults(&parsed, route);
        let mut carried = self.schema.carried(saved, &parsed, route);
        let notes = |field: &SavedField| {
            Some(SavedField { value: notes_of(bytes, &field.name)?.to_vec(), ..notes_field(&field.name) })
        };
        carried.extend(Vec::from_iter(carried.iter().filter_map(notes)));
        let skipped = self.schema.skipped_marker(&parsed).filter(|_| route == Route::Direct);
        carried.extend(skipped.map(|name| SavedField { name, ..SavedField::default() }));
        Ok(carried)
    }

    /// Returns the result of `load` for the first type as which the state can be read.
    fn on_first_route<T>(
        &self,
        state: &[u8],
        saved: &[SavedField],
        parsed: &[ShapeField],
        mut load: impl FnMut(&Loading<'_>) -> Result<T, LoadError>,
    ) -> Result<T> {
        let try_routes = || {
            let mut first_error = None;
            for route in self.schema.routes(parsed) {
                match load(&Loading { schema: &self.schema, state, saved, parsed, route }) {
                    Ok(loaded) => return Ok(loaded),
                    Err(why) => first_error.get_or_insert((route, why)),
                };
            }
            let why = match first_error {
                Some((Route::Upgrade(_), why @ LoadError::Instance(_))) => why.to_string(),
                other => format!(
                    "{}. Run the version that saved the state, or declare a conversion with `upgrade_from`, or in Python with \
                     `@odeon.upgrades`",
                    other.map(|(_, why)| why.to_string()).unwrap_or_default()
                ),
            };
            Err(why)
        };
        let loaded = catch_unwind(AssertUnwindSafe(try_routes));
        let loaded = loaded.unwrap_or_else(|panic| Err(format!("its code panicked: {}", panic_text(&*panic))));
        loaded.map_err(|why| unreadable(self.access.type_name(), "be loaded", &why))
    }

    /// Loads a state without an actor, and returns it as it would be saved. Returns `None` if that needs a started actor.
    pub(super) fn try_load(&self, state: &[u8]) -> Result<Option<Vec<u8>>> {
        if let Some(try_load) = &self.try_load {
            return try_load(self, state);
        }
        let saved = read_fields(state)?;
        let parsed: Vec<_> = saved.iter().map(SavedField::parsed).collect();
        self.on_first_route(state, &saved, &parsed, |loading| match loading.route {
            Route::Direct if loading.has_every_field() => self.access.check(loading).map(|()| Some(state.to_vec())),
            Route::Direct => self.schema.compare(&parsed, Route::Direct).map(|_| None).map_err(LoadError::Schema),
            Route::Upgrade(index) => self.upgrades[index].trial.as_ref().map(|trial| trial(loading)).transpose(),
        })
    }

    /// Refuses the result of an upgrade that has dropped a saved table with rows.
    fn check_kept(&self, actor: &dyn Any, field: &ShapeField, saved: &[u8]) -> Result {
        let is_kept = |root: &TableRoot| {
            *root == TableRoot::default() || self.tables(actor).iter().any(|table| table.continues(root))
        };
        match StoredTable::all(saved).iter().flatten().any(|table| table.name == field.name && is_kept(&table.root)) {
            true => Ok(()),
            false => Err(unreadable(self.access.type_name(), "be loaded", &StateSchema::describe_dropped_table(field))),
        }
    }

    /// Loads the state of the actor with this key into a value that does not run.
    pub(crate) fn read_copy(&self, actor: &mut dyn Any, key: &str, saved: &[u8]) -> Result {
        self.read(actor, saved).map_err(|error| Error::new(Reason::Decode, format!("{key}: {}", error.text())))?;
        self.tables(actor).iter().for_each(RawTable::mark_as_copy);
        Ok(())
    }

    /// The review of a build refuses a suspected rename, but a state can also be imported or saved after that review.
    fn warn_of_defaults(&self, saved: &[ShapeField], route: Route) {
        if self.has_warned.load(Ordering::Relaxed) {
            return;
        }
        if let Some(text) = self.schema.assumed_conversion(saved) {
            self.has_warned.store(true, Ordering::Relaxed);
            tracing::warn!(state = self.access.type_name(), "{text}");
        }
        let changes = self.schema.compare(saved, route).map(|comparison| comparison.changes).unwrap_or_default();
        if let Some(rename) = suspected_renames(&changes).iter().find(|rename| rename.is_compatible) {
            self.has_warned.store(true, Ordering::Relaxed);
            tracing::warn!(
                state = self.access.type_name(),
                "a saved state has the unknown field `{}`, and `{}` gets its default. If the field was renamed, add \
                 `#[data(was = ..)]`, or in Python `odeon.Was`",
                rename.from,
                rename.to.join("`, `")
            );
        }
    }

    /// Returns the types of the state, for the check of a deployment.
    pub(crate) fn describe(&self) -> StateDescription {
        StateDescription {
            own: self.access.shape().into_described(),
            upgrades: self.upgrades.iter().map(|upgrade| (upgrade.shape)().into_described()).collect(),
            purged: self.schema.purged.clone(),
            hidden: self.access.hidden_fields(),
            computed_in_rows: self.access.computed_in_rows(),
        }
    }

    /// Returns the details of those types.
    pub(crate) fn details(&self) -> Vec<ValueDetails> {
        let own = ValueDetails {
            defaults: self.access.shown_defaults(),
            ..self.access.shape().into_details(ValueRole::State)
        };
        let upgrades = self.upgrades.iter().enumerate();
        upgrades.map(|(at, upgrade)| (upgrade.shape)().into_details(ValueRole::Upgrade(at))).chain([own]).collect()
    }
}

#[cfg(test)]
impl<A: 'static> Durable<A> {
    pub(crate) fn write(&self, actor: &A, carried: &[SavedField]) -> Result<Vec<u8>> {
        self.erased.write(actor, carried)
    }

    pub(crate) fn read(&self, actor: &mut A, saved: &[u8]) -> Result<Vec<SavedField>> {
        self.erased.read(actor, saved)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[crate::data]
    #[derive(Clone, Debug, Default, PartialEq)]
    struct First {
        votes: u32,
        by: BTreeMap<String, u8>,
        old: String,
    }

    #[crate::data]
    #[derive(Clone, Debug, Default, PartialEq)]
    struct Second {
        added: Vec<u8>,
        by: BTreeMap<String, u64>,
        #[serde(rename = "votes")]
        count: u64,
    }

    fn saved<S: Keepable + 'static>(state: &S, carried: &[SavedField]) -> Vec<u8> {
        Durable::whole().write(state, carried).unwrap()
    }

    #[test]
    fn a_state_is_read_back() {
        let first = First { votes: 300, by: [("a".into(), 1)].into(), old: "x".into() };
        let mut read = First::default();
        assert_eq!(Durable::whole().read(&mut read, &saved(&first, &[])).unwrap(), []);
        assert_eq!(read, first);
        let mut number = 3_u8;
        Durable::whole().read(&mut number, &saved(&7_u16, &[])).unwrap();
        assert_eq!(number, 7, "a state need not have fields");
    }

    #[test]
    fn another_version_carries_unknown_fields_and_initializes_missing_ones() {
        let first = First { votes: 300, by: [("a".into(), 1)].into(), old: "x".into() };
        let mut second = Second { added: vec![9], ..Second::default() };
        let carried = Durable::whole().read(&mut second, &saved(&first, &[])).unwrap();
        assert_eq!(second, Second { added: vec![9], by: [("a".into(), 1)].into(), count: 300 });
        assert_eq!(carried.iter().map(|field| field.name.as_str()).collect::<Vec<_>>(), ["old"]);
        second.count += 1;
        let mut again = First::default();
        let carried = Durable::whole().read(&mut again, &saved(&second, &carried)).unwrap();
        assert_eq!(again, First { votes: 301, ..first }, "the way back loses nothing");
        let mut after = Second::default();
        Durable::whole().read(&mut after, &saved(&again, &carried)).unwrap();
        assert_eq!(after, second, "nor the way there again");
    }

    #[test]
    fn an_incompatible_field_is_named_and_leaves_the_state_unchanged() {
        let mut second = Second { count: 5, ..Second::default() };
        let before = second.clone();
        #[crate::data]
        struct Other {
            votes: String,
        }
        let error = Durable::whole().read(&mut second, &saved(&Other { votes: "many".into() }, &[])).unwrap_err();
        assert!(error.to_string().contains("field `count`: it was written as string and is u64 here"), "{error}");
        assert_eq!(second, before);
    }

    #[test]
    fn a_state_of_another_kind_is_refused_and_not_reset() {
        assert!(Durable::whole().read(&mut First::default(), &saved(&7_u8, &[])).is_err());
        assert!(Durable::whole().read(&mut 0_u8, &saved(&First::default(), &[])).is_err());
    }

    #[test]
    fn an_upgrade_reads_the_earlier_type_once() {
        #[crate::data]
        #[derive(Default)]
        struct Worded {
            votes: String,
        }
        impl From<First> for Worded {
            fn from(first: First) -> Self {
                Self { votes: format!("{}{}", first.votes, first.old) }
            }
        }
        #[crate::actor("test.worded", durable, upgrade_from = First)]
        impl Worded {}
        let durable = <Worded as crate::Actor>::durable().unwrap();
        let mut state = saved(&First { votes: 3, old: "x".into(), ..First::default() }, &[]);
        for _ in 0..2 {
            let mut worded = Worded::default();
            assert_eq!((durable.read(&mut worded, &state).unwrap(), &*worded.votes), (vec![], "3x"));
            state = saved(&worded, &[]);
        }
    }

    /// Such a state does not compile: see `KeptPart::new`.
    #[test]
    fn a_nested_reply_to_is_detected() {
        #[crate::data]
        struct Waiting {
            asked: BTreeMap<String, Option<crate::ReplyTo<u8>>>,
        }
        const { assert!(<Vec<(u8, Waiting)>>::OWES && !First::OWES) };
    }

    #[test]
    fn a_single_field_can_be_persisted() {
        struct Whole {
            kept: u64,
            other: u64,
        }
        let durable = Durable::part(|whole: &Whole| &whole.kept, |whole| &mut whole.kept);
        let bytes = durable.write(&Whole { kept: 5, other: 6 }, &[]).unwrap();
        let mut whole = Whole { kept: 0, other: 7 };
        durable.read(&mut whole, &bytes).unwrap();
        assert_eq!((whole.kept, whole.other), (5, 7));
    }
}
