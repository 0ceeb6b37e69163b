use clap::Parser;
use libprocess::agent::{NAMES, Request, decode};
use libprocess::messages::Named;
use libprocess::messages::agent::ReregisterSlave;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;
use protocol::agents::{self, DestroyedVolume};
use statemachine::testing::World;
use statemachine::{Directive, Effect, EventNumber, Rejection};

use super::directives::Translator;
use super::{admission, report};
use crate::config::Flags;
use crate::wire::convert;

/// A re-registration of Mesos 1.11.0 with two tasks, an executor and the volume `table` of role `db`.
const RECORDED: &[u8] = include_bytes!("../../../tests/v0/reregister-1.11.0.bin");

#[derive(Parser)]
struct Cli {
    #[command(flatten)]
    config: Flags,
}

fn hello(body: &[u8]) -> Option<agents::Hello> {
    let Ok(Request::Register(message)) = decode(ReregisterSlave::NAME, body) else { return None };
    report::hello(*message, &"slave(1)@10.0.0.1:5051".parse().expect("a pid"), false).ok()
}

/// Decides a registration, unless it is invalid. The world checks the invariants of the state.
fn register(world: &mut World, body: &[u8]) -> Option<Result<(), Rejection>> {
    let config = Cli::try_parse_from(["master", "--work-dir", "d"]).expect("flags").config;
    let (hello, session) = (hello(body)?, world.session());
    let register = convert::agent::read(&world.state, &config, &hello, session).ok()?;
    let command = convert::agent::command(&world.state, &hello, register).ok()?;
    let planned = admission::plan(command, &world.state, EventNumber(0));
    Some(planned.and_then(|command| world.ask(command)).map(drop))
}

#[test]
fn a_repeated_registration_is_not_an_adoption() {
    let mut world = World::at_latest_level();
    assert_eq!(register(&mut world, RECORDED), Some(Ok(())));
    let adopted = world.state.clone();
    assert_eq!((adopted.tasks.len(), adopted.executors.len()), (2, 1));
    assert_eq!(register(&mut world, RECORDED), Some(Ok(())));
    assert_eq!(world.state.cluster.events.0, adopted.cluster.events.0 + 1);
    assert_eq!(world.state.tasks, adopted.tasks);
}

#[test]
fn only_a_destroyed_volume_is_removed_from_the_agent() {
    let hello = hello(RECORDED).expect("valid");
    let reported = convert::resources::read(&hello.checkpointed_resources).expect("valid");
    let mut translator = Translator::new(&hello, &reported);
    let same = agents::Resources { total: hello.checkpointed_resources, ..Default::default() };
    assert_eq!(translator.resources(&same), Ok(None));
    assert!(translator.resources(&agents::Resources::default()).is_err());
    let destroyed = vec![DestroyedVolume { role: "db".into(), id: "table".into(), index: 1 }];
    let message = translator.resources(&agents::Resources { destroyed, ..Default::default() });
    assert!(matches!(message, Ok(Some(_))));
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(5051),
        failure_persistence: None,
        ..ProptestConfig::with_cases(1024)
    })]

    #[test]
    fn a_corrupt_registration_never_stops_a_task(
        changes in vec(any::<(Index, u8)>(), 1..3),
        is_known: bool,
    ) {
        let mut world = World::at_latest_level();
        if is_known {
            register(&mut world, RECORDED);
        }
        let (mut body, before) = (RECORDED.to_vec(), world.state.cluster.events);
        for (index, byte) in changes {
            *index.get_mut(&mut body) = byte;
        }
        if let Some(Err(rejection)) = register(&mut world, &body) {
            prop_assert!(matches!(rejection, Rejection::Invalid(_)), "{rejection}");
            prop_assert_eq!(world.state.cluster.events, before);
        }
        for effect in world.sent() {
            let Effect::Agent { directive, .. } = effect else { continue };
            let is_harmless = matches!(directive, Directive::Resources { .. } | Directive::Reconcile { .. });
            prop_assert!(is_harmless, "{directive:?}");
        }
    }

    #[test]
    fn only_a_registration_decodes_to_a_registration(
        name in select(NAMES.to_vec()),
        (start, length) in any::<(Index, Index)>(),
        noise in vec(any::<u8>(), 0..8),
    ) {
        let rest = &RECORDED[start.index(RECORDED.len())..];
        for body in [[&rest[..length.index(rest.len())], &noise[..]].concat(), RECORDED.to_vec()] {
            let is_registration = matches!(decode(name, &body), Ok(Request::Register(_)));
            prop_assert!(!is_registration || super::is_registration(name));
        }
    }
}
