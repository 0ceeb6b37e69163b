//! Simulates competing frameworks to test fairness and utilization.

use std::collections::BTreeMap;

use statemachine::offer::{Accept, Decline, Operation};
use statemachine::quota::Amounts;
use statemachine::resources::{Name, Scalar};
use statemachine::testing::{World, command_task};
use statemachine::{FrameworkId, OfferId, TaskState};

use crate::leader::allocation::Demand;

/// How long a framework takes to respond to an offer.
const RESPONSE_MS: u64 = 5;

/// The tasks that a framework launches whenever it can.
#[derive(Clone, Copy)]
struct Workload {
    /// Task sizes in thousandths of a CPU: one task of each size, and of the last as many as fit.
    sizes: &'static [u64],
    lasts_ms: u64,
    /// The minimum offer, in thousandths of a CPU.
    minimum: u64,
}

/// Declines every offer with the default filter.
const IDLE: Workload = workload(&[], 0);

enum Action {
    Respond(OfferId),
    End(FrameworkId, String, u64),
}

/// A leader, its agents and frameworks.
struct Market {
    world: World,
    demand: Demand,
    workloads: BTreeMap<FrameworkId, Workload>,
    agenda: BTreeMap<u64, Vec<Action>>,
    /// In milliseconds.
    now: u64,
    /// The number of events that the leader has processed.
    seen: usize,
    /// Launched tasks by framework and size.
    launched: BTreeMap<(FrameworkId, u64), u64>,
    /// The total number of launched tasks.
    tasks: u64,
    /// Current usage, in thousandths of a CPU.
    used: u64,
    /// Usage integrated over milliseconds.
    usage: u64,
}

impl Market {
    fn new(agents: usize) -> Self {
        let mut world = World::new();
        for _ in 0..agents {
            world.agent("cpus:4");
        }
        Self {
            world,
            demand: Demand::new(1000),
            workloads: BTreeMap::new(),
            agenda: BTreeMap::new(),
            now: 0,
            seen: 0,
            launched: BTreeMap::new(),
            tasks: 0,
            used: 0,
            usage: 0,
        }
    }

    fn join(&mut self, workload: Workload) -> FrameworkId {
        let role = format!("role{}", self.workloads.len());
        let mut subscribe = self.world.subscription(None, &[&role]);
        if workload.minimum > 0 {
            let minimum = Amounts::from([(Name::Cpus, Scalar(workload.minimum as i64))]);
            subscribe.description.minimums.insert(role.as_str().into(), vec![minimum]);
        }
        let framework = self.world.subscribe(subscribe);
        self.workloads.insert(framework, workload);
        framework
    }

    fn plan(&mut self, after_ms: u64, action: Action) {
        self.agenda.entry(self.now + after_ms).or_default().push(action);
    }

    /// Adds the demand caused by new events.
    fn note(&mut self) {
        let events = &self.world.events[self.seen..];
        self.demand.add(&self.world.state, events);
        self.seen = self.world.events.len();
    }

    /// Allocates until no demand remains.
    fn allocate(&mut self) {
        loop {
            self.note();
            let Some(allocate) = self.demand.take(self.world.now) else { return };
            let before = self.world.state.cluster.offers;
            self.world.must(allocate);
            self.seen = self.world.events.len();
            self.demand.settle();
            for offer in before..self.world.state.cluster.offers {
                self.plan(RESPONSE_MS, Action::Respond(OfferId(offer)));
            }
        }
    }

    fn respond(&mut self, id: OfferId) {
        let offer = self.world.state.offers[&id].clone();
        let framework = offer.framework;
        let Workload { sizes, lasts_ms, .. } = self.workloads[&framework];
        let mut left = offer.resources.scalar(&Name::Cpus).0 as u64;
        let mut tasks = Vec::new();
        for (number, size) in sizes.iter().enumerate() {
            let max_count = if number + 1 < sizes.len() { 1 } else { u64::MAX };
            let count = (left / size).min(max_count);
            left -= count * size;
            self.used += count * size;
            *self.launched.entry((framework, *size)).or_default() += count;
            for _ in 0..count {
                self.tasks += 1;
                let id = format!("t{}", self.tasks);
                tasks.push(command_task(
                    &id,
                    offer.agent,
                    &format!("cpus:{}", *size as f64 / 1000.0),
                ));
                // Stagger the end times.
                let lasts = lasts_ms / 2 + self.tasks * 7919 % lasts_ms;
                self.plan(lasts, Action::End(framework, id, *size));
            }
        }
        let refuse_seconds = None;
        if tasks.is_empty() {
            self.world.must(Decline { framework, offers: vec![id], refuse_seconds });
        } else {
            let offers = vec![self.world.reference(id)];
            let operations = vec![Operation::Launch(tasks)];
            self.world.must(Accept { framework, offers, operations, refuse_seconds });
        }
    }

