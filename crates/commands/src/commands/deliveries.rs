//! `odeon deliveries`: lists the unfinished deliveries of all durable actors, and retries, returns or discards them.

use super::saved_work::{fetch_rows, intervene};
use crate::{
    args::{DeliveriesArgs, DeliveryCommand},
    client::AgentClient,
    failure::CommandOutcome,
    output,
};
use odeon_protocol::{
    api::{DeliveryRow, request},
    workflow::Intervention,
};
use std::{cmp::Reverse, collections::BTreeMap, num::NonZeroUsize};

pub(crate) async fn run(client: &AgentClient, args: DeliveriesArgs, as_json: bool) -> CommandOutcome {
    let (sender, intervention, done) = match args.command {
        None => return list(client, args.stuck, args.limit, as_json).await,
        Some(DeliveryCommand::Retry(selected)) => match selected.id {
            Some(id) => {
                (selected.sender, Intervention::RetryDelivery(id), format!("the delivery {id} is being retried"))
            }
            None => {
                (selected.sender, Intervention::RetryRejected, "its rejected deliveries are being retried".to_owned())
            }
        },
        Some(DeliveryCommand::Discard(selected)) => {
            let done = match selected.id {
                Some(id) => format!("the delivery {id} was discarded"),
                None => "its rejected deliveries were discarded".to_owned(),
            };
            (selected.sender, Intervention::DiscardRejected(selected.id), done)
        }
        Some(DeliveryCommand::Return { sender, id, force }) => {
            (sender, Intervention::ReturnDelivery { id, force }, format!("the delivery {id} was returned"))
        }
    };
    intervene(client, &sender, intervention, &done, as_json).await
}

async fn list(client: &AgentClient, stuck: bool, limit: Option<NonZeroUsize>, as_json: bool) -> CommandOutcome {
    let page = |after| client.call(request::Deliveries { stuck, after });
    let id = |row: &DeliveryRow| (row.sender.clone(), row.id.len(), row.id.clone());
    let rows = fetch_rows(page, id, |row| Reverse(row.age_ms), limit).await?;
    let backlogs = BTreeMap::from_iter(rows.iter().map(|row| (&row.sender, row.backlog)));
    if let count @ 1.. = backlogs.into_values().sum::<usize>() {
        output::note(format!("not showing {count} more that wait behind these, in the backlogs of their senders"));
    }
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
    let failures = if row.rejected { "rejected".to_owned() } else { row.failures.to_string() };
    vec![row.sender, row.id, row.receiver, row.message, age, failures, error]
}
