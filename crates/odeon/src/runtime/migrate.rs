//! Reads the states and exports of release 0.1.2.

use super::core::system_clock::SystemClock;
use crate::data::shape::Shape;
use odeon_protocol::{
    shape::{Postcard, json},
    state::unhex,
    workflow::WorkflowRecord,
};

/// Dates the deliveries that were stored without an age, so that they count from now.
pub(super) fn fill_missing_ages(record: &mut WorkflowRecord, clock: &SystemClock) {
    for delivery in record.outbox.values_mut().filter(|delivery| delivery.made_at == 0) {
        delivery.made_at = clock.now();
    }
}

/// Returns whether a value's JSON is nested too deeply to be shown. The export then has only its bytes.
pub(super) fn is_too_deep_to_show(shape: &Shape, hexadecimal: &str) -> bool {
    let error = unhex(hexadecimal).and_then(|bytes| json::read(shape, &mut Postcard::from_bytes(&bytes)).err());
    error.is_some_and(|error| error.to_string().contains("recursion limit exceeded"))
}
