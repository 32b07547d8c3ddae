//! A stream of flights, collated by aircraft. An event passes from [`reader`] or [`kafka`] through [`schedule`] to [`aircraft`] and `fleet`.

mod aircraft;
mod file;
mod fleet;
mod flight;
mod http;
#[cfg_attr(not(feature = "kafka"), path = "no_kafka.rs")]
mod kafka;
mod reader;
mod schedule;
#[cfg(test)]
mod tests;

use aircraft::Aircraft;
use clap::{Parser, Subcommand};
use fleet::{Fleet, Reach, fleet};
use flight::Flight;
use http::SourceStatus;
use odeon::System;
use reader::{ReadOn, Reader};
use schedule::Schedule;
use std::{
    collections::BTreeSet,
    process::ExitCode,
    time::{Duration, Instant},
};
use tokio::time::timeout;

/// How long HTTP requests wait at startup, so that a small file is fully processed before the first response.
const HEAD_START: Duration = Duration::from_secs(2);

/// Aggregates flights by aircraft, and serves the results over HTTP at /totals, /delayed and /aircraft/TAIL?day=2013-01-01.
#[derive(Parser)]
#[command(version)]
struct Arguments {
    /// Read this CSV or JSON Lines file instead of the Kafka topic.
    #[arg(long)]
    file: Option<String>,
    /// The address to serve HTTP on.
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:8090")]
    http: String,
    /// The addresses of the Kafka brokers.
    #[arg(long, global = true, default_value = "127.0.0.1:9092")]
    brokers: String,
    /// The Kafka topic. Each event is a JSON object with a flight's columns.
    #[arg(long, global = true, default_value = "flights")]
    topic: String,
    /// A setting of the Kafka client, such as security.protocol=SASL_SSL. It can be repeated.
    #[arg(short = 'X', global = true, value_name = "KEY=VALUE", value_parser = setting)]
    settings: Vec<(String, String)>,
    /// The order of month and day in a date such as 1/2/2013.
    #[arg(long, global = true)]
    dates: Option<flight::DateOrder>,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    /// Publishes the flights in a file to the topic.
    Replay { file: String },
    /// Runs librdkafka's mock broker for testing, and prints its address.
    MockBroker,
}

fn setting(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or("expected KEY=VALUE")
}

fn main() -> ExitCode {
    let Err(error) = run(Arguments::parse()) else { return ExitCode::SUCCESS };
    eprintln!("flights: {error}");
    ExitCode::FAILURE
}

fn run(args: Arguments) -> odeon::Result {
    match &args.command {
        Some(Command::Replay { file }) => kafka::replay(&file::read(file, args.dates)?, &args),
        Some(Command::MockBroker) => kafka::mock_broker(&args.topic),
        None => {
            let worker = odeon::worker![Schedule, Aircraft, Fleet, Reader].listen("flights", &args.http);
            let Some(path) = args.file.clone() else {
                return kafka::register(worker, &args)?.serve(|system| serve(system, None)).run();
            };
            let file = (file::read(&path, args.dates)?, ReadOn { path, dates: args.dates });
            worker.serve(|system| serve(system, Some(file))).run()
        }
    }
}

async fn serve(system: System, file: Option<(Vec<Flight>, ReadOn)>) -> odeon::Result {
    let status = SourceStatus::default();
    let front = axum::serve(system.listener("flights")?, http::routes(system.clone(), status.clone()))
        .with_graceful_shutdown(system.stopping());
    if let Some((flights, source)) = file {
        let reading = read(system.clone(), flights, source);
        let reading = system.spawn(async move { status.set(reading.await.err().map(|error| error.to_string())) });
        drop(timeout(HEAD_START, reading).await);
        return Ok(front.await?);
    }
    tokio::select! {
        served = front => Ok(served?),
        failed = kafka::watch(&system, &status) => failed,
    }
}

/// Starts the file's reader, and waits until the totals have at least as many flights as the file.
async fn read(system: System, flights: Vec<Flight>, source: ReadOn) -> odeon::Result {
    let began = Instant::now();
    let reader = system.named::<Reader>(reader::key(&flights));
    let distinct = flights.iter().map(Flight::identity).collect::<BTreeSet<_>>().len() as u64;
    drop(flights);
    reader.ask(source).retry().timeout(Duration::MAX).await?;
    fleet(&system).ask(Reach(distinct)).retry().timeout(Duration::MAX).await?;
    tracing::info!("counted {distinct} flights in {:.1?}", began.elapsed());
    Ok(())
}
