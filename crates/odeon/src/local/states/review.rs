//! Reviews a program's types against its state folder, as an agent reviews a worker.
//!
//! A type is reviewed when the folder is opened, or else before its first actor loads a state.

use super::{
    ALLOW_DATA_LOSS, LocalStates, Place, StoredCreation, allows_data_loss, group_commit::StateReader,
    page_files::pages_of,
};
use crate::runtime::core::ActorType;
use odeon_cluster::rollout::{
    WorkerSchema,
    start::{ChangedTypes, SchemaRecords, StartTerms, Verdict},
};
use odeon_cluster::table::{has_tables, run_now};
use odeon_cluster::workflow::overflow::with_all_messages;
use odeon_protocol::{Reason, checked_json, control::Refusal, workflow::is_placeholder};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    fs, io,
    ops::Bound,
    path::Path,
    sync::{Arc, OnceLock},
    time::UNIX_EPOCH,
};

/// The actors of the reviewed type, and the other actors, which may have deliveries for it.
type ReviewedNames = (Vec<Arc<str>>, Vec<Arc<str>>);

/// A global name, and how its actor was created.
type NamedCreation = (Arc<str>, StoredCreation);

/// The result of each type's review.
#[derive(Default)]
pub(in crate::local) struct TypeReviews {
    results: Mutex<HashMap<&'static str, Result<(), Refusal>>>,
    /// All types of the program, if no more can be registered.
    program: OnceLock<Vec<String>>,
}

