//! Values that one version of a type writes and another reads.

use super::*;

fn converted<Old: Schema, New: Schema>(old: &Old) -> Result<New, String> {
    let written = Shape::read(&ShapeWriter::of::<Old>()).unwrap();
    let conversion = Conversion::of_whole(&written, &ShapeWriter::parsed::<New>())?;
    conversion.read(&postcard::to_stdvec(old).unwrap()).map_err(|error| error.to_string())
}

mod old {
    use super::*;
    #[crate::data]
    pub(super) struct Poll {
        pub(super) gone: Vec<Choice>,
        pub(super) votes: u32,
        pub(super) by: BTreeMap<String, (u8, Choice)>,
        pub(super) last: Choice,
        pub(super) always: String,
    }
    #[crate::data]
    pub(super) enum Choice {
        None,
        Other(String),
        Both { one: u16, two: bool },
    }
}

mod new {
    use super::*;
    #[crate::data]
    #[derive(Debug, PartialEq)]
    pub(super) struct Poll {
        pub(super) last: Choice,
        pub(super) votes: u64,
        pub(super) always: Option<String>,
        pub(super) added: Option<u8>,
        #[serde(default)]
        pub(super) more: Vec<u8>,
        pub(super) by: BTreeMap<String, (u16, Choice)>,
    }
    #[crate::data]
    #[derive(Debug, PartialEq)]
    pub(super) enum Choice {
        Added,
        Both { two: bool, three: Option<u8>, one: u32 },
        Other(String),
    }
}

#[test]
fn fields_and_variants_are_found_by_their_names() {
    let both = || old::Choice::Both { one: 300, two: true };
    let by = [("a".to_owned(), (7, both())), ("b".to_owned(), (8, old::Choice::Other("x".into())))];
    let old =
        old::Poll { gone: vec![both(), old::Choice::None], votes: 5, by: by.into(), last: both(), always: "y".into() };
    let new: new::Poll = converted(&old).unwrap();
    let both = || new::Choice::Both { two: true, three: None, one: 300 };
    let by = [("a".to_owned(), (7, both())), ("b".to_owned(), (8, new::Choice::Other("x".into())))];
    let expected =
        new::Poll { last: both(), votes: 5, always: Some("y".into()), added: None, more: vec![], by: by.into() };
    assert_eq!(new, expected);
}

#[test]
fn an_incompatible_value_is_refused_with_the_reason() {
    assert_eq!(converted::<_, u8>(&300_u16).unwrap_err(), "invalid value: integer `300`, expected u8");
    assert_eq!(converted::<_, u8>(&"a".to_owned()).unwrap_err(), "it was written as string and is u8 here");
    assert_eq!(converted::<_, new::Choice>(&old::Choice::None).unwrap_err(), "there is no variant `None` here");
    assert!(converted::<_, u8>(&None::<u8>).is_err() && converted::<_, u64>(&1.5_f64).is_err());
    assert!(converted::<_, (u8, u8)>(&(1_u8, 2_u8, 3_u8)).is_err());
    assert_eq!(
        converted::<_, (Option<u64>, u8, f64, i8)>(&(Some(3_u8), Some(4_u8), 5_u8, 6_u128)),
        Ok((Some(3), 4, 5.0, 6))
    );
}

#[crate::data]
#[derive(Debug, PartialEq)]
struct Nothing;

#[test]
fn new_fields_take_their_defaults() {
    #[crate::data]
    #[derive(Debug, PartialEq)]
    struct Grown {
        text: String,
        #[serde(default = "seven")]
        weight: u8,
        span: std::time::Duration,
    }
    fn seven() -> u8 {
        7
    }
    #[crate::data]
    #[derive(Debug)]
    struct Demanding {
        choice: new::Choice,
    }
    let grown = || Grown { text: String::new(), weight: 7, span: std::time::Duration::ZERO };
    assert_eq!(converted(&Nothing), Ok(grown()));
    assert_eq!((converted(&grown()), converted(&(grown(), 5_u8))), (Ok(Nothing), Ok((Nothing, 5_u8))));
    assert!(
        converted::<_, Demanding>(&Nothing).unwrap_err().contains("field `choice` was not written and has no default")
    );
}

#[test]
fn a_serde_rename_does_not_affect_compatibility() {
    #[crate::data]
    #[serde(transparent)]
    #[derive(Debug, PartialEq)]
    struct Score {
        points: u64,
    }
    #[crate::data]
    struct Before {
        gone: u8,
        high_score: u8,
        votes: u8,
    }
    #[crate::data]
    #[serde(rename_all = "camelCase", deny_unknown_fields)]
    #[derive(Debug, PartialEq)]
    struct After {
        #[data(was = "votes")]
        count: u8,
        high_score: Score,
    }
    let after = converted::<_, After>(&Before { gone: 1, high_score: 2, votes: 3 }).unwrap();
    assert_eq!(after, After { count: 3, high_score: Score { points: 2 } });
    assert_eq!(converted::<_, Before>(&after).map(|before| before.votes), Ok(3));
}

#[test]
fn opaque_fields_are_read_only_under_the_same_label() {
    macro_rules! version {
        ($name:ident, $label:tt, $number:ty) => {
            #[crate::data]
            #[derive(Debug)]
            struct $name {
                number: $number,
                #[data(opaque = $label)]
                id: (u8, u8),
            }
        };
    }
    version!(First, "v1", u8);
    version!(Wider, "v1", u64);
    version!(Other, "v2", u8);
    let first = First { number: 1, id: (2, 3) };
    assert_eq!(converted::<_, Wider>(&first).map(|wider| wider.id), Ok((2, 3)));
    assert!(converted::<_, Other>(&first).unwrap_err().starts_with("field `id`: it was written as the opaque type"));
    assert_eq!(converted(&first), Ok(Nothing), "at the end nobody has to know its length");
    assert!(converted::<_, (Nothing, u8)>(&(first, 4_u8)).is_err());
}

#[test]
fn values_of_the_standard_library_are_skipped_by_their_shape() {
    use std::{net::*, time::*};
    fn skipped<T: Schema>(value: T) {
        assert_eq!(converted(&(value, 77_u8)), Ok(((), 77_u8)));
    }
    skipped((Duration::from_millis(1500), SystemTime::UNIX_EPOCH + Duration::from_secs(9), 'x', 1.5_f32, -7_i128));
    skipped((IpAddr::V4(Ipv4Addr::LOCALHOST), "[::1]:80".parse::<SocketAddr>().unwrap(), Ok::<u8, String>(3)));
    skipped((crate::Address::named("a", true), crate::Json(serde_json::json!({"a": [1]})), [Some(()), None], 200_u8));
}

#[test]
fn a_length_without_data_fails_immediately() {
    let endless = postcard::to_stdvec(&u64::MAX).unwrap();
    let read =
        |written: Shape| Conversion::of_whole(&written, &ShapeWriter::parsed::<()>()).unwrap().read::<()>(&endless);
    assert!(read(ShapeWriter::parsed::<Vec<()>>()).is_ok() && read(ShapeWriter::parsed::<Vec<u8>>()).is_err());
}
