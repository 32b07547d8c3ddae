//! The network paths between hosts, with their latency, packet loss and partitions.

use crate::Random;
use odeon_protocol::{Time, limits::LANES};
use odeon_transport::quic::simulated::{Packet, SimulatedNetwork};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::SocketAddr,
    time::Duration,
};

/// A directed path from one host to another.
pub(super) type HostPath = (SocketAddr, SocketAddr);
type StreamKey = (HostPath, (u64, u64));

/// The longest time that a packet takes once it has left.
const DELAY: Duration = Duration::from_millis(4);
/// The idle timeout of a connection, as in `odeon_transport::quic::Settings`.
const IDLE: Duration = Duration::from_secs(3);
/// The delay before the first retransmission of a lost packet. It doubles with each further one.
const RETRY_DELAY: Duration = Duration::from_millis(60);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(800);
/// The time after which a packet is no longer retransmitted.
const RETRANSMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// See the module documentation.
#[derive(Debug, Default)]
pub struct Paths {
    pub(super) network: SimulatedNetwork,
    pub(super) cut: BTreeSet<HostPath>,
    /// The packet loss, in percent.
    pub(super) loss: BTreeMap<HostPath, u64>,
    /// The hosts at which every batch of frames arrives twice.
    pub(super) repeated: BTreeSet<SocketAddr>,
    /// The additional delay of packets.
    pub late: BTreeMap<HostPath, Duration>,
    /// The delayed packets that have not left yet.
    held: BTreeMap<(Time, u64), Packet>,
    /// For each path, the time until which later packets wait behind a delayed one.
    pub behind: BTreeMap<HostPath, Time>,
    due: BTreeMap<(Time, u64), SentPacket>,
    number: u64,
    /// For each stream with a packet in flight, the packets that wait behind it.
    streams: BTreeMap<StreamKey, VecDeque<Packet>>,
    /// The time at which each end of a connection last received a packet.
    heard: BTreeMap<(SocketAddr, u64), Time>,
}

#[derive(Debug)]
struct SentPacket {
    packet: Packet,
    first: Time,
    again: Duration,
    /// Whether the packet will arrive.
    passed: bool,
}

impl Paths {
    /// Sends the packets that the agents have queued.
    pub(super) fn send(&mut self, now: Time, random: &mut Random) {
        for packet in self.network.take_sent() {
            let at = self.leaves_at((packet.from, packet.to), now);
            if at > now {
                self.number += 1;
                self.held.insert((at, self.number), packet);
            } else {
                self.leave(packet, now, random);
            }
        }
    }

    /// Returns the departure time of a packet that is sent now. It never leaves before an earlier packet.
    pub fn leaves_at(&mut self, way: HostPath, now: Time) -> Time {
        if self.late.is_empty() && self.behind.is_empty() {
            return now;
        }
        let late = self.late.get(&way).copied().unwrap_or_default();
        let at = (now + late).max(self.behind.remove(&way).unwrap_or(now));
        if at > now {
            self.behind.insert(way, at);
        }
        at
    }

    fn leave(&mut self, packet: Packet, now: Time, random: &mut Random) {
        if let Some(stream) = stream_of(&packet) {
            if let Some(behind) = self.streams.get_mut(&stream) {
                return behind.push_back(packet);
            }
            self.streams.insert(stream, VecDeque::new());
        }
        self.try_to_pass(packet, now, (now, RETRY_DELAY), random);
    }

    fn try_to_pass(&mut self, packet: Packet, now: Time, (first, again): (Time, Duration), random: &mut Random) {
        let way = (packet.from, packet.to);
        let lost = self.cut.contains(&way) || random.chance(self.loss.get(&way).copied().unwrap_or(0));
        let takes = match lost {
            true if !packet.is_reliable() => return,
            true => again,
            false => Duration::from_micros(500 + random.below(DELAY.as_micros() as u64)),
        };
        self.number += 1;
        let sent = SentPacket { packet, first, again: (again * 2).min(RETRY_DELAY_MAX), passed: !lost };
        self.due.insert((now + takes, self.number), sent);
    }

    /// Returns the packets that arrive now.
    pub(super) fn arriving(&mut self, now: Time, random: &mut Random) -> Vec<Packet> {
        while let Some(entry) = self.held.first_entry().filter(|entry| entry.key().0 <= now) {
            let packet = entry.remove();
            self.leave(packet, now, random);
        }
        let mut arriving = Vec::new();
        while let Some(entry) = self.due.first_entry().filter(|entry| entry.key().0 <= now) {
            let SentPacket { packet, first, again, passed } = entry.remove();
            if !passed && now.since(first) < RETRANSMIT_TIMEOUT {
                self.try_to_pass(packet, now, (first, again), random);
                continue;
            }
            let next = stream_of(&packet).and_then(|stream| self.next_of(stream));
            if passed && self.repeated.contains(&packet.to) && is_batch(&packet) {
                arriving.push(packet.clone());
            }
            if passed {
                arriving.push(packet);
            }
            if let Some(next) = next {
                self.try_to_pass(next, now, (now, RETRY_DELAY), random);
            }
        }
        arriving
    }

    fn next_of(&mut self, stream: StreamKey) -> Option<Packet> {
        let next = self.streams.get_mut(&stream)?.pop_front();
        if next.is_none() {
            self.streams.remove(&stream);
        }
        next
    }

    /// Times out a host's connections that have been silent for too long, because the peer is gone or frozen, or the
    /// path is cut. Keep-alives are not simulated as individual packets.
    pub(super) fn time_out_connections(&mut self, now: Time, at: SocketAddr, runs: &BTreeSet<SocketAddr>) {
        let ends = self.network.ends(at);
        self.heard.retain(|(host, line), _| *host != at || ends.iter().any(|end| end.0 == *line));
        for (line, of, has_other_end) in ends {
            let heard = self.heard.entry((at, line)).or_insert(now);
            if has_other_end && runs.contains(&of) && !self.cut.contains(&(of, at)) {
                *heard = now;
            } else if now.since(*heard) >= IDLE {
                self.network.time_out(at, line);
            }
        }
    }
}

/// Returns whether a packet has a batch of a lane. Lanes use the highest stream numbers.
fn is_batch(packet: &Packet) -> bool {
    packet.stream().is_some_and(|(_, stream)| u64::MAX - stream < LANES as u64)
}

fn stream_of(packet: &Packet) -> Option<StreamKey> {
    packet.stream().map(|stream| ((packet.from, packet.to), stream))
}
