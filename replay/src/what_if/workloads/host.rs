//! The leader's side of the simulated scheduler, without a journal.

use std::sync::Arc;

use scheduler_core::{Host, View};
use statemachine::allocator::{Allocate, Exclusions, ProposeOffers};
use statemachine::{
    AgentId, Command, Context, Event, LeaderSettings, Principal, Rejection, Reply, State, TaskKey,
    Time,
};
use task_orders::Order;
use task_preparation::Verdict;

use super::wire::{BareWire, verdict};

/// The simulated cluster at one moment.
pub(crate) struct Cluster<'a> {
    pub(crate) state: &'a mut State,
    pub(crate) settings: &'a Arc<LeaderSettings>,
    pub(crate) now: Time,
    /// Whether an allocator module runs the cycles.
    pub(crate) is_delegated: bool,
}

/// What the scheduler has done since the engine last looked.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    pub(super) events: Vec<scheduler_core::Event>,
    pub(super) launched: Vec<TaskKey>,
    pub(super) killed: Vec<TaskKey>,
    pub(super) verdicts: Vec<(AgentId, Verdict)>,
    pub(super) draws: u64,
}

pub(super) struct Leader<'a, 'b> {
    pub(super) cluster: &'a mut Cluster<'b>,
    pub(super) wire: &'a BareWire,
    pub(super) outbox: &'a mut Outbox,
}

impl Leader<'_, '_> {
    fn context(&mut self) -> Context {
        Context {
            now: self.cluster.now,
            seed: self.random(),
            principal: None,
            settings: self.cluster.settings.clone(),
        }
    }

    fn cycle(&mut self, exclusions: &Exclusions, command: &Command) {
        let context = self.context();
        exclusions.decide(self.cluster.state, &context, command);
    }
}

impl Host for Leader<'_, '_> {
    fn view(&self) -> View<'_> {
        View {
            cluster: self.cluster.state,
            settings: self.cluster.settings,
            now: self.cluster.now,
            wire: self.wire,
        }
    }

    fn random(&mut self) -> u64 {
        self.outbox.draws += 1;
        let spread = self.outbox.draws.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        spread ^ (spread >> 31)
    }

    fn call(&mut self, command: Command) -> Result<(Reply, Vec<Event>), Rejection> {
        let Context { now, seed, settings, .. } = self.context();
        let decision = settings.decide(self.cluster.state, now, seed, None, &command)?;
        for event in &decision.events {
            match event {
                Event::TaskLaunched(launch) => self.outbox.launched.push(launch.key.clone()),
                Event::TaskKillRequested(kill) => self.outbox.killed.push(kill.key.clone()),
                _ => {}
            }
        }
        Ok((decision.reply, decision.events))
    }

    fn author(&self) -> Option<&Principal> {
        None
    }

    fn record(&mut self, event: &scheduler_core::Event) {
        self.outbox.events.push(event.clone());
    }

    fn allocate(&mut self, agents: Vec<AgentId>, exclusions: Exclusions) {
        if !self.cluster.is_delegated {
            self.cycle(&exclusions, &Allocate::of(agents).into());
        }
    }

    fn propose(&mut self, proposed: ProposeOffers, exclusions: Exclusions) {
        self.cycle(&exclusions, &proposed.into());
    }

    fn order(&mut self, agent: AgentId, order: Order) {
        if let Order::Prepare { launch } = order {
            self.outbox.verdicts.extend(verdict(&launch).map(|verdict| (agent, verdict)));
        }
    }

    fn request_allocation(&mut self) {}

    fn is_full(&self) -> bool {
        false
    }
}
