//! Declares each route once. The router, the access control, `/openapi.json` and `docs/routes.md` are derived from this table.

use super::{
    Access, Route,
    Success::{self, Accepted, Asked, Created, List, One, Page, Readiness, Text, Told},
};
use crate::http::{
    actors, live, messages, openapi, probes,
    queries::{self, answer, list},
    workflows,
};
use odeon_protocol::{api::ListKind, operator::OperatorCommand};

/// The only parameter that is a header.
pub(in crate::http) const IDEMPOTENCY_KEY: &str = "Idempotency-Key";
pub(in crate::http) const ASK: &[&str] = &["timeout", "strict", "create", IDEMPOTENCY_KEY];
pub(in crate::http) const TELL: &[&str] = &["settled", "timeout", "strict", "create"];
const PAGING: &[&str] = &["type", "search", "sort", "limit", "after"];
const PAGING_ALL: &[&str] = &["type", "search", "limit", "after", "all"];
const DONE: Success = One("InterveneReply");

macro_rules! routes {
    ($($method:ident $path:literal ($access:ident) $summary:literal: $parameters:expr, $success:expr, $handler:expr;)*) => {
        &[$(Route {
            method: stringify!($method),
            path: $path,
            access: Access::$access,
            summary: $summary,
            parameters: $parameters,
            success: $success,
            handler: || axum::routing::$method($handler),
        }),*]
    };
}

/// Topics, dead letters and rows need full access, because they contain data. So do logs and the arguments in a deployment's history,
/// because they may contain secrets.
pub(in crate::http) static ROUTES: &[Route] = routes! {
    post "/v1/actors" (Full) "Create an actor":
        &[], Created, actors::create;
    get "/v1/actors" (Read) "List the running actors":
        PAGING, Page("ActorRow"), |state, query| list(state, query, ListKind::Actors);
    get "/v1/actors/{*target}" (Read) "Inspect an actor":
        &[], One("ActorDetail"), queries::inspect;
    delete "/v1/actors/{*target}" (Full) "Stop, kill or delete an actor":
        &["kill", "delete"], Accepted, actors::stop;
    post "/v1/ask/{*target}/{message}" (Full) "Ask any actor":
        ASK, Asked, messages::ask;
    post "/v1/tell/{*target}/{message}" (Full) "Tell any actor":
        TELL, Told, messages::tell;
    get "/v1/topics/{*topic}" (Full) "Receive the messages of a topic":
        &[], Text("text/event-stream"), live::subscribe;
    get "/v1/status" (Read) "Summarize the cluster":
        &[], One("Status"), |state| answer(state, OperatorCommand::Status);
    get "/v1/hosts" (Read) "List the hosts":
        &["search", "limit", "after"], Page("HostRow"), |state, query| list(state, query, ListKind::Hosts);
    get "/v1/names" (Read) "List the global names":
        &["type", "search", "limit", "after"], Page("NameRow"), |state, query| list(state, query, ListKind::Names);
    get "/v1/troupes" (Read) "List the troupes":
        PAGING_ALL, Page("TroupeRow"), |state, query| list(state, query, ListKind::Troupes);
    get "/v1/workers" (Read) "List this host's workers":
        &[], List("WorkerRow"), |state| answer(state, OperatorCommand::Workers);
    get "/v1/types" (Read) "List the actor types":
        PAGING_ALL, Page("TypeRow"), |state, query| list(state, query, ListKind::Types);
    get "/v1/types/{name}" (Read) "Describe an actor type":
        &[], One("TypeDetail"), queries::describe_type;
    get "/v1/rows/{*target}" (Full) "List the rows of a table":
        &["table", "limit", "after"], Page("TableRow"), queries::rows;
    get "/v1/reminders" (Read) "List the reminders":
        &["type", "after"], Page("ReminderRow"), queries::reminders;
    post "/v1/reminders/retry" (Full) "Run an overdue reminder now":
        &["actor!", "key!"], DONE, workflows::retry_reminder;
    post "/v1/reminders/cancel" (Full) "Cancel a reminder":
        &["actor!", "key!"], DONE, workflows::cancel_reminder;
    get "/v1/tasks" (Read) "List the unfinished tasks":
        &["type", "after"], Page("TaskRow"), queries::tasks;
    post "/v1/tasks/retry" (Full) "Continue a waiting task now":
        &["actor!", "key!"], DONE, workflows::retry_task;
    post "/v1/tasks/cancel" (Full) "Cancel a task":
        &["actor!", "key!"], DONE, workflows::cancel_task;
    get "/v1/deliveries" (Read) "List the unfinished deliveries":
        &["stuck", "after"], Page("DeliveryRow"), queries::deliveries;
    post "/v1/deliveries/retry" (Full) "Attempt a delivery now":
        &["actor!", "id!"], DONE, workflows::retry_delivery;
    post "/v1/deliveries/return" (Full) "Return a delivery to its sender":
        &["actor!", "id!", "force"], DONE, workflows::return_delivery;
    post "/v1/deliveries/discard" (Full) "Discard a rejected delivery":
        &["actor!", "id!"], DONE, workflows::discard_delivery;
    get "/v1/stats" (Read) "Show rates, errors and latencies":
        &[], One("Stats"), |state| answer(state, OperatorCommand::Stats);
    get "/v1/logs" (Full) "List recent log lines":
        &["since", "host", "actor", "level", "limit"], Page("LogLine"),
        |state, query| queries::recent(state, query, OperatorCommand::Logs);
    get "/v1/events" (Read) "List recent events":
        &["since", "host", "actor", "limit"], Page("Event"),
        |state, query| queries::recent(state, query, OperatorCommand::Events);
    get "/v1/dead-letters" (Full) "List recent dead letters":
        &[], List("DeadLetterRow"), |state| answer(state, OperatorCommand::DeadLetters);
    get "/v1/deployments" (Read) "List the deployments":
        &[], List("Deployment"), queries::deployments;
    get "/v1/deployments/{name}/history" (Full) "List the rollouts of a deployment":
        &[], List("Rollout"), queries::history;
    get "/openapi.json" (Read) "Describe the routes and the deployed messages as OpenAPI":
        &[], Text("application/json"), openapi::serve;
    get "/metrics" (Read) "Export metrics for Prometheus":
        &[], Text("text/plain"), probes::metrics;
    get "/healthz" (Open) "Check that the agent is alive":
        &[], Text("text/plain"), probes::alive;
    get "/readyz" (Open) "Check that the host is ready":
        &["quorum"], Readiness, probes::ready;
};