impl TypeReviews {
    /// Takes the complete list of the program's types.
    pub(in crate::local) fn list_types(&self, kinds: &[&'static ActorType]) {
        self.program.get_or_init(|| kinds.iter().map(|kind| kind.name.to_owned()).collect());
    }

    /// Refuses a type that would lose a stored value.
    pub(in crate::local) fn check_type(&self, states: &LocalStates, kind: &'static ActorType) -> Result<(), Refusal> {
        let Some(reader) = states.reader() else { return Ok(()) };
        if let Some(result) = self.results.lock().get(kind.name) {
            return result.clone();
        }
        let path = reader.folder.join(SchemaRecords::FILE);
        // No lock is held, because a Python upgrade needs the interpreter's. If two threads review a type, the first result counts.
        let changed = changed_types(&read_records(&path), kind).among(self.program.get().cloned());
        let accepted =
            review(&reader, &changed, kind, &states.creations_of(kind.name), || states.names_by_type(kind.name));
        let record = || {
            let mut records = read_records(&path);
            if records.merge(accepted?)
                && let Err(error) = write_records(&path, &records)
            {
                tracing::warn!(file = %path.display(), %error, "the schemas cannot be recorded, so the next start reviews them again");
            }
            Ok(())
        };
        self.results.lock().entry(kind.name).or_insert_with(record).clone()
    }

    /// Refuses an actor that is about to load its state.
    pub(in crate::local) fn check_actor(
        &self,
        states: &LocalStates,
        kind: &'static ActorType,
        name: &Arc<str>,
    ) -> Result<(), Refusal> {
        self.check_type(states, kind)?;
        // A freely chosen name may be stored with no type or with another one. The type's review has not seen such a state.
        let is_unseen = states.contains(name) && !states.has_type(name, kind.name);
        let Some(reader) = states.reader().filter(|_| is_unseen) else { return Ok(()) };
        review(&reader, &changed_types(&SchemaRecords::default(), kind), kind, &[], || (vec![name.clone()], Vec::new()))
            .map(drop)
    }
}

impl LocalStates {
    /// Warns of the stored actors whose type is not among a program's types.
    pub(in crate::local) fn warn_of_missing_types(&self, kinds: &[&'static ActorType]) {
        let is_missing =
            |name: &&Arc<str>| name.contains('/') && kinds.iter().all(|kind| !self.has_type(name, kind.name));
        if let Some(name) = self.names_from(Bound::Unbounded, "", usize::MAX).iter().find(is_missing) {
            tracing::warn!(
                "this program lacks the type of the stored actor {name}. If the type was renamed, declare its former name with `was`"
            );
        }
    }

    fn reader(&self) -> Option<StateReader> {
        if let Place::Folder(folder) = &self.0.lock().place { Some(folder.states.clone()) } else { None }
    }

    fn has_type(&self, name: &str, type_name: &str) -> bool {
        match self.0.lock().creations.by_name.get(name) {
            Some(creation) => *creation.type_name == *type_name,
            None => name.split_once('/').is_some_and(|(of, _)| of == type_name),
        }
    }

    fn creations_of(&self, type_name: &str) -> Vec<NamedCreation> {
        let states = self.0.lock();
        let creations = states.creations.by_name.iter().filter(|(_, creation)| *creation.type_name == *type_name);
        creations.map(|(name, creation)| (name.clone(), creation.clone())).collect()
    }

    fn names_by_type(&self, type_name: &str) -> ReviewedNames {
        let mut names = self.names_from(Bound::Unbounded, "", usize::MAX);
        names.sort_unstable();
        names.dedup();
        names.into_iter().partition(|name| self.has_type(name, type_name))
    }
}

fn changed_types(records: &SchemaRecords, kind: &'static ActorType) -> ChangedTypes {
    ChangedTypes::new(records, &WorkerSchema::new(ActorType::describe_all(&[kind])))
}

/// Returns the new records, and logs their problems.
fn review(
    states: &StateReader,
    changed: &ChangedTypes,
    kind: &'static ActorType,
    creations: &[NamedCreation],
    names: impl FnOnce() -> ReviewedNames,
) -> Result<SchemaRecords, Refusal> {
    let mut review = changed.review();
    creations.iter().for_each(|(name, creation)| review.check_args(name, kind.name, creation.codec, &creation.args));
    let (own, others) = if changed.needs_states() { names() } else { ReviewedNames::default() };
    // A damaged file is reported when its actor starts.
    let read = |name: &Arc<str>| states.read(name).ok().filter(|file| !is_placeholder(&file.state.0));
    for file in others.iter().filter_map(read) {
        let whole = run_now(with_all_messages(&pages_of(states, &file.name, kind.name), &file.state.0))?;
        // A freely chosen name may begin like those of this type.
        let type_name = file.name.split_once('/').map(|(prefix, _)| prefix).filter(|prefix| *prefix != kind.name);
        review.check_state(
            &file.name,
            type_name.unwrap_or_default(),
            file.id.epoch,
            whole.as_deref().unwrap_or(&file.state.0),
        );
    }
    for file in own.iter().filter_map(read) {
        let pages = pages_of(states, &file.name, kind.name);
        let whole = run_now(with_all_messages(&pages, &file.state.0))?;
        review.check_state(&file.name, kind.name, file.id.epoch, whole.as_deref().unwrap_or(&file.state.0));
        if let Some(durable) = kind.state().filter(|_| review.needs_trial(kind.name, &file.state.0)) {
            for trial in durable.try_states(std::slice::from_ref(&file.state)) {
                review.add_trial(&file.name, kind.name, &file.state.0, trial);
            }
        }
        if has_tables(&file.state.0) {
            run_now(review.check_tables(&pages, &file.state.0))?;
        }
    }
    let allow_data_loss = allows_data_loss();
    let time = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let Verdict { refused, accepted } = review.finish(&StartTerms { allow_data_loss, time, ..StartTerms::default() });
    if let Some(why) = refused.get(kind.name) {
        let text = format!(
            "this build would lose data in {}: {why}. No state was changed. To accept the loss, start the program \
             once with {ALLOW_DATA_LOSS}=1",
            states.folder.display()
        );
        return Err(Refusal { reason: Reason::StartFailed, text });
    }
    accepted.problems(time).iter().for_each(|problem| tracing::warn!("this build changes stored data: {problem}"));
    Ok(accepted)
}

/// Without usable records, the review relies on the schemas in the states.
fn read_records(path: &Path) -> SchemaRecords {
    let read: io::Result<_> = fs::read(path).and_then(|bytes| Ok(checked_json::from_slice(&bytes)?.value));
    read.unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            tracing::warn!(file = %path.display(), %error, "ignoring the recorded schemas");
        }
        SchemaRecords::default()
    })
}

fn write_records(path: &Path, records: &SchemaRecords) -> io::Result<()> {
    let draft = path.with_extension("new");
    fs::write(&draft, checked_json::to_vec(records)?)?;
    fs::File::open(&draft)?.sync_all()?;
    fs::rename(draft, path)
}
