//! Dials, greets, uses and breaks connections.

use super::{AgentPipe, DOWN_MAX, Duration, IDLE, LinksWorld, NodeId, PipeConnection, PipeItem};
use odeon_protocol::limits::LANES;
use odeon_transport::quic::Lanes;

impl LinksWorld {
    /// Moves the due data between hosts, and returns whether anything happened.
    pub(super) fn carry(&mut self) -> bool {
        let mut moved = false;
        let mut pipes = std::mem::take(&mut self.pipes);
        for (pair, pipe) in &mut pipes {
            moved |= self.carry_pair([pair.0, pair.1], pipe);
        }
        self.pipes = pipes;
        moved
    }

    fn awake(&self, node: NodeId) -> bool {
        self.hosts[&node].up && self.hosts[&node].paused_until <= self.now
    }

    fn carry_pair(&mut self, ends: [NodeId; 2], pipe: &mut AgentPipe) -> bool {
        let now = self.now;
        let mut moved = self.deliver_late(ends, pipe);
        for (end, other) in [(0, 1), (1, 0)] {
            if !self.awake(ends[end]) {
                continue;
            }
            let lanes = self.hosts[&ends[end]].lanes[&ends[other]].clone();
            let Some(connection) = &mut pipe.connection else { continue };
            if connection.greets_at[end].is_some_and(|at| at <= now) {
                connection.greets_at[end] = None;
                let firsts = lanes.simulated().connect(connection.greetings[other]);
                connection.next[end] = firsts.expect("the peer counts well");
                moved = true;
            }
            if connection.greets_at[end].is_some() {
                continue;
            }
            moved |= self.receive(ends, end, pipe);
            moved |= self.send(&lanes, other, pipe);
        }
        moved
    }

    fn deliver_late(&self, ends: [NodeId; 2], pipe: &mut AgentPipe) -> bool {
        if pipe.late.is_empty() {
            return false;
        }
        let now = self.now;
        // A frozen agent reads the data when it resumes, because a stream has no gaps.
        let is_due = |to: usize, at| at <= now && (self.awake(ends[to]) || !self.hosts[&ends[to]].up);
        let (due, rest): (Vec<_>, Vec<_>) =
            std::mem::take(&mut pipe.late).into_iter().partition(|late| is_due(late.0, late.1));
        pipe.late = rest;
        let mut moved = false;
        for (to, _, greeting, item) in due {
            if !self.hosts[&ends[to]].up {
                continue;
            }
            if let PipeItem::Batch { lane, first, bytes } = item {
                let lanes = &self.hosts[&ends[to]].lanes[&ends[1 - to]];
                lanes.simulated().receive(greeting, lane, first, &bytes).expect("whole frames were sent");
                moved = true;
            }
        }
        moved
    }

    /// Delivers the data that has arrived at an end.
    fn receive(&self, ends: [NodeId; 2], end: usize, pipe: &mut AgentPipe) -> bool {
        let now = self.now;
        let lanes = &self.hosts[&ends[end]].lanes[&ends[1 - end]];
        let Some(connection) = &mut pipe.connection else { return false };
        if connection.under_way[end].iter().all(|(at, _)| *at > now) {
            return false;
        }
        let all = std::mem::take(&mut connection.under_way[end]);
        let (due, rest): (Vec<_>, Vec<_>) = all.into_iter().partition(|(at, _)| *at <= now);
        connection.under_way[end] = rest;
        let moved = !due.is_empty();
        for (_, item) in due {
            match item {
                PipeItem::Batch { lane, first, bytes } => {
                    let greeting = connection.greetings[1 - end];
                    lanes.simulated().receive(greeting, lane, first, &bytes).expect("whole frames were sent");
                    connection.acks_at[end].get_or_insert(now + Duration::from_millis(20));
                }
                PipeItem::Received(received) => lanes.simulated().acknowledge(received).expect("the peer counts well"),
            }
        }
        moved
    }

    /// Sends the data that an end has queued.
    fn send(&mut self, lanes: &Lanes, to: usize, pipe: &mut AgentPipe) -> bool {
        let now = self.now;
        let end = 1 - to;
        let mut moved = false;
        for lane in 0..LANES {
            while let Some(bytes) = lanes.simulated().take(lane) {
                let connection = pipe.connection.as_mut().expect("it is up");
                let first = connection.next[end][lane];
                connection.next[end][lane] += count(&bytes);
                pipe.send(to, PipeItem::Batch { lane, first, bytes }, now, &mut self.random);
                moved = true;
            }
        }
        let connection = pipe.connection.as_mut().expect("it is up");
        if connection.acks_at[end].is_some_and(|at| at <= now) {
            connection.acks_at[end] = None;
            pipe.send(to, PipeItem::Received(lanes.simulated().received()), now, &mut self.random);
        }
        moved
    }

    /// Dials missing connections, times out silent ones, and reports long disconnections.
    pub(super) fn maintain_pipes(&mut self) {
        let mut pipes = std::mem::take(&mut self.pipes);
        for (pair, pipe) in &mut pipes {
            let ends = [pair.0, pair.1];
            if pipe.connection.is_some() && (self.is_silent(pipe) || ends.iter().any(|node| !self.hosts[node].up)) {
                pipe.break_off(self.now, &mut self.random);
            }
            if pipe.connection.is_none() {
                self.dial(ends, pipe);
            }
            if pipe.connection.is_none() {
                for (end, other) in [(0, 1), (1, 0)] {
                    let due = self.now.since(pipe.down_since) >= DOWN_MAX && pipe.tell_at[end] <= self.now;
                    if due && self.awake(ends[end]) {
                        pipe.tell_at[end] = self.now + Duration::from_millis(250);
                        self.host(ends[end]).agent.unreachable(ends[other]);
                    }
                }
            }
        }
        self.pipes = pipes;
    }

    fn is_silent(&self, pipe: &AgentPipe) -> bool {
        pipe.cut_since
            .iter()
            .zip(pipe.cut_until)
            .any(|(since, until)| until > self.now && self.now.since(*since) >= IDLE)
    }

    fn dial(&mut self, ends: [NodeId; 2], pipe: &mut AgentPipe) {
        let ready = ends.iter().all(|node| self.awake(*node)) && !pipe.is_cut(self.now) && pipe.dial_at <= self.now;
        if !ready {
            return;
        }
        let boots = ends.map(|node| self.hosts[&node].boot);
        let lanes = [(0, 1), (1, 0)].map(|(end, other)| self.hosts[&ends[end]].lanes[&ends[other]].clone());
        if lanes[0].boot() != boots[1] || lanes[1].boot() != boots[0] {
            return;
        }
        let delay = |random: &mut crate::Random| Some(self.now + Duration::from_micros(300 + random.below(3_000)));
        pipe.connection = Some(PipeConnection {
            greetings: [lanes[0].simulated().greeting(), lanes[1].simulated().greeting()],
            greets_at: [delay(&mut self.random), delay(&mut self.random)],
            next: Default::default(),
            under_way: Default::default(),
            acks_at: [None; 2],
        });
    }
}

/// Counts the frames in a batch.
fn count(mut bytes: &[u8]) -> u64 {
    let mut frames = 0;
    while let Some((head, _)) = bytes.split_first_chunk::<4>() {
        bytes = bytes.get(u32::from_le_bytes(*head) as usize + 4..).unwrap_or(&[]);
        frames += 1;
    }
    frames
}
