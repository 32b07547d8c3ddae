//! The actor for one partition. It saves its offset in the same commit as the deliveries of the events before that offset.

use super::{PERIOD, SETTINGS, Settings};
use crate::{
    fleet::warn,
    flight::Flight,
    schedule::{BATCH, Event, collate},
};
use odeon::prelude::*;
use rdkafka::{
    Message, Offset, TopicPartitionList,
    consumer::{Consumer, StreamConsumer},
    error::{KafkaError, RDKafkaErrorCode},
};
use std::{convert::Infallible, sync::Arc};
use tokio::time::{Instant, sleep, timeout_at};

/// How long to wait for more events to fill a batch.
const GATHER: Duration = Duration::from_millis(100);

/// Does nothing but start the actor.
#[message(internal)]
pub(super) struct Poke;
/// Reports which offsets the brokers have. The reply is the offset to read from.
#[message(reply = i64, internal)]
struct Seek {
    cluster: String,
    low: i64,
    high: i64,
}
/// The events from the offset `first` until before `next`.
#[message(internal)]
struct Batch {
    events: Vec<Event>,
    first: i64,
    next: i64,
}

#[data]
#[derive(Default)]
pub(super) struct Partition {
    /// The id of the Kafka cluster that the offset belongs to.
    cluster: Option<String>,
    offset: i64,
}

#[actor("flights.partition", durable, transactional)]
impl Partition {
    fn started(&mut self, ctx: &mut Context<Self>) {
        // The actor may be left over from a version that read another topic.
        let own = SETTINGS.get().and_then(|settings| {
            Some((settings, ctx.key()?.strip_prefix(&settings.topic)?.strip_prefix(' ')?.parse().ok()?))
        });
        let (Some((settings, number)), me) = (own, ctx.me()) else { return ctx.stop() };
        ctx.spawn(async move {
            loop {
                match read(settings, number, &me).await {
                    // The schedules are behind, or this host has just lost its quorum.
                    Err(error) if error.is_temporary() => tracing::debug!("reading again from the offset: {error}"),
                    Err(error) => tracing::warn!("failed to read the partition, and will try again: {error}"),
                }
                sleep(PERIOD).await;
            }
        });
    }

    fn poke(&self, _: Poke) {}

    fn seek(&mut self, Seek { cluster, low, high }: Seek, ctx: &mut Context<Self>) -> i64 {
        let key = ctx.key().unwrap_or_default().to_owned();
        if self.cluster.replace(cluster.clone()).is_some_and(|known| known != cluster) || self.offset > high {
            warn(ctx, format!("the partition {key} was replaced or truncated, so it is read from its beginning"));
            self.offset = 0;
        }
        if self.offset < low {
            warn(
                ctx,
                format!("Kafka deleted the offsets {} to {} of {key} before they were read", self.offset, low - 1),
            );
            self.offset = low;
        }
        self.offset
    }

    fn batch(&mut self, batch: Batch, ctx: &mut Context<Self>) -> Result<(), String> {
        if batch.first != self.offset {
            return Err(format!("a batch begins at the offset {}, but {} is next", batch.first, self.offset));
        }
        collate(ctx, batch.events);
        self.offset = batch.next;
        Ok(())
    }
}

/// Reads from the actor's offset until an error occurs. It runs in a task of the actor, which ends when the actor loses its name.
async fn read(settings: &'static Settings, number: i32, actor: &ActorRef<Partition>) -> odeon::Result<Infallible> {
    let consumer: Arc<StreamConsumer> = Arc::new(settings.config.create().map_err(super::invalid)?);
    let client = consumer.clone();
    let seek = tokio::task::spawn_blocking(move || {
        let (low, high) = client.fetch_watermarks(&settings.topic, number, PERIOD).map_err(Error::other)?;
        Ok::<_, Error>(Seek { cluster: client.client().fetch_cluster_id(PERIOD).unwrap_or_default(), low, high })
    });
    let mut offset = actor.ask(seek.await.map_err(Error::other)??).await?;
    let mut start = TopicPartitionList::new();
    start.add_partition_offset(&settings.topic, number, Offset::Offset(offset)).map_err(Error::other)?;
    consumer.assign(&start).map_err(Error::other)?;
    loop {
        if let Some(batch) = gather(&consumer, settings, offset).await? {
            offset = batch.next;
            // The ask is repeated while the actor's outbox is full, which slows the reading down to the pace of the schedules.
            actor.ask(batch).retry().timeout(Duration::from_secs(60)).await?;
        }
    }
}

async fn gather(consumer: &StreamConsumer, settings: &Settings, first: i64) -> odeon::Result<Option<Batch>> {
    let mut events = Vec::new();
    let mut next = None;
    let until = Instant::now() + GATHER;
    while events.len() < BATCH
        && let Ok(received) = timeout_at(until, consumer.recv()).await
    {
        // Start afresh after any error, because the brokers may come back with other offsets.
        let message = received.map_err(|error| match error {
            KafkaError::MessageConsumption(RDKafkaErrorCode::AutoOffsetReset) => Error::other("its offset is gone"),
            other => Error::other(other),
        })?;
        let partition = message.partition();
        let offset = message.offset();
        let time = message.timestamp().to_millis().unwrap_or_default();
        match Flight::from_json(message.payload().unwrap_or_default(), settings.dates) {
            Ok(flight) => events.push(Event { flight, partition: Some(partition), time }),
            Err(why) => tracing::warn!(partition, offset, "skipped an invalid event: {why}"),
        }
        next = Some(offset + 1);
    }
    Ok(next.map(|next| Batch { events, first, next }))
}
