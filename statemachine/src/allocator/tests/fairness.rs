//! Tests of allocation order, using the examples of the DRF and hierarchical DRF papers and of Mesos.

use std::collections::BTreeMap;

use crate::offer::{Accept, Decline, Operation};
use crate::testing::{World, command_task, resources};
use crate::types::resources::Resources;
use crate::{FrameworkId, OfferId, Role};

/// Frameworks that each launch tasks of a fixed size until none fits. A framework with an empty demand declines every
/// offer without a filter.
struct Contest {
    world: World,
    demands: BTreeMap<FrameworkId, Resources>,
    launched: BTreeMap<FrameworkId, u32>,
}

impl Contest {
    /// Creates one agent, and a framework for each role and demand.
    fn new(agent: &str, frameworks: &[(&str, &str)]) -> Self {
        let mut world = World::new();
        world.agent(agent);
        let demands = frameworks.iter().map(|(role, demand)| (world.framework(&[*role]), *demand));
        let demands: Vec<_> = demands.collect();
        let demands = demands.into_iter().map(|(id, demand)| (id, resources(demand))).collect();
        Self { world, demands, launched: BTreeMap::new() }
    }

    fn weigh(&mut self, role: &str, thousandths: u64) {
        self.world.state.weights.insert(role.into(), thousandths);
        self.world.replica.weights.insert(role.into(), thousandths);
    }

    /// Runs until no framework can use an offer, and returns the number of tasks that each launched.
    fn run(mut self) -> Vec<u32> {
        let mut idle = 0;
        while idle < self.demands.len() {
            self.world.allocate();
            let offers: Vec<_> = self.world.state.offers.values().cloned().collect();
            let before = self.world.state.tasks.len();
            for offer in offers {
                self.respond(offer.framework, offer.id);
            }
            idle = if self.world.state.tasks.len() > before { 0 } else { idle + 1 };
        }
        let launched = self.demands.keys().map(|id| self.launched.get(id).copied());
        launched.map(Option::unwrap_or_default).collect()
    }

    fn respond(&mut self, framework: FrameworkId, id: OfferId) {
        let offer = self.world.state.offers[&id].clone();
        let demand = &self.demands[&framework];
        if demand.is_empty() || !offer.resources.contains(demand) {
            let refuse_seconds = Some(if demand.is_empty() { 0.0 } else { 3600.0 });
            self.world.must(Decline { framework, offers: vec![id], refuse_seconds });
            return;
        }
        let launched = self.launched.entry(framework).or_default();
        *launched += 1;
        let mut task = command_task(&format!("t{launched}"), offer.agent, "");
        task.resources = demand.clone();
        self.world.accept(framework, &[id], vec![Operation::Launch(vec![task])]);
    }
}

fn check(agent: &str, frameworks: &[(&str, &str)], expected: &[u32]) {
    assert_eq!(Contest::new(agent, frameworks).run(), expected, "{frameworks:?} on {agent}");
}

#[test]
fn the_example_of_the_drf_paper() {
    // A is bound by memory, B by CPUs; both end with two thirds (Ghodsi et al. 2011, section 4.1)
    check("cpus:9;mem:18000", &[("a", "cpus:1;mem:4000"), ("b", "cpus:3;mem:1000")], &[3, 2]);
    // The same holds within one role.
    check("cpus:9;mem:18000", &[("a", "cpus:1;mem:4000"), ("a", "cpus:3;mem:1000")], &[3, 2]);
}

#[test]
fn equal_demands_get_equal_shares() {
    let one = "cpus:1;mem:100";
    check("cpus:12;mem:12000", &[("a", one), ("b", one), ("c", one)], &[4, 4, 4]);
    // Resources are divided among roles first, not among frameworks.
    check("cpus:12;mem:12000", &[("a", one), ("a", one), ("b", one)], &[3, 3, 6]);
}

#[test]
fn unusable_resources_go_to_other_frameworks() {
    let (small, large) = ("cpus:1;mem:100", "cpus:7;mem:100");
    check("cpus:12;mem:12000", &[("a", small), ("b", large)], &[5, 1]);
}

/// Exercises the offer rotation (`docs/internals/decisions/allocation.md#offer-rotation`).
#[test]
fn frameworks_that_decline_everything_do_not_affect_shares() {
    let (a, b) = ("cpus:1;mem:4000", "cpus:3;mem:1000");
    check("cpus:9;mem:18000", &[("x", ""), ("a", a), ("b", b), ("y", "")], &[0, 3, 2, 0]);
    check("cpus:9;mem:18000", &[("a", ""), ("a", a), ("a", ""), ("a", b)], &[0, 3, 0, 2]);
    check("cpus:9;mem:18000", &[("a/x", ""), ("a/y", a), ("a", ""), ("b", b)], &[0, 3, 0, 2]);
}

