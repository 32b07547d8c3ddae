//! Maps fingerprints to schemas, which the code calls shapes.
//!
//! A process sends its own schemas to its agent, and asks the agent for the schemas of other builds.
//!
//! - **SH-1.** The agent receives a schema before it receives a frame with that schema's fingerprint.
//! - **SH-2.** A frame with an unknown fingerprint waits until the agent has responded. Later frames of its flow wait behind it.

use super::Link;
use crate::{
    clock,
    data::shape::{Shape, WrittenAs, WrittenShape},
    runtime::{
        core::{ActorType, envelope::MessageTable},
        system::SystemInner,
    },
};
use odeon_protocol::{control::ToAgent, frame::Header, limits::SHAPES_MAX};
use parking_lot::RwLock;
use std::{
    collections::{BTreeMap, BTreeSet},
    ptr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

/// A failed schema lookup may be retried after this delay, because the host that has the schema may have been unreachable.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// The schemas that a link knows. See the module documentation.
#[derive(Default)]
pub(super) struct LinkShapes {
    known: RwLock<BTreeMap<u64, KnownShape>>,
    /// The addresses of the message tables whose schemas were sent to the agent.
    declared: KeySet,
    /// The combinations of fingerprint and type id that need no further lookup.
    readable: KeySet,
}

enum KnownShape {
    Known(Arc<WrittenShape>),
    Sought,
    Missing { until: u64 },
}

/// A set that is queried for every message. Most queries hit a small cache and take no lock.
#[derive(Default)]
struct KeySet {
    recent: [AtomicU64; 32],
    all: RwLock<BTreeSet<u64>>,
}

impl KeySet {
    #[inline]
    fn has(&self, key: u64) -> bool {
        let slot = &self.recent[(key.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 59) as usize];
        slot.load(Ordering::Acquire) == key || self.has_older(key, slot)
    }

    #[cold]
    fn has_older(&self, key: u64, slot: &AtomicU64) -> bool {
        let has = self.all.read().contains(&key);
        if has {
            slot.store(key, Ordering::Release);
        }
        has
    }

    fn insert(&self, key: u64) {
        let mut all = self.all.write();
        if all.len() < SHAPES_MAX {
            all.insert(key);
        }
    }
}

impl LinkShapes {
    pub(super) fn is_requested(&self, fingerprint: u64) -> bool {
        matches!(self.known.read().get(&fingerprint), Some(KnownShape::Sought))
    }

    /// Returns how a frame's body was serialized, including its schema if the reader's fingerprint `own` is different.
    #[inline]
    pub(super) fn written_as(&self, header: &Header, own: u64) -> WrittenAs {
        let mut written = WrittenAs { fingerprint: header.fingerprint, ..WrittenAs::own(header.codec) };
        if written.differs_from(own) {
            written.shape = self.shape_of(header.fingerprint);
        }
        written
    }

    #[cold]
    fn shape_of(&self, fingerprint: u64) -> Option<Arc<WrittenShape>> {
        match self.known.read().get(&fingerprint) {
            Some(KnownShape::Known(shape)) => Some(shape.clone()),
            _ => None,
        }
    }

    fn learn(&self, fingerprint: u64, shape: Option<&[u8]>) {
        let mut known = self.known.write();
        if !matches!(known.get(&fingerprint), Some(KnownShape::Known(_))) {
            let missing = KnownShape::Missing { until: clock::coarse() + clock::nanos(RETRY_DELAY) };
            let shape = shape.and_then(Shape::read).map(|shape| Arc::new(WrittenShape::sent(shape)));
            known.insert(fingerprint, shape.map_or(missing, KnownShape::Known));
        }
    }
}

impl Link {
    /// Sends the agent the schemas of all messages and replies of a worker's actor types, and the list of types that can be moved.
    pub(crate) fn declare_types(&self, types: impl Iterator<Item = &'static ActorType>) {
        let mut durable = Vec::new();
        let mut stateless = Vec::new();
        let mut idle = Vec::new();
        for kind in types {
            kind.handlers().for_each(|entry| self.declare(entry.tell));
            durable.extend(kind.durable().map(|_| kind.name.to_owned()));
            idle.extend(kind.durable().and_then(|policy| policy.idle).map(|_| kind.name.to_owned()));
            stateless.extend(kind.options.stateless.then(|| kind.name.to_owned()));
        }
        self.say(&ToAgent::Movable { durable, stateless });
        if !idle.is_empty() {
            self.say(&ToAgent::IdleTypes(idle));
        }
    }

    /// Sends the schemas of a message and its reply to the agent, unless they were already sent.
    #[inline]
    pub(super) fn declare(&self, table: &'static MessageTable) {
        let key = ptr::from_ref(table).addr() as u64;
        if !self.shapes.declared.has(key) {
            self.declare_new(table, key);
        }
    }

    #[cold]
    fn declare_new(&self, table: &MessageTable, key: u64) {
        let shapes = table.shapes();
        shapes.iter().for_each(|own| self.shapes.learn(own.fingerprint, Some(&own.shape)));
        self.say(&ToAgent::Shapes(shapes));
        self.shapes.declared.insert(key);
    }

    /// Returns whether a frame has to wait for its schema. Requests the schema from the agent if necessary.
    #[inline]
    pub(super) fn seeks_shape(&self, system: &SystemInner, header: &Header) -> bool {
        let key = header.fingerprint ^ header.type_id;
        header.fingerprint != 0 && !self.shapes.readable.has(key) && self.seeks_new_shape(system, header, key)
    }

    #[cold]
    fn seeks_new_shape(&self, system: &SystemInner, header: &Header, key: u64) -> bool {
        // Declare the receiver's schema first, because a type that only runs where it is created is not in any worker's list.
        let kind = system.registry.get(header.to.serial).map(|cell| cell.head().kind);
        if let Some(entry) = kind.and_then(|kind| kind.find(header.type_id)) {
            self.declare(entry.tell);
        }
        let mut known = self.shapes.known.write();
        if known.len() >= SHAPES_MAX {
            known.retain(|_, shape| !matches!(shape, KnownShape::Missing { until } if *until <= clock::coarse()));
        }
        match known.get(&header.fingerprint) {
            Some(KnownShape::Known(_)) => self.shapes.readable.insert(key),
            Some(KnownShape::Sought) => return true,
            Some(KnownShape::Missing { until }) if clock::coarse() < *until => {}
            None if known.len() >= SHAPES_MAX => {}
            Some(KnownShape::Missing { .. }) | None => {
                known.insert(header.fingerprint, KnownShape::Sought);
                drop(known);
                self.say(&ToAgent::FindShape { fingerprint: header.fingerprint, from: header.from.node });
                return true;
            }
        }
        false
    }

    /// Handles the agent's response to a schema lookup.
    pub(super) fn shape_found(&self, fingerprint: u64, shape: Option<&[u8]>) {
        self.shapes.learn(fingerprint, shape);
        self.resume_stalled();
    }
}
