//! Compares the reader with that of `serde_cbor_2`, which release 0.2.0 uses.

use std::collections::BTreeMap;
use std::net::IpAddr;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize, Serializer};

use super::{MAX_DEPTH, ReadError, Reader};

/// Has a variant for each shape of serde's data model.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Sample {
    Unit,
    Nothing(()),
    Numbers(u8, u64, i64, f32, f64),
    Fields {
        flag: bool,
        letter: char,
        text: Option<String>,
    },
    Wrapped(Name),
    Address(IpAddr),
    Hash([u8; 32]),
    List(Vec<Sample>),
    UncountedList(#[serde(serialize_with = "list_without_length")] Vec<Sample>),
    Map(BTreeMap<String, Sample>),
    UncountedMap(#[serde(serialize_with = "map_without_length")] BTreeMap<String, Sample>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Name(String);

fn list_without_length<S: Serializer>(list: &[Sample], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(list.iter().filter(|_| true))
}

fn map_without_length<S: Serializer>(map: &BTreeMap<String, Sample>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(map.iter().filter(|_| true))
}

fn samples() -> impl Strategy<Value = Sample> {
    let leaves = prop_oneof![
        Just(Sample::Unit),
        Just(Sample::Nothing(())),
        any::<(u8, u64, i64, f32, f64)>().prop_map(|(a, b, c, d, e)| Sample::Numbers(a, b, c, d, e)),
        any::<(bool, char, Option<String>)>().prop_map(|(flag, letter, text)| Sample::Fields { flag, letter, text }),
        ".{0,300}".prop_map(|name| Sample::Wrapped(Name(name))),
        any::<IpAddr>().prop_map(Sample::Address),
        any::<[u8; 32]>().prop_map(Sample::Hash),
    ];
    leaves.prop_recursive(3, 20, 4, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..4).prop_map(Sample::List),
            vec(inner.clone(), 0..4).prop_map(Sample::UncountedList),
            btree_map(".{0,4}", inner.clone(), 0..4).prop_map(Sample::Map),
            btree_map(".{0,4}", inner, 0..4).prop_map(Sample::UncountedMap),
        ]
    })
}

fn write(value: &impl Serialize) -> Vec<u8> {
    serde_cbor_2::ser::to_vec_packed(value).unwrap()
}

fn read<'de, T: Deserialize<'de>>(bytes: &'de [u8]) -> Result<(T, &'de [u8]), ReadError> {
    let mut reader = Reader::new(bytes);
    let value = T::deserialize(&mut reader)?;
    Ok((value, reader.rest()))
}

proptest! {
    #[test]
    fn both_readers_read_what_was_written(sample in samples()) {
        let mut bytes = write(&sample);
        prop_assert_eq!(&serde_cbor_2::from_slice::<Sample>(&bytes).unwrap(), &sample);
        bytes.extend(b"rest");
        prop_assert_eq!(read::<IgnoredAny>(&bytes), Ok((IgnoredAny, &b"rest"[..])));
        prop_assert_eq!(read::<Sample>(&bytes), Ok((sample, &b"rest"[..])));
    }

    #[test]
    fn a_value_that_is_cut_off_is_an_error(sample in samples(), cut: prop::sample::Index) {
        let bytes = write(&sample);
        prop_assert_eq!(read::<Sample>(&bytes[..cut.index(bytes.len())]), Err(ReadError::Incomplete));
    }

    #[test]
    fn a_damaged_value_that_both_readers_accept_is_the_same(sample in samples(), at: prop::sample::Index, byte: u8) {
        let mut bytes = write(&sample);
        *at.get_mut(&mut bytes) = byte;
        if let (Ok((ours, _)), Ok(theirs)) = (read::<Sample>(&bytes), serde_cbor_2::from_slice::<Sample>(&bytes)) {
            // A damaged number can be NaN, which is not equal to itself.
            prop_assert_eq!(format!("{ours:?}"), format!("{theirs:?}"));
        }
    }
}

#[test]
fn numbers_keep_their_limits() {
    let limits = (u64::MAX, i64::MIN, i64::MAX, -1_i8);
    assert_eq!(read(&write(&limits)), Ok((limits, &[][..])));
    assert_eq!(read::<u8>(&write(&256)), Err(ReadError::OtherType));
    assert_eq!(read::<u64>(&write(&-1)), Err(ReadError::OtherType));
}

#[test]
fn texts_and_bytes_are_borrowed() {
    assert_eq!(read(b"\x62ab"), Ok(("ab", &[][..])));
    assert_eq!(read(b"\x42ab"), Ok((&b"ab"[..], &[][..])));
    assert_eq!(read::<&str>(b"\x62a\xff"), Err(ReadError::Syntax));
}

#[test]
fn entries_that_the_type_does_not_read_are_an_error() {
    assert_eq!(read::<(u8, u8)>(b"\x83\x01\x02\x03"), Err(ReadError::OtherType));
    assert_eq!(read::<(u8, u8)>(b"\x9f\x01\x02\x03\xff"), Err(ReadError::OtherType));
    assert_eq!(read(b"\x9f\x01\x02\xff"), Ok(((1, 2), &[][..])));
}

#[test]
fn a_variant_must_have_its_content_and_no_other() {
    assert_eq!(read::<Sample>(b"\xa1\x00\xf6"), Err(ReadError::OtherType));
    assert_eq!(read::<Sample>(b"\x01\xf6"), Err(ReadError::OtherType));
}

#[test]
fn a_huge_length_or_depth_is_an_error() {
    let huge_array = b"\x9b\xff\xff\xff\xff\xff\xff\xff\xff";
    assert_eq!(read::<Vec<u64>>(huge_array), Err(ReadError::Incomplete));
    let huge_text = b"\x7b\xff\xff\xff\xff\xff\xff\xff\xff";
    assert_eq!(read::<String>(huge_text), Err(ReadError::Incomplete));

    let nested = |depth| [vec![0x81; depth], vec![0]].concat();
    assert!(read::<IgnoredAny>(&nested(MAX_DEPTH)).is_ok());
    assert_eq!(read::<IgnoredAny>(&nested(MAX_DEPTH + 1)), Err(ReadError::TooDeep));
}
