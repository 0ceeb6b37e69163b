//! The real state machine, allocator and scheduler in the order of the leader's iteration, without a journal.

use std::sync::Arc;

use scheduler_core::testing::PlainWire;
use scheduler_core::{Host, Options, Scheduler, View};
use statemachine::allocator::{Allocate, Exclusions};
use statemachine::cluster::{FeatureLevel, RaiseFeatureLevel};
use statemachine::testing::World;
use statemachine::{AgentId, Command, Context, Event, Principal, Rejection, Reply};

use super::mix::{MEM_PER_CPU, Mix};
use crate::rng::Rng;

/// The number of steps within which the scheduler must become idle.
const STEPS_MAX: usize = 100;

/// The cluster's side of a [`Leader`].
pub(crate) struct Cluster {
    pub(crate) world: World,
    pub(super) rng: Rng,
}

impl Cluster {
    fn cycle(&mut self, exclusions: &Exclusions, command: &Command) {
        let settings = Arc::new(self.world.settings.clone());
        let context =
            Context { now: self.world.now, seed: self.rng.next_u64(), principal: None, settings };
        exclusions.decide(&mut self.world.state, &context, command);
    }
}

impl Host for Cluster {
    fn view(&self) -> View<'_> {
        View {
            cluster: &self.world.state,
            settings: &self.world.settings,
            now: self.world.now,
            wire: &PlainWire,
        }
    }

    fn random(&mut self) -> u64 {
        self.rng.next_u64()
    }

    fn call(&mut self, command: Command) -> Result<(Reply, Vec<Event>), Rejection> {
        let World { state, settings, now, .. } = &mut self.world;
        let decision =
            Arc::new(settings.clone()).decide(state, *now, self.rng.next_u64(), None, &command)?;
        Ok((decision.reply, decision.events))
    }

    fn author(&self) -> Option<&Principal> {
        None
    }

    fn record(&mut self, _: &scheduler_core::Event) {}

    fn allocate(&mut self, agents: Vec<AgentId>, exclusions: Exclusions) {
        self.cycle(&exclusions, &Allocate::of(agents).into());
    }

    fn propose(
        &mut self,
        proposed: statemachine::allocator::ProposeOffers,
        exclusions: Exclusions,
    ) {
        self.cycle(&exclusions, &proposed.into());
    }

    fn order(&mut self, _: AgentId, _: task_orders::Order) {}

    fn request_allocation(&mut self) {}

    fn is_full(&self) -> bool {
        false
    }
}

pub(crate) struct Leader {
    pub(crate) cluster: Cluster,
    pub(crate) scheduler: Scheduler,
}

impl Leader {
    /// Creates a cluster without agents.
    pub(crate) fn empty(seed: u64) -> Self {
        let mut world = World::new();
        world.must(RaiseFeatureLevel { level: FeatureLevel::LATEST });
        Self { cluster: Cluster { world, rng: Rng::new(seed) }, scheduler: Scheduler::default() }
    }

    pub(super) fn new(mix: &Mix, seed: u64) -> Self {
        let mut leader = Self::empty(seed);
        for _ in 0..mix.agents {
            leader.cluster.world.agent(&format!(
                "cpus:{};mem:{};ports:[31000-32000]",
                mix.cpus,
                mix.cpus * MEM_PER_CPU
            ));
        }
        leader
    }

    /// Decides the command of a framework, an agent or an operator.
    pub(crate) fn call(&mut self, command: impl Into<Command>) -> Result<Reply, String> {
        let (reply, events) =
            self.cluster.call(command.into()).map_err(|error| error.to_string())?;
        self.scheduler.observe(&self.cluster.world.state, &events);
        Ok(reply)
    }

    /// Lets the scheduler state its demand, allocates all agents, and lets it answer its offers.
    pub(super) fn iterate(&mut self) -> Result<(), String> {
        self.scheduler.step(&mut self.cluster);
        let agents = self.cluster.world.state.agents.keys().copied().collect();
        self.cluster.allocate(agents, self.scheduler.state().exclusions());
        self.settle()
    }

    /// Runs the scheduler until it is idle.
    pub(crate) fn settle(&mut self) -> Result<(), String> {
        let is_idle = (0..STEPS_MAX).any(|_| {
            self.scheduler.step(&mut self.cluster);
            !self.scheduler.is_due(&self.cluster.world.state, self.cluster.world.now)
        });
        if is_idle {
            Ok(())
        } else {
            Err(format!(
                "the scheduler does not become idle, with {:?}",
                self.scheduler.state().holds
            ))
        }
    }

    /// Discards what only the leader's memory has.
    pub(super) fn fail_over(&mut self) {
        self.scheduler = Scheduler::new(self.scheduler.state().clone(), Options::default());
    }
}
