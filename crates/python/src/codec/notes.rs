//! The notes that are saved beside each field of a state. They hold what the field's schema cannot: which objects have another form than
//! their hint, such as a `defaultdict` for a `dict`, and which objects are in several places.
//!
//! A note finds its object by a place in the type, and by counting the objects at that place. Places are matched by name, so notes stay
//! valid when the type changes.

use odeon::dynamic::{Postcard, put};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The names of a field or variant, including its former ones, or the position of an item.
pub(super) type Step = Vec<String>;

/// A position in a type, such as `orders[*].paid`.
#[derive(Clone, Debug, Default)]
pub(super) struct Place {
    /// The index of the state's field that contains it.
    pub(super) field: usize,
    pub(super) steps: Vec<Step>,
    /// Whether it is an option or an untagged union. Its objects then count at the place within it.
    pub(super) is_wrapper: bool,
}

impl Place {
    fn matches(&self, field: usize, steps: &[Step]) -> bool {
        let is_same = |(own, other): (&Step, &Step)| own == other || own.iter().any(|name| other.contains(name));
        let has_steps = self.steps.len() == steps.len() && self.steps.iter().zip(steps).all(is_same);
        !self.is_wrapper && self.field == field && has_steps
    }
}

/// One occurrence of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(super) struct Visit {
    /// The index of a [`Place`].
    pub(super) place: usize,
    /// The number of earlier objects at that place.
    pub(super) number: usize,
}

/// Consecutive objects at one place.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Run {
    start: usize,
    length: usize,
}

impl Run {
    const fn of(number: usize) -> Self {
        Self { start: number, length: 1 }
    }

    const fn end(self) -> usize {
        self.start.saturating_add(self.length)
    }
}

/// The notes about the objects at one place. All runs are in order.
#[derive(Debug, Default, Serialize, Deserialize)]
struct PlaceNotes {
    /// The objects that have each form. `odeon._forms` defines the forms.
    forms: BTreeMap<String, Vec<Run>>,
    /// The objects that occur several times. Each run has the identity of its first object, and the others count up from there.
    shared: Vec<(Run, Visit)>,
}

/// The notes of a state, by place.
#[derive(Debug, Default)]
pub(super) struct Notes(BTreeMap<usize, PlaceNotes>);

impl Notes {
    /// The visits of a place have to be added in their order.
    pub(super) fn add_form(&mut self, at: Visit, form: String) {
        let runs = self.0.entry(at.place).or_default().forms.entry(form).or_default();
        match runs.last_mut() {
            Some(last) if last.end() == at.number => last.length += 1,
            _ => runs.push(Run::of(at.number)),
        }
    }

    /// The identity of an object is its first visit. The visits of a place have to be added in their order.
    pub(super) fn add_identity(&mut self, at: Visit, identity: Visit) {
        let runs = &mut self.0.entry(at.place).or_default().shared;
        match runs.last_mut() {
            Some((last, first)) if last.end() == at.number && first.after(last.length) == identity => last.length += 1,
            _ => runs.push((Run::of(at.number), identity)),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn has_place(&self, place: usize) -> bool {
        self.0.contains_key(&place)
    }

    pub(super) fn form(&self, at: Visit) -> Option<&str> {
        let mut forms = self.0.get(&at.place)?.forms.iter();
        forms.find(|(_, runs)| find(runs, |run| *run, at.number).is_some()).map(|(form, _)| form.as_str())
    }

    pub(super) fn identity(&self, at: Visit) -> Option<Visit> {
        let (run, first) = find(&self.0.get(&at.place)?.shared, |(run, _)| *run, at.number)?;
        Some(first.after(at.number - run.start))
    }

    /// Serializes the notes of one field. Most fields have none, and then take no bytes.
    pub(super) fn write(&self, places: &[Place], field: usize) -> Vec<u8> {
        let mut out = Vec::new();
        for (place, notes) in self.0.iter().filter(|(place, _)| places[**place].field == field) {
            put(&mut out, &(&places[*place].steps, notes));
        }
        out
    }

    /// Reads the notes of each field. Those of a place that the type no longer has are skipped.
    pub(super) fn read(places: &[Place], fields: &[&[u8]]) -> Result<Self, DamagedNotes> {
        let mut all = Self::default();
        for (field, mut rest) in fields.iter().copied().enumerate() {
            while !rest.is_empty() {
                let mut from = Postcard::from_bytes(rest);
                let (steps, notes) = <(Vec<Step>, PlaceNotes)>::deserialize(&mut from).map_err(|_| DamagedNotes)?;
                rest = from.finalize().map_err(|_| DamagedNotes)?;
                all.0.extend(places.iter().position(|place| place.matches(field, &steps)).zip(Some(notes)));
            }
        }
        Ok(all)
    }
}

/// The bytes are not notes.
#[derive(Debug)]
pub(super) struct DamagedNotes;

impl Visit {
    const fn after(self, count: usize) -> Self {
        Self { place: self.place, number: self.number.saturating_add(count) }
    }
}

fn find<T>(runs: &[T], run_of: impl Fn(&T) -> Run, number: usize) -> Option<&T> {
    runs.get(runs.partition_point(|item| run_of(item).end() <= number)).filter(|item| run_of(item).start <= number)
}

/// Numbers the objects at each place. Saving and loading visit them in the same order.
pub(super) struct Visits(Vec<usize>);

impl Visits {
    pub(super) fn new(places: usize) -> Self {
        Self(vec![0; places])
    }

    #[inline]
    pub(super) fn next(&mut self, place: usize) -> Visit {
        let number = self.0[place];
        self.0[place] = number + 1;
        Visit { place, number }
    }
}
