//! Properties of random histories of nodes, and the errors of join tokens.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};

use super::decide::all_names;
use super::*;
use crate::Rejection;

const LIFETIME_MS: u64 = 1_000_000;

fn authority(generation: u64) -> Authority {
    Authority {
        generation,
        certificate: format!("ca{generation}\n").into(),
        chain: "".into(),
        key: Sealed { key: 1, bytes: vec![generation as u8].into() },
        lifetime_ms: LIFETIME_MS,
    }
}

fn node(role: Role, key: u8, ip: u8) -> Node {
    let (key, ip) = (format!("k{key}").into(), Ipv4Addr::new(10, 0, 0, ip).into());
    Node { role, key, ip, alt_names: Vec::new(), generation: 1, expires: Time(LIFETIME_MS) }
}

fn run(state: &mut crate::State, now: u64, command: &Command) -> Result<Vec<Event>, Rejection> {
    let events = decide(state, Time(now), command)?;
    for event in &events {
        state.nodes.apply(Time(now), event);
    }
    Ok(events)
}

fn token(id: &str, role: Role, ttl_ms: u64) -> Command {
    Command::CreateJoinToken { id: id.into(), hash: "hash".into(), role, ttl_ms, creator: None }
}

fn join(token: &str, name: &str, node: Node) -> Command {
    Command::JoinNode { token: token.into(), hash: "hash".into(), name: name.into(), node }
}

#[test]
fn two_nodes_swap_their_addresses_but_no_agent_takes_that_of_a_master() {
    let mut state = managed();
    for (name, role, number) in
        [("m", Role::Master, 1), ("a", Role::Agent, 2), ("b", Role::Agent, 3)]
    {
        let command =
            Command::RecordCertificate { name: name.into(), node: node(role, number, number) };
        run(&mut state, 0, &command).expect("a node");
    }
    let change = |name: &str, node, swaps| Command::ChangeNode {
        name: name.into(),
        node,
        swaps,
        next: None,
    };
    run(&mut state, 0, &change("a", node(Role::Agent, 2, 3), false)).expect_err("in use");
    run(&mut state, 0, &change("a", node(Role::Agent, 2, 1), true)).expect_err("a master's");
    run(&mut state, 0, &change("a", node(Role::Agent, 9, 9), true)).expect_err("another key");
    run(&mut state, 0, &change("m", node(Role::Agent, 1, 1), true)).expect_err("the only master");
    run(&mut state, 0, &change("a", node(Role::Agent, 2, 3), true)).expect("a swap");
    let addresses: Vec<_> = state.nodes.nodes().map(|(_, it)| it.ip.to_string()).collect();
    assert_eq!(addresses, ["10.0.0.3", "10.0.0.2", "10.0.0.1"]);
}

fn managed() -> crate::State {
    let mut state = crate::State::default();
    run(&mut state, 0, &Command::InstallAuthority { authority: authority(1) }).expect("a CA");
    state
}

#[test]
fn an_unusable_token_names_its_cause() {
    let mut state = managed();
    for id in ["short", "revoked", "good"] {
        let ttl = if id == "short" { 10 } else { 100 };
        run(&mut state, 0, &token(id, Role::Agent, ttl)).expect("a token");
    }
    run(&mut state, 0, &Command::RevokeJoinToken { id: "revoked".into() }).expect("revoked");
    for (id, role, cause) in [
        ("short", Role::Agent, "expired"),
        ("revoked", Role::Agent, "was revoked"),
        ("other", Role::Agent, "is unknown"),
        ("good", Role::Master, "not for a master"),
    ] {
        let error = run(&mut state, 10, &join(id, "a", node(role, 1, 1))).expect_err(id);
        assert!(error.to_string().contains(cause), "{error}");
    }
    assert!(state.nodes.check_token(Time(10), "good", "another hash").is_err());
    let joining = join("good", "a", node(Role::Agent, 1, 1));
    assert_eq!(run(&mut state, 10, &joining).expect("joined").len(), 1);
    assert_eq!(run(&mut state, 11, &joining), Ok(Vec::new()));
    run(&mut state, 12, &Command::InstallAuthority { authority: authority(2) }).expect("rotated");
    assert!(state.nodes.check_token(Time(12), "good", "hash").is_err());
}

