//! Decides how a replica handles a request, based only on its record of that name.

use odeon_protocol::{
    hash::fnv1a,
    planted::{self, Fault},
    state::{SaveId, StateRecord, StateReply, StateRequest, StateSave},
};

/// What a copy knows of a name without reading its state.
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

/// What is to be written before the answer is given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Nothing: a later instance has asked before.
    Fenced(u64),
    /// Nothing: that save, or a later one, is there.
    Has,
    /// The state.
    Save,
    /// The epoch, below which all are refused; then the last save is the answer.
    Promise(u64),
    /// Nothing; the last save is the answer.
    Read,
}

impl Verdict {
    /// The answer, where it is not the last save.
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
    /// The highest epoch that this copy has seen.
    const fn highest(&self) -> u64 {
        if self.promised > self.saved.epoch { self.promised } else { self.saved.epoch }
    }

    /// Returns this record's share of a range's digest. Unlike a replica's digest, that covers tombstones and promises too. Replicas compare
    /// digests across releases, so this function must not change.
    #[must_use]
    pub const fn digest(&self, name: &str) -> u64 {
        // A promise that a save has caught up with has no effect, and a slow replica may never have received it.
        mix(digest_of(name, self.saved) ^ self.highest())
    }

    /// What to do with a request about the name.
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

/// Where one copy has its records.
pub trait StateTable {
    /// Why it cannot be read or written.
    type Error;

    /// What is known of a name.
    ///
    /// # Errors
    /// The disk's.
    fn record(&mut self, name: &str) -> Result<CopyRecord, Self::Error>;
    /// The last save of a name.
    ///
    /// # Errors
    /// The disk's.
    fn last(&mut self, name: &str) -> Result<Option<StateSave>, Self::Error>;
    /// Writes the epoch below which all are refused.
    ///
    /// # Errors
    /// The disk's.
    fn promise(&mut self, name: &str, epoch: u64) -> Result<(), Self::Error>;
    /// Writes a save in place of the one before.
    ///
    /// # Errors
    /// The disk's.
    fn save(&mut self, save: &StateSave) -> Result<(), Self::Error>;

    /// Does what is asked. The answer may be given once all that was written is on disk.
    ///
    /// # Errors
    /// The disk's.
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

    /// Takes over what another copy has of a name, as far as it is later.
    ///
    /// # Errors
    /// The disk's.
    fn take_over(&mut self, name: &str, other: &StateRecord) -> Result<(), Self::Error> {
        let (record, found) = (self.record(name)?, CopyRecord::from(other));
        if found.promised > record.promised {
            self.promise(name, found.promised)?;
        }
        match &other.save {
            Some(save) if found.saved > record.saved => self.save(save),
            _ => Ok(()),
        }
    }
}

/// Returns one state's share of a replica's digest, which is the wrapping sum over all its states. Replicas compare digests across
/// releases, so this function must not change.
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
    fn who_loads_shuts_earlier_instances_out() {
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