#[test]
fn sub_roles_divide_their_parents_share() {
    let one = "cpus:1;mem:100";
    let frameworks = [("eng/a", one), ("eng/b", one), ("ops", one)];
    check("cpus:12;mem:12000", &frameworks, &[3, 3, 6]);
    // A role's own frameworks compete as one more sub-role.
    let frameworks = [("eng", one), ("eng/a", one), ("eng/b", one), ("ops", one)];
    check("cpus:12;mem:12000", &frameworks, &[2, 2, 2, 6]);
}

#[test]
fn weights_multiply_shares_at_their_level() {
    let one = "cpus:1;mem:100";
    let mut contest = Contest::new("cpus:12;mem:12000", &[("a", one), ("b", one)]);
    contest.weigh("a", 2000);
    assert_eq!(contest.run(), [8, 4]);
    let mut contest =
        Contest::new("cpus:12;mem:12000", &[("eng/a", one), ("eng/b", one), ("ops", one)]);
    contest.weigh("eng/a", 2000); // Affects only its sibling eng/b.
    assert_eq!(contest.run(), [4, 2, 6]);
    let mut contest = Contest::new("cpus:12;mem:12000", &[("eng/a", one), ("ops", one)]);
    contest.weigh("eng", 500);
    assert_eq!(contest.run(), [4, 8]);
}

#[test]
fn allocations_of_suppressed_frameworks_count_toward_the_role_share() {
    let one = "cpus:1;mem:100";
    let mut contest =
        Contest::new("cpus:12;mem:12000", &[("eng/a", one), ("eng/b", one), ("ops", one)]);
    let suppressed = *contest.demands.keys().next().expect("one");
    let task = command_task("t", crate::AgentId(0), "cpus:4;mem:100");
    contest.world.must(crate::framework::Suppress { framework: FrameworkId(1), roles: Vec::new() });
    contest.world.must(crate::framework::Suppress { framework: FrameworkId(2), roles: Vec::new() });
    contest.world.operate(suppressed, vec![Operation::Launch(vec![task])]);
    contest.world.must(crate::framework::Suppress { framework: suppressed, roles: Vec::new() });
    for framework in [FrameworkId(1), FrameworkId(2)] {
        contest.world.must(crate::framework::Revive { framework, roles: Vec::new() });
    }
    // Of the remaining 8 CPUs, ops gets 6 and eng gets 2, so both have 6.
    assert_eq!(contest.run(), [0, 2, 6]);
}

#[test]
fn the_offer_count_breaks_ties_between_equal_shares() {
    let mut world = World::new();
    world.agent("cpus:1;mem:100");
    let frameworks: Vec<_> = (0..4).map(|_| world.framework(&["a"])).collect();
    let mut order = Vec::new();
    for _ in 0..8 {
        world.allocate();
        let offer = world.state.offers.values().next().expect("an offer").clone();
        order.push(offer.framework);
        let (framework, offers) = (offer.framework, vec![offer.id]);
        world.must(Decline { framework, offers, refuse_seconds: Some(0.0) });
    }
    assert_eq!(order, [&frameworks[..], &frameworks[..]].concat());
}

#[test]
fn the_example_of_mesos_architecture_page() {
    let mut world = World::new();
    let agent = world.agent("cpus:4;mem:4096");
    let first = world.framework(&["*"]);
    world.allocate();
    let second = world.framework(&["*"]);
    let offers = world.offers(first);
    assert_eq!(world.state.offers[&offers[0]].resources, resources("cpus:4;mem:4096"));
    let tasks = vec![
        command_task("a", agent, "cpus:2;mem:1024"),
        command_task("b", agent, "cpus:1;mem:2048"),
    ];
    world.must(Accept {
        framework: first,
        offers: vec![world.reference(offers[0])],
        operations: vec![Operation::Launch(tasks)],
        refuse_seconds: None,
    });
    world.allocate();
    let offers = world.offers(second);
    assert_eq!(world.state.offers[&offers[0]].resources, resources("cpus:1;mem:1024"));
    assert_eq!(world.state.offers[&offers[0]].role, Role::from("*"));
}
