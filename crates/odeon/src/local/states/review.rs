//! Reviews a program's durable types against its state folder, as an agent reviews a worker.
//!
//! A type is reviewed when the folder is opened, or else before its first actor loads a state.

use super::{LocalStates, Place, group_commit::StateReader, page_files::pages_of};
use crate::core::ActorType;
use odeon_cluster::rollout::{
    WorkerSchema,
    start::{ChangedTypes, SchemaRecords, StartTerms, Verdict},
};
use odeon_cluster::table::{has_tables, run_now};
use odeon_cluster::workflow::overflow::with_backlog;
use odeon_protocol::{Reason, control::Refusal};
use parking_lot::Mutex;
use std::{collections::HashMap, fs, io, ops::Bound, path::Path, sync::Arc, time::UNIX_EPOCH};

const ALLOW_DATA_LOSS: &str = "ODEON_ALLOW_DATA_LOSS";

/// The actors of the reviewed type, and the other actors, which may have deliveries for it.
type ReviewedNames = (Vec<Arc<str>>, Vec<Arc<str>>);

/// The result of each type's review. The lock is held during a review, so that no actor starts meanwhile.
#[derive(Default)]
pub(in crate::local) struct TypeReviews(Mutex<HashMap<&'static str, Result<(), Refusal>>>);

impl TypeReviews {
    /// Refuses a type that would reset a stored value.
    pub(in crate::local) fn check_type(&self, states: &LocalStates, kind: &'static ActorType) -> Result<(), Refusal> {
        let Some(reader) = states.reader() else { return Ok(()) };
        let review_and_record = || {
            let path = reader.folder.join(SchemaRecords::FILE);
            let mut records = read_records(&path);
            let accepted = review(&reader, &records, kind, || states.names_by_type(kind.name))?;
            if records.merge(accepted)
                && let Err(error) = write_records(&path, &records)
            {
                tracing::warn!(file = %path.display(), %error, "the schemas cannot be recorded, so the next start reviews them again");
            }
            Ok(())
        };
        self.0.lock().entry(kind.name).or_insert_with(review_and_record).clone()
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
        review(&reader, &SchemaRecords::default(), kind, || (vec![name.clone()], Vec::new())).map(drop)
    }
}

impl LocalStates {
    /// Warns of the stored actors whose type is not among a program's types.
    pub(in crate::local) fn warn_of_missing_types(&self, kinds: &[&'static ActorType]) {
        let is_missing =
            |name: &&Arc<str>| name.contains('/') && kinds.iter().all(|kind| !self.has_type(name, kind.name));
        if let Some(name) = self.names_from(Bound::Unbounded, usize::MAX).iter().find(is_missing) {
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

    fn names_by_type(&self, type_name: &str) -> ReviewedNames {
        let mut names = self.names_from(Bound::Unbounded, usize::MAX);
        names.sort_unstable();
        names.dedup();
        names.into_iter().partition(|name| self.has_type(name, type_name))
    }
}

/// Returns the new records, and logs their problems.
fn review(
    states: &StateReader,
    records: &SchemaRecords,
    kind: &'static ActorType,
    names: impl FnOnce() -> ReviewedNames,
) -> Result<SchemaRecords, Refusal> {
    let changed = ChangedTypes::new(records, &WorkerSchema::new(ActorType::describe_all(&[kind]), &[]));
    let mut review = changed.review();
    let (own, others) = if changed.is_empty() { ReviewedNames::default() } else { names() };
    // A damaged file is reported when its actor starts.
    let read = |name: &Arc<str>| states.read(name).ok();
    for file in others.iter().filter_map(read) {
        let whole = run_now(with_backlog(&pages_of(states, &file.name, kind.name), &file.state.0))?;
        review.check_messages(&file.name, "", whole.as_deref().unwrap_or(&file.state.0));
    }
    for file in own.iter().filter_map(read) {
        let pages = pages_of(states, &file.name, kind.name);
        let whole = run_now(with_backlog(&pages, &file.state.0))?;
        review.check_state(&file.name, kind.name, file.id.epoch, whole.as_deref().unwrap_or(&file.state.0));
        if has_tables(&file.state.0) {
            run_now(review.check_tables(&pages, &file.state.0))?;
        }
    }
    let is_true = |value: String| ["1", "true", "yes", "on"].contains(&&*value.to_lowercase());
    let allow_data_loss = std::env::var(ALLOW_DATA_LOSS).is_ok_and(is_true);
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
    let read: io::Result<_> = fs::read(path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
    read.unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            tracing::warn!(file = %path.display(), %error, "ignoring the recorded schemas");
        }
        SchemaRecords::default()
    })
}

fn write_records(path: &Path, records: &SchemaRecords) -> io::Result<()> {
    let draft = path.with_extension("new");
    fs::write(&draft, serde_json::to_vec(records)?)?;
    fs::File::open(&draft)?.sync_all()?;
    fs::rename(draft, path)
}
