//! What `odeon reminders`, `odeon deliveries` and `odeon tasks` have in common.

use crate::{
    client::AgentClient,
    failure::{CommandFailure, CommandOutcome},
    output,
};
use odeon_protocol::{
    api::{Page, request},
    workflow::Intervention,
};
use std::{collections::BTreeMap, num::NonZeroUsize};

/// Sends a request to an actor, and prints `done` if it succeeds.
pub(super) async fn intervene(
    client: &AgentClient,
    name: &str,
    intervention: Intervention,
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

/// Fetches pages until it has `limit` rows, sorts them by `order`, and notes if more exist.
///
/// An actor is listed again if its next work has moved to a later page meanwhile, so a row replaces an earlier one with its `id`.
pub(super) async fn fetch_rows<Row, Id: Ord, Order: Ord, Fetch: Future<Output = Result<Page<Row>, CommandFailure>>>(
    fetch_page: impl Fn(Option<String>) -> Fetch,
    id: impl Fn(&Row) -> Id,
    order: impl Fn(&Row) -> Order,
    limit: Option<NonZeroUsize>,
) -> Result<Vec<Row>, CommandFailure> {
    let mut rows = BTreeMap::new();
    let mut after = None;
    let limit = limit.map_or(usize::MAX, usize::from);
    loop {
        let page = fetch_page(after).await?;
        rows.extend(page.items.into_iter().map(|row| (id(&row), row)));
        after = page.next;
        if after.is_none() || rows.len() > limit {
            break;
        }
    }
    if rows.len() > limit {
        output::note(format!("showing only {limit}. Omit --limit to see all"));
    }
    let mut rows = Vec::from_iter(rows.into_values());
    rows.sort_by_key(order);
    rows.truncate(limit);
    Ok(rows)
}
