//! `odeon delete`: deletes one actor, or all actors of a type.

use super::saved_work::intervene;
use crate::{
    args::DeleteArgs,
    client::{AgentClient, address},
    failure::{CommandFailure, CommandOutcome, ExitStatus},
    output,
};
use odeon_protocol::{
    api::{Page, request},
    workflow::Intervention,
};
use serde_json::json;
use std::io::{self, IsTerminal};
use tokio::task::JoinSet;

const DELETIONS_AT_ONCE: usize = 64;
/// Further failures are only counted.
const FAILURES_SHOWN: u64 = 10;

pub(crate) async fn run(client: &AgentClient, args: DeleteArgs, as_json: bool) -> CommandOutcome {
    let deleted = match (args.name, args.type_name) {
        (Some(name), _) if args.dismiss => {
            return intervene(client, &name, Intervention::DismissDeletion, "the actor is kept", as_json).await;
        }
        (Some(name), _) => delete_one(client, name, args.force).await?,
        (None, type_name) => delete_type(client, &type_name.unwrap_or_default(), args.yes, args.force).await?,
    };
    if as_json {
        output::json(&json!({ "deleted": deleted }));
    } else {
        output::line(format!("deleted {deleted} {}", if deleted == 1 { "actor" } else { "actors" }));
    }
    Ok(())
}

async fn delete_one(client: &AgentClient, name: String, force: bool) -> Result<u64, CommandFailure> {
    if address(&name)?.name().is_none() {
        return Err(CommandFailure::usage(format!("{name} is an address and has no saved state. Use `odeon stop`")));
    }
    if delete(client.clone(), name.clone(), force).await? {
        return Ok(1);
    }
    Err(CommandFailure::new(
        ExitStatus::NotFound,
        format!("{name}: there is no actor or state with this name. See `odeon names`"),
    ))
}

async fn delete(client: AgentClient, name: String, force: bool) -> Result<bool, CommandFailure> {
    Ok(client.call(request::Delete { name, force }).await?.deleted)
}

async fn delete_type(
    client: &AgentClient,
    type_name: &str,
    mut is_confirmed: bool,
    force: bool,
) -> Result<u64, CommandFailure> {
    let mut deleted = 0;
    let mut failed = 0;
    let mut after = None;
    loop {
        let page: Page<String> = client.call(request::Keys { type_name: type_name.to_owned(), after }).await?;
        if !page.items.is_empty() && !std::mem::replace(&mut is_confirmed, true) {
            confirm(type_name)?;
        }
        for keys in page.items.chunks(DELETIONS_AT_ONCE) {
            let deletions: JoinSet<_> =
                keys.iter().map(|key| delete(client.clone(), format!("{type_name}/{key}"), force)).collect();
            for outcome in deletions.join_all().await {
                deleted += u64::from(matches!(outcome, Ok(true)));
                failed += u64::from(outcome.is_err());
                if let Some(failure) = outcome.err().filter(|_| failed <= FAILURES_SHOWN) {
                    output::note(output::printable(&failure.text));
                }
            }
        }
        after = page.next;
        if after.is_none() {
            break;
        }
        output::note(format!("deleted {deleted} actors so far"));
    }
    match (deleted, failed) {
        (0, 0) => Err(CommandFailure::new(
            ExitStatus::NotFound,
            format!("there is no actor of the type {type_name}. See `odeon names`"),
        )),
        (_, 0) => Ok(deleted),
        _ => Err(CommandFailure::failed(format!(
            "{deleted} actors were deleted, and {failed} were not. You can run the command again"
        ))),
    }
}

fn confirm(type_name: &str) -> CommandOutcome {
    if !io::stdin().is_terminal() {
        return Err(CommandFailure::usage(format!(
            "this would permanently delete every actor of the type {type_name}. Add --yes to confirm"
        )));
    }
    output::note(format!(
        "This permanently deletes every actor of the type {type_name} with its state. Type `yes` to continue:"
    ));
    let mut answer = String::new();
    match io::stdin().read_line(&mut answer) {
        Ok(_) if answer.trim() == "yes" => Ok(()),
        _ => Err(CommandFailure::new(ExitStatus::Refused, "nothing was deleted")),
    }
}
