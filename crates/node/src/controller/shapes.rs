//! Stores the message schemas of this host's processes, even after the processes exit, and fetches schemas from other hosts for them.

use super::Effects;
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    NodeId, WorkerId,
    control::FromAgent,
    limits::{SHAPE_BYTES_MAX, SHAPES_KEPT_BYTES},
    peer::{PeerReply, PeerRequest},
    shape::NamedShape,
};
use odeon_sys::task::boxed;
use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};
use tokio::{task::JoinSet, time::sleep};

/// The time for a host to reply with a schema. Messages wait in the meantime.
const REPLY_TIMEOUT: Duration = Duration::from_secs(3);
/// For this long, only the sender's host is asked. It may be gone, or may only have forwarded a message that a third host wrote.
const SENDER_ALONE: Duration = Duration::from_millis(20);
/// The memory overhead of one stored schema.
const ENTRY_BYTES: usize = 64;

/// The stored schemas, by fingerprint.
#[derive(Default)]
pub(super) struct KeptShapes {
    shapes: BTreeMap<u64, Vec<u8>>,
    oldest_first: VecDeque<u64>,
    bytes: usize,
}

impl KeptShapes {
    pub(super) fn get(&self, fingerprint: u64) -> Option<Vec<u8>> {
        self.shapes.get(&fingerprint).cloned()
    }

    pub(super) fn keep(&mut self, NamedShape { fingerprint, shape }: NamedShape) {
        // A renamed field keeps its fingerprint, so the longer shape is the one that also lists the new name.
        if shape.len() > SHAPE_BYTES_MAX
            || self.shapes.get(&fingerprint).is_some_and(|known| known.len() >= shape.len())
        {
            return;
        }
        self.bytes += ENTRY_BYTES + shape.len();
        match self.shapes.insert(fingerprint, shape) {
            Some(shorter) => self.bytes -= ENTRY_BYTES + shorter.len(),
            None => self.oldest_first.push_back(fingerprint),
        }
        while self.bytes > SHAPES_KEPT_BYTES
            && let Some(oldest) = self.oldest_first.pop_front().and_then(|oldest| self.shapes.remove(&oldest))
        {
            self.bytes -= ENTRY_BYTES + oldest.len();
        }
    }

    /// Sends a schema to a process, and first fetches it if this host lacks it.
    pub(super) fn find(&self, effects: &Effects, process: WorkerId, fingerprint: u64, sender: NodeId) {
        if let shape @ Some(_) = self.get(fingerprint) {
            return effects.router.control(process, &FromAgent::Shape { fingerprint, shape });
        }
        effects.begin(fetch(effects.convention.clone(), fingerprint, sender), move |controller, shape| {
            if let Some(shape) = shape.clone() {
                controller.shapes.keep(NamedShape { fingerprint, shape });
            }
            controller.parts.router.control(process, &FromAgent::Shape { fingerprint, shape });
        });
    }
}

async fn fetch(convention: ConventionHandle, fingerprint: u64, sender: NodeId) -> Option<Vec<u8>> {
    let hosts: Vec<NodeId> =
        convention.directory(|directory| directory.hosts().filter(|host| !host.dead).map(|host| host.node).collect());
    let mut asked = JoinSet::new();
    for host in hosts {
        let convention = convention.clone();
        asked.spawn(boxed(async move {
            if host != sender {
                sleep(SENDER_ALONE).await;
            }
            convention.call(host, PeerRequest::Shape(fingerprint), REPLY_TIMEOUT).await
        }));
    }
    while let Some(answer) = asked.join_next().await {
        if let Ok(Ok(PeerReply::Shape(Some(shape)))) = answer {
            return Some(shape);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_schemas_are_evicted_first() {
        let mut kept = KeptShapes::default();
        (0..1000).for_each(|fingerprint| kept.keep(NamedShape { fingerprint, shape: vec![0; SHAPE_BYTES_MAX] }));
        assert!(kept.bytes <= SHAPES_KEPT_BYTES && kept.get(0).is_none() && kept.get(999).is_some());
    }
}
