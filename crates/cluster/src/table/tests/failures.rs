//! Lost pages, a full disk and full buffers.

use super::*;
use odeon_protocol::{
    limits::{TABLE_KEY_BYTES_MAX, TABLE_ROW_BYTES_MAX},
    planted,
    state::StateSave,
};
use std::ops::RangeBounds;

fn insert(root: &mut TableRoot, keys: impl Iterator<Item = u64>) {
    keys.for_each(|key| root.insert(key.into(), row(1, 100)).unwrap());
}

#[test]
fn the_loss_of_any_page_is_an_error_that_names_exactly_its_keys() {
    planted::divide_limits(32);
    let store = Memory::default();
    let root = store.filled(60);
    let intact = store.slots.take();
    assert_eq!(root.tree.as_ref().unwrap().top.unwrap().height, 2);
    for lost in intact.keys() {
        store.slots.replace(intact.clone());
        store.slots.borrow_mut().remove(lost);
        let error = store.rows(&root, KeyRange::default(), Order::Ascending).unwrap_err();
        let TableError::Damaged(damage) = &error else { panic!("{error}") };
        let (affected, others): (Vec<_>, Vec<_>) = (0..60).map(Key::from).partition(|key| damage.keys.contains(key));
        assert_eq!(affected.len() as u64, damage.pointer.rows);
        affected.iter().for_each(|key| assert_eq!(ready(get(&store, &root, key)), Err(error.clone())));
        let mut cursor = Cursor::new(&root, KeyRange::default(), Order::Ascending);
        let mut readable = Vec::new();
        while let Some(rows) = ready(cursor.next_rows(&store)).transpose() {
            readable.extend(rows.unwrap_or_else(|_| {
                assert_eq!(ready(cursor.next_rows(&store)), Err(error.clone()), "a retry must not skip the page");
                cursor.skip_page()
            }));
        }
        assert!(readable.iter().map(|(key, _)| key).eq(&others));
    }
}

#[test]
fn a_full_disk_refuses_changes_with_its_error_until_there_is_room() {
    let store = Memory::default();
    let mut flusher = Flusher::new(2, 0);
    let tables = &mut [&mut store.filled(100)];
    store.room.set(Some(1));
    insert(tables[0], 50..3000);
    assert_eq!(flusher.pressure(tables), Pressure::Hold);
    let retry = store.settle(&mut flusher, tables, Time::ZERO).unwrap();
    assert!(matches!(flusher.pressure(tables), Pressure::Refuse(error) if error.to_string() == "the disk is full"));
    assert_eq!(ready(count(&store, tables[0], &KeyRange::default())), Ok(3000));
    store.room.set(None);
    assert_eq!((store.settle(&mut flusher, tables, retry), flusher.pressure(tables)), (None, Pressure::Accept));
    assert_eq!(store.rows(tables[0], KeyRange::default(), Order::Ascending).unwrap().len(), 3000);
}

#[test]
fn a_damaged_table_does_not_keep_another_from_being_flushed() {
    let store = Memory::default();
    let mut flusher = Flusher::new(2, 0);
    let tables = &mut [&mut store.filled(300), &mut TableRoot::default()];
    store.slots.borrow_mut().retain(|(_, slot), _| slot.page != 1);
    let error = ready(get(&store, tables[0], &100.into())).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the keys from 66 and below 133 cannot be read, because page 1.0 is missing (stored rows: 67)"
    );
    insert(tables[0], 0..200);
    insert(tables[1], 0..100);
    assert!(store.settle(&mut flusher, tables, Time::ZERO).is_some());
    assert_eq!((tables[0].buffer().len(), tables[1].buffer().len()), (200, 0));
    *tables[0] = TableRoot::default();
    assert_eq!(store.settle(&mut flusher, tables, Time::ZERO), None);
}

#[test]
fn many_small_buffers_do_not_hold_messages_permanently() {
    let store = Memory::default();
    let mut flusher = Flusher::new(2, 0);
    let mut roots = vec![TableRoot::default(); 90];
    roots.iter_mut().for_each(|root| insert(root, 0..30));
    let tables = &mut Vec::from_iter(&mut roots);
    assert_eq!(flusher.pressure(tables), Pressure::Hold);
    assert_eq!((store.settle(&mut flusher, tables, Time::ZERO), flusher.pressure(tables)), (None, Pressure::Accept));
}

#[test]
fn the_largest_keys_and_rows_make_a_shallow_tree() {
    let store = Memory::default();
    let mut flusher = Flusher::new(2, 0);
    let mut root = TableRoot::default();
    let key = |number: usize| Key::new(&[KeyPart::Text(format!("{number:0width$}", width = TABLE_KEY_BYTES_MAX - 2))]);
    for number in 0..40 {
        root.insert(key(number * 7 % 40), row(1, TABLE_ROW_BYTES_MAX)).unwrap();
        store.settle(&mut flusher, &mut [&mut root], Time::ZERO);
    }
    let rows = store.rows(&root, KeyRange::default(), Order::Ascending).unwrap();
    assert!(rows.into_iter().eq((0..40).map(|number| (key(number), row(1, TABLE_ROW_BYTES_MAX)))));
    assert!(root.tree.unwrap().top.unwrap().height <= 3);
}

#[test]
fn a_sweep_keeps_the_pages_of_an_import_and_of_a_missing_or_unreadable_state() {
    struct Only(Option<StateSave>);
    impl SweepStore for Only {
        async fn read_state(&self, _: &str) -> Result<Option<StateSave>, Refusal> {
            Ok(self.0.clone())
        }
        async fn save_all(&self, saves: Vec<StateSave>) -> Result<(), Refusal> {
            panic!("the sweep writes {saves:?}")
        }
        fn tables_of(&self, _: &StateBytes) -> Option<Vec<TableId>> {
            None
        }
    }
    let page = PageName { owner: "a", table: TableId { epoch: 1, number: 1 }, slot: Slot::first(0) };
    let id = SaveId { epoch: 9, number: 1 };
    let unreadable = StateSave { name: "a".into(), id, type_name: "t".into(), at: 0, state: Some(vec![9].into()) };
    let deleted = Only(Some(StateSave { state: None, ..unreadable.clone() }));
    let others = [PageName { table: TableId { epoch: 10, number: 0 }, ..page }, PageName { owner: "b", ..page }];
    assert_eq!(ready(sweep(&deleted, "a", &others.map(|page| page.to_string().into()), 0)), Ok(Swept::Deleted(0)));
    for state in [None, Some(unreadable)] {
        assert_eq!(ready(sweep(&Only(state), "a", &[page.to_string().into()], 0)), Ok(Swept::Orphaned));
    }
}
