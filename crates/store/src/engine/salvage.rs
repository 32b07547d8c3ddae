//! Keeps what is readable of a damaged file, for a replica that no other one can refill.
//!
//! redb refuses a file with one damaged page, so this module searches the file's blocks for leaf pages. Every record in them has its own
//! checksum. Unused pages have earlier saves, and the latest save of each name wins. The result is marked as lost, so nothing is served
//! from it until an operator has adopted it.

use super::{
    CHECKPOINT_BYTES, LOG_PREFIX, Outcome,
    batch::Frame,
    file::{FileContents, FileMeta, StateFile, StoredSave},
    record::{Body, Entry, Head, checksum},
    rewrite::ENTRY_BYTES,
    set_aside,
};
use odeon_cluster::states::{Condition, ReplicaMark, StateBytes};
use odeon_protocol::ConventionId;
use odeon_sys::{
    medium::Medium,
    wal::{LogName, StoredLog},
};
use redb::StorageBackend;
use std::{collections::BTreeMap, sync::Arc};

const PAGE_BYTES: u64 = 4096;
/// No leaf is larger than this, because the size of a state is limited.
const LEAF_BYTES_MAX: u64 = 16 << 20;

fn draft_of(medium: &Medium) -> Medium {
    medium.sibling("salvaged-states.redb")
}

/// Replaces a damaged file and its log with their readable records. Returns the new name of the damaged file.
pub(crate) fn salvage(medium: &Medium, owner: ConventionId, generation: u64) -> Outcome<String> {
    let draft = draft_of(medium);
    if draft.size().is_some() {
        draft.remove()?;
    }
    let logs = LogName::all(medium, LOG_PREFIX).into_iter().map(|name| StoredLog::open(medium, name, 0));
    let logs = logs.collect::<Result<Vec<_>, _>>()?;
    let mark = ReplicaMark { condition: Condition::Lost, generation, watermark: 0 };
    // A partial copy would take the space that the operator is about to free.
    copy(medium, &logs, owner, mark).inspect_err(|_| _ = draft.remove())?;
    let damaged = if medium.size().is_some() { set_aside(medium, "damaged")? } else { medium.name() };
    finish(medium)?;
    logs.into_iter().try_for_each(StoredLog::set_aside)?;
    Ok(damaged)
}

/// Puts a complete copy in the place of the file that was set aside.
pub(super) fn finish(medium: &Medium) -> Outcome {
    let draft = draft_of(medium);
    if medium.size().is_none() && draft.size().is_some() {
        draft.replace(medium)?;
    }
    Ok(())
}

fn copy(medium: &Medium, logs: &[StoredLog], owner: ConventionId, mark: ReplicaMark) -> Outcome {
    let file = StateFile::open(&draft_of(medium))?;
    let meta = FileMeta { mark, ..file.prepare(owner)? };
    let mut latest = LatestSaves { written: file.read()?, file, pending: BTreeMap::new(), pending_bytes: 0 };
    let damaged = medium.open_raw()?;
    // A large state is stored apart from the head with its checksum.
    let mut large_checksums = Vec::new();
    for_each_record(&*damaged, |name, value| match Head::decode(name, value) {
        Ok(Head { body: Body::Large { checksum, .. }, .. }) => {
            large_checksums.push(checksum);
            Ok(())
        }
        Ok(head) => latest.offer(name, head, None),
        Err(_) => Ok(()),
    })?;
    large_checksums.sort_unstable();
    for_each_record(&*damaged, |name, value| {
        let Ok((id, at, type_name, Some(state))) = postcard::from_bytes::<StoredSave>(value) else { return Ok(()) };
        let checksum = checksum(name, &state.0);
        if large_checksums.binary_search(&checksum).is_err() {
            return Ok(());
        }
        let body = Body::Large { bytes: state.0.len() as u64, checksum };
        latest.offer(name, Head { promised: id.epoch, id, at, type_name, body }, Some(state))
    })?;
    for payload in logs.iter().flat_map(StoredLog::payloads) {
        for (name, Entry { head, large }) in Frame::decode(&payload?)?.entries {
            if let Some(head) = head.filter(|head| head.is_large() == large.is_some()) {
                latest.offer(&name, head, large)?;
            }
        }
    }
    latest.file.checkpoint(&latest.pending, Some(&meta))
}

/// Collects the latest save of each name in a new file.
struct LatestSaves {
    written: FileContents,
    file: StateFile,
    pending: BTreeMap<Arc<str>, Entry>,
    pending_bytes: u64,
}

impl LatestSaves {
    fn offer(&mut self, name: &str, head: Head, large: Option<StateBytes>) -> Outcome {
        let known = match self.pending.get(name) {
            Some(entry) => entry.head.clone(),
            None => self.written.head(name)?,
        };
        if known.is_some_and(|known| (known.id, known.promised) >= (head.id, head.promised)) {
            return Ok(());
        }
        self.pending_bytes += ENTRY_BYTES + head.bytes().unwrap_or(0);
        self.pending.insert(name.into(), Entry { head: Some(head), large });
        if self.pending_bytes >= CHECKPOINT_BYTES {
            self.file.checkpoint(&self.pending, None)?;
            self.written = self.file.read()?;
            self.pending.clear();
            self.pending_bytes = 0;
        }
        Ok(())
    }
}

/// Visits the keys and values of every block that looks like the beginning of a leaf.
///
/// ```text
/// leaf = 1 | unused (1 byte) | count (2) | the end of each key (4) | the end of each value (4) | keys | values
/// ```
fn for_each_record(file: &dyn StorageBackend, mut visit: impl FnMut(&str, &[u8]) -> Outcome) -> Outcome {
    let size = file.len()?;
    for offset in (0..size).step_by(PAGE_BYTES as usize) {
        let read = |bytes: u64| {
            let mut page = vec![0; bytes.min(size - offset) as usize];
            // A sector that the disk cannot read is skipped like any other damage.
            file.read(offset, &mut page).ok().map(|()| page)
        };
        let Some(bounds) = read(PAGE_BYTES).and_then(|page| bounds_in(&page)) else { continue };
        let end = bounds.iter().map(|end| *end as u64).filter(|end| *end <= LEAF_BYTES_MAX).max();
        let Some(leaf) = end.and_then(read) else { continue };
        let part = |index: usize| leaf.get(bounds[index]..bounds[index + 1]);
        let count = bounds.len() / 2;
        for index in 0..count {
            if let (Some(Ok(name)), Some(value)) = (part(index).map(str::from_utf8), part(count + index)) {
                visit(name, value)?;
            }
        }
    }
    Ok(())
}

/// Returns where the first key of a leaf begins, and where each key and each value ends.
fn bounds_in(page: &[u8]) -> Option<Vec<usize>> {
    let [1, _, low, high] = *page.first_chunk()? else { return None };
    let first_key = 4 + 8 * usize::from(u16::from_le_bytes([low, high]));
    let (ends, _) = page.get(4..first_key)?.as_chunks();
    Some([first_key].into_iter().chain(ends.iter().map(|end| u32::from_le_bytes(*end) as usize)).collect())
}
