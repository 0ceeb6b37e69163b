//! Tests of the `MessagePack` decoder.

use std::collections::BTreeMap;
use std::fmt::Debug;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::*;

/// Checks that a value round-trips and that truncation is detected.
fn check<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) {
    let bytes = rmp_serde::to_vec_named(value).expect("encoded");
    let mut reader = Reader(&bytes);
    assert_eq!(T::deserialize(&mut reader).expect("decoded"), *value);
    assert!(reader.0.is_empty());
    for length in 0..bytes.len().min(50) {
        T::deserialize(&mut Reader(&bytes[..length])).expect_err("the input is truncated");
    }
}

#[test]
fn numbers_of_all_widths_are_read() {
    for width in 0..64 {
        check(&(u64::MAX >> width));
        check(&(i64::MAX >> width));
        check(&(i64::MIN >> width));
    }
    check(&(0.5_f32, 0.1_f64, true, false));
}

#[test]
fn text_and_lists_of_all_lengths_are_read() {
    for length in [0, 15, 16, 31, 32, 255, 256, 65_535, 65_536] {
        check(&"x".repeat(length));
        check(&ByteBuf::from(vec![7; length]));
        check(&vec![Some(false); length]);
        check(&(0..length).map(|key| (key, None)).collect::<BTreeMap<usize, Option<u8>>>());
    }
}

#[test]
fn variants_are_read() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Kind {
        Plain,
        One(i8),
        Two(u8, String),
        Named { size: u64 },
    }
    check(&[Kind::Plain, Kind::One(-3), Kind::Two(1, "a".into()), Kind::Named { size: 4 }]);
}

#[test]
fn addresses_and_units_are_read() {
    let addresses = ["10.0.0.1:80", "[::1]:80"];
    check(&addresses.map(|text| text.parse::<std::net::SocketAddr>().expect("an address")));
    check(&(
        std::marker::PhantomData::<u8>,
        (),
        'x',
        std::time::Duration::from_millis(1500),
        1..=2,
    ));
}

#[test]
fn unknown_fields_are_skipped() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Known {
        a: u8,
    }
    let read = |depth| {
        let deep = [vec![0x91; depth], vec![0x81, 1, 0xcb, 0, 0, 0, 0, 0, 0, 0, 0]].concat();
        let bytes = [&b"\x82\xa1x"[..], &deep, b"\xa1a\x05"].concat();
        Known::deserialize(&mut Reader(&bytes))
    };
    assert_eq!(read(50), Ok(Known { a: 5 }));
    read(100_000).expect_err("nothing is that deep");
}

#[test]
fn malformed_input_is_rejected() {
    let read = |bytes: &[u8]| Vec::<(u8, String)>::deserialize(&mut Reader(bytes));
    assert_eq!(read(b"\x91\x92\x01\xa1a"), Ok(vec![(1, "a".into())]));
    for bytes in [
        &b"\xc1"[..],
        b"\xdd\xff\xff\xff\xff",      // The length exceeds the input.
        b"\x91\x93\x01\xa1a\x02",     // Three elements instead of two.
        b"\x91\x92\xcd\x01\x00\xa1a", // Out of range for u8.
        b"\x91\x92\x01\xa1\xff",      // Invalid UTF-8.
    ] {
        read(bytes).expect_err("malformed");
    }
}
