//! Properties of allocation on random clusters.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use crate::allocator::{ASKED_MAX, Question, Step, Verdict, allocate, explain};
use crate::model::allocation::filters::blocks;
use crate::model::allocation::rotation::{ClientKey, ResourceClass, resource_classes};
use crate::offer::{Decline, Operation};
use crate::quota::Amounts;
use crate::testing::{World, command_task};
use crate::types::resources::Resources;
use crate::{AgentId, Context, FrameworkId};

const ROLES: [&str; 5] = ["*", "a", "a/b", "a/c", "d"];

/// Generates agents with 1 to 8 CPUs and an optional reservation, and frameworks with one or two roles.
fn any_world() -> impl Strategy<Value = World> {
    let agents = prop::collection::vec((1u8..9, 0usize..5), 1..6);
    let frameworks = prop::collection::vec((0usize..5, 0usize..5), 1..6);
    (agents, frameworks).prop_map(|(agents, frameworks)| {
        let mut world = World::new();
        for (cpus, role) in agents {
            let reserved = match role {
                0 => String::new(),
                role => format!(";cpus({}):1;mem({}):64", ROLES[role], ROLES[role]),
            };
            world.agent(&format!("cpus:{cpus};mem:4096;ports:[1-100]{reserved}"));
        }
        for (first, second) in frameworks {
            let roles: BTreeSet<_> = [ROLES[first], ROLES[second]].into();
            world.framework(&roles.into_iter().collect::<Vec<_>>());
        }
        world
    })
}

/// Responds to each offer by launching a task or by declining it for some seconds.
fn respond(world: &mut World, responses: &[(bool, u8)]) {
    let offers: Vec<_> = world.state.offers.values().cloned().collect();
    for (offer, (launches, seconds)) in offers.into_iter().zip(responses.iter().cycle()) {
        if *launches {
            let task = command_task(&offer.id.to_string(), offer.agent, "cpus:0.5;mem:32");
            let operations = vec![Operation::Launch(vec![task])];
            world.accept(offer.framework, &[offer.id], operations);
        } else {
            let (framework, offers) = (offer.framework, vec![offer.id]);
            let refuse_seconds = Some(f64::from(*seconds));
            world.must(Decline { framework, offers, refuse_seconds });
        }
    }
}

fn context(world: &World, seed: u64) -> Context {
    let settings = world.settings.clone().into();
    Context { now: world.now, seed, principal: None, settings }
}

/// Checks that every framework gets an offer even if all offers are declined.
fn check_no_starvation(world: &mut World) {
    let mut offered: BTreeSet<FrameworkId> = BTreeSet::new();
    // In each cycle, at least one offer goes to the client with the fewest offers.
    let clients: usize = world.state.frameworks.values().map(|it| it.description.roles.len()).sum();
    for _ in 0..clients * ROLES.len() {
        world.allocate();
        offered.extend(world.state.offers.values().map(|offer| offer.framework));
        respond(world, &[(false, 0)]);
    }
    assert_eq!(offered.len(), world.state.frameworks.len(), "{offered:?}");
}

/// For each agent and rotation, the number of consecutive offers that went to other clients while a client was
/// eligible.
#[derive(Default)]
struct Waits(BTreeMap<(RotationKey, ClientKey), usize>);

type RotationKey = (AgentId, ResourceClass);

