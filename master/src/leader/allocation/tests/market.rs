//! Simulates competing frameworks to test fairness and utilization.

use std::collections::BTreeMap;

use statemachine::offer::{Accept, Decline, Operation};
use statemachine::quota::Amounts;
use statemachine::resources::{Name, Scalar};
use statemachine::testing::{World, command_task};
use statemachine::{FrameworkId, OfferId, TaskState};

use crate::leader::allocation::Demand;

/// How long a framework takes to answer an offer.
const ANSWER_MS: u64 = 5;

/// What a framework runs, as often as it can.
#[derive(Clone, Copy)]
struct Habit {
    /// Thousandths of a CPU that its tasks take: one of each, and of the last as many as fit.
    sizes: &'static [u64],
    lasts_ms: u64,
    /// Thousandths of a CPU that an offer must have.
    least: u64,
}

/// Wants nothing and says so, with the filter that is usual.
const IDLE: Habit = habit(&[], 0);

enum Happening {
    Answer(OfferId),
    End(FrameworkId, String, u64),
}

/// A leader, its agents and frameworks.
struct Market {
    world: World,
    demand: Demand,
    habits: BTreeMap<FrameworkId, Habit>,
    agenda: BTreeMap<u64, Vec<Happening>>,
    /// In milliseconds.
    now: u64,
    /// How many events the leader has seen.
    seen: usize,
    /// By size.
    launched: BTreeMap<(FrameworkId, u64), u64>,
    /// How many so far.
    tasks: u64,
    /// By all tasks, in thousandths of a CPU.
    used: u64,
    /// The same, times milliseconds.
    worked: u64,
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
            habits: BTreeMap::new(),
            agenda: BTreeMap::new(),
            now: 0,
            seen: 0,
            launched: BTreeMap::new(),
            tasks: 0,
            used: 0,
            worked: 0,
        }
    }

    fn join(&mut self, habit: Habit) -> FrameworkId {
        let role = format!("role{}", self.habits.len());
        let mut subscribe = self.world.subscription(None, &[&role]);
        if habit.least > 0 {
            let least = Amounts::from([(Name::Cpus, Scalar(habit.least as i64))]);
            subscribe.description.minimums.insert(role.as_str().into(), vec![least]);
        }
        let framework = self.world.subscribe(subscribe);
        self.habits.insert(framework, habit);
        framework
    }

    fn plan(&mut self, after_ms: u64, happening: Happening) {
        self.agenda.entry(self.now + after_ms).or_default().push(happening);
    }

    /// What has happened may be a reason to allocate.
    fn note(&mut self) {
        let events = &self.world.events[self.seen..];
        self.demand.add(&self.world.state, events);
        self.seen = self.world.events.len();
    }

    /// Allocates until there is no reason to.
    fn allocate(&mut self) {
        loop {
            self.note();
            let Some(allocate) = self.demand.take(self.world.now) else { return };
            let before = self.world.state.cluster.offers;
            self.world.must(allocate);
            self.seen = self.world.events.len();
            self.demand.settle();
            for offer in before..self.world.state.cluster.offers {
                self.plan(ANSWER_MS, Happening::Answer(OfferId(offer)));
            }
        }
    }

    fn answer(&mut self, id: OfferId) {
        let offer = self.world.state.offers[&id].clone();
        let framework = offer.framework;
        let Habit { sizes, lasts_ms, .. } = self.habits[&framework];
        let mut left = offer.resources.scalar(&Name::Cpus).0 as u64;
        let mut tasks = Vec::new();
        for (number, size) in sizes.iter().enumerate() {
            let most = if number + 1 < sizes.len() { 1 } else { u64::MAX };
            let count = (left / size).min(most);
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
                // not all at once
                let lasts = lasts_ms / 2 + self.tasks * 7919 % lasts_ms;
                self.plan(lasts, Happening::End(framework, id, *size));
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
        self.world.update(framework, id, TaskState::Finished, 1).expect("taken");
        self.note();
        self.world.acknowledge(framework, id, 1);
        self.used -= size;
    }

    /// So many percent of so many thousandths of a CPU were in use so far.
    fn check_worked(&self, cpus: u64, percent: u64) {
        let possible = cpus * self.now;
        assert!(self.worked * 100 >= possible * percent, "{} of {possible}", self.worked);
    }

    /// Goes on until so many seconds are over since the beginning.
    fn run(&mut self, seconds: u64) {
        let mut next = self.now;
        while self.now < seconds * 1000 {
            if self.now == next {
                self.demand.add_all();
                next += 1000;
            }
            self.allocate();
            let at = self.agenda.keys().next().copied().unwrap_or(next).min(next);
            self.worked += self.used * (at - self.now);
            self.world.pass_ms(at - self.now);
            self.now = at;
            for happening in self.agenda.remove(&at).unwrap_or_default() {
                match happening {
                    Happening::Answer(offer) => self.answer(offer),
                    Happening::End(framework, id, size) => self.end(framework, &id, size),
                }
            }
        }
    }
}

const fn habit(sizes: &'static [u64], lasts_ms: u64) -> Habit {
    Habit { sizes, lasts_ms, least: 0 }
}

/// Beside others, on so many agents, somebody comes who needs more than each piece that ends, and runs its large tasks.
fn check(agents: usize, others: &[Habit], large: Habit, until_s: u64) {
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

/// gaps 59, decision 0041: small tasks end all the time, one by one, and somebody needs more than each of them leaves.
#[test]
fn pieces_add_up_for_who_needs_more() {
    let small = [habit(&[100], 3000), habit(&[500], 3000)];
    let most_of_an_agent = habit(&[3000], 3000);
    check(3, &small, most_of_an_agent, 45);
    // who is offered nothing less refuses nothing
    check(3, &small, Habit { least: 3000, ..most_of_an_agent }, 45);
    // nobody refuses anything
    check(2, &[habit(&[250], 3000)], habit(&[1000, 250], 3000), 40);
}

/// gaps 59
#[test]
fn who_wants_nothing_costs_little() {
    let mut market = Market::new(2);
    for _ in 0..10 {
        market.join(IDLE);
    }
    market.join(habit(&[250], 5000));
    market.run(25);
    market.check_worked(2 * 4000, 95);
}

/// gaps 59, decision 0041: a task that does not end is in the way of what somebody asks for. Then nothing happens for the rest of a turn,
/// and the turn ends all the same.
#[test]
fn who_waits_in_vain_costs_little() {
    let mut market = Market::new(1);
    market.join(habit(&[2500], 1_000_000));
    market.run(1);
    market.join(habit(&[500], 1000));
    market.join(Habit { least: 3000, ..habit(&[3000], 1000) });
    market.run(80);
    market.check_worked(4000, 90);
}
