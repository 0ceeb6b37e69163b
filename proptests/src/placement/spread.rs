//! Loses, maintains and adds hosts under a service, scales it, and compares its spread with an even one.
//!
//! While the spread is restored, leaders change and successors crash.

use std::collections::BTreeMap;
use std::sync::Arc;

use scheduler_core::Event;
use scheduler_core::model::{Field, Scale};
use scheduler_core::testing::{Harness, spec};
use statemachine::agent::{Attribute, Cause, Disconnect};
use statemachine::agent_capability::RELOCATES;
use statemachine::maintenance::{
    StartMaintenance, StopMaintenance, Unavailability, UpdateSchedule, Window,
};
use statemachine::{AgentId, TaskState};

use crate::invariants::{Violation, require};
use crate::rng::Rng;

const SPREAD: &str = "new replicas are spread";
const KEPT: &str = "scaling down keeps the spread";
const RESTORED: &str = "the spread is restored";
const CAPACITY: &str = "a move keeps the full capacity, and adds one instance";
const STABLE: &str = "an even spread stays as it is";

/// The planted bugs, with the invariants that detect them.
pub const BUGS: [(&str, &str); 5] = [
    ("ReplicasStacked", SPREAD),
    ("ScaleDownStacks", KEPT),
    ("SpreadNotRestored", RESTORED),
    ("MoveStopsFirst", CAPACITY),
    ("MovesOscillate", STABLE),
];

const EPISODES: usize = 6;
const TICK_MS: u64 = 10_000;
/// The ticks with faults, and those within which the spread must be even.
const FAULTY_TICKS: usize = 8;
const TICKS_MAX: usize = 100;

struct Cluster {
    harness: Harness,
    rng: Rng,
    /// With more than one, the service prefers to spread over them.
    racks: u32,
    replicas: usize,
}

/// Runs one seed, and returns the number of moves.
///
/// # Errors
/// The first violation.
pub fn run(seed: u64, bug: Option<&'static str>) -> Result<usize, Violation> {
    let mut rng = Rng::new(seed);
    let mut cluster =
        Cluster { harness: Harness::new(&[]), racks: rng.between(1, 3) as u32, rng, replicas: 0 };
    cluster.harness.checks_snapshots = false;
    scheduler_core::PLANTED.set(bug);
    cluster.register(None);
    cluster.register(None);
    // Another service makes the hosts unequally busy.
    cluster.harness.deploy("other", spec(1), Scale::Count(1));
    let outcome = cluster.scale().and_then(|()| (0..EPISODES).try_for_each(|_| cluster.episode()));
    scheduler_core::PLANTED.set(None);
    outcome.map(|()| cluster.moves())
}

impl Cluster {
    fn register(&mut self, known: Option<AgentId>) {
        let number = known.map_or(self.harness.cluster().cluster.agents, |agent| agent.0);
        let mut register = self.harness.host.world.hello(known, "cpus:16;mem:16000");
        let description = &mut register.description;
        description.hostname = format!("node-{number}").into();
        description.capabilities = description.capabilities.with(RELOCATES);
        description.attributes = vec![Attribute {
            name: "rack".into(),
            text: Some((number % self.racks).to_string().into()),
        }];
        self.harness.call(register);
    }

    fn scale(&mut self) -> Result<(), Violation> {
        let (mut spec, before) = (spec(1), self.replicas);
        Arc::make_mut(&mut spec.needs)
            .preferences
            .extend((self.racks > 1).then(|| Field::Attribute("rack".into())));
        self.replicas = self.rng.between(2, 8) as usize;
        self.harness.deploy("web", spec, Scale::Count(self.replicas as u32));
        self.harness.run(4, |_| ());
        self.require(self.is_even(), if self.replicas < before { KEPT } else { SPREAD })
    }

