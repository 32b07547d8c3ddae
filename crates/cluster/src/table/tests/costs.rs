//! Counts pages and bytes, which do not depend on the machine.

use super::*;
use odeon_protocol::{limits::TABLE_PAGES_AT_ONCE, planted};

/// Returns the pages that one `get` reads, and the mean bytes of roots and pages that an append and a scattered update write.
fn measure(rows: u64, changes: u64) -> [usize; 3] {
    let store = Memory::default();
    let mut flusher = Flusher::new(2, 0);
    let mut root = store.filled(rows);
    store.pages_read.take();
    assert!(ready(get(&store, &root, &(rows / 2).into())).unwrap().is_some());
    let pages = store.pages_read.take();
    let mut bytes = |key: &dyn Fn(u64) -> u64| {
        store.bytes_written.take();
        for number in 0..changes {
            root.insert(key(number).into(), row(3, 100)).unwrap();
            store.bytes_written.update(|sum| sum + root.encode().len());
            store.settle(&mut flusher, &mut [&mut root], Time::ZERO);
        }
        store.bytes_written.take() / changes as usize
    };
    [
        pages,
        bytes(&|number| rows + number),
        bytes(&|number| (number.pow(3).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) % rows),
    ]
}

#[test]
fn a_change_writes_a_few_kilobytes() {
    let [pages, append, update] = measure(10_000, 400);
    assert!(pages == 2 && append < 3000 && update < 12_000, "{pages} pages, {append} and {update} bytes");
}

#[test]
#[ignore = "it prints the figures of docs/decisions/0037-tables.md, and needs 2 GB of memory"]
fn a_change_of_a_large_table_writes_little_more() {
    for rows in [10_000, 1_000_000, 10_000_000] {
        let [pages, append, update] = measure(rows, 10_000);
        println!("{rows} rows: a get reads {pages} pages, an append writes {append} bytes, and an update {update}");
        assert!(pages <= 4 && append < 3000 && update < 16_000);
    }
}

#[test]
fn a_queue_frees_its_pages() {
    planted::divide_limits(8);
    let store = Memory::default();
    let mut flusher = Flusher::new(2, 0);
    let mut root = store.filled(1000);
    let slots = store.used_slots();
    for key in 0..4000 {
        root.insert((key + 1000).into(), row(0, 100)).unwrap();
        root.remove(key.into());
        store.settle(&mut flusher, &mut [&mut root], Time::ZERO);
    }
    assert!(store.used_slots() < slots * 5 / 2, "{slots} slots have become {}", store.used_slots());
    (0..10_000).for_each(|key| root.remove(key.into()));
    store.settle(&mut flusher, &mut [&mut root], Time::ZERO);
    assert_eq!((store.used_slots(), root.tree.unwrap().top), (0, None));
}

#[test]
fn sparse_pages_are_merged_and_the_tree_becomes_lower() {
    let store = Memory::default();
    let mut flusher = Flusher::new(2, 0);
    let mut root = store.filled(1000);
    (0..1000).filter(|key| key % 50 != 0).for_each(|key| root.remove(key.into()));
    store.settle(&mut flusher, &mut [&mut root], Time::ZERO);
    let top = root.tree.unwrap().top.unwrap();
    assert_eq!((top.height, top.rows, store.used_slots()), (0, 20, 2));
}

#[test]
fn a_flush_of_scattered_keys_reads_a_bounded_number_of_pages() {
    planted::divide_limits(32);
    let store = Memory::default();
    let mut root = store.filled(1000);
    let limit = planted::scaled(TABLE_PAGES_AT_ONCE);
    (0..100).for_each(|key| root.remove((key * 10).into()));
    let levels = usize::from(root.tree.as_ref().unwrap().top.unwrap().height) + 1;
    store.pages_read.take();
    ready(Flush::new(&root, SaveId { epoch: 2, number: 1 }).unwrap().run(&store)).install(&mut root).unwrap();
    assert!(store.pages_read.take() <= levels * limit);
    assert_eq!((root.buffer().len(), ready(count(&store, &root, &KeyRange::default()))), (100 - limit, Ok(900)));
}
