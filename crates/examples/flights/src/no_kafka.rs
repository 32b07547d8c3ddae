//! The stub that reports an error in a build without the feature `kafka`.

use crate::{Arguments, flight::Flight, http::SourceStatus};
use odeon::{Error, System, Worker};

fn missing() -> odeon::Result {
    Err(Error::other("this build has no Kafka support. Rebuild with `--features kafka`, or pass --file"))
}

pub(crate) fn register(worker: Worker, _: &Arguments) -> odeon::Result<Worker> {
    missing().map(|()| worker)
}

pub(crate) async fn watch(_: &System, _: &SourceStatus) -> odeon::Result {
    missing()
}

pub(crate) fn replay(_: &[Flight], _: &Arguments) -> odeon::Result {
    missing()
}

pub(crate) fn mock_broker(_: &str) -> odeon::Result {
    missing()
}
