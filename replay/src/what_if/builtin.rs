//! Connects the built-in scheduler to the simulated cluster, which it shares with the recorded frameworks.

use statemachine::cluster::FeatureLevel;
use statemachine::framework::Description;
use statemachine::{AgentId, Event};

use super::simulate::Simulation;
use super::workloads::{Cluster, Engine};

impl<'a> Simulation<'a> {
    /// Starts the scheduler, if it has a framework during the period.
    pub(super) fn start_engine(&mut self) -> Option<()> {
        let (record, id) = (self.record, *self.record.script.frameworks.first()?);
        let subscribed = record.events.iter().find_map(|(_, event)| match event {
            Event::FrameworkSubscribed(subscription) if subscription.id == id => {
                Some(Description::clone(&subscription.description))
            }
            _ => None,
        });
        let description = subscribed
            .or_else(|| Some(Description::clone(&self.state.frameworks.get(&id)?.description)))?;
        self.state.cluster.feature_level = FeatureLevel::LATEST;
        self.engine = Some(Engine::new(&record.script, &self.state, id, description));
        Some(())
    }

    fn with_engine<R: Default>(
        &mut self,
        run: impl FnOnce(&mut Engine<'a>, &mut Cluster<'_>) -> R,
    ) -> R {
        let mut cluster = Cluster {
            state: &mut self.state,
            settings: &self.settings,
            now: self.now,
            is_delegated: self.is_delegated,
        };
        self.engine.as_mut().map_or_default(|engine| run(engine, &mut cluster))
    }

    pub(super) fn observe(&mut self, events: &[Event]) {
        self.with_engine(|engine, cluster| engine.scheduler.observe(cluster.state, events));
    }

    pub(super) fn evacuate(&mut self, agent: AgentId) {
        self.with_engine(|engine, cluster| engine.evacuate(cluster, agent));
    }

    pub(super) fn engine_wants_offers(&self) -> bool {
        self.engine.as_ref().is_some_and(|engine| engine.wants_offers(&self.state))
    }

    /// Lets the scheduler act, and requeues the runs that it preempts. Returns whether it launched or killed a task.
    pub(super) fn advance_engine(&mut self) -> bool {
        let (has_acted, victims) = self.with_engine(|engine, cluster| {
            (engine.advance(cluster), std::mem::take(&mut engine.victims))
        });
        for key in victims {
            if let Some(run) = self.stop(&key).filter(|run| self.runs[*run].known.is_none()) {
                self.requeue(run);
            }
        }
        has_acted
    }
}