    fn end(&mut self, framework: FrameworkId, id: &str, size: u64) {
        self.world.update(framework, id, TaskState::Finished, 1).expect("accepted");
        self.note();
        self.world.acknowledge(framework, id, 1);
        self.used -= size;
    }

    /// Checks that at least `percent` of `cpus` thousandths of a CPU were used on average.
    fn check_utilization(&self, cpus: u64, percent: u64) {
        let possible = cpus * self.now;
        assert!(self.usage * 100 >= possible * percent, "{} of {possible}", self.usage);
    }

    /// Runs until the simulated time reaches `seconds`.
    fn run(&mut self, seconds: u64) {
        let mut next = self.now;
        while self.now < seconds * 1000 {
            if self.now == next {
                self.demand.add_all();
                next += 1000;
            }
            self.allocate();
            let at = self.agenda.keys().next().copied().unwrap_or(next).min(next);
            self.usage += self.used * (at - self.now);
            self.world.pass_ms(at - self.now);
            self.now = at;
            for action in self.agenda.remove(&at).unwrap_or_default() {
                match action {
                    Action::Respond(offer) => self.respond(offer),
                    Action::End(framework, id, size) => self.end(framework, &id, size),
                }
            }
        }
    }
}

const fn workload(sizes: &'static [u64], lasts_ms: u64) -> Workload {
    Workload { sizes, lasts_ms, minimum: 0 }
}

/// Checks that a late framework launches tasks that are larger than those of the running frameworks.
fn check(agents: usize, others: &[Workload], large: Workload, until_s: u64) {
    let mut market = Market::new(agents);
    for other in others {
        market.join(*other);
    }
    market.run(5);
    let framework = market.join(large);
    market.run(until_s);
    let launched = market.launched.get(&(framework, large.sizes[0]));
    assert!(launched.is_some_and(|it| *it >= 5), "{:?}", market.launched);
}

/// Small tasks terminate one at a time, and one framework needs more than any of them frees.
#[test]
fn freed_resources_are_coalesced_for_large_tasks() {
    let small = [workload(&[100], 3000), workload(&[500], 3000)];
    let most_of_an_agent = workload(&[3000], 3000);
    check(3, &small, most_of_an_agent, 45);
    // A framework with a minimum offer size declines nothing.
    check(3, &small, Workload { minimum: 3000, ..most_of_an_agent }, 45);
    // No framework declines an offer.
    check(2, &[workload(&[250], 3000)], workload(&[1000, 250], 3000), 40);
}

#[test]
fn idle_frameworks_barely_reduce_utilization() {
    let mut market = Market::new(2);
    for _ in 0..10 {
        market.join(IDLE);
    }
    market.join(workload(&[250], 5000));
    market.run(25);
    market.check_utilization(2 * 4000, 95);
}

/// Short tasks free the whole agent long before the allocation interval ends.
#[test]
fn a_free_agent_does_not_wait_for_more_resources() {
    let mut market = Market::new(1);
    market.join(workload(&[250], 200));
    market.run(40);
    market.check_utilization(4000, 92);
}

/// A long-running task blocks a large request. The agent idles for the rest of its window, but the window still ends.
#[test]
fn an_unsatisfiable_request_barely_reduces_utilization() {
    let mut market = Market::new(1);
    market.join(workload(&[2500], 1_000_000));
    market.run(1);
    market.join(workload(&[500], 1000));
    market.join(Workload { minimum: 3000, ..workload(&[3000], 1000) });
    market.run(80);
    market.check_utilization(4000, 90);
}
