//! Tests of agent order and of which resources count toward a share.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::allocator::siblings::PartitionMask;
use crate::allocator::tree::{ROOT, Tree};
use crate::allocator::{Allocate, allocate};
use crate::offer::{
    Constraint, Decline, OfferConstraints, Operation, Pattern, Predicate, Selector,
};
use crate::testing::{World, command_task, resources};
use crate::{AgentId, Context, Event, FrameworkId, Reply, Sorter};

fn context(world: &World, seed: u64) -> Context {
    let settings = world.settings.clone().into();
    Context { now: world.now, seed, principal: None, settings }
}

/// The agent order comes from a seed that journal readers can reuse. Each agent goes entirely to the first framework at
/// that point.
#[test]
fn agents_are_shuffled_and_never_split() {
    let mut world = World::new();
    let agents: BTreeSet<_> = (0..12).map(|_| world.agent("cpus:1;mem:64")).collect();
    let frameworks = [world.framework(&["a"]), world.framework(&["b"])];
    let mut orders = BTreeSet::new();
    for seed in 0..4 {
        let offers = allocate(&world.state, &context(&world, seed), None, &mut ());
        let order: Vec<AgentId> = offers.iter().map(|offer| offer.agent).collect();
        assert_eq!(order.iter().copied().collect::<BTreeSet<_>>(), agents);
        assert_eq!(order.len(), agents.len(), "no agent is split");
        let recipients: Vec<_> = offers.iter().map(|offer| offer.framework).collect();
        let in_turn = frameworks.iter().cycle().take(agents.len());
        assert!(recipients.iter().eq(in_turn), "the sorter picks the recipients: {recipients:?}");
        assert!(offers.iter().all(|offer| offer.resources == resources("cpus:1;mem:64")));
        orders.insert(order);
    }
    assert!(orders.len() > 1, "the order of agents depends on the seed");
}

/// Checks the only role's share after `act`, on an agent with 8 CPUs (4 reserved) and 4 GB.
fn check_share(act: impl FnOnce(&mut World, FrameworkId), expected: f64) {
    let mut world = World::new();
    world.agent("cpus:4;mem:4096;ports:[1-10];cpus(a):4");
    let framework = world.framework(&["a"]);
    act(&mut world, framework);
    let tree = Tree::new(&world.state, &world.settings, 0, None);
    let role = tree.children(ROOT, PartitionMask::ALL).next().expect("a role");
    let share = tree.share(role);
    assert!((share - expected).abs() < 1e-9, "{share} is not {expected}");
}

fn run(text: &'static str) -> impl FnOnce(&mut World, FrameworkId) {
    move |world, framework| {
        let task = command_task("t", AgentId(0), text);
        world.operate(framework, vec![Operation::Launch(vec![task])]);
        assert_eq!(world.state.tasks.len(), 1);
    }
}

#[test]
fn a_share_counts_used_and_offered_resources() {
    check_share(|_, _| {}, 0.0);
    check_share(|world, _| world.allocate(), 1.0); // Everything is offered.
    check_share(run("cpus:2;mem:64"), 0.25);
    check_share(run("cpus:1;mem:2048"), 0.5); // The larger of the two shares.
    check_share(run("cpus(a):2;mem:64"), 0.25); // Reserved resources count too.
    check_share(run("ports:[1-10]"), 0.0); // Ranges do not count.
}

#[test]
fn a_cycle_can_be_limited_to_named_agents() {
    let mut world = World::new();
    let agents = [world.agent("cpus:1;mem:64"), world.agent("cpus:1;mem:64")];
    let framework = world.framework(&["a"]);
    world.must(Allocate::of(vec![agents[1]]));
    let offered: Vec<_> =
        world.offers(framework).iter().map(|id| world.state.offers[id].agent).collect();
    assert_eq!(offered, [agents[1]]);
}

/// The random sorter allocates in proportion to weights, regardless of current allocations.
#[test]
fn the_random_sorter_allocates_by_weight() {
    let mut world = World::new();
    world.settings.role_sorter = Sorter::Random;
    world.settings.framework_sorter = Sorter::Random;
    for _ in 0..900 {
        world.agent("cpus:1;mem:64");
    }
    let frameworks = [&["a"], &["a"], &["b"]].map(|roles| world.framework(roles));
    world.state.weights.insert("b".into(), 2000);
    world.replica.weights.insert("b".into(), 2000);
    world.allocate();
    let offers = frameworks.map(|framework| world.offers(framework).len());
    let is_near = |found: usize, expected: usize| found.abs_diff(expected) < 60;
    assert!(is_near(offers[0], 150) && is_near(offers[1], 150), "{offers:?}");
    assert!(is_near(offers[2], 600), "{offers:?}");
}

#[test]
fn a_cycle_ends_at_the_journal_entry_size_limit() {
    let mut world = World::new();
    let oversized = format!("cpus:1;mem:64;{}:1", "x".repeat(1_250_000));
    (0..6).for_each(|_| _ = world.agent(&oversized));
    let framework = world.framework(&["a"]);
    for (reply, offers) in [(Reply::Unfinished, 5), (Reply::Done, 6)] {
        assert_eq!(world.must(Allocate::default()), reply);
        assert_eq!(world.offers(framework).len(), offers);
    }
    let (offers, before) = (world.offers(framework), world.events.len());
    world.must(Decline { framework, offers, refuse_seconds: None });
    assert!(world.offers(framework).is_empty());
    let rejected =
        world.events[before..].iter().filter(|it| matches!(it, Event::OffersFiltered(_)));
    assert_eq!(rejected.count(), 4, "the other offers get no filter");
}

/// Each cycle visits agents in a different order, so a matching agent is eventually found.
#[test]
fn a_cycle_ends_at_the_pattern_matching_limit() {
    let mut world = World::new();
    (0..30).for_each(|_| _ = world.agent("cpus:1;mem:64"));
    let pattern = |number| {
        let predicate =
            Predicate::TextMatches(Pattern::new(&format!("{number}")).expect("a pattern"));
        vec![Constraint { selector: Selector::Hostname, predicate }]
    };
    let groups = (0..1000).map(pattern).collect();
    let mut subscribe = world.subscription(None, &["a"]);
    subscribe.constraints = OfferConstraints(Arc::new([("a".into(), groups)].into()));
    world.subscribe(subscribe);
    assert_eq!(world.must(Allocate::default()), Reply::Unfinished);
    assert_eq!(world.must(Allocate::of(vec![AgentId(0)])), Reply::Done);
    assert!(world.state.offers.is_empty());
}
