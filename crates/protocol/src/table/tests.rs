use super::*;
use crate::{
    address::check_name,
    limits::{TABLE_KEY_BYTES_MAX, TABLE_ROW_BYTES_MAX},
    state::hex,
};
use proptest::prelude::*;

const TABLE: TableId = TableId { epoch: 7, number: 1 };

fn row(shape: u8, value: &[u8]) -> Row {
    Row { shape: RowShape::new(&[shape]), value: value.to_vec().into() }
}

fn leaf() -> Page {
    Page::Leaf(vec![(1.into(), row(2, b"a")), (2.into(), row(3, b"")), (300.into(), row(2, b"bc"))])
}

fn root() -> TableRoot {
    let mut root = TableRoot::default();
    let top = Some(leaf().seal(TABLE, Slot::first(4)).0.pointer);
    root.tree =
        Some(Tree { id: TABLE, top, next_page: 5, dead: vec![3], shapes: [(RowShape::new(&[2]).hash(), 2)].into() });
    root.insert(mixed_key(), row(2, b"x")).unwrap();
    root.remove(2.into());
    root
}

fn mixed_key() -> Key {
    Key::new(&[
        KeyPart::Signed(-300),
        KeyPart::Text("a\0\n".into()),
        KeyPart::Bytes(vec![255]),
        KeyPart::Uuid([17; 16]),
    ])
}

/// The alphabets are small, so that tuples often differ only in a later part.
fn tuple() -> impl Strategy<Value = (Vec<u8>, i128, String, u128)> {
    let bytes = prop::collection::vec(prop::sample::select(&[0, 1, 255][..]), 0..3);
    let signed = prop_oneof![-1..1_i128, (any::<i128>(), 0..128).prop_map(|(number, shift)| number >> shift)];
    (bytes, signed, "[\0é]{0,2}", (any::<u128>(), 0..128).prop_map(|(number, shift)| number >> shift))
}

proptest! {
    #[test]
    fn keys_sort_like_their_values_and_are_decoded(tuples in prop::collection::btree_set(tuple(), 0..100)) {
        let mut previous = Key::default();
        for (bytes, signed, text, unsigned) in tuples {
            let signed = u128::try_from(signed).map_or(KeyPart::Signed(signed), KeyPart::Unsigned);
            let parts = vec![KeyPart::Bytes(bytes), signed, KeyPart::Text(text), KeyPart::Unsigned(unsigned)];
            let key = Key::new(&parts);
            prop_assert!(previous < key);
            prop_assert_eq!(key.parts(), Some(parts));
            previous = key;
        }
    }
}

#[test]
fn integers_sort_across_every_change_of_their_length() {
    let near = |bit: u32| [-1, 0, 1].map(|offset| (1_i128 << bit) + offset);
    let mut numbers = Vec::from_iter((2..127).flat_map(near).flat_map(|number| [number, -number]));
    numbers.extend([i128::MIN, -1, 0, i128::MAX]);
    numbers.sort_unstable();
    let keys = Vec::from_iter(numbers.iter().map(|number| Key::new(&[KeyPart::Signed(*number)])));
    assert!(keys.is_sorted_by(|one, next| one < next));
    assert!(keys.iter().map(Key::to_string).eq(numbers.iter().map(i128::to_string)));
}

#[test]
fn a_key_is_displayed_without_control_characters() {
    assert_eq!(mixed_key().to_string(), r#"(-300, "a\0\n", 0xff, 11111111-1111-1111-1111-111111111111)"#);
}

#[test]
fn the_stored_format_does_not_change() {
    let (child, leaf) = leaf().seal(TABLE, Slot::first(4));
    let (_, branch) = Page::Branch(vec![child]).seal(TABLE, Slot::first(5));
    let expected = [
        "010002010201030302410101016102410202000342012c01026263",
        "0101010241010400590c8514da41f22c0003",
        "01010701010400590c8514da41f22c0003050103018b8ac9fab7d9b3996402010102021d3dfed4026100ff0a0001ff0003111111111111111111111111111111110101780241020000",
    ];
    assert_eq!([hex(&leaf.0), hex(&branch.0), hex(&root().encode())], expected);
}

#[test]
fn a_page_opens_only_if_it_matches_its_pointer() {
    let (Child { pointer, .. }, bytes) = leaf().seal(TABLE, Slot::first(4));
    assert_eq!(Page::open(TABLE, &pointer, Some(&bytes)), Ok(leaf()));
    assert_eq!(Page::open(TABLE, &pointer, None), Err(Unreadable::Missing));
    assert_eq!(Page::open(TableId { number: 2, ..TABLE }, &pointer, Some(&bytes)), Err(Unreadable::Mismatch));
    assert_eq!(Page::open(TABLE, &PagePointer { rows: 4, ..pointer }, Some(&bytes)), Err(Unreadable::Malformed));
    for bit in 0..bytes.0.len() * 8 {
        let mut damaged = bytes.0.to_vec();
        damaged[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(Page::open(TABLE, &pointer, Some(&damaged.into())), Err(Unreadable::Mismatch));
    }
}

#[test]
fn a_truncated_or_newer_root_is_refused() {
    let bytes = bytes::Bytes::from(root().encode());
    assert_eq!(TableRoot::decode(&bytes), Ok(root()));
    (0..bytes.len()).for_each(|end| assert_eq!(TableRoot::decode(&bytes.slice(..end)), Err(Unreadable::Malformed)));
    assert_eq!(TableRoot::decode(&vec![2].into()), Err(Unreadable::Format(2)));
}

#[test]
fn a_row_that_is_too_large_changes_nothing() {
    let mut table = root();
    let long = Key::new(&[KeyPart::Text("k".repeat(TABLE_KEY_BYTES_MAX))]);
    let error = table.insert(2.into(), row(2, &vec![0; TABLE_ROW_BYTES_MAX + 1])).unwrap_err();
    assert!(error.to_string().starts_with("the row 2 has 65537 bytes, but the limit is 65536"), "{error}");
    assert_eq!(table.insert(long.clone(), row(2, b"")), Err(TooLarge::Key(long.size())));
    table.remove(long);
    assert_eq!(table, root());
    assert_eq!(table.insert(2.into(), row(2, &vec![0; TABLE_ROW_BYTES_MAX])), Ok(()));
}

#[test]
fn pages_and_actors_have_different_names() {
    let name = PageName { owner: "a/1-2.3", table: TABLE, slot: Slot::first(12).other() };
    let text = "\x01a/1-2.3\x017-1/12.1";
    assert_eq!((&*name.to_string(), PageName::parse(text)), (text, Some(name)));
    assert!(check_name(text).is_err());
    assert_eq!(["a/7-1/12.1", "\x01a\x017-1/12.2", "\x01a\x017-1/012.1", "\x01a"].map(PageName::parse), [None; 4]);
}
