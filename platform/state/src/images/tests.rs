//! Random commands keep the images consistent with a model of their tags.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use statemachine::Time;

use super::{
    Command, Digest, LAYERS_MAX, NAMESPACE_IMAGES_MAX, Reference, SUPERSEDED_MS, namespace_of,
};
use crate::{Rejection, State};

fn digest(number: usize) -> Digest {
    format!("sha256:{number:064x}").into()
}

fn push(repository: &str, tag: &str, id: usize) -> Command {
    let layers = [digest(id + 1)].into();
    Command::PushImage { repository: repository.into(), tag: tag.into(), id: digest(id), layers }
}

fn run(state: &mut State, now: Time, command: Command) -> Result<usize, Rejection> {
    let events = state.decide(now, &command.into())?;
    for event in &events {
        state.apply(now, event);
    }
    Ok(events.len())
}

fn collect_all(state: &mut State, now: Time) -> Result<usize, Rejection> {
    let images = state.images.all().map(|(name, id, _)| (name.clone(), id.clone())).collect();
    run(state, now, Command::CollectImages { images })
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(59), failure_persistence: None, ..Config::default() })]

    #[test]
    fn a_tag_names_the_last_image_pushed(steps in prop::collection::vec((0..5u8, 0..3usize, 0..2u8, 0..3usize), 0..60)) {
        let (mut state, mut model, mut now) = (State::default(), BTreeMap::new(), Time(1));
        for (kind, repository, tag, id) in steps {
            let (repository, tag) = (["shop/web", "blog/web", "web"][repository], tag.to_string());
            now = now.after_ms(SUPERSEDED_MS / 3);
            match kind {
                0..3 => {
                    let earlier = model.insert((repository, tag.clone()), id);
                    let events = run(&mut state, now, push(repository, &tag, id));
                    prop_assert_eq!(events, Ok(usize::from(earlier != Some(id))));
                    prop_assert!(earlier.is_none_or(|it| !state.images.is_collectable(repository, &digest(it), now)));
                }
                3 => {
                    let command = Command::RemoveImage { repository: repository.into(), tag: tag.as_str().into() };
                    prop_assert_eq!(run(&mut state, now, command).is_ok(), model.remove(&(repository, tag)).is_some());
                }
                _ => drop(collect_all(&mut state, now)?),
            }
            for ((repository, tag), id) in &model {
                let found = state.images.resolve(Reference { repository, tag, id: None });
                prop_assert_eq!(found.map(|(id, _)| id.clone()), Some(digest(*id)));
            }
        }
        collect_all(&mut state, now.after_ms(SUPERSEDED_MS))?;
        for (name, repository) in &state.images.repositories {
            let is_tagged = |id: &Digest| model.iter().any(|((own, _), it)| *own == &**name && digest(*it) == *id);
            prop_assert!(!repository.images.is_empty() && repository.images.keys().all(is_tagged));
        }
    }
}

#[test]
fn names_are_split_and_checked() {
    let name = format!("mesolith.internal/shop/a/web:1@{}", digest(1));
    let reference = Reference::of_image(&name).expect("a pushed image");
    assert_eq!(
        (reference.repository, reference.tag, reference.id),
        ("shop/a/web", "1", Some(&*digest(1)))
    );
    assert_eq!(["shop/a/web", "web"].map(namespace_of), ["shop", "_"]);
    assert_eq!(Reference::split("web").to_string(), "web:latest");
    for other in ["shop/web", "mesolith.internal.example/web", "mesolith.internal:1/web"] {
        assert_eq!(Reference::of_image(other), None, "{other}");
    }
    for invalid in [
        "",
        "/web",
        "_/web",
        "shop/../blog/web",
        "Shop/web",
        "web:",
        "web:a/b",
        "web@sha256:0",
        &"a".repeat(151),
    ] {
        assert!(Reference::split(invalid).check().is_err(), "{invalid}");
    }
}

#[test]
fn pushes_are_limited() {
    let mut state = State::default();
    for id in 0..NAMESPACE_IMAGES_MAX {
        assert_eq!(run(&mut state, Time(1), push("shop/web", "1", id)), Ok(1));
    }
    let full = run(&mut state, Time(1), push("shop/other", "1", 0));
    assert!(matches!(full, Err(Rejection::Conflict(_))), "{full:?}");
    assert_eq!(run(&mut state, Time(1), push("shop/web", "1", 0)), Ok(1));
    assert_eq!(run(&mut state, Time(1), push("blog/web", "1", 0)), Ok(1));
    for layers in [vec![digest(1); LAYERS_MAX + 1], vec!["sha256:0".into()], vec![digest(7)]] {
        let (repository, tag) = ("blog/web".into(), "2".into());
        let command = Command::PushImage { repository, tag, id: digest(0), layers: layers.into() };
        assert!(run(&mut state, Time(1), command).is_err());
    }
}
