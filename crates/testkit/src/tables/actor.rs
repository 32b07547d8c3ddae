//! An instance of an actor, which changes and reads its tables while it saves and flushes in the background.

use super::{
    checks::State,
    client::Client,
    world::{next_tick, poll},
};
use odeon_cluster::{
    states::{SaveId, StateOutcome, StateRequest},
    table::{
        self, Cursor, FlushOutcome, FlushStep, Flusher, Key, KeyRange, Order, Pressure, Row, RowShape, TableError,
        Versions,
    },
};
use odeon_protocol::{Reason, control::Refusal};
use std::{cell::Cell, pin::Pin, rc::Rc, time::Duration};

const KEYS: u64 = 200;

type Saving = Pin<Box<dyn Future<Output = Result<StateOutcome, Refusal>>>>;

pub(super) struct Instance {
    client: Client,
    state: State,
    last_save: SaveId,
    reactivations: u8,
    versions: Versions,
    /// The save in flight, and its version.
    saving: Option<(u64, Saving)>,
    flusher: Flusher,
    /// The place for the outcome of the running flush.
    flushing: Option<Rc<Cell<Option<FlushOutcome>>>>,
}

/// Runs a new instance until it crashes or is fenced, or the faults end.
pub(super) async fn run(client: Client) -> Option<()> {
    let mut instance = Instance::load(client.clone()).await?;
    while client.has_faults() && client.below(400) > 0 {
        instance.between_handlers()?;
        instance.handle().await;
        next_tick().await;
    }
    Some(())
}

impl Instance {
    pub(super) async fn load(client: Client) -> Option<Self> {
        let epoch = client.reserve_epoch();
        let StateOutcome::Loaded(saved) =
            client.ask(StateRequest::Load { name: client.owner.into(), epoch }).await.ok()?
        else {
            return None;
        };
        client.note("load", epoch);
        Some(Self {
            state: State::decode(&client, saved.as_ref()),
            client,
            last_save: SaveId { epoch, number: 0 },
            reactivations: 0,
            versions: Versions { next: 1, committed: 0 },
            saving: None,
            flusher: Flusher::new(epoch, 0),
            flushing: None,
        })
    }

    fn is_saved(&self) -> bool {
        self.versions.committed + 1 == self.versions.next
    }

    /// Advances the saves and the flushes. Returns whether both are finished, or `None` if the instance is fenced.
    pub(super) fn between_handlers(&mut self) -> Option<bool> {
        if let Some((version, mut saving)) = self.saving.take() {
            match poll(saving.as_mut()) {
                None => self.saving = Some((version, saving)),
                Some(Ok(_)) => self.versions.committed = version,
                Some(Err(refusal)) if refusal.reason == Reason::Fenced => return None,
                Some(Err(_)) => {}
            }
        }
        let has_flushed_all = self.advance_flushes();
        if self.saving.is_none() && !self.is_saved() {
            self.last_save.number += 1;
            self.saving = Some((self.versions.next - 1, Box::pin(self.client.save(self.last_save, Some(&self.state)))));
        }
        Some(has_flushed_all && self.is_saved())
    }

    fn advance_flushes(&mut self) -> bool {
        if let Some(outcome) = self.flushing.as_ref().and_then(|outcome| outcome.take()) {
            self.flushing = None;
            self.flusher.finish(outcome);
        }
        let now = self.client.world.borrow().store.now;
        match self.flusher.poll(&mut self.state.tables.each_mut(), self.versions, now) {
            FlushStep::Wait => return self.flushing.is_none(),
            FlushStep::RetryAt(_) => self.client.count("backoff"),
            FlushStep::Save => {
                self.versions.next += 1;
                self.may_lose_quorum(20);
            }
            FlushStep::Run(flush) => {
                self.client.note("flush", self.last_save.epoch);
                let outcome = self.flushing.insert(Rc::default()).clone();
                self.client.spawn(|client| async move { outcome.set(Some(flush.run(&client).await)) });
            }
        }
        false
    }

