//! Random commands against a model of who has which level.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{Config, RngSeed};
use statemachine::Time;

use super::{Command, Level, prefix_of_task};

const NAMES: &[&str] = &["a", "b", "a-b", "A", "", "a.b", "marathon"];
const MEMBERS: &[&str] = &["ann", "bob", "group:dev", "group:", "node:n", "namespace:a", "x\n"];

fn run(state: &mut crate::State, command: Command) -> bool {
    let decided = state.decide(Time(1), &command.into());
    decided.map(|events| events.iter().for_each(|it| state.apply(Time(1), it))).is_ok()
}

fn command() -> impl Strategy<Value = Command> {
    let level = || select(vec![Level::Viewer, Level::Operator]);
    prop_oneof![
        (select(NAMES), select(MEMBERS), level()).prop_map(|(name, member, level)| {
            Command::CreateNamespace { name: name.into(), members: vec![(member.into(), level)] }
        }),
        select(NAMES).prop_map(|name| Command::DeleteNamespace { name: name.into() }),
        (select(NAMES), select(MEMBERS), proptest::option::of(level())).prop_map(
            |(name, member, level)| Command::SetMember {
                namespace: name.into(),
                member: member.into(),
                level
            }
        ),
        (select(NAMES), 0..3_u16, any::<bool>()).prop_map(|(name, port, is_granted)| {
            Command::SetPortGrants { namespace: name.into(), ports: [port].into(), is_granted }
        }),
        (select(NAMES), any::<bool>()).prop_map(|(name, is_isolated)| Command::SetIsolation {
            namespace: name.into(),
            is_isolated
        }),
        (select(MEMBERS), any::<bool>()).prop_map(|(member, is_administrator)| {
            Command::SetAdministrator { member: member.into(), is_administrator }
        }),
    ]
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(95), ..Config::default() })]

    #[test]
    fn permissions_follow_the_accepted_commands(commands in proptest::collection::vec(command(), 0..80)) {
        let mut state = crate::State::default();
        let (mut levels, mut administrators, mut known) = (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
        let (mut granted, mut isolated) = (BTreeMap::new(), BTreeMap::new());
        for command in commands {
            if run(&mut state, command.clone()) {
                match command {
                    Command::CreateNamespace { name, members } => {
                        levels.extend(members.into_iter().map(|(it, level)| ((it, name.clone()), Some(level))));
                    }
                    Command::SetShare { .. } | Command::SetFrameworkGrant { .. } => {}
                    Command::SetPortGrants { namespace, ports, is_granted } => {
                        granted.extend(ports.into_iter().map(|port| ((namespace.to_string(), port), is_granted)));
                    }
                    Command::SetIsolation { namespace, is_isolated } => isolated.extend([(namespace.to_string(), is_isolated)]),
                    Command::DeleteNamespace { name } => {
                        levels.retain(|(_, it), _| *it != name);
                        granted.retain(|(owner, _), _| **owner != *name);
                        isolated.remove(&*name);
                    }
                    Command::SetMember { namespace, member, level } => drop(levels.insert((member, namespace), level)),
                    Command::SetAdministrator { member, is_administrator: true } => drop(administrators.insert(member)),
                    Command::SetAdministrator { member, .. } => drop(administrators.remove(&member)),
                }
            }
            known.extend(levels.keys().map(|(it, _)| it).chain(&administrators).cloned());
            prop_assert_eq!(state.namespaces.check(), Ok(()));
            let own = ["ann", "group:dev"];
            let found = state.namespaces.memberships_of("ann", ["dev"]);
            prop_assert_eq!(found.is_some(), own.iter().any(|it| known.contains(*it)));
            for name in NAMES {
                let ports = (1..3).filter(|port| granted.get(&((*name).to_owned(), *port)) == Some(&true));
                prop_assert!(state.namespaces.ports_of(name).eq(ports));
                prop_assert_eq!(state.namespaces.isolated().contains(*name), isolated.get(*name) == Some(&true));
                let level = |member: &&str| levels.get(&((*member).into(), (*name).into())).copied().flatten();
                let found = found.as_ref().and_then(|it| it.get(*name)).copied();
                prop_assert_eq!(found, own.iter().filter_map(level).max());
            }
            let is_administrator = own.iter().any(|it| administrators.contains(*it));
            prop_assert_eq!(state.namespaces.is_administrator("ann", ["dev"]), is_administrator);
            prop_assert!(!state.namespaces.is_administrator("group:dev", [""; 0]));
            prop_assert_eq!(state.namespaces.memberships_of("node:n", [""; 0]), None);
        }
    }
}

#[test]
fn names_select_their_namespace() {
    let mut state = crate::State::default();
    for name in ["b", "a-b"] {
        let command = Command::CreateNamespace { name: name.into(), members: Vec::new() };
        assert!(run(&mut state, command));
    }
    let (state, text) = (&state.namespaces, |it: Option<&super::Name>| it.map(ToString::to_string));
    for (found, expected) in [
        (state.namespace_of("/b/web"), Some("b")),
        (state.namespace_of("a-b/password"), Some("a-b")),
        (state.namespace_of("/bb/web"), None),
        (state.namespace_of_job("b.backup.daily"), Some("b")),
        (state.namespace_of_job("b"), None),
        (state.namespace_of_label("web-b"), Some("b")),
        (state.namespace_of_label("web-a-b"), Some("a-b")),
        (state.namespace_of_label("b"), None),
    ] {
        assert_eq!(text(found).as_deref(), expected);
    }
    for (id, expected) in [
        ("b_x_web.instance-1._app.1", Some("b")),
        ("b.instance-1._app.1", None),
        ("ct:5:0:b.backup:1.0", Some("b")),
        ("ct:5:0:b:1.0", None),
        ("ct~5~0~b.backup~1.0", Some("b")),
        ("ct~5~0~b_a.instance-x~1.0", Some("b_a")),
        ("b_web", None),
    ] {
        assert_eq!(prefix_of_task(id), expected, "{id}");
    }
}
