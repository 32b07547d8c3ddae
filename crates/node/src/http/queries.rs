//! The routes that only read: lists, statistics, the details of an actor or a type, logs and events.
//!
//! A list is a JSON array. The position of its next page and the hosts that did not respond are in headers.

use super::{Caller, HttpError, HttpState, bad_query, duration, guard::Rights, switch};
use axum::{
    Extension, Json,
    extract::{Path, Query, State},
    http::HeaderValue,
    response::{IntoResponse, Response},
};
use odeon_protocol::{
    api::{ListKind, ListQuery, Page, RecentQuery, request},
    operator::OperatorCommand,
};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};
use std::sync::Arc;

type Shared = State<Arc<HttpState>>;

/// The query parameters of all these routes. They are parsed by hand, so that an error can name the parameter.
#[derive(Deserialize)]
pub(super) struct Parameters {
    #[serde(rename = "type")]
    type_name: Option<String>,
    search: Option<String>,
    sort: Option<String>,
    after: Option<String>,
    limit: Option<String>,
    all: Option<String>,
    stuck: Option<String>,
    since: Option<String>,
    host: Option<String>,
    actor: Option<String>,
    level: Option<String>,
    table: Option<String>,
}

/// Treats an empty parameter, as a form sends it, like a missing one.
fn given(value: Option<String>) -> Option<String> {
    value.filter(|value| !value.is_empty())
}

fn word<T: DeserializeOwned>(name: &str, value: Option<String>) -> Result<Option<T>, HttpError> {
    let parse =
        |value| serde_json::from_value(Value::String(value)).map_err(|error| bad_query(format!("{name}: {error}")));
    given(value).map(parse).transpose()
}

fn limit(value: Option<String>) -> Result<Option<usize>, HttpError> {
    let wrong = |value| bad_query(format!("limit={value:?} is invalid. Use a number above zero"));
    given(value).map(|value| value.parse().ok().filter(|limit| *limit > 0).ok_or_else(|| wrong(value))).transpose()
}

pub(super) async fn answer(State(shared): Shared, command: OperatorCommand) -> Result<Json<Value>, HttpError> {
    Ok(Json(shared.admin(command).await?))
}

pub(super) async fn list(
    State(shared): Shared,
    Query(given_as): Query<Parameters>,
    list: ListKind,
) -> Result<Response, HttpError> {
    let query = ListQuery {
        type_name: given(given_as.type_name).map(|name| shared.stored_name(name)),
        search: given(given_as.search),
        sort: word("sort", given_as.sort)?,
        after: given(given_as.after),
        limit: limit(given_as.limit)?,
    };
    query.check(list).map_err(|why| bad_query(why.to_owned()))?;
    let list = match (list, switch("all", given_as.all.as_deref())?) {
        (ListKind::Types, true) => ListKind::AllTypes,
        (ListKind::Troupes, true) => ListKind::AllTroupes,
        _ => list,
    };
    Ok(respond(shared.get(OperatorCommand::List { list, query }).await?))
}

pub(super) async fn reminders(
    State(shared): Shared,
    Query(given_as): Query<Parameters>,
) -> Result<Response, HttpError> {
    let type_name = given(given_as.type_name).map(|name| shared.stored_name(name));
    Ok(respond(shared.get(OperatorCommand::Reminders { type_name, after: given(given_as.after) }).await?))
}

pub(super) async fn tasks(State(shared): Shared, Query(given_as): Query<Parameters>) -> Result<Response, HttpError> {
    let type_name = given(given_as.type_name).map(|name| shared.stored_name(name));
    Ok(respond(shared.get(OperatorCommand::Tasks { type_name, after: given(given_as.after) }).await?))
}

pub(super) async fn deliveries(
    State(shared): Shared,
    Query(given_as): Query<Parameters>,
) -> Result<Response, HttpError> {
    let stuck = switch("stuck", given(given_as.stuck).as_deref())?;
    Ok(respond(shared.get(OperatorCommand::Deliveries { stuck, after: given(given_as.after) }).await?))
}

pub(super) async fn rows(
    State(shared): Shared,
    Path(target): Path<String>,
    Query(given_as): Query<Parameters>,
) -> Result<Response, HttpError> {
    let table = given(given_as.table);
    let after = given(given_as.after);
    let limit = limit(given_as.limit)?;
    Ok(respond(shared.get(OperatorCommand::Rows { name: shared.stored_name(target), table, after, limit }).await?))
}

pub(super) async fn recent(
    State(shared): Shared,
    Query(given_as): Query<Parameters>,
    command: fn(RecentQuery) -> OperatorCommand,
) -> Result<Response, HttpError> {
    let wrong = |text| bad_query(format!("since={text:?} is not a duration. Use a value such as 10m or 1h"));
    let since = given(given_as.since).map(|text| duration(&text).ok_or_else(|| wrong(text))).transpose()?;
    let query = RecentQuery {
        since_ms: since.map(|since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX)),
        host: given(given_as.host),
        actor: given(given_as.actor).map(|actor| shared.stored_name(actor)),
        level: word("level", given_as.level)?,
        limit: limit(given_as.limit)?,
    };
    Ok(respond(shared.get(command(query)).await?))
}

fn respond(Page { items, next, missing }: Page<Value>) -> Response {
    let mut response = Json(items).into_response();
    let next = next.map(|next| utf8_percent_encode(&next, NON_ALPHANUMERIC).to_string());
    for (name, value) in [("odeon-next", next), ("odeon-missing-hosts", given(Some(missing.join(","))))] {
        if let Some(value) = value.and_then(|value| HeaderValue::try_from(value).ok()) {
            response.headers_mut().insert(name, value);
        }
    }
    response
}

pub(super) async fn inspect(
    State(shared): Shared,
    Extension(caller): Extension<Caller>,
    Path(target): Path<String>,
) -> Result<Json<Value>, HttpError> {
    let mut detail = shared.call(request::Inspect { target: shared.stored_name(target) }).await?;
    if caller.rights == Rights::Read && detail.state.take().is_some() {
        detail.notes.push("the read-only token does not show the state".to_owned());
    }
    Ok(Json(json!(detail)))
}

pub(super) async fn describe_type(State(shared): Shared, Path(name): Path<String>) -> Result<Json<Value>, HttpError> {
    let types: Vec<Value> = shared.get(OperatorCommand::DescribeTypes { name: Some(shared.stored_name(name)) }).await?;
    Ok(Json(types.into_iter().next().unwrap_or_default()))
}

pub(super) async fn history(state: Shared, Path(name): Path<String>) -> Result<Json<Value>, HttpError> {
    answer(state, OperatorCommand::History { name }).await
}

/// Lists the deployments. A plan can quote stored values, so the read-only token does not get it.
pub(super) async fn deployments(
    State(shared): Shared,
    Extension(caller): Extension<Caller>,
) -> Result<Json<Value>, HttpError> {
    let mut all = shared.admin(OperatorCommand::Deployments).await?;
    for deployment in all.as_array_mut().into_iter().flatten().filter(|_| caller.rights == Rights::Read) {
        deployment["plan"] = Value::Null;
    }
    Ok(Json(all))
}
