//! `odeon reminders`: lists the reminders of all durable actors, and retries or cancels one.

use super::saved_work::{fetch_rows, intervene};
use crate::{
    args::{ReminderCommand, RemindersArgs},
    client::AgentClient,
    failure::CommandOutcome,
    output,
};
use odeon_protocol::{
    api::{ReminderRow, request},
    workflow::Intervention,
};

pub(crate) async fn run(client: &AgentClient, args: RemindersArgs, as_json: bool) -> CommandOutcome {
    let (name, intervention, done) = match &args.command {
        None => return list(client, args, as_json).await,
        Some(ReminderCommand::Retry { name, key }) => {
            (name, Intervention::RetryReminder(key.as_str().into()), format!("the reminder {key:?} is being retried"))
        }
        Some(ReminderCommand::Cancel { name, key }) => {
            (name, Intervention::CancelReminder(key.as_str().into()), format!("the reminder {key:?} was cancelled"))
        }
    };
    intervene(client, name, intervention, &done, as_json).await
}

async fn list(
    client: &AgentClient,
    RemindersArgs { type_name, limit, .. }: RemindersArgs,
    as_json: bool,
) -> CommandOutcome {
    let page = |after| client.call(request::Reminders { type_name: type_name.clone(), after });
    let rows = fetch_rows(page, |row: &ReminderRow| (row.name.clone(), row.key.clone()), |row| row.due, limit).await?;
    if as_json {
        output::json(&rows);
    } else if rows.is_empty() {
        output::line(
            type_name
                .map_or_else(|| "no reminders".to_owned(), |name| format!("no reminders in actors of the type {name}")),
        );
    } else {
        output::table(
            &["NAME", "KEY", "MESSAGE", "DUE", "EVERY", "FAILURES", "ERROR"],
            &Vec::from_iter(rows.into_iter().map(cells)),
        );
    }
    Ok(())
}

fn cells(row: ReminderRow) -> Vec<String> {
    let cron = row.cron.zip(row.zone).map(|(cron, zone)| format!("{cron} in {zone}"));
    let every = row.every_ms.map(|every| output::millis(every as f64)).or(cron);
    let [every, error] = [every, row.error].map(|cell| cell.unwrap_or_else(|| "-".to_owned()));
    vec![row.name, row.key, row.message, output::utc(row.due), every, row.failures.to_string(), error]
}