#[test]
fn a_replaced_authority_is_trusted_until_all_nodes_have_renewed_or_the_timeout() {
    let mut state = managed();
    let record = |generation| Command::RecordCertificate {
        name: "m".into(),
        node: Node { generation, ..node(Role::Master, 1, 1) },
    };
    run(&mut state, 0, &record(1)).expect("enrolled");
    run(&mut state, 5, &Command::InstallAuthority { authority: authority(2) }).expect("rotated");
    assert_eq!(run(&mut state, 6, &Command::RetireAuthorities {}), Ok(Vec::new()));
    assert_eq!((&*state.nodes.trusted(), state.nodes.oldest_generation()), ("ca2\nca1\n", 1));
    assert!(state.nodes.can_retire(Time(5 + RETIREMENT_TIMEOUT_MS)));
    run(&mut state, 7, &record(2)).expect("renewed");
    run(&mut state, 8, &Command::RetireAuthorities {}).expect("retired");
    assert_eq!((&*state.nodes.trusted(), state.nodes.oldest_generation()), ("ca2\n", 2));
}

#[test]
fn tokens_are_limited_and_unusable_ones_make_room() {
    let mut state = managed();
    for id in 0..TOKENS_MAX {
        run(&mut state, 0, &token(&id.to_string(), Role::Agent, 10)).expect("a token");
    }
    assert!(run(&mut state, 9, &token("next", Role::Agent, 10)).is_err());
    run(&mut state, 10, &token("next", Role::Agent, 10)).expect("a token");
    assert_eq!(state.nodes.tokens().count(), 1);
}

#[test]
fn names_are_dns_names_or_addresses() {
    for name in ["a", "Web-1.example.org", "a_b", "10.0.0.1", "::1"] {
        assert_eq!(check_name(name), Ok(()));
    }
    for name in ["", "*.a", "a b", "a.", "-a", "a\n", "é", &"a".repeat(64)] {
        assert!(check_name(name).is_err(), "{name}");
    }
}

fn command() -> impl Strategy<Value = Command> {
    let role = prop_oneof![Just(Role::Master), Just(Role::Agent)];
    let name = prop::sample::select(vec!["a", "A", "b", "c", "10.0.0.1", "lb"]);
    let parts = (0..12u8, role, name.clone(), prop::option::of(name), 0..8u8, 0..5u8, 1..8u64);
    parts.prop_map(|(kind, role, name, alias, key, ip, generation)| {
        let alt_names = alias.into_iter().map(Into::into).collect();
        let (node, id) = (Node { alt_names, generation, ..node(role, key, ip) }, role.to_string());
        match kind {
            0 => Command::InstallAuthority { authority: authority(generation) },
            1 => Command::RetireAuthorities {},
            2 | 3 => token(&id, role, 20),
            4 => Command::RevokeJoinToken { id: id.into() },
            5..=7 => join(&id, name, node),
            8 | 9 => Command::RecordCertificate { name: name.into(), node },
            _ => Command::RemoveNode { name: name.into(), next: Some(authority(generation)) },
        }
    })
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(57), failure_persistence: None, ..Config::default() })]

    #[test]
    fn no_node_can_pose_as_another_or_return(commands in prop::collection::vec(command(), 0..60)) {
        let (mut state, mut removed) = (managed(), BTreeSet::new());
        for (now, command) in (0..).zip(&commands) {
            let before = state.nodes.clone();
            let Ok(events) = run(&mut state, now, command) else { continue };
            let generation = |it: &State| it.authority().map(|it| it.generation);
            for event in &events {
                if let Event::NodeRemoved { name } = event {
                    let node = before.node(name).expect("a node");
                    removed.insert(node.key.clone());
                    let is_rotated = generation(&state.nodes) > generation(&before);
                    prop_assert_eq!(is_rotated, node.role == Role::Master);
                }
                if let Event::NodeJoined { token: Some(id), name, .. } = event {
                    prop_assert!(before.tokens[id].is_usable(Time(now)) && before.node(name).is_none());
                }
            }
            prop_assert!(generation(&state.nodes) >= generation(&before));
            for (name, node) in state.nodes.nodes() {
                prop_assert!(!removed.contains(&node.key));
                for (other_name, other) in state.nodes.nodes().filter(|(other, _)| *other != name) {
                    prop_assert!(node.key != other.key && node.ip != other.ip);
                    let theirs = all_names(other_name, other);
                    let shares = all_names(name, node).iter().any(|it| theirs.contains(it));
                    prop_assert!(!shares || node.role == Role::Master);
                }
            }
        }
    }
}
