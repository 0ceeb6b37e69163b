//! Every event ever written must still decode. `golden/events.txt` has one line for each: its kind,
//! its name, and its bytes. Lines are only ever added: `UPDATE_GOLDEN=1 cargo test -p statemachine`
//! appends what today's examples encode to, where that is new.

mod examples;

use std::collections::BTreeSet;
use std::fmt::Write;

use examples::examples;
use statemachine::cluster::{FeatureLevel, FeatureLevelRaised};
use statemachine::{Batch, DecodeError, Event, Record, Time};

const GOLDEN: &str = "tests/golden/events.txt";

fn encode(event: &Event) -> Vec<u8> {
    let record = Record {
        cause: "Golden".into(),
        principal: None,
        origin: None,
        events: vec![event.clone()],
    };
    Batch { at: Time(1), records: vec![record] }.encode()
}

fn decode(bytes: &[u8]) -> Event {
    let mut batch = Batch::decode(bytes).expect("a golden batch decodes");
    batch.records.remove(0).events.remove(0)
}

fn line(event: &Event) -> String {
    let hex = encode(event).iter().fold(String::new(), |mut hex, byte| {
        let _ = write!(hex, "{byte:02x}");
        hex
    });
    format!("{} {} {hex}", event.kind(), event.name())
}

fn unhex(text: &str) -> Vec<u8> {
    let digits = |at: usize| u8::from_str_radix(&text[at..at + 2], 16).expect("hex");
    (0..text.len()).step_by(2).map(digits).collect()
}

fn check_skim(bytes: &[u8], event: Event) {
    let skimmed = Batch::skim(bytes).expect("a golden batch decodes");
    let key = match event {
        Event::TaskLaunched(it) => it.key,
        Event::TaskUpdated(it) => it.key,
        Event::TaskAcknowledged(it) => it.key,
        other => return assert_eq!(skimmed, (vec![], vec![other])),
    };
    assert_eq!(skimmed, (vec![&*key.task], vec![]));
}

#[test]
fn every_kind_has_an_example() {
    let covered: BTreeSet<_> = examples().iter().map(Event::kind).collect();
    let all: BTreeSet<_> = Event::KINDS.iter().map(|(kind, _)| *kind).collect();
    assert_eq!(covered, all);
}

#[test]
fn examples_survive_the_round_trip() {
    for event in examples() {
        assert_eq!(decode(&encode(&event)), event);
    }
}

#[test]
fn every_event_ever_written_still_decodes() {
    let mut golden = std::fs::read_to_string(GOLDEN).unwrap_or_default();
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        for event in examples() {
            let line = line(&event);
            if !golden.lines().any(|known| known == line) {
                golden.push_str(&line);
                golden.push('\n');
            }
        }
        std::fs::write(GOLDEN, &golden).expect("write the golden file");
    }
    for line in golden.lines() {
        let [kind, name, hex] = line.split(' ').collect::<Vec<_>>()[..] else {
            panic!("not a golden line: {line}");
        };
        let event = decode(&unhex(hex));
        assert_eq!((event.kind().to_string().as_str(), event.name()), (kind, name));
        check_skim(&unhex(hex), event);
    }
    for event in examples() {
        let line = line(&event);
        assert!(
            golden.lines().any(|known| known == line),
            "{} is encoded in a new way: if that is meant and old entries still decode, run \
             UPDATE_GOLDEN=1 cargo test -p statemachine",
            event.name()
        );
    }
}

#[test]
fn an_unknown_kind_is_named() {
    let known = encode(&examples()[0]);
    // The kind precedes the body, and kind 1 takes one byte.
    let at = known.windows(2).position(|pair| pair == [0x01, 0xc4]).expect("kind 1, binary");
    let mut bytes = known;
    bytes[at] = 0x63;
    let error = Batch::decode(&bytes).expect_err("kind 99 does not exist");
    assert_eq!(error, DecodeError::UnknownKind(99));
}

#[test]
fn new_kinds_require_a_feature_level() {
    for event in examples() {
        let is_released = matches!(event.kind(), 1..=7 | 10..=17 | 20..=34 | 40..=47 | 50..=53 | 60..=67 | 70..=74);
        assert_eq!(event.feature_level() <= FeatureLevel::MINIMUM, is_released, "{}", event.name());
    }
}

#[test]
fn an_unsupported_feature_level_is_not_decoded() {
    let mut bytes = encode(&FeatureLevelRaised { level: FeatureLevel::LATEST }.into());
    *bytes.last_mut().expect("the level") += 1;
    let error = Batch::decode(&bytes).expect_err("a newer level");
    assert!(error.to_string().contains("unsupported feature level"), "{error}");
}
