//! Stored events and states must decode in every later release. Lines are only ever added to `golden.txt`.

use std::collections::BTreeSet;

use crate::{Event, State};

/// Each line is the name of an event or `State`, and the hexadecimal encoding of a sample.
const SAMPLES: &str = include_str!("golden.txt");

#[test]
fn stored_samples_decode_without_loss() {
    let mut names = BTreeSet::new();
    for (name, hex) in SAMPLES.lines().filter_map(|line| line.split_once(' ')) {
        let byte = |pair| {
            u8::from_str_radix(str::from_utf8(pair).expect("ASCII"), 16).expect("hexadecimal")
        };
        let bytes: Vec<u8> = hex.as_bytes().chunks(2).map(byte).collect();
        let again = if name == "State" {
            State::decode(&bytes).expect(name).encode()
        } else {
            let event: Event = rmp_serde::from_slice(&bytes).expect(name);
            assert_eq!(event.name(), name);
            rmp_serde::to_vec_named(&event).expect(name)
        };
        assert_eq!(again, bytes, "{name}");
        names.insert(name);
    }
    let missing: Vec<_> =
        Event::NAMES.iter().chain(&["State"]).filter(|it| !names.contains(*it)).collect();
    assert!(missing.is_empty(), "add samples of {missing:?}");
}
