//! Decides how a replica handles a request, based only on its record of that name.

use odeon_protocol::{
    hash::fnv1a,
    planted::{self, Fault},
    state::{SaveId, StateRecord, StateReply, StateRequest, StateSave},
};

/// A replica's metadata for a name, which is available without reading the state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CopyRecord {
    /// Epochs below this one are refused.
    pub promised: u64,
    /// The last save.
    pub saved: SaveId,
}

impl From<&StateRecord> for CopyRecord {
    fn from(record: &StateRecord) -> Self {
        Self { promised: record.promised, saved: record.save.as_ref().map(|save| save.id).unwrap_or_default() }
    }
}

/// The write that a replica has to make before it replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// No write, because an instance with this later epoch has made a request.
    Fenced(u64),
    /// No write, because the replica already has this save or a later one.
    Has,
    /// Write the state.
    Save,
    /// Write this epoch, so that lower ones are refused. Then reply with the last save.
    Promise(u64),
    /// No write. Reply with the last save.
    Read,
}

impl Verdict {
    /// Returns the reply, or `None` if the reply is the last save.
    #[must_use]
    pub const fn reply(self) -> Option<StateReply> {
        match self {
            Self::Fenced(by) => Some(StateReply::Fenced { by }),
            Self::Has | Self::Save => Some(StateReply::Saved),
            Self::Promise(_) | Self::Read => None,
        }
    }
}

impl CopyRecord {
    /// Returns the highest epoch that this replica has seen.
    const fn highest(&self) -> u64 {
        if self.promised > self.saved.epoch { self.promised } else { self.saved.epoch }
    }

    /// Returns this record's share of a range's digest. Unlike a replica's digest, that covers tombstones and promises too. Replicas compare
    /// digests during a rolling upgrade, so this function must not change.
    #[must_use]
    pub const fn digest(&self, name: &str) -> u64 {
        // A promise that a save has caught up with has no effect, and a slow replica may never have received it.
        mix(digest_of(name, self.saved) ^ self.highest())
    }

    /// Decides how to handle a request for this name.
    #[must_use]
    pub fn decide(&self, request: &StateRequest) -> Verdict {
        let highest = self.highest();
        match request {
            StateRequest::Load { epoch, .. } if *epoch < highest => Verdict::Fenced(highest),
            StateRequest::Load { .. } if planted::is(Fault::LoadShutsOutNobody) => Verdict::Promise(self.promised),
            StateRequest::Load { epoch, .. } => Verdict::Promise(*epoch),
            StateRequest::Save(save) if save.id.epoch < highest => Verdict::Fenced(highest),
            StateRequest::Save(save) if save.id <= self.saved => Verdict::Has,
            StateRequest::Save(_) => Verdict::Save,
            StateRequest::Read { .. } => Verdict::Read,
            _ => Verdict::Has,
        }
    }
}

/// The storage of one replica's records.
pub trait StateTable {
    /// The error of a failed read or write.
    type Error;

    /// Returns the metadata of a name.
    ///
    /// # Errors
    /// Fails if the storage cannot be read.
    fn record(&mut self, name: &str) -> Result<CopyRecord, Self::Error>;
    /// Returns the last save of a name.
    ///
    /// # Errors
    /// Fails if the storage cannot be read.
    fn last(&mut self, name: &str) -> Result<Option<StateSave>, Self::Error>;
    /// Writes the promise to refuse all epochs below `epoch`.
    ///
    /// # Errors
    /// Fails if the storage cannot be written.
    fn promise(&mut self, name: &str, epoch: u64) -> Result<(), Self::Error>;
    /// Writes a save, which replaces the previous one.
    ///
    /// # Errors
    /// Fails if the storage cannot be written.
    fn save(&mut self, save: &StateSave) -> Result<(), Self::Error>;

    /// Executes a request. The reply may be sent only once all writes are on disk.
    ///
    /// # Errors
    /// Fails if the storage cannot be read or written.
    fn answer(&mut self, request: &StateRequest) -> Result<StateReply, Self::Error> {
        let (StateRequest::Load { name, .. }
        | StateRequest::Save(StateSave { name, .. })
        | StateRequest::Read { name }) = request
        else {
            return Ok(StateReply::Failed("this version of Odeon does not support the request".to_owned()));
        };
        let record = self.record(name)?;
        let verdict = record.decide(request);
        match (verdict, request) {
            (Verdict::Save, StateRequest::Save(save)) => self.save(save)?,
            (Verdict::Promise(epoch), _) if epoch > record.promised => self.promise(name, epoch)?,
            _ => {}
        }
        match verdict.reply() {
            Some(reply) => Ok(reply),
            None => self.last(name).map(StateReply::Loaded),
        }
    }

    /// Merges another replica's record of a name, keeping the higher promise and the later save.
    ///
    /// # Errors
    /// Fails if the storage cannot be read or written.
    fn take_over(&mut self, name: &str, other: &StateRecord) -> Result<(), Self::Error> {
        let record = self.record(name)?;
        let found = CopyRecord::from(other);
        if found.promised > record.promised {
            self.promise(name, found.promised)?;
        }
        match &other.save {
            Some(save) if found.saved > record.saved => self.save(save),
            _ => Ok(()),
        }
    }
}

/// Returns one state's share of a replica's digest, which is the wrapping sum over all its states. Replicas compare digests during a
/// rolling upgrade, so this function must not change.
#[must_use]
pub const fn digest_of(name: &str, id: SaveId) -> u64 {
    mix(mix(mix(fnv1a(name)) ^ id.epoch) ^ id.number)
}

/// The finalizer of SplitMix64.
const fn mix(value: u64) -> u64 {
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;
    fn save(epoch: u64, number: u64) -> StateRequest {
        let id = SaveId { epoch, number };
        StateRequest::Save(StateSave { name: "n".into(), id, type_name: "t".into(), at: 0, state: None })
    }

    fn load(epoch: u64) -> StateRequest {
        StateRequest::Load { name: "n".into(), epoch }
    }

    #[test]
    fn a_load_fences_earlier_instances() {
        let new = CopyRecord::default();
        assert_eq!((new.decide(&load(3)), new.decide(&save(3, 1))), (Verdict::Promise(3), Verdict::Save));
        let loaded = CopyRecord { promised: 3, ..new };
        assert_eq!([save(2, 9), load(2)].map(|request| loaded.decide(&request)), [Verdict::Fenced(3); 2]);
        assert_eq!((loaded.decide(&load(3)), loaded.decide(&save(3, 0))), (Verdict::Promise(3), Verdict::Save));
    }

    #[test]
    fn a_save_that_comes_late_or_twice_changes_nothing() {
        let saved = CopyRecord { promised: 3, saved: SaveId { epoch: 3, number: 5 } };
        assert_eq!([4, 5, 6].map(|number| saved.decide(&save(3, number))), [Verdict::Has, Verdict::Has, Verdict::Save]);
        assert_eq!(saved.decide(&save(4, 0)), Verdict::Save, "a later instance may save without having loaded here");
    }
}