impl Waits {
    /// Runs one cycle and checks that no client has waited beyond its bound.
    fn cycle(&mut self, world: &mut World) {
        let filters = world.state.book.filters.clone();
        let before: BTreeSet<_> = world.state.offers.keys().copied().collect();
        world.allocate();
        let mut clients: Vec<ClientKey> = Vec::new();
        for framework in world.state.frameworks.values() {
            let roles = framework.description.roles.iter();
            clients.extend(roles.map(|role| (framework.id, role.clone())));
        }
        let mut offered_to: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for offer in world.state.offers.values().filter(|it| !before.contains(&it.id)) {
            for class in resource_classes(&offer.resources) {
                let client = (offer.framework, offer.role.clone());
                offered_to.entry((offer.agent, class)).or_default().insert(client);
            }
        }
        for ((agent, class), offered_to) in offered_to {
            let filters = filters.of(agent);
            for client in &clients {
                let is_eligible = match &class {
                    ResourceClass::Reserved(role) => client.1.is_within(role),
                    ResourceClass::Free | ResourceClass::Revocable => true,
                };
                let is_free = filters.is_none_or(|filters| filters.of(client).is_none());
                let waits = self.0.entry(((agent, class.clone()), client.clone())).or_default();
                let waits_on = is_eligible && is_free && !offered_to.contains(client);
                *waits = if waits_on { *waits + 1 } else { 0 };
                assert!(*waits <= 2 * clients.len(), "{client:?} waits for {agent}, {class:?}");
            }
        }
    }

    /// Responds to the offers. A launch on an agent restarts its rotation.
    fn respond(&mut self, world: &mut World, responses: &[(bool, u8)]) {
        let used = |world: &World| -> BTreeMap<AgentId, Resources> {
            world.state.agents.iter().map(|(id, agent)| (*id, agent.used.clone())).collect()
        };
        let before = used(world);
        respond(world, responses);
        let after = used(world);
        self.0.retain(|((agent, _), _), _| before[agent] == after[agent]);
    }
}

/// Uses more frameworks than a rotation records individually.
#[test]
fn the_rotation_reaches_every_declining_framework() {
    let mut world = World::new();
    let agent = world.agent("cpus:8;mem:4096");
    let largest = world.framework(&["a"]);
    world.launch(largest, "t", "cpus:4;mem:64");
    let count = ASKED_MAX + 10;
    (0..count).for_each(|_| {
        world.framework(&["b"]);
    });
    for number in 0..3 {
        let mut offered_to = 0;
        while world.offers(largest).is_empty() {
            offered_to += 1;
            assert!(
                offered_to <= ASKED_MAX + count,
                "the last framework is never offered the agent"
            );
            respond(&mut world, &[(false, 0)]);
            world.allocate();
        }
        assert!(offered_to > ASKED_MAX, "shares come first");
        let offer = world.offers(largest)[0];
        let task = command_task(&format!("t{number}"), agent, "cpus:0.1;mem:1");
        world.accept(largest, &[offer], vec![Operation::Launch(vec![task])]);
        world.allocate();
        assert!(world.offers(largest).is_empty(), "a launch resets the rotation");
    }
}

