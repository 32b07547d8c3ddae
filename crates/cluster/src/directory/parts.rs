//! Splits a directory into parts, to store it on disk or to send it to a host that needs it.
//!
//! Each part is small enough for one write and one message, so other work can run between two parts. The first part is the directory
//! without its names, and the remaining parts contain the names in order. The parts are made from a copy-on-write snapshot, so the
//! directory can change meanwhile.

use super::{Change, Directory, DirectoryState, NameRecord};
use imbl::OrdMap;
use odeon_protocol::{
    appended::decode_known,
    control::{DecodeError, encode},
};
use std::{iter, ops::Bound, sync::Arc};

/// The approximate size of the names in one part.
const PART_BYTES: usize = 400_000;

/// An approximate upper bound on the size of a name's record, excluding its strings.
const RECORD_BYTES: usize = 100;

/// One part of a directory.
#[derive(Clone, Debug)]
pub struct DirectoryPart(Content);

#[derive(Clone, Debug)]
enum Content {
    Head(Box<DirectoryState>),
    Names(Vec<Arc<NameRecord>>),
}

impl DirectoryPart {
    /// The bytes that [`Draft::take`] reads.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        match &self.0 {
            Content::Head(state) => encode(state),
            Content::Names(names) => encode(names),
        }
    }
}

impl Directory {
    /// Splits the current state into one or more parts.
    pub fn parts(&self) -> impl Iterator<Item = DirectoryPart> + Send + use<> {
        let names = self.state.names.clone();
        let head = DirectoryState { names: OrdMap::new(), ..self.state.clone() };
        let mut after = Bound::Unbounded;
        let others = iter::from_fn(move || {
            let (last, part) = next(&names, after.as_ref().map(|name: &Arc<str>| &**name))?;
            after = Bound::Excluded(last);
            Some(DirectoryPart(Content::Names(part)))
        });
        iter::once(DirectoryPart(Content::Head(Box::new(head)))).chain(others)
    }
}

/// Returns the last name and the records of the next part, or `None` if no names are left.
fn next(names: &OrdMap<Arc<str>, Arc<NameRecord>>, after: Bound<&str>) -> Option<(Arc<str>, Vec<Arc<NameRecord>>)> {
    let mut bytes = 0;
    let mut fits = |record: &NameRecord| {
        let fits = bytes < PART_BYTES;
        let declaration = &record.declaration;
        bytes += record.name.len() + declaration.type_name.len() + declaration.args.len();
        bytes += declaration.policy.requires.len() + RECORD_BYTES;
        fits
    };
    let mut last = None;
    let mut part = Vec::new();
    for (name, record) in names.range::<_, str>((after, Bound::Unbounded)).take_while(|(_, record)| fits(record)) {
        last = Some(name);
        part.push(record.clone());
    }
    Some((last?.clone(), part))
}

/// A name directory that is being assembled from parts.
#[derive(Debug, Default)]
pub struct Draft(Option<Directory>);

impl Draft {
    /// Adds the next part. The sender indicates which part is the last.
    ///
    /// # Errors
    /// Fails and changes nothing if the bytes cannot be decoded as the next part.
    pub fn take(&mut self, part: &[u8]) -> Result<(), DecodeError> {
        match &mut self.0 {
            None => self.0 = Some(decode_known(part)?),
            Some(directory) => {
                let names: Vec<Arc<NameRecord>> = decode_known(part)?;
                names.into_iter().for_each(|record| directory.carry_out(&Change::Name(record)));
            }
        }
        Ok(())
    }

    /// Returns the name directory, or `None` if no part has arrived.
    #[must_use]
    pub fn finish(self) -> Option<Directory> {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        directory::{Answer, Command},
        testing::{claim, founded, named},
    };

    fn with_names(count: u64) -> Directory {
        let mut directory = founded();
        for number in 0..count {
            let answer = directory.apply(&claim(number, &format!("name-{number}"), 1, 0)).answer;
            assert!(matches!(answer, Answer::Granted { .. }), "{answer:?}");
        }
        directory
    }

    fn assembled(parts: impl IntoIterator<Item = DirectoryPart>) -> Directory {
        let mut draft = Draft::default();
        parts.into_iter().for_each(|part| draft.take(&part.encode()).expect("a part"));
        draft.finish().expect("a directory")
    }

    #[test]
    fn the_directory_is_rebuilt_from_its_parts() {
        for count in [0, 1, 20_000] {
            let directory = with_names(count);
            let parts: Vec<_> = directory.parts().collect();
            assert_eq!(parts.len() > 2, count > 1, "{count} names are {} parts", parts.len());
            assert!(parts.iter().all(|part| part.encode().len() < 2 * PART_BYTES));
            let again = assembled(parts);
            assert_eq!(again, directory);
            assert_eq!(again.names_held(crate::testing::node(1)), count as usize);
        }
        assert_eq!(Draft::default().finish(), None);
    }

    #[test]
    fn parts_are_a_snapshot_of_the_time_of_the_request() {
        let mut directory = with_names(20_000);
        let before = directory.clone();
        let mut parts = directory.parts();
        let first: Vec<_> = parts.by_ref().take(2).collect();
        for number in 0..20_000 {
            let epoch = directory.name(&format!("name-{number}")).expect("it is held").epoch;
            directory.apply(&Command::Released { name: named(&format!("name-{number}")), epoch, dormant: false });
        }
        assert_eq!(directory.names().len(), 0);
        assert_eq!(assembled(first.into_iter().chain(parts)), before);
    }

    #[test]
    fn an_invalid_part_changes_nothing() {
        let directory = with_names(3);
        let parts: Vec<_> = directory.parts().map(|part| part.encode()).collect();
        let mut draft = Draft::default();
        draft.take(&parts[1]).expect_err("the first has to come first");
        draft.take(&parts[0]).expect("it is the first");
        draft.take(&[0xff; 9]).expect_err("it is none");
        draft.take(&parts[1]).expect("it is the second");
        assert_eq!(draft.finish(), Some(directory));
    }
}
