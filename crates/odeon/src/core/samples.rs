//! Two versions of an actor type are compared before one takes the other's place: each says what it writes, and what it cannot read.

use super::ActorType;
use crate::shape::{Conversion, Shape};
use odeon_protocol::deployment::{SampleKind, ShapeSample};

impl ActorType {
    /// All that it writes.
    pub(crate) fn samples(&self) -> Vec<ShapeSample> {
        let mut written = vec![(SampleKind::Args, (self.args_shape)().into_bytes())];
        written.extend(self.durable.as_ref().map(|(durable, _)| (SampleKind::State, durable.sample())));
        for entry in self.handlers() {
            written.push((SampleKind::Message(entry.tell.type_id), (entry.shape)().into_bytes()));
            written.push((SampleKind::Reply(entry.tell.type_id), (entry.reply_shape)().into_bytes()));
        }
        written
            .into_iter()
            .map(|(kind, bytes)| ShapeSample { type_name: self.name.into(), kind, bytes: bytes.into() })
            .collect()
    }

    /// Why it cannot read what another version writes. A message that only one of them takes is no reason.
    pub(crate) fn unfit(&self, sample: &ShapeSample) -> Option<String> {
        let (what, own) = match (sample.kind, &self.durable) {
            (SampleKind::State, None) => {
                return Some(format!("the state of {}: the type is not durable there", self.name));
            }
            (SampleKind::State, Some((durable, _))) => {
                return durable.check(&sample.bytes.0).err().map(|why| format!("the state of {}: {why}", self.name));
            }
            (SampleKind::Args, _) => ("the arguments".to_owned(), self.args_shape),
            (SampleKind::Message(id), _) => {
                self.find(id).map(|of| (format!("the message {}", of.tell.name), of.shape))?
            }
            (SampleKind::Reply(id), _) => {
                self.find(id).map(|of| (format!("the reply to {}", of.tell.name), of.reply_shape))?
            }
        };
        let conversion = Conversion::of_whole(&Shape::read(&sample.bytes.0)?, &own().into_shape()?);
        conversion
            .and_then(|conversion| conversion.check_variants())
            .err()
            .map(|why| format!("{what} of {}: {why}", self.name))
    }
}
