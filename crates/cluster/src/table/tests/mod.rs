//! Tests tables on a store in memory. `crates/testkit/src/tables` simulates them on replicas, with former holders and operators.

mod costs;
mod failures;
mod model;

use super::*;
use odeon_protocol::state::StateBytes;
use odeon_protocol::{Reason, Time};
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    pin::pin,
    task::{Context, Poll, Waker},
};

/// Every save of the state is committed at once.
const COMMITTED: Versions = Versions { next: 1, committed: 1 };

type Record = (SaveId, Option<StateBytes>);

#[derive(Default)]
struct Memory {
    slots: RefCell<BTreeMap<(TableId, Slot), Record>>,
    /// If it is set, a request writes only this many pages and fails.
    room: Cell<Option<usize>>,
    pages_read: Cell<usize>,
    bytes_written: Cell<usize>,
}

impl PageSource for Memory {
    async fn read(&self, table: TableId, pointers: &[PagePointer]) -> Result<Vec<OpenedPage>, Refusal> {
        self.pages_read.update(|count| count + pointers.len());
        let stored = |slot| self.slots.borrow().get(&(table, slot)).and_then(|(_, bytes)| bytes.clone());
        Ok(pointers
            .iter()
            .map(|pointer| Page::open(table, pointer, stored(pointer.slot).as_ref()).map(Arc::new))
            .collect())
    }
}

impl PageSink for Memory {
    async fn write(&self, table: TableId, id: SaveId, pages: Vec<PageWrite>) -> Result<(), Refusal> {
        let mut slots = self.slots.borrow_mut();
        for (slot, bytes) in pages.into_iter().take(self.room.get().unwrap_or(usize::MAX)) {
            self.bytes_written.update(|sum| sum + bytes.as_ref().map_or(0, |bytes| bytes.0.len()));
            let record = slots.entry((table, slot)).or_default();
            if record.0 < id {
                *record = (id, bytes);
            }
        }
        self.room.get().map_or(Ok(()), |_| Err(Refusal::new(Reason::Full, "the disk is full")))
    }
}

impl Memory {
    /// Returns a table with rows of 100 bytes under the keys from 0.
    fn filled(&self, rows: u64) -> TableRoot {
        let mut builder = TableBuilder::new(TableId { epoch: 1, number: rows });
        (0..rows).for_each(|key| ready(builder.insert(self, key.into(), row(0, 100))).unwrap());
        ready(builder.finish(self)).unwrap()
    }

    fn rows(&self, root: &TableRoot, range: KeyRange, order: Order) -> Result<Vec<(Key, Row)>, TableError> {
        let mut cursor = Cursor::new(root, range, order);
        let mut all = Vec::new();
        while let Some(rows) = ready(cursor.next_rows(self))? {
            all.extend(rows);
        }
        Ok(all)
    }

    /// Flushes until nothing is due, and returns the time of the next retry.
    fn settle(&self, flusher: &mut Flusher, tables: &mut [&mut TableRoot], now: Time) -> Option<Time> {
        for _ in 0..10_000 {
            match flusher.poll(tables, COMMITTED, now) {
                FlushStep::Wait => return None,
                FlushStep::RetryAt(time) => return Some(time),
                FlushStep::Save => {
                    self.bytes_written.update(|sum| sum + tables.iter().map(|root| root.encode().len()).sum::<usize>())
                }
                FlushStep::Run(flush) => flusher.finish(ready(flush.run(self))),
            }
        }
        panic!("the flushes do not end");
    }

    fn used_slots(&self) -> usize {
        self.slots.borrow().values().filter(|(_, bytes)| bytes.is_some()).count()
    }
}

/// It also checks at compile time that a handler can await every operation, because its future has to be `Send`.
#[test]
fn a_table_without_pages_needs_no_store() {
    struct Unavailable;
    impl PageSource for Unavailable {
        async fn read(&self, _: TableId, _: &[PagePointer]) -> Result<Vec<OpenedPage>, Refusal> {
            Err(Refusal::new(Reason::NoQuorum, "no quorum"))
        }
    }
    fn sent<T>(future: impl Future<Output = Result<T, TableError>> + Send) -> T {
        ready(future).unwrap()
    }
    let mut root = TableRoot::default();
    let all = KeyRange::default();
    root.insert(1.into(), row(1, 1)).unwrap();
    assert_eq!((sent(get(&Unavailable, &root, &2.into())), sent(count(&Unavailable, &root, &all))), (None, 1));
    assert_eq!(
        sent(Cursor::new(&root, all, Order::Ascending).next_rows(&Unavailable)),
        Some(vec![(1.into(), row(1, 1))])
    );
}

fn ready<T>(future: impl Future<Output = T>) -> T {
    let Poll::Ready(output) = pin!(future).poll(&mut Context::from_waker(Waker::noop())) else {
        panic!("the store never waits")
    };
    output
}

/// Returns a row whose bytes and schema depend on `content`.
fn row(content: u8, size: usize) -> Row {
    Row { shape: RowShape::new(&[content % 3; 30]), value: vec![content; size].into() }
}
