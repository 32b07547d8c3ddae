//! Reads flights from a file. A reminder drives the reader from batch to batch, so it continues by itself after the loss of any host.

use crate::{
    file,
    flight::{DateOrder, Flight},
    schedule::{BATCH, Event, collate},
};
use odeon::prelude::*;
use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    time::SystemTime,
};

/// Reads the next batch, and schedules the one after it. The reply is the number of events read so far, and their total number.
#[message(reply = (usize, usize), idempotent)]
pub(crate) struct ReadOn {
    pub(crate) path: String,
    pub(crate) dates: Option<DateOrder>,
}

#[derive(Default)]
pub(crate) struct Reader {
    offset: usize,
    flights: Vec<Flight>,
}

#[actor("flights.reader", durable, state = offset, idle = "1m", blocking, transactional)]
impl Reader {
    fn read_on(&mut self, source: ReadOn, ctx: &mut Context<Self>) -> odeon::Result<(usize, usize)> {
        if self.flights.is_empty() {
            let flights = file::read(&source.path, source.dates)?;
            if ctx.key() != Some(&key(&flights)) {
                return Err(Error::other(format!("{} has changed, or differs between the hosts", source.path)));
            }
            self.flights = flights;
        }
        if let Some(batch) = self.flights.get(self.offset..).and_then(|rest| rest.chunks(BATCH).next()) {
            let time = ctx.now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis() as i64;
            collate(ctx, batch.iter().map(|flight| Event { flight: flight.clone(), partition: None, time }));
            self.offset += batch.len();
            ctx.remind("read", Duration::ZERO, source);
        }
        Ok((self.offset, self.flights.len()))
    }
}

/// Returns the reader's key. It is a hash of the contents, so a changed file is read from the beginning.
pub(crate) fn key(flights: &[Flight]) -> String {
    format!("file {:x}", BuildHasherDefault::<DefaultHasher>::new().hash_one(flights))
}
