//! States that one version of a type saves and another one loads.

use super::{Durable, Keepable, SavedField, read_fields};
use crate::Actor;

fn saved<S: Keepable + 'static>(state: &S, carried: &[SavedField]) -> Vec<u8> {
    Durable::whole().write(state, carried).unwrap()
}

/// Loads a state with the options of the type, and returns it with the bytes of its next save.
fn load_with<S: Keepable + Default + 'static>(durable: &Durable<S>, state: &[u8]) -> (S, Vec<u8>) {
    let mut loaded = S::default();
    let carried = durable.read(&mut loaded, state).unwrap();
    let again = durable.write(&loaded, &carried).unwrap();
    (loaded, again)
}

fn load<S: Keepable + Default + 'static>(state: &[u8]) -> (S, Vec<u8>) {
    load_with(&Durable::whole(), state)
}

fn load_actor<A: Actor + Keepable + Default>(state: &[u8]) -> (A, Vec<u8>) {
    load_with(&A::durable().unwrap(), state)
}

macro_rules! versions {
    ($($name:ident { $($fields:tt)* })*) => {$(
        #[crate::data]
        #[derive(Debug, Default, PartialEq)]
        struct $name { $($fields)* }
    )*};
}

#[test]
fn a_value_survives_every_way_of_renaming_its_field() {
    versions! {
        First { a: u32 }
        Second { #[data(was = "a")] b: u32 }
        Twice { #[data(was = "b")] c: u32 }
        Listed { #[data(was = ["a", "b"])] c: u32 }
        WithoutWas { b: u32 }
        BySerde { #[serde(rename = "x")] a: u32 }
    }
    let first = saved(&First { a: 7 }, &[]);
    let second = load::<Second>(&first).1;
    assert_eq!(load::<First>(&second).0.a, 7);
    assert_eq!(load::<Twice>(&second).0.c, 7);
    assert_eq!(load::<WithoutWas>(&second).0.b, 7);
    assert_eq!(load::<Second>(&load::<Twice>(&second).1).0.b, 7);
    for state in [&first, &second, &saved(&WithoutWas { b: 7 }, &[])] {
        assert_eq!(load::<Listed>(state).0.c, 7);
    }
    assert_eq!(load::<First>(&load::<BySerde>(&first).1).0.a, 7);
}

#[test]
fn a_new_field_can_take_the_former_name_of_another() {
    versions! {
        First { name: u32 }
        Second { name: u32, #[data(was = "name")] title: u32 }
        Third { name: u32, title: u32 }
    }
    assert_eq!(load::<Second>(&saved(&First { name: 7 }, &[])).0, Second { name: 0, title: 7 });
    let second = saved(&Second { name: 1, title: 7 }, &[]);
    assert_eq!(load::<Second>(&second).0, Second { name: 1, title: 7 });
    assert_eq!(load::<Third>(&second).0, Third { name: 1, title: 7 });
    let (first, rolled_back) = load::<First>(&second);
    assert_eq!((first.name, load::<Second>(&rolled_back).0), (7, Second { name: 1, title: 7 }));
}

#[test]
fn variants_and_opaque_types_can_be_renamed() {
    #[crate::data]
    #[derive(Debug, Default, PartialEq)]
    enum Before {
        #[default]
        Open,
        Paid(u8),
    }
    #[crate::data]
    #[derive(Debug, Default, PartialEq)]
    enum After {
        #[data(was = "Paid")]
        Settled(u16),
        #[default]
        Open,
    }
    let (after, again) = load::<After>(&saved(&Before::Paid(3), &[]));
    assert_eq!((after, load::<Before>(&again).0), (After::Settled(3), Before::Paid(3)));
    assert_eq!(serde_json::from_str::<After>(r#"{"Paid": 3}"#).unwrap(), After::Settled(3));

    #[crate::data(opaque = "v1")]
    struct Tree(Vec<Self>);
    #[crate::data(opaque = "v1", was = "Tree")]
    #[derive(Default)]
    struct Node(Vec<Self>);
    assert_eq!(load::<Node>(&saved(&Tree(vec![Tree(Vec::new())]), &[])).0.0.len(), 1);
}

versions! {
    Cents { cents: u32 }
    Euros { euros: u32 }
    Amount { amount: String }
}

impl From<Cents> for Euros {
    fn from(old: Cents) -> Self {
        Self { euros: old.cents / 100 }
    }
}

impl From<Euros> for Amount {
    fn from(old: Euros) -> Self {
        Self { amount: format!("{} EUR", old.euros) }
    }
}

#[crate::actor("test.euros", durable, upgrade_from = Cents)]
impl Euros {}

#[crate::actor("test.amount", durable, upgrade_from = [Cents, Euros], purge = "note")]
impl Amount {}

#[test]
fn an_upgrade_applies_beside_carried_fields_and_the_earlier_version_refuses_the_result() {
    versions! { Noted { cents: u32, note: u8 } }
    let (_, carrying) = load::<Cents>(&saved(&Noted { cents: 500, note: 1 }, &[]));
    let (euros, upgraded) = load_actor::<Euros>(&carrying);
    assert_eq!(euros.euros, 5);
    let refused = Durable::whole().read(&mut Cents::default(), &load_actor::<Euros>(&upgraded).1).unwrap_err();
    assert!(refused.to_string().contains("has converted it from this type"), "{refused}");
    assert_eq!(load_with::<Cents>(&Durable::whole().purge("#converted"), &upgraded).0.cents, 0);
    let back = Durable::whole().upgrade_from(|actor: &mut Cents, old: Euros| actor.cents = old.euros * 100);
    assert_eq!(load::<Cents>(&load_with(&back, &upgraded).1).0.cents, 500);
}

#[test]
fn an_upgrade_between_compatible_types_is_applied_once() {
    versions! { Wide { cents: u64 } }
    let durable =
        Durable::whole().upgrade_from(|actor: &mut Wide, old: Cents| actor.cents = u64::from(old.cents) * 100);
    let (_, upgraded) = load_with(&durable, &saved(&Cents { cents: 12 }, &[]));
    assert_eq!(load_with(&durable, &upgraded).1, upgraded);
    assert!(Durable::whole().read(&mut Cents::default(), &load::<Wide>(&upgraded).1).is_err());
    // A worker without the upgrade reads the converted value, and carries the marker.
    let carried = &read_fields(&upgraded).unwrap()[1..];
    assert_eq!(load_with(&durable, &saved(&Cents { cents: 1200 }, carried)).0.cents, 1200);
}

#[test]
fn a_state_that_was_converted_without_a_marker_keeps_its_value_when_its_field_is_widened() {
    versions! {
        First { amount: u32, factor: u32 }
        Second { amount: u32 }
        Third { amount: u64 }
    }
    let durable =
        Durable::whole().upgrade_from(|actor: &mut Third, old: First| actor.amount = (old.amount * old.factor).into());
    assert_eq!(load_with(&durable, &saved(&Second { amount: 500 }, &[])).0.amount, 500);
    assert_eq!(load_with(&durable, &saved(&First { amount: 5, factor: 100 }, &[])).0.amount, 500);
}

#[test]
fn a_state_that_is_older_than_a_renamed_field_is_converted() {
    versions! {
        First { amount: u32 }
        Second { amount: u32, note: String }
        Third { amount: u64, #[data(was = "note")] memo: String }
    }
    let durable =
        Durable::whole().upgrade_from(|actor: &mut Third, old: Second| actor.amount = (old.amount * 100).into());
    assert_eq!(load_with(&durable, &saved(&First { amount: 5 }, &[])).0.amount, 500);
}

#[test]
fn an_upgrade_that_was_added_too_late_applies_once_the_new_field_is_purged() {
    let (_, reset) = load::<Euros>(&saved(&Cents { cents: 500 }, &[]));
    let (skipped, state) = load_actor::<Euros>(&load_actor::<Euros>(&reset).1);
    assert_eq!((skipped.euros, load::<Cents>(&state).0.cents), (0, 500));
    let purging = Euros::durable().unwrap().purge("euros");
    let (converted, state) = load_with(&purging, &state);
    assert_eq!((converted.euros, load_with(&purging, &state).0.euros), (5, 5));
}

#[test]
fn upgrades_chain_and_a_purged_field_is_removed() {
    versions! { Noted { cents: u32, note: u8, other: u8 } }
    assert_eq!(load_actor::<Amount>(&saved(&Euros { euros: 2 }, &[])).0.amount, "2 EUR");
    let (amount, again) = load_actor::<Amount>(&saved(&Noted { cents: 500, note: 1, other: 2 }, &[]));
    let names: Vec<_> = read_fields(&again)
        .unwrap()
        .into_iter()
        .map(|field| field.name)
        .filter(|name| !name.starts_with('#'))
        .collect();
    assert_eq!((&*amount.amount, &*names.join(" ")), ("5 EUR", "amount other"));
}

#[cfg(all(feature = "chrono", feature = "jiff", feature = "time", feature = "uuid"))]
mod libraries {
    use super::*;
    use crate::{
        FromKey,
        runtime::state::json::{state_from_json, state_to_json},
    };
    use serde_json::json;
    use std::{collections::BTreeMap, fmt::Debug};
    use uuid::Uuid;

    const ID: &str = "67e55044-10b1-426f-9247-bb680e5fe0c8";

    /// Checks that a value is shown like this, and survives an export, JSON and a reader that skips it.
    #[track_caller]
    fn assert_shown<T: Keepable + Debug + 'static>(value: T, shown: impl Into<serde_json::Value>) {
        let state = saved(&value, &[]);
        let (values, shapes) = state_to_json(&state).unwrap();
        assert_eq!(values[""], shown.into());
        assert_eq!(state_from_json(&values, &shapes).unwrap(), state);
        let from_json: T = serde_json::from_str(&serde_json::to_string(&value).unwrap()).unwrap();
        assert_eq!(format!("{from_json:?}"), format!("{value:?}"));
        assert_eq!(load::<((), u8)>(&saved(&(value, 77_u8), &[])).0, ((), 77));
    }

    #[track_caller]
    fn assert_key<T: Keepable + FromKey + Debug + 'static>(key: &str) {
        assert_shown(T::from_key(key).unwrap(), key);
        assert!(T::from_key("nonsense").is_err());
    }

    #[test]
    fn a_date_or_a_time_has_one_spelling_as_a_key() {
        #[track_caller]
        fn assert_respelled<T: FromKey + Debug>(key: &str, canonical: &str) {
            let error = T::from_key(key).unwrap_err().to_string();
            assert!(error.contains(&format!("Write it as {canonical:?}")), "{error}");
            T::from_key(canonical).unwrap();
        }
        let utc = "2024-02-29T03:05:09Z";
        assert_respelled::<chrono::NaiveDate>("2024-2-9", "2024-02-09");
        assert_respelled::<chrono::NaiveTime>("3:05", "03:05:00");
        assert_respelled::<chrono::DateTime<chrono::Utc>>("2024-02-29T04:05:09+01:00", utc);
        assert_respelled::<jiff::civil::Date>("20240209", "2024-02-09");
        assert_respelled::<jiff::Timestamp>("2024-02-29T03:05:09+00:00", utc);
        assert_respelled::<time::Date>("2024-040", "2024-02-09");
        assert_respelled::<time::Time>("03:05:10.500", "03:05:10.5");
        assert_respelled::<time::OffsetDateTime>("2024-02-29T03:05:09+00:00", utc);
    }

    #[test]
    fn library_types_are_keys_and_are_shown_as_text() {
        let date = "2024-02-29";
        let time = "13:05:09.250";
        let local = "2024-02-29T13:05:09";
        assert_key::<Uuid>(ID);
        assert!(
            [ID.to_uppercase(), ID.replace('-', "")].iter().all(|key| Uuid::from_key(key).is_err()),
            "one UUID is one actor"
        );
        assert_key::<chrono::DateTime<chrono::Utc>>("2024-02-29T13:05:09Z");
        assert_key::<chrono::DateTime<chrono::FixedOffset>>("2024-02-29T13:05:09-03:30");
        assert_key::<chrono::NaiveDate>(date);
        assert_key::<chrono::NaiveTime>(time);
        assert_key::<chrono::NaiveDateTime>(local);
        assert_shown(chrono::TimeDelta::milliseconds(1500), json!([1, 500_000_000]));
        assert_shown(chrono::Weekday::Fri, "Fri");
        assert_key::<jiff::Timestamp>("2024-02-29T13:05:09Z");
        assert_key::<jiff::ZonedDateTime>("2024-02-29T13:05:09+02:00[+02:00]");
        assert_key::<jiff::civil::Date>(date);
        assert_key::<jiff::civil::Time>("13:05:09.25");
        assert_key::<jiff::civil::DateTime>(local);
        assert_shown(jiff::Span::new().days(3), "P3D");
        assert_shown(jiff::SignedDuration::from_mins(90), "PT1H30M");
        assert_key::<time::Date>(date);
        assert_key::<time::Time>("13:05:09.25");
        assert_key::<time::PrimitiveDateTime>(local);
        assert_key::<time::OffsetDateTime>("2024-02-29T13:05:09-03:30");
        assert_shown(time::UtcDateTime::from_key("2024-02-29T13:05:09Z").unwrap(), local);
        assert_shown(time::UtcOffset::UTC, "+00:00");
        assert_shown(time::Duration::seconds(-2), json!([-2, 0]));
    }

    #[test]
    fn an_opaque_field_migrates_and_can_then_be_reordered() {
        versions! {
            Order { qty: u32, cents: u32 }
            Reordered { cents: u32, qty: u32 }
            Opaque { #[data(opaque = "v1")] orders: BTreeMap<Uuid, Order> }
            Migrated { #[data(was_opaque = "v1")] orders: BTreeMap<Uuid, Order> }
            Later { orders: BTreeMap<Uuid, Reordered> }
        }
        let id: Uuid = ID.parse().unwrap();
        let opaque = saved(&Opaque { orders: [(id, Order { qty: 2, cents: 999 })].into() }, &[]);
        let refused = Durable::whole().read(&mut Later::default(), &opaque).unwrap_err();
        assert!(refused.to_string().contains("was_opaque"), "{refused}");
        let (_, migrated) = load::<Migrated>(&opaque);
        assert_eq!(state_to_json(&migrated).unwrap().0, json!({ "orders": { ID: { "qty": 2, "cents": 999 } } }));
        assert_eq!(load::<Later>(&migrated).0.orders[&id], Reordered { cents: 999, qty: 2 });
    }
}
