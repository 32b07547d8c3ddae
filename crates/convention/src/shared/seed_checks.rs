//! The results of the checks of this host's join addresses and secret file.

use odeon_cluster::problems;
use odeon_protocol::{
    ConventionId, Time,
    api::Problem,
    limits::{HOST_NAME_BYTES_MAX, PROBLEMS_PER_KIND_MAX},
};
use parking_lot::Mutex;
use std::{collections::BTreeMap, time::Duration};

/// A host of another cluster is reported for this long after its last notification.
const VISITOR_KEPT: Duration = Duration::from_secs(60);

/// See the module documentation.
#[derive(Debug, Default)]
pub(crate) struct SeedChecks {
    /// The join addresses that lead to another cluster.
    pub(crate) other_clusters: Mutex<Vec<(String, ConventionId)>>,
    /// The hosts of other clusters that have this host as a seed, each with the time at which it is forgotten.
    visitors: Mutex<BTreeMap<String, (ConventionId, Time)>>,
    /// Why the secret file was unusable at the last check.
    pub(crate) secret_fault: Mutex<Option<String>>,
}

impl SeedChecks {
    pub(crate) fn problems(&self, host: &str, now: Time) -> Vec<Problem> {
        let mut found =
            Vec::from_iter(self.secret_fault.lock().iter().map(|why| problems::host::unusable_secret(host, why)));
        found.extend(
            self.other_clusters.lock().iter().map(|(address, cluster)| problems::of_other_cluster(address, *cluster)),
        );
        let visitors = self.visitors.lock();
        let current = visitors.iter().filter(|(_, (_, until))| now < *until);
        found.extend(current.map(|(visitor, (cluster, _))| problems::of_visitor(visitor, *cluster)));
        found
    }

    pub(crate) fn note_visitor(&self, host: String, cluster: ConventionId, now: Time) {
        let mut visitors = self.visitors.lock();
        visitors.retain(|_, (_, until)| now < *until);
        let is_new = visitors.remove(&host).is_none();
        if visitors.len() < PROBLEMS_PER_KIND_MAX
            && host.len() <= HOST_NAME_BYTES_MAX
            && !host.contains(char::is_control)
        {
            if is_new {
                tracing::error!(%host, %cluster, "a host of another cluster has this host as a seed. See `odeon status`");
            }
            visitors.insert(host, (cluster, now + VISITOR_KEPT));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn visitors_are_limited_and_reported_until_they_stop_notifying() {
        let checks = SeedChecks::default();
        let start = Time::ZERO;
        (0..1000).for_each(|number| checks.note_visitor(format!("h{number}"), ConventionId(7), start));
        checks.note_visitor("h0".to_owned(), ConventionId(7), start + VISITOR_KEPT / 3);
        let counts = [0, 1, 2].map(|periods| checks.problems("seed", start + VISITOR_KEPT * periods).len());
        assert_eq!(counts, [PROBLEMS_PER_KIND_MAX, 1, 0]);
    }
}
