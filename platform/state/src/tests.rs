//! Stored events must decode in every later release. Lines are only ever added to a subject's `golden.txt`.

use std::collections::BTreeSet;

use statemachine::Time;

use crate::{Event, State};

/// Each line is the name of an event, and the hexadecimal encoding of a sample.
const SAMPLES: &str = concat!(
    include_str!("audit/golden.txt"),
    include_str!("nodes/golden.txt"),
    include_str!("people/golden.txt"),
    include_str!("namespaces/golden.txt"),
    include_str!("secrets/golden.txt"),
    include_str!("network/golden.txt"),
    include_str!("ingress/golden.txt"),
    include_str!("images/golden.txt"),
    include_str!("conditions/golden.txt"),
    include_str!("logs/golden.txt"),
    include_str!("projects/golden.txt"),
    include_str!("restores/golden.txt"),
    include_str!("usage/golden.txt"),
    include_str!("webhooks/golden.txt"),
    include_str!("backups/golden.txt"),
    include_str!("failover/golden.txt"),
);

fn samples() -> impl Iterator<Item = (&'static str, Vec<u8>, Event)> {
    SAMPLES.lines().filter_map(|line| line.split_once(' ')).map(|(name, hex)| {
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal");
        let bytes: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
        let event = rmp_serde::from_slice(&bytes).expect(name);
        (name, bytes, event)
    })
}

#[test]
fn stored_samples_decode_without_loss() {
    let mut names = BTreeSet::new();
    for (name, bytes, event) in samples() {
        assert_eq!(event.name(), name);
        assert_eq!(rmp_serde::to_vec_named(&event).expect(name), bytes, "{name}");
        names.insert(name);
    }
    let missing: Vec<_> = Event::names().filter(|it| !names.contains(it)).collect();
    assert!(missing.is_empty(), "add samples of {missing:?}");
}

/// A line of the event log is one flat JSON object, and clients reject a duplicate key.
#[test]
fn no_fact_repeats_a_key_of_its_line() {
    for (name, _, event) in samples() {
        let mut keys: BTreeSet<&str> =
            "index term committed time cause principal origin event".split(' ').collect();
        for (key, _) in event.facts() {
            assert!(keys.insert(key), "{name} repeats {key}");
        }
    }
}

#[test]
fn a_snapshot_keeps_the_result_of_every_event() {
    let mut state = State::default();
    for (name, _, event) in samples() {
        state.apply(Time(1), &event);
        let bytes = rmp_serde::to_vec_named(&state).expect(name);
        assert_eq!(rmp_serde::from_slice::<State>(&bytes).expect(name), state, "{name}");
    }
}

#[test]
fn a_rotation_finds_every_sealed_value() {
    let mut state = State::default();
    for (name, _, event) in samples() {
        state.apply(Time(1), &event);
        let stored = format!("{state:?}").matches("Sealed { key").count();
        assert_eq!(state.sealed().len(), stored, "after {name}; extend `visit_sealed`");
    }
}
