//! Random commands keep the store consistent with a model of it.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use statemachine::Time;

use super::{Command, FILE_BYTES_MAX, Replacement, VALUE_BYTES_MAX, check_name};
use crate::{Rejection, Sealed, State};

/// The first byte stands for the plaintext, and `nonce` makes the tag unique.
fn sealed(key: u64, plaintext: u8, nonce: usize) -> Sealed {
    Sealed { key, bytes: [&[plaintext][..], &(nonce as u128).to_le_bytes()].concat().into() }
}

fn run(state: &mut State, command: Command) -> Result<usize, Rejection> {
    let events = state.decide(Time(5), &command.into())?;
    for event in &events {
        state.apply(Time(5), event);
    }
    Ok(events.len())
}

fn set(name: &str, value: Sealed, same_as: Option<Time>) -> Command {
    Command::SetSecret { name: name.into(), value, same_as, deploys: true, force: false }
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(57), failure_persistence: None, ..Config::default() })]

    #[test]
    fn the_current_value_is_the_last_one_set(steps in prop::collection::vec((0..6u8, 0..3u8, 0..3u8), 0..60)) {
        let (mut state, mut model, mut key) = (State::default(), BTreeMap::new(), 1);
        for (step, (kind, name, plaintext)) in steps.into_iter().enumerate() {
            let name = format!("shop/{name}");
            let values = state.secrets.secrets.get(&*name).map_or_default(|it| it.values.clone());
            match kind {
                0..3 => {
                    let same_as = values.iter().find(|(_, it)| it.bytes[0] == plaintext).map(|it| *it.0);
                    let events = run(&mut state, set(&name, sealed(key, plaintext, step << 16), same_as));
                    prop_assert_eq!(events, Ok(usize::from(model.insert(name, plaintext) != Some(plaintext))));
                }
                3 => {
                    let removed = run(&mut state, Command::RemoveSecret { name: name.as_str().into() });
                    prop_assert_eq!(removed.is_ok(), model.remove(&name).is_some());
                }
                4 => {
                    let values = values.keys().map(|it| (name.as_str().into(), *it)).collect();
                    run(&mut state, Command::CollectContents { values, files: Vec::new() })?;
                }
                _ => {
                    key += 1;
                    run(&mut state, Command::ActivateKey { key })?;
                    let again = |(index, it): (usize, &Sealed)| Replacement::of(it, sealed(key, it.bytes[0], (step << 16) + index));
                    let values = state.sealed().iter().enumerate().map(again).collect();
                    run(&mut state, Command::ResealValues { values })?;
                }
            }
            let current = state.secrets.secrets.iter().map(|(name, it)| (name.to_string(), it.values[&it.current].bytes[0]));
            prop_assert_eq!(&current.collect::<BTreeMap<_, _>>(), &model);
            prop_assert!(state.sealed().iter().all(|it| it.key == key));
        }
    }
}

#[test]
fn a_content_is_stored_once_and_counts_for_each_uploader() {
    let (mut state, content) = (State::default(), Bytes::from(vec![0; FILE_BYTES_MAX]));
    let mut store = |number: usize, uploader: &str| {
        let (digest, content) = (format!("{number:064x}").into(), content.clone());
        run(&mut state, Command::StoreFile { digest, content, uploader: uploader.into() })
    };
    assert!((0..16).all(|it| store(it, "a").is_ok()));
    assert!(matches!(store(16, "a"), Err(Rejection::Conflict(it)) if it.contains("256 MiB")));
    assert_eq!((store(0, "a"), store(0, "b")), (Ok(1), Ok(1)));
    let shared: Vec<_> = state.secrets.files.values().map(|it| it.is_from("b")).collect();
    assert_eq!(shared, (0..16).map(|it| it == 0).collect::<Vec<_>>());
}

#[test]
fn one_folder_cannot_fill_the_store() {
    let (mut state, value) =
        (State::default(), Sealed { key: 1, bytes: vec![0; VALUE_BYTES_MAX].into() });
    assert!(
        (0..32).all(|it| run(&mut state, set(&format!("a/{it}"), value.clone(), None)).is_ok())
    );
    assert!(matches!(
        run(&mut state, set("a/x", value.clone(), None)),
        Err(Rejection::Conflict(_))
    ));
    assert_eq!(run(&mut state, set("b/x", value, None)), Ok(1));
}

#[test]
fn names_are_paths_without_special_segments() {
    assert!(["a", "shop/DB_password.1"].into_iter().all(|it| check_name(it).is_ok()));
    for name in ["", "/a", "a/", "a//b", "a/../b", "a b", "a:b", "ä", &"a".repeat(256)] {
        assert!(check_name(name).is_err(), "{name}");
    }
}
