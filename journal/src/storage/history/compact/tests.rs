//! Tests of compact segments.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde::Serialize;

use super::*;
use crate::storage::history::Segment;
use crate::storage::identity::Identity;
use crate::types::subject::{Subject, Subjects};

fn chain(payloads: impl IntoIterator<Item = Vec<u8>>) -> Vec<Entry> {
    let mut hash = Hash::START;
    let link = |(index, payload): (u64, Vec<u8>)| {
        let (term, kind) =
            (index / 700, if payload.is_empty() { Kind::Blank } else { Kind::Normal });
        hash = hash.link(index, term, kind as u8, &payload);
        Entry { index, term, kind, payload: payload.into(), hash }
    };
    (0..).zip(payloads).map(link).collect()
}

/// Returns a payload with a timestamp and a nested event.
fn repetitive(number: u64) -> Vec<u8> {
    #[derive(Serialize)]
    struct Fields<T> {
        t: u64,
        e: (u64, T),
    }
    let time = 1_800_000_000_000 + number * 9 + number * number % 7;
    let event = Fields { t: time + 5000, e: (number % 13, ("cpus", number % 13 * 1000, number)) };
    let event = Bytes::from(rmp_serde::to_vec_named(&event).expect("encodes"));
    rmp_serde::to_vec_named(&Fields { t: time, e: (30 + number % 2, event) }).expect("encodes")
}

fn unique(number: u64) -> Vec<u8> {
    let mut payload = vec![0; 2003];
    blake3::Hasher::new().update(&number.to_le_bytes()).finalize_xof().fill(&mut payload);
    payload[..3].copy_from_slice(&[0xc5, 0x07, 0xd0]);
    payload
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn any_payloads_round_trip(payloads in prop::collection::vec(any::<Vec<u8>>(), 1..6)) {
        let extremes = [vec![0xcc, 1], [&[0xcf][..], &[0xff; 8], &[0, 0xcd, 1]].concat(), Vec::new()];
        let entries = chain(payloads.into_iter().chain(extremes).cycle().take(80));
        prop_assert_eq!(predict(&entries).map(|(count, _)| count), Some(80));
    }
}

#[test]
fn the_stored_encoding_does_not_change() {
    let (_, body) = predict(&chain((0..2000).map(repetitive))).expect("repetitive");
    assert_eq!((body.len(), &blake3::hash(&body[4..]).to_hex()[..16]), (5178, "86712c6b45b4a001"));
}

#[test]
fn an_altered_block_never_yields_other_entries() {
    for count in [1, 20] {
        let entries = chain((0..count).map(repetitive));
        let blocks = compress(Hash::START, &entries).expect("compresses");
        let block = zstd::decode_all(&blocks[0].1[..]).expect("decompresses");
        let original = Some((Hash::START, entries));
        assert_eq!(decode(0, block.clone().into()), original);
        assert_eq!(decode(1, block.clone().into()), None);
        for position in 0..block.len() {
            let mut altered = block.clone();
            altered[position] ^= 1;
            let decoded = decode(0, altered.into());
            assert!(decoded.is_none() || decoded == original, "byte {position}");
        }
    }
}

#[test]
fn segments_are_compact_only_after_the_directory_allows_it() {
    let dir = tempfile::tempdir().expect("a directory");
    Identity::load_or_create(dir.path()).expect("an identity");
    let entries = chain((0..12_000).map(repetitive).chain((0..80).map(unique)));
    let subjects = Subjects { rules: 1, of: |_| vec![Subject(7)] };
    let size = || {
        let segment =
            Segment::create(dir.path(), Hash::START, &entries, subjects).expect("written");
        segment.verify_file().expect("intact");
        assert_eq!(segment.read(0..u64::MAX).expect("readable"), entries);
        assert_eq!(segment.read(12_050..12_052).expect("readable"), entries[12_050..12_052]);
        assert_eq!(segment.about(Subject(7), 1).expect("indexed"), Some((0..12_080).collect()));
        segment.bytes
    };
    let before = size();
    Identity::raise_format(dir.path(), crate::LATEST_FORMAT).expect("saved");
    Identity::raise_format(dir.path(), 3).expect("does not lower the format");
    let after = size();
    assert!(after * 2 < before, "{before} bytes, then {after}");
}