    fn episode(&mut self) -> Result<(), Violation> {
        let agent = AgentId(self.rng.below(self.harness.cluster().agents.len() as u64) as u32);
        match self.rng.below(5) {
            0 => self.register(None),
            1 => self.reboot(agent),
            2 => {
                let machines = vec![self.harness.cluster().agents[&agent].machine()];
                let unavailability = Unavailability { start_ns: 0, duration_ns: None };
                self.harness.call(UpdateSchedule {
                    windows: vec![Window { machines: machines.clone(), unavailability }],
                });
                self.harness.call(StartMaintenance { machines: machines.clone() });
                self.harness.run(4, |_| ());
                self.reboot(agent);
                self.require(
                    self.harness.cluster().agents[&agent].tasks.is_empty(),
                    "a host in maintenance runs nothing",
                )?;
                self.harness.call(StopMaintenance { machines });
            }
            _ => return self.scale(),
        }
        self.restore()
    }

    fn reboot(&mut self, agent: AgentId) {
        let session = self.harness.cluster().agents[&agent].session().unwrap_or_default();
        self.harness.call(Disconnect { agent, session, cause: Cause::Closed });
        self.harness.pass_ms(600_000);
        self.harness.run(4, |_| ());
        self.register(Some(agent));
    }

    fn restore(&mut self) -> Result<(), Violation> {
        for tick in 0..TICKS_MAX {
            if self.is_even() {
                break;
            }
            self.tick(tick < FAULTY_TICKS)?;
        }
        self.require(self.is_even(), RESTORED)?;
        let moves = self.moves();
        (0..5).try_for_each(|_| self.tick(false))?;
        self.require(self.moves() == moves, STABLE)
    }

    fn tick(&mut self, has_faults: bool) -> Result<(), Violation> {
        self.harness.pass_ms(TICK_MS);
        loop {
            if has_faults && self.rng.chance(100) {
                self.harness.restart_scheduler();
            }
            let (serving, existing) =
                (self.harness.serving("web"), self.harness.instances("web").len());
            self.require(serving >= self.replicas && existing <= self.replicas + 1, CAPACITY)?;
            let Some((task, state)) = self.harness.due_reports().pop() else { return Ok(()) };
            let crashes = has_faults && self.rng.chance(200);
            self.harness.report(&task, if crashes { TaskState::Failed } else { state }, None);
        }
    }

    fn moves(&self) -> usize {
        self.harness
            .host
            .events
            .iter()
            .filter(|event| matches!(event, Event::MoveStarted { .. }))
            .count()
    }

    /// Counts the replicas on each host of each rack.
    fn layout(&self) -> BTreeMap<u32, Vec<usize>> {
        let (instances, mut racks) =
            (self.harness.instances("web"), BTreeMap::<u32, Vec<usize>>::new());
        for agent in self.harness.cluster().agents.keys() {
            racks
                .entry(agent.0 % self.racks)
                .or_default()
                .push(instances.iter().filter(|instance| instance.agent == *agent).count());
        }
        racks
    }

    /// Returns whether no single move would lower the sum of squares of the racks or, at the same sum, that of the hosts.
    fn is_even(&self) -> bool {
        let layout = self.layout();
        let hosts: Vec<(u32, usize, usize)> = layout
            .iter()
            .flat_map(|(rack, counts)| {
                counts.iter().map(|count| (*rack, counts.iter().sum::<usize>(), *count))
            })
            .collect();
        let can_improve =
            hosts.iter().filter(|(.., count)| *count > 0).any(|(rack, in_rack, count)| {
                hosts.iter().any(|(other, in_other, on_other)| {
                    *in_rack > in_other + 1
                        || (rack == other || *in_rack == in_other + 1) && *count > on_other + 1
                })
            });
        !can_improve && hosts.iter().map(|(.., count)| count).sum::<usize>() == self.replicas
    }

    fn require(&self, holds: bool, invariant: &'static str) -> Result<(), Violation> {
        require(holds, invariant, || {
            format!("{} replicas are placed as {:?}", self.replicas, self.layout())
        })
    }
}
