//! Decides which hosts are asked for a build, and how fast.
//!
//! At first only one host has the build. If every host asked all others at once, a large cluster would be busy with handshakes, and the
//! transfers would time out. So a host pauses between two requests, while the build spreads to more and more hosts.

use odeon_protocol::NodeId;
use std::time::Duration;

/// Up to this many other hosts are asked once, without pauses.
const FEW_HOSTS: usize = 10;
const PAUSE_PER_HOST: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Yields each host to ask, with the pause before the request.
pub(super) struct BuildSources {
    hosts: Vec<NodeId>,
    pause: Duration,
    has_begun: bool,
}

impl BuildSources {
    /// The last host is asked first.
    pub(super) fn new(hosts: Vec<NodeId>) -> Self {
        if hosts.len() <= FEW_HOSTS {
            return Self { hosts, pause: Duration::ZERO, has_begun: false };
        }
        let pause = PAUSE_PER_HOST.saturating_mul(hosts.len() as u32).min(PAUSE_MAX);
        // Each host is asked twice, because the only source may have been too busy to answer.
        Self { hosts: hosts.repeat(2), pause, has_begun: false }
    }
}

impl Iterator for BuildSources {
    type Item = (NodeId, Duration);

    fn next(&mut self) -> Option<Self::Item> {
        let pause = if std::mem::replace(&mut self.has_begun, true) { self.pause } else { Duration::ZERO };
        self.hosts.pop().map(|host| (host, pause))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_cluster_is_asked_slowly_and_twice() {
        let asked = |hosts| BuildSources::new((1..=hosts).map(NodeId).collect()).collect::<Vec<_>>();
        assert_eq!(asked(2), [(NodeId(2), Duration::ZERO), (NodeId(1), Duration::ZERO)]);
        let many = asked(200);
        assert_eq!((many.len(), many[0], many[200]), (400, (NodeId(200), Duration::ZERO), (NodeId(200), PAUSE_MAX)));
    }
}
