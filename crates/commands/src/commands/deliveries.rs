//! `odeon deliveries`: lists the unfinished deliveries of all durable actors, and retries or returns one.

use crate::{
    args::{DeliveriesArgs, DeliveryCommand},
    client::AgentClient,
    failure::CommandOutcome,
    output,
};
use odeon_protocol::{
    api::{DeliveryRow, Page, request},
    workflow::Intervention,
};
use std::{cmp::Reverse, collections::BTreeMap};

pub(crate) async fn run(client: &AgentClient, args: DeliveriesArgs, as_json: bool) -> CommandOutcome {
    let (sender, intervention, done) = match args.command {
        None => return list(client, args.stuck, args.limit.map_or(usize::MAX, usize::from), as_json).await,
        Some(DeliveryCommand::Retry { sender, id }) => {
            (sender, Intervention::RetryDelivery(id), format!("the delivery {id} is being retried"))
        }
        Some(DeliveryCommand::Return { sender, id, force }) => {
            (sender, Intervention::ReturnDelivery { id, force }, format!("the delivery {id} was returned"))
        }
    };
    intervene(client, (&sender, intervention), &done, as_json).await
}

/// Sends a request to an actor, and prints `done` if it succeeds.
pub(super) async fn intervene(
    client: &AgentClient,
    (name, intervention): (&str, Intervention),
    done: &str,
    as_json: bool,
) -> CommandOutcome {
    let answer = client.intervene(request::Intervene { name: name.to_owned(), intervention }).await?;
    if as_json {
        output::json(&answer)
    } else {
        output::line(format!("{name}: {done}"))
    }
    Ok(())
}

async fn list(client: &AgentClient, stuck: bool, limit: usize, as_json: bool) -> CommandOutcome {
    // A sender is listed again if its next attempt has moved it to a later page meanwhile.
    let (mut rows, mut after) = (BTreeMap::new(), None);
    loop {
        let page: Page<DeliveryRow> = client.call(request::Deliveries { stuck, after }).await?;
        rows.extend(page.items.into_iter().map(|row| ((row.sender.clone(), row.id.len(), row.id.clone()), row)));
        after = page.next;
        if after.is_none() || rows.len() >= limit {
            break;
        }
    }
    let mut rows = Vec::from_iter(rows.into_values());
    rows.sort_by_key(|row| Reverse(row.age_ms));
    rows.truncate(limit);
    if as_json {
        output::json(&rows);
    } else if rows.is_empty() {
        output::line(if stuck { "no stuck deliveries" } else { "no unfinished deliveries" });
    } else {
        let heads = ["SENDER", "ID", "RECEIVER", "MESSAGE", "AGE", "FAILURES", "ERROR"];
        output::table(&heads, &Vec::from_iter(rows.into_iter().map(cells)));
    }
    Ok(())
}

fn cells(row: DeliveryRow) -> Vec<String> {
    let age = row.age_ms.map(|age| output::span(age / 1000));
    let [age, error] = [age, row.error].map(|cell| cell.unwrap_or_else(|| "-".to_owned()));
    vec![row.sender, row.id, row.receiver, row.message, age, row.failures.to_string(), error]
}
