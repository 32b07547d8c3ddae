//! `odeon deployments`: what the directory declares, and what each host says of it.

use super::{BuildState, DeployedUnit, VersionRole};
use crate::{
    controller::{Controller, admin::AdminReply, drain::send, processes::UnitState},
    task::boxed,
};
use odeon_cluster::{Liveness, directory::DeployDuty, names::NameContext};
use odeon_protocol::{
    deployment::{DeploymentRecord, RolloutStage},
    peer::HostOrder,
};
use serde_json::{Value, json};
use std::{sync::atomic::Ordering, time::Duration};
use tokio::time::timeout;

/// A host that says nothing within this is left out.
const ANSWER: Duration = Duration::from_secs(1);

impl Controller {
    pub(in crate::controller) fn deployment_list(&self, reply: AdminReply) {
        let (declared, mut hosts) = (self.declared(), self.hosts());
        hosts.sort_by(|one, other| one.name.cmp(&other.name));
        let asked = hosts.into_iter().filter(|host| host.liveness != Liveness::Down).map(|host| {
            let convention = self.parts.convention.clone();
            tokio::spawn(boxed(async move {
                timeout(ANSWER, send(&convention, host.node, HostOrder::DeploymentReport)).await
            }))
        });
        let asked: Vec<_> = asked.collect();
        let listed = async move {
            let mut reports = Vec::new();
            for host in asked {
                if let Ok(Ok(Ok(report))) = host.await {
                    reports.push(report);
                }
            }
            declared.iter().map(|(name, record)| entry(name, record, &reports)).collect()
        };
        self.begin(listed, |_, listed| reply(Ok(listed)));
    }

    /// By deployment, of those that this host has to do with.
    pub(in crate::controller) fn deployment_report(&self) -> Value {
        let report = |name: &str, record: &DeploymentRecord| {
            let duty = self.duty(record);
            let (state, detail) = self.state_of(name, &duty)?;
            let offered = self.units_of(name).find(|(_, unit, _)| unit.is_offered());
            Some(json!({
                "host": self.parts.config.name,
                "version": offered.and_then(|(_, unit, _)| Some(unit.launch.version.as_ref()?.number)),
                "state": state,
                "detail": detail,
                "settled": record.rollout.is_none() && matches!(state, "running" | "failed"),
                "moved": offered.map_or(0, |(.., deployed)| deployed.moved()),
                "silence_p50_ms": offered.and_then(|(.., deployed)| deployed.silence(50)),
                "silence_p99_ms": offered.and_then(|(.., deployed)| deployed.silence(99)),
            }))
        };
        self.declared().iter().filter_map(|(name, record)| Some((name.clone(), report(name, record)?))).collect()
    }

    /// A word, and a line for people.
    fn state_of(&self, name: &str, duty: &DeployDuty) -> Option<(&'static str, String)> {
        let Some(version) = duty.staged.as_ref().or(duty.offered.as_ref()) else {
            return (!self.is_swapped(name)).then(|| ("stopping", "stops it".to_owned()));
        };
        if self.is_alone() {
            return Some(("waiting", "waits for a majority of the voters: see `odeon hosts`".to_owned()));
        }
        let (it, unit) = (format!("version {}", version.number), self.unit_of_version(name, version));
        let Some((_, unit, deployed)) = self.units_of(name).find(|(id, ..)| Some(*id) == unit) else {
            let fetched = match self.deployments.builds.get(&version.build) {
                Some(BuildState::Unusable(why)) => return Some(("failed", why.clone())),
                Some(BuildState::Fetching(bytes)) => bytes.load(Ordering::Relaxed),
                _ => return Some(("starting", format!("prepares {it}"))),
            };
            return Some(("fetching", format!("fetches {it}: {} %", fetched * 5 / version.build.bytes.max(1) * 20)));
        };
        let left = |(.., of): (_, _, &DeployedUnit)| if let VersionRole::Retiring(of) = of.role { of.names } else { 0 };
        let moved = match (deployed.silence(50), deployed.silence(99)) {
            (Some(median), Some(most)) => {
                format!("; names moved: {}, silent for {median} ms (p99 {most} ms)", deployed.moved())
            }
            _ => String::new(),
        };
        Some(match (&unit.why, deployed.role, duty.stage) {
            (Some(why), ..) => ("failed", format!("{it}: {why}")),
            _ if unit.state != UnitState::Running => ("starting", format!("starts {it}")),
            (_, VersionRole::Staged, Some(RolloutStage::Checked)) => ("checked", format!("has checked {it}")),
            (_, VersionRole::Staged, _) => ("checking", format!("checks {it}")),
            _ if self.units_of(name).map(left).sum::<usize>() > 0 => {
                ("moving", format!("moves names to {it}: {} left", self.units_of(name).map(left).sum::<usize>()))
            }
            (_, _, Some(RolloutStage::Checked)) => ("trial", format!("tries {it}")),
            _ if !self.is_swapped(name) => ("stopping", format!("runs {it}, and stops the other")),
            _ => ("running", format!("runs {it}{moved}")),
        })
    }
}

impl DeployedUnit {
    fn moved(&self) -> u64 {
        self.silences.values().sum()
    }

    fn silence(&self, percent: u64) -> Option<u64> {
        let (wanted, mut seen) = (self.moved() * percent / 100, 0);
        self.silences.iter().find_map(|(millis, count)| {
            seen += count;
            (seen > wanted).then_some(*millis)
        })
    }
}

fn entry(name: &str, record: &DeploymentRecord, reports: &[Value]) -> Value {
    let current = record.current.as_ref();
    json!({
        "name": name,
        "version": current.map(|version| version.number),
        "build": current.map(|version| version.build.to_string()),
        "requires": current.map(|version| &version.settings.requires),
        "previous": record.previous.as_ref().map(|version| version.number),
        "next": record.rollout.as_ref().map(|rollout| rollout.version.number),
        "attempt": record.attempts,
        "types": record.types.keys().collect::<Vec<_>>(),
        "error": record.error,
        "hosts": reports.iter().filter_map(|report| report.get(name)).collect::<Vec<_>>(),
    })
}
