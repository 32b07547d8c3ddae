//! The orders that an agent sends to the controller of any host, each with the type of its report.
//!
//! They travel as postcard, in a [`PeerRequest::Order`](crate::peer::PeerRequest::Order). Postcard cannot carry `flatten`, `untagged`, `tag`,
//! `skip_serializing_if` or a JSON value, so a report with one of these needs a binary form in `forms`.

mod forms;
#[cfg(test)]
mod tests;
mod types;

use crate::{
    Direct, NodeId,
    activity::{ConvertedArgs, JsonArgs},
    api::{
        ActorDetail, ActorRow, DrainReport, Event, ListQuery, LogLine, Page, RebalanceHost, RecentQuery, TroupeRow,
        TypeDetail, TypeRow,
    },
    rollout::FailureMark,
    state::UnsavedStates,
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, sync::Arc};
pub use types::{
    DeploymentReport, HandlerTotals, HostPlan, HostProblems, HostStats, Loss, MemberSwap, MoveReport, PlannedStop,
    StopScope, WakeErrors, WorkOffer,
};

/// An order to a host.
pub trait Order {
    /// The report if the order succeeds.
    type Report;

    /// Returns the order in the form in which it is sent.
    fn into_order(self) -> HostOrder;

    /// Unpacks the report. Returns `None` if it belongs to another order.
    fn unpack(report: HostReport) -> Option<Self::Report>;
}

/// Declares a struct that implements [`Order`] for each entry, and a variant of the same name in [`HostOrder`] and in [`HostReport`].
macro_rules! orders {
    ($(
        $(#[doc = $doc:literal])*
        $name:ident
        $({ $($(#[doc = $field_doc:literal])* $field:ident: $type:ty,)* })?
        $(($content:ident: $content_type:ty))?
        -> $report:ty $(as $form:literal)?;
    )*) => {
        /// Any order, in the form in which it is sent.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum HostOrder {
            $(
                $(#[doc = $doc])*
                $name $({ $($(#[doc = $field_doc])* $field: $type,)* })? $(($content_type))?,
            )*
        }

        /// The report of any order, in the form in which it is sent.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        #[allow(clippy::large_enum_variant, reason = "a reply holds its report in a box")]
        pub enum HostReport {
            $(
                #[doc = concat!("The report of [`", stringify!($name), "`].")]
                $name($(#[serde(with = $form)])? $report),
            )*
        }

        /// The names of all orders.
        #[cfg(test)]
        const NAMES: &[&str] = &[$(stringify!($name)),*];

        $(
            crate::declare::message_struct! {
                $(#[doc = $doc])*
                $name $({ $($(#[doc = $field_doc])* $field: $type,)* })? $(($content_type))?
            }

            impl Order for $name {
                type Report = $report;

                fn into_order(self) -> HostOrder {
                    let Self $({ $($field),* })? $(($content))? = self;
                    HostOrder::$name $({ $($field),* })? $(($content))?
                }

                fn unpack(report: HostReport) -> Option<$report> {
                    match report {
                        HostReport::$name(report) => Some(report),
                        _ => None,
                    }
                }
            }
        )*
    };
}

orders! {
    // Moving and stopping actors.

    /// Accept no new actors, and move the existing ones away.
    Drain {
        /// The milliseconds after which actors are ended.
        within_ms: u32,
    } -> DrainReport;
    /// Only report what a drain would do, or its progress.
    ReportDrain -> DrainReport;
    /// Accept actors again.
    Undrain -> DrainReport;
    /// Move a name that the host holds.
    Move {
        /// The whole global name.
        name: Arc<str>,
        /// Its next host.
        to: NodeId,
    } -> MoveReport;
    /// Report which actors the host would move to even out the cluster.
    Rebalance {
        /// Whether to begin these moves, even if the host does not rebalance automatically.
        begins: bool,
    } -> RebalanceHost as "forms::RebalanceHostForm";
    /// Report the CPU time that the host's actors cause, in microseconds per second.
    Work -> u64;
    /// Offer hot actors. The report is whether the host expects them from now on.
    TakeWork(offer: WorkOffer) -> bool;
    /// List the actors that would lose changes by this stop.
    CheckStop(stop: PlannedStop) -> Vec<UnsavedStates>;
    /// Release this name if its actor is deactivated, and report afterwards.
    ReleaseDeactivated(name: Arc<str>) -> ();
    /// Give a member's place in a troupe of the host to its successor. The report is whether the troupe had that member.
    ReplaceMember(swap: MemberSwap) -> bool;

    // Deployments and types.

    /// Report the progress of each deployment on the host, by the name of the deployment.
    Deployments -> BTreeMap<String, DeploymentReport>;
    /// List how the current version of this deployment has failed on the host.
    Failures(deployment: String) -> Vec<FailureMark>;
    /// Report the recorded schemas of these types. The bytes are the `SchemaRecords` of `odeon-cluster` as postcard.
    Schemas(types: Vec<String>) -> Vec<u8>;
    /// List the actor types.
    Types -> Vec<TypeRow>;
    /// Describe this type, or all types.
    DescribeTypes(name: Option<String>) -> Vec<TypeDetail> as "forms::TypeDetails";
    /// Have a worker convert arguments. The report is `None` if no worker with the type answers.
    ConvertArgs(args: JsonArgs) -> Option<ConvertedArgs>;

    // Actors.

    /// List a page of the running actors.
    Actors(query: ListQuery) -> Page<ActorRow> as "forms::ActorPage";
    /// List all actors of attached workers. Their rows have more fields than [`ActorInfo`](crate::control::ActorInfo).
    AttachedActors -> Vec<ActorRow> as "forms::ActorRows";
    /// List the troupes.
    Troupes -> Vec<TroupeRow>;
    /// Describe an instance, and list the recent failures of an actor.
    Inspect {
        /// The actor's global name or address.
        actor: String,
        /// The instance, if one is running.
        place: Option<Direct>,
    } -> ActorDetail as "forms::ActorDetailForm";
    /// List all deactivated instances.
    ListDeactivated -> Vec<Direct>;
    /// List those of these instances that are deactivated.
    FindDeactivated(places: Vec<Direct>) -> Vec<Direct>;
    /// List why the host could not wake some actors.
    ListWakeErrors -> WakeErrors;

    // Monitoring.

    /// Report the figures of the host's handlers.
    Stats -> HostStats;
    /// List the recent log lines.
    Logs(query: RecentQuery) -> Vec<LogLine>;
    /// List the recent events.
    Events(query: RecentQuery) -> Vec<Event>;
    /// Report the host's problems and resources.
    Problems -> HostProblems;
    /// Record an event `changes_lost` for each of these, because their own host is stopping.
    RecordLosses(losses: Vec<Loss>) -> ();
}