    /// Sometimes keeps the next save from being committed, because that is when the order of the writes matters.
    fn may_lose_quorum(&self, odds: u64) {
        if self.client.has_faults() && self.client.below(odds) == 0 {
            let duration = Duration::from_millis(self.client.below(2000));
            self.client.world.borrow_mut().store.isolate(self.client.host, duration);
        }
    }

    async fn handle(&mut self) {
        let table = self.client.below(2) as usize;
        let epoch = self.last_save.epoch;
        match self.client.below(100) {
            0..25 if self.flusher.pressure(&self.state.tables.each_mut()) != Pressure::Accept => {
                self.client.count("full buffer")
            }
            0..20 => self.change(table),
            20..25 => {
                let before = self.state.encode(&self.client);
                self.change(table);
                self.check_read(table).await;
                self.state = State::decode(&self.client, Some(&before));
                self.client.count("rollback");
            }
            25..28 => self.check_read(table).await,
            // The flush of the previous instance keeps running.
            28..32 if self.is_saved() && self.reactivations < u8::MAX => {
                self.reactivations += 1;
                self.flusher = Flusher::new(epoch, self.reactivations);
                self.flushing = None;
                self.client.note("reactivation", epoch);
            }
            _ => {}
        }
    }

    pub(super) fn change(&mut self, table: usize) {
        self.versions.next += 1;
        let client = &self.client;
        let epoch = self.last_save.epoch;
        if client.below(60) == 0 {
            (self.state.tables[table], self.state.models[table]) = Default::default();
            client.note("clear", epoch);
            self.may_lose_quorum(3);
        }
        let root = &mut self.state.tables[table];
        let model = Rc::make_mut(&mut self.state.models[table]);
        let first = client.below(KEYS);
        let count = 1 << client.below(6);
        let removes = client.below(4) == 0;
        // Instances write different schemas, as they do during a deployment.
        let shape = RowShape::new(&[epoch as u8 % 3]);
        for key in (first..first + if removes { 3 * count } else { count }).map(Key::from) {
            if removes {
                model.remove(&key);
                root.remove(key);
            } else {
                let row =
                    Row { shape: shape.clone(), value: vec![client.below(4) as u8; client.below(40) as usize].into() };
                model.insert(key.clone(), row.clone());
                root.insert(key, row).expect("the row is small");
            }
        }
    }

    async fn check_read(&self, table: usize) {
        let client = &self.client;
        let outcome = self.reads_correctly(table).await;
        let is_holder = client.world.borrow().epochs[client.owner] == self.last_save.epoch;
        match outcome {
            Ok(true) => client.count("read"),
            Ok(false) => client.fail("a read has returned wrong rows"),
            Err(TableError::Damaged(damage)) if is_holder => client.fail(&format!("for the holder, {damage}")),
            Err(TableError::Damaged(_)) => client.count("outdated read"),
            Err(_) => {}
        }
    }

    async fn reads_correctly(&self, table: usize) -> Result<bool, TableError> {
        let client = &self.client;
        let root = &self.state.tables[table];
        let model = &self.state.models[table];
        let first = client.below(KEYS);
        let range = KeyRange::new(Key::from(first)..Key::from(first + client.below(20)));
        let expected = model.range(range.clone());
        Ok(match client.below(3) {
            0 => table::get(client, root, &range.start).await?.as_ref() == model.get(&range.start),
            1 => table::count(client, root, &range).await? == expected.count() as u64,
            _ => {
                let mut cursor = Cursor::new(root, range, Order::Descending);
                let mut rows = Vec::new();
                while let Some(next) = cursor.next_rows(client).await? {
                    rows.extend(next);
                }
                rows.iter().map(|(key, row)| (key, row)).eq(expected.rev())
            }
        })
    }
}
