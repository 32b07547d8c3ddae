//! The commands `replay` and `mock-broker`.

use crate::{Arguments, flight::Flight, schedule::BATCH};
use indicatif::{ProgressBar, ProgressStyle};
use odeon::Error;
use rdkafka::{
    mocking::MockCluster,
    producer::{FutureProducer, FutureRecord},
};
use std::io::Write;

#[tokio::main]
pub(crate) async fn replay(flights: &[Flight], args: &Arguments) -> odeon::Result {
    let topic = &args.topic;
    let mut config = super::config(args);
    let failed = |error| Error::other(format!("{topic} at {}: {error}", args.brokers));
    for (key, default) in [("enable.idempotence", "true"), ("message.timeout.ms", "15000")] {
        config.set(key, config.get(key).unwrap_or(default).to_owned());
    }
    let producer: FutureProducer = config.create().map_err(super::invalid)?;
    let style = ProgressStyle::with_template("{bar:40} {pos}/{len} events, {per_sec}").map_err(Error::other)?;
    let bar = ProgressBar::new(flights.len() as u64).with_style(style);
    for batch in flights.chunks(BATCH) {
        let mut sent = Vec::new();
        for flight in batch {
            // Partitioning by flight keeps a flight and its corrections in order.
            let key = format!("{:?}", flight.identity());
            let event = serde_json::to_vec(flight).map_err(Error::other)?;
            sent.push(
                producer
                    .send_result(FutureRecord::to(topic).key(&key).payload(&event))
                    .map_err(|(error, _)| failed(error))?,
            );
        }
        for delivery in sent {
            delivery.await.map_err(Error::other)?.map_err(|(error, _)| failed(error))?;
            bar.inc(1);
        }
    }
    bar.finish_and_clear();
    let plural = if flights.len() == 1 { "" } else { "s" };
    Ok(writeln!(std::io::stdout(), "published {} event{plural} to {topic}", flights.len())?)
}

/// Runs a mock broker and prints its address. Returns when standard input is closed.
pub(crate) fn mock_broker(topic: &str) -> odeon::Result {
    let cluster = MockCluster::new(1).map_err(Error::other)?;
    cluster.create_topic(topic, 6, 1).map_err(Error::other)?;
    writeln!(std::io::stdout(), "{}", cluster.bootstrap_servers())?;
    std::io::copy(&mut std::io::stdin(), &mut std::io::sink())?;
    Ok(())
}
