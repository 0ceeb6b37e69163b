//! Tests the assignment of subnets and addresses.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

fn settings(range: &str, subnet_prefix: u8) -> Settings {
    Settings { range: range.parse().expect("a range"), subnet_prefix, ..Settings::default() }
}

fn run(state: &mut crate::State, command: Command) -> Result<usize, Rejection> {
    let events = state.decide(Time(1), &command.into())?;
    for event in &events {
        state.apply(Time(1), event);
    }
    Ok(events.len())
}

fn join(agent: u32) -> Command {
    let address = Ipv4Addr::new(192, 0, 2, 1);
    Command::AssignSubnet { agent: AgentId(agent), address, public_key: None, preferred: None }
}

fn names(numbers: impl IntoIterator<Item = u32>) -> Vec<Arc<str>> {
    numbers.into_iter().map(|it| format!("/s{it}").into()).collect()
}

#[test]
fn invalid_ranges_are_rejected() {
    for (range, prefix) in [
        ("10.0.0.0/7", 24),
        ("10.0.0.0/21", 28),
        ("10.0.0.1/16", 24),
        ("127.0.0.0/16", 24),
        ("169.0.0.0/8", 24),
        ("224.0.0.0/16", 24),
        ("10.0.0.0/16", 19),
        ("10.0.0.0/16", 30),
    ] {
        let command = Command::Configure { settings: settings(range, prefix) };
        let result = run(&mut crate::State::default(), command);
        assert!(matches!(result, Err(Rejection::Invalid(_))), "{range} {prefix}");
    }
}

#[test]
fn released_subnets_and_addresses_are_reused_last() {
    let mut state = crate::State::default();
    run(&mut state, Command::Configure { settings: settings("10.9.0.0/20", 24) }).expect("valid");
    run(&mut state, join(0)).expect("a subnet");
    let first = state.network.hosts[&AgentId(0)].subnet;
    run(&mut state, Command::ReleaseSubnet { agent: AgentId(0) }).expect("released");
    for agent in 1..=15 {
        run(&mut state, join(agent)).expect("a subnet");
        assert_eq!(state.network.hosts[&AgentId(agent)].subnet == first, agent == 15);
    }
    assert!(matches!(run(&mut state, join(16)), Err(Rejection::Conflict(_))));
    assert_eq!(run(&mut state, Command::AssignAddresses { services: names([0]) }), Ok(1));
    assert_eq!(run(&mut state, Command::ReleaseAddresses { services: names([0, 0]) }), Ok(1));
    assert_eq!(run(&mut state, Command::AssignAddresses { services: names([1]) }), Ok(1));
    assert_eq!(state.network.addresses.get("/s1"), Some(&Ipv4Addr::new(10, 9, 0, 2)));
    assert_eq!(run(&mut state, Command::AssignAddresses { services: names(1..300) }), Ok(253));
    let full = run(&mut state, Command::AssignAddresses { services: names([300]) });
    assert!(matches!(full, Err(Rejection::Conflict(_))));
}

fn command() -> impl Strategy<Value = Command> {
    let services = || prop::collection::vec(0..400_u32, 0..120).prop_map(names);
    let configure = |(is_other, is_encrypted): (bool, bool)| {
        let range = if is_other { "10.8.0.0/20" } else { "10.9.0.0/20" };
        Command::Configure { settings: Settings { is_encrypted, ..settings(range, 24) } }
    };
    prop_oneof![
        1 => (prop::bool::weighted(0.1), any::<bool>()).prop_map(configure),
        6 => (0..20_u32).prop_map(join),
        1 => (0..20_u32).prop_map(|it| Command::ReleaseSubnet { agent: AgentId(it) }),
        2 => services().prop_map(|services| Command::AssignAddresses { services }),
        1 => services().prop_map(|services| Command::ReleaseAddresses { services }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, rng_seed: RngSeed::Fixed(97), ..ProptestConfig::default() })]

    #[test]
    fn assignments_are_distinct_and_stable(commands in prop::collection::vec(command(), 0..100)) {
        let mut state = crate::State::default();
        for command in commands {
            let before = state.network.clone();
            let _ = run(&mut state, command);
            let after = &state.network;
            prop_assert_eq!(after.check(), Ok(()));
            for (agent, host) in &before.hosts {
                prop_assert!(after.hosts.get(agent).is_none_or(|it| it.subnet == host.subnet));
            }
            for (service, address) in &before.addresses {
                prop_assert!(after.addresses.get(service).is_none_or(|it| it == address));
            }
        }
    }
}
