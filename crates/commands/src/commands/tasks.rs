//! `odeon tasks`: lists the unfinished tasks of all durable actors, and retries or cancels one.

use super::saved_work::{fetch_rows, intervene};
use crate::{
    args::{TaskCommand, TasksArgs},
    client::AgentClient,
    failure::CommandOutcome,
    output,
};
use odeon_protocol::{
    api::{TaskRow, request},
    workflow::Intervention,
};
use std::cmp::Reverse;

pub(crate) async fn run(client: &AgentClient, args: TasksArgs, as_json: bool) -> CommandOutcome {
    let (name, intervention, done) = match &args.command {
        None => return list(client, args, as_json).await,
        Some(TaskCommand::Retry { name, key }) => (
            name,
            Intervention::RetryTask(key.as_str().into()),
            format!("the task {key:?} starts now, unless an attempt is running"),
        ),
        Some(TaskCommand::Cancel { name, key }) => {
            (name, Intervention::CancelTask(key.as_str().into()), format!("the task {key:?} was cancelled"))
        }
    };
    intervene(client, name, intervention, &done, as_json).await
}

async fn list(client: &AgentClient, TasksArgs { type_name, limit, .. }: TasksArgs, as_json: bool) -> CommandOutcome {
    let page = |after| client.call(request::Tasks { type_name: type_name.clone(), after });
    let id = |row: &TaskRow| (row.name.clone(), row.key.clone());
    let rows = fetch_rows(page, id, |row| Reverse(row.age_ms), limit).await?;
    if as_json {
        output::json(&rows);
    } else if rows.is_empty() {
        let scope = type_name.map(|name| format!(" in actors of the type {name}"));
        output::line(format!("no unfinished tasks{}", scope.unwrap_or_default()));
    } else {
        let heads = ["NAME", "KEY", "TASK", "STATUS", "AGE", "ATTEMPTS", "SKIPPED", "RETRY", "ERROR"];
        output::table(&heads, &Vec::from_iter(rows.into_iter().map(cells)));
    }
    Ok(())
}

fn cells(row: TaskRow) -> Vec<String> {
    let age = output::span(row.age_ms / 1000);
    let error = row.error.unwrap_or_else(|| "-".to_owned());
    let retry = row.retry_at.map_or_else(|| "-".to_owned(), output::utc);
    let status = row.status.describe().to_owned();
    vec![
        row.name,
        row.key,
        row.message,
        status,
        age,
        row.attempts.to_string(),
        row.skipped_runs.to_string(),
        retry,
        error,
    ]
}