/// Regression test: the last framework of a role starved while the role received only its reserved resources.
#[test]
fn offers_of_reservations_count_within_their_role() {
    let mut world = World::new();
    for cpus in [1, 1, 2] {
        world.agent(&format!("cpus:{cpus};mem:4096;ports:[1-100];cpus(a):1;mem(a):64"));
    }
    for roles in [["*", "a/c"].as_slice(), &["*", "d"], &["a", "a/b"], &["a"]] {
        world.framework(roles);
    }
    check_no_starvation(&mut world);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    // Each step of `World` also checks that no resource is allocated twice.
    #[test]
    fn offer_filters_are_respected(
        mut world in any_world(),
        responses in prop::collection::vec((any::<bool>(), 0u8..20), 1..8),
        rounds in 1usize..8,
    ) {
        for _ in 0..rounds {
            let filters = world.state.book.filters.clone();
            let before: BTreeSet<_> = world.state.offers.keys().copied().collect();
            world.allocate();
            for offer in world.state.offers.values().filter(|it| !before.contains(&it.id)) {
                let client = (offer.framework, offer.role.clone());
                let agent_filters = filters.of(offer.agent).cloned().unwrap_or_default();
                prop_assert!(!blocks(&agent_filters, &client, &offer.resources, world.now));
            }
            respond(&mut world, &responses);
            world.pass_ms(3_000);
        }
    }

    /// Regardless of what others decline, every eligible client is eventually offered the agent
    /// (`docs/internals/decisions/allocation.md#offer-rotation`).
    #[test]
    fn every_eligible_client_is_offered_in_rotation(
        mut world in any_world(),
        first in prop::collection::vec((any::<bool>(), 0u8..5), 1..8),
        then in prop::collection::vec((Just(false), 0u8..3), 1..8),
        rounds in 1usize..60,
    ) {
        let mut waits = Waits::default();
        waits.cycle(&mut world);
        waits.respond(&mut world, &first);
        for round in 0..rounds {
            waits.cycle(&mut world);
            waits.respond(&mut world, if round % 20 == 19 { &first } else { &then });
            world.pass_ms(1_000);
        }
    }

    #[test]
    fn allocation_is_deterministic_for_a_seed(mut world in any_world(), seed in any::<u64>(), offered in any::<bool>()) {
        if offered {
            world.allocate();
            respond(&mut world, &[(true, 0), (false, 5), (false, 0)]);
        }
        let (mut first, mut second) = (Vec::<Step>::new(), Vec::<Step>::new());
        let offers = allocate(&world.state, &context(&world, seed), None, &mut first);
        let replica = allocate(&world.replica, &context(&world, seed), None, &mut second);
        prop_assert_eq!(offers, replica);
        prop_assert_eq!(first, second);
    }

    #[test]
    fn explanations_predict_the_next_cycle(
        mut world in any_world(),
        responses in prop::collection::vec((any::<bool>(), 0u8..20), 1..8),
        rounds in 0usize..4,
        seed in any::<u64>(),
    ) {
        for _ in 0..rounds {
            world.allocate();
            respond(&mut world, &responses);
            world.pass_ms(3_000);
        }
        let context = context(&world, seed);
        let made = allocate(&world.state, &context, None, &mut ());
        for framework in world.state.frameworks.keys() {
            let question =
                Question { framework: *framework, role: None, agent: None, needs: Amounts::new() };
            for answer in explain(&world.state, &context, &question) {
                for (agent, verdict) in &answer.agents {
                    let is_made = made.iter().any(|offer| {
                        (offer.framework, &offer.role, offer.agent) == (*framework, &answer.role, *agent)
                    });
                    let is_had = matches!(verdict, Verdict::Offered(_));
                    prop_assert!(is_had || (*verdict == Verdict::Next) == is_made, "{verdict:?}");
                }
            }
        }
    }

    #[test]
    fn one_cycle_offers_all_allocatable_resources(mut world in any_world()) {
        world.allocate();
        let held = world.state.offers.len();
        world.allocate();
        prop_assert_eq!(world.state.offers.len(), held);
        // Every framework accepts unreserved resources, and every agent has some.
        for agent in world.state.agents.values() {
            prop_assert!(agent.free().iter().all(|resource| !resource.reservations.is_empty()));
        }
    }

    #[test]
    fn no_framework_starves(mut world in any_world()) {
        check_no_starvation(&mut world);
    }

    #[test]
    fn divisible_demand_is_shared_within_one_task(frameworks in 1u32..7, cpus in 1u32..30) {
        let mut world = World::new();
        let agent = world.agent(&format!("cpus:{cpus};mem:100000"));
        let mut launched: BTreeMap<_, u32> =
            (0..frameworks).map(|_| (world.framework(&["a"]), 0)).collect();
        for task in 0..cpus {
            world.allocate();
            let offer = world.state.offers.values().next().expect("an offer").clone();
            let task = command_task(&task.to_string(), agent, "cpus:1;mem:10");
            world.accept(offer.framework, &[offer.id], vec![Operation::Launch(vec![task])]);
            *launched.entry(offer.framework).or_default() += 1;
        }
        let most = launched.values().max().expect("one");
        let least = launched.values().min().expect("one");
        prop_assert!(most - least <= 1, "{launched:?}");
    }
}
