//! Reads flights from a Kafka topic, with one actor per partition.
//!
//! There is no consumer group. Odeon assigns the partitions to hosts and fences a host that is cut off, as for any named actor.

mod partition;
mod tools;

use crate::{flight::DateOrder, http::SourceStatus};
use odeon::{Error, System, Worker};
use partition::{Partition, Poke};
use rdkafka::{
    ClientConfig,
    consumer::{Consumer, StreamConsumer},
    error::RDKafkaErrorCode,
};
use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};
pub(crate) use tools::{mock_broker, replay};

/// How long a request to the brokers may take, and how often the topic is checked.
const PERIOD: Duration = Duration::from_secs(3);

/// Every worker takes these from its own command line, so that passwords never appear in a message or a state.
static SETTINGS: OnceLock<Settings> = OnceLock::new();

struct Settings {
    config: ClientConfig,
    topic: String,
    dates: Option<DateOrder>,
}

fn config(args: &crate::Arguments) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", &args.brokers).extend(args.settings.iter().cloned());
    config
}

/// Adds the partitions' actor type to the worker. Fails if a setting is invalid.
pub(crate) fn register(worker: Worker, args: &crate::Arguments) -> odeon::Result<Worker> {
    let mut config = config(args);
    // librdkafka requires a group's name, although the group is never joined.
    config.set("group.id", config.get("group.id").unwrap_or("flights").to_owned());
    config.set("enable.auto.commit", "false").set("auto.offset.reset", "error");
    config.create_native_config().map_err(invalid)?;
    SETTINGS.get_or_init(|| Settings { config, topic: args.topic.clone(), dates: args.dates });
    Ok(worker.register::<Partition>())
}

/// Describes an error without repeating the value of a setting, which may be a password.
fn invalid(error: rdkafka::error::KafkaError) -> Error {
    match error {
        rdkafka::error::KafkaError::ClientConfig(_, why, key, _) => Error::other(format!("-X {key}: {why}")),
        other => Error::other(other),
    }
}

/// Keeps an actor running for every partition, including new ones, and reports whether this host reaches the topic.
pub(crate) async fn watch(system: &System, status: &SourceStatus) -> odeon::Result {
    let Some(Settings { config, topic, .. }) = SETTINGS.get() else { return Ok(()) };
    let consumer: Arc<StreamConsumer> = Arc::new(config.create().map_err(invalid)?);
    let brokers = config.get("bootstrap.servers").unwrap_or_default();
    loop {
        let client = consumer.clone();
        let found = tokio::task::spawn_blocking(move || partitions(&client, topic)).await.map_err(Error::other)?;
        status.set(found.as_ref().err().map(|why| format!("cannot read the topic {topic} at {brokers}: {why}")));
        for number in found.unwrap_or_default() {
            if let Err(error) = system.named::<Partition>(format!("{topic} {number}")).try_tell(Poke) {
                tracing::debug!("the next round starts the partition {number} instead: {error}");
            }
        }
        // Polling the client makes it log why its connections fail.
        let polling = async { while consumer.recv().await.is_err() {} };
        drop(tokio::time::timeout(PERIOD, polling).await);
    }
}

fn partitions(consumer: &StreamConsumer, topic: &str) -> Result<Vec<i32>, String> {
    let metadata = consumer.fetch_metadata(Some(topic), PERIOD).map_err(|error| error.to_string())?;
    let topic = metadata.topics().first().ok_or("it does not exist")?;
    match topic.error() {
        Some(code) => Err(RDKafkaErrorCode::from(code).to_string()),
        None => Ok(topic.partitions().iter().map(|partition| partition.id()).collect()),
    }
}
