//! Benchmarks asks over HTTP, as a web server or a script would send them to an agent.

use super::between::anonymous;
use crate::{client::AgentClient, failure::CommandFailure};
use odeon_bench::ask_by_http;
use odeon_protocol::api::request;
use serde_json::{Value, json};
use std::{net::SocketAddr, time::Duration};
use tokio::{task::JoinSet, time::Instant};

/// The number of persistent connections. Each has one ask in flight.
const CONNECTIONS: usize = 32;

/// Asks an echo through the HTTP interface at `agent` for `length`.
pub(super) async fn run(client: &AgentClient, agent: SocketAddr, length: Duration) -> Result<Value, CommandFailure> {
    let echo = client.create(&anonymous("bench.echo"), None).await?.address;
    let path = format!("/v1/ask/{}/Ping", echo.replace(':', "%3A"));
    let from = Instant::now();
    let mut asking = JoinSet::new();
    for _ in 0..CONNECTIONS {
        asking.spawn(ask_by_http(agent, path.clone(), from + length));
    }
    let mut times = Vec::new();
    while let Some(asked) = asking.join_next().await {
        times.extend(
            asked
                .map_err(CommandFailure::failed)?
                .map_err(|error| CommandFailure::failed(format!("bench: {error}")))?,
        );
    }
    let rate = times.len() as f64 / from.elapsed().as_secs_f64();
    client.call(request::Stop { target: echo, discard_unsaved: false }).await?;
    times.sort_unstable();
    let at = |share: f64| times[((times.len() - 1) as f64 * share) as usize].as_secs_f64() * 1e6;
    Ok(json!({ "rate": rate, "p50": at(0.5), "p99": at(0.99) }))
}
