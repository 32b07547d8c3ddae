//! The routes that every agent has.

use super::parameters::IDEMPOTENCY_KEY;
use Success::{Accepted, Asked, Created, List, One, Page, Readiness, Text, Told};

/// The response of a route that has succeeded. The names are those in [`odeon_protocol::api::SCHEMAS`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Success {
    One(&'static str),
    List(&'static str),
    /// A list whose headers describe the entries that it lacks.
    Page(&'static str),
    /// Text of this media type.
    Text(&'static str),
    Created,
    Accepted,
    Asked,
    Told,
    Readiness,
}

pub(super) const ASK: &[&str] = &["timeout", "strict", "create", IDEMPOTENCY_KEY];
pub(super) const TELL: &[&str] = &["settled", "timeout", "strict", "create"];
const PAGING: &[&str] = &["type", "search", "sort", "limit", "after"];
const PAGING_ALL: &[&str] = &["type", "search", "limit", "after", "all"];
const DONE: Success = One("InterveneReply");

/// The method, the path, the response, the query parameters and the summary. A required parameter ends with `!`.
type Route = (&'static str, &'static str, Success, &'static [&'static str], &'static str);

pub(super) const ROUTES: &[Route] = &[
    ("post", "/v1/actors", Created, &[], "Create an actor"),
    ("get", "/v1/actors", Page("ActorRow"), PAGING, "List the running actors"),
    ("get", "/v1/actors/{target}", One("ActorDetail"), &[], "Inspect an actor"),
    ("delete", "/v1/actors/{target}", Accepted, &["kill", "delete"], "Stop, kill or delete an actor"),
    ("post", "/v1/ask/{target}/{message}", Asked, ASK, "Ask any actor"),
    ("post", "/v1/tell/{target}/{message}", Told, TELL, "Tell any actor"),
    ("get", "/v1/topics/{topic}", Text("text/event-stream"), &[], "Receive the messages of a topic"),
    ("get", "/v1/status", One("Status"), &[], "Summarize the cluster"),
    ("get", "/v1/hosts", Page("HostRow"), &["search", "limit", "after"], "List the hosts"),
    ("get", "/v1/names", Page("NameRow"), &["type", "search", "limit", "after"], "List the global names"),
    ("get", "/v1/troupes", Page("TroupeRow"), PAGING_ALL, "List the troupes"),
    ("get", "/v1/workers", List("WorkerRow"), &[], "List this host's workers"),
    ("get", "/v1/types", Page("TypeRow"), PAGING_ALL, "List the actor types"),
    ("get", "/v1/types/{name}", One("TypeDetail"), &[], "Describe an actor type"),
    ("get", "/v1/rows/{target}", Page("TableRow"), &["table", "limit", "after"], "List the rows of a table"),
    ("get", "/v1/reminders", Page("ReminderRow"), &["type", "after"], "List the reminders"),
    ("post", "/v1/reminders/retry", DONE, &["actor!", "key!"], "Run an overdue reminder now"),
    ("post", "/v1/reminders/cancel", DONE, &["actor!", "key!"], "Cancel a reminder"),
    ("get", "/v1/tasks", Page("TaskRow"), &["type", "after"], "List the unfinished tasks"),
    ("post", "/v1/tasks/retry", DONE, &["actor!", "key!"], "Continue a waiting task now"),
    ("post", "/v1/tasks/cancel", DONE, &["actor!", "key!"], "Cancel a task"),
    ("get", "/v1/deliveries", Page("DeliveryRow"), &["stuck", "after"], "List the unfinished deliveries"),
    ("post", "/v1/deliveries/retry", DONE, &["actor!", "id!"], "Attempt a delivery now"),
    ("post", "/v1/deliveries/return", DONE, &["actor!", "id!", "force"], "Return a delivery to its sender"),
    ("post", "/v1/deliveries/discard", DONE, &["actor!", "id!"], "Discard a rejected delivery"),
    ("get", "/v1/stats", One("Stats"), &[], "Show rates, errors and latencies"),
    ("get", "/v1/logs", Page("LogLine"), &["since", "host", "actor", "level", "limit"], "List recent log lines"),
    ("get", "/v1/events", Page("Event"), &["since", "host", "actor", "limit"], "List recent events"),
    ("get", "/v1/dead-letters", List("DeadLetterRow"), &[], "List recent dead letters"),
    ("get", "/v1/deployments", List("Deployment"), &[], "List the deployments"),
    ("get", "/v1/deployments/{name}/history", List("Rollout"), &[], "List the rollouts of a deployment"),
    ("get", "/metrics", Text("text/plain"), &[], "Export metrics for Prometheus"),
    ("get", "/healthz", Text("text/plain"), &[], "Check that the agent is alive"),
    ("get", "/readyz", Readiness, &["quorum"], "Check that the host is ready"),
];
