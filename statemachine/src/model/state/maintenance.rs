//! Lookups and updates of the maintenance schedule and of inverse offers.

use super::State;
use crate::model::agent::Agent;
use crate::model::effect::{Effect, FrameworkMessage};
use crate::model::maintenance::{InverseOffer, Machine, Mode, Unavailability, Window};
use crate::types::capability::agent::RELOCATES;
use crate::types::feature_level::FeatureLevel;
use crate::types::id::{AgentId, FrameworkId};

impl State {
    /// Returns the maintenance period of an agent's machine, if it is scheduled.
    pub fn unavailability(&self, agent: AgentId) -> Option<Unavailability> {
        if !self.maintenance.agents.contains(&agent) {
            return None;
        }
        let machine = self.agents.get(&agent)?.machine();
        self.maintenance.machines.get(&machine).map(|(_, unavailability)| *unavailability)
    }

    /// Returns whether a machine is down.
    pub(crate) fn is_down(&self, machine: &Machine) -> bool {
        self.maintenance.machines.get(machine).is_some_and(|(mode, _)| *mode == Mode::Down)
    }

    /// Returns whether the machine of a known agent is down for maintenance.
    pub fn is_in_maintenance(&self, agent: AgentId) -> bool {
        self.maintenance.agents.contains(&agent)
            && self.agents.get(&agent).is_some_and(|known| self.is_down(&known.machine()))
    }

    /// Returns whether an agent stays registered while its machine is down. Only managed nodes do.
    pub(crate) fn outlasts_maintenance(&self, agent: &Agent) -> bool {
        agent.description.capabilities.has(RELOCATES)
            && self.cluster.feature_level >= FeatureLevel::CONDITIONS
    }

    /// Records whether an agent's machine is scheduled. If it no longer is, its inverse offers are rescinded.
    pub(crate) fn index_machine(&mut self, agent: AgentId, effects: &mut Vec<Effect>) {
        let machine = self.agents.get(&agent).map(|agent| agent.machine());
        let named = machine.is_some_and(|it| self.maintenance.machines.contains_key(&it));
        if named {
            self.maintenance.agents.insert(agent);
        } else if self.maintenance.agents.remove(&agent).is_some() {
            self.rescind_inverse_offers(agent, effects);
        }
    }

    /// Rescinds an agent's inverse offers and discards the responses.
    pub(crate) fn rescind_inverse_offers(&mut self, agent: AgentId, effects: &mut Vec<Effect>) {
        let first = (agent, FrameworkId(0));
        let keys = self.maintenance.inverse.range(first..).map(|(key, _)| *key);
        let keys: Vec<_> = keys.take_while(|key| key.0 == agent).collect();
        for key in keys {
            self.rescind_inverse_offer(key, effects);
        }
    }

    /// Rescinds a framework's inverse offer for an agent, and discards its response.
    pub(super) fn rescind_inverse_offer(
        &mut self,
        key: (AgentId, FrameworkId),
        effects: &mut Vec<Effect>,
    ) {
        if let Some(offer) = self.maintenance.inverse.remove(&key).and_then(|it| it.offer) {
            self.maintenance.offers.remove(&offer);
            self.send(key.1, FrameworkMessage::InverseRescinded(offer), effects);
        }
    }

    /// Removes the inverse offers of a disconnected or removed framework. Its responses remain visible to operators
    /// until it is removed. A drain asks its next scheduler at once.
    pub(crate) fn remove_inverse_offers(&mut self, framework: FrameworkId, is_removed: bool) {
        let inverse = &mut self.maintenance.inverse;
        let keys: Vec<_> = inverse.keys().filter(|key| key.1 == framework).copied().collect();
        for key in keys {
            let Some(entry) = inverse.get_mut(&key) else { continue };
            if let Some(offer) = entry.offer.take() {
                self.maintenance.offers.remove(&offer);
                entry.until = None;
            }
            if is_removed || entry.answer.is_none() || self.maintenance.consents.contains_key(&key)
            {
                inverse.remove(&key);
            }
        }
        if is_removed {
            let asked = std::mem::take(&mut self.maintenance.consents).into_iter();
            self.maintenance.consents = asked.filter(|(key, _)| key.1 != framework).collect();
        }
    }

    /// Clears a framework's inverse offer filters.
    pub(crate) fn clear_inverse_filters(&mut self, framework: FrameworkId) {
        let keys: Vec<_> =
            self.maintenance.inverse.keys().filter(|key| key.1 == framework).copied().collect();
        for key in keys {
            let answered = self.maintenance.inverse.get_mut(&key).filter(|it| it.offer.is_none());
            if let Some(inverse) = answered {
                inverse.until = None;
            }
        }
    }

    /// Returns a framework's outstanding inverse offers.
    pub fn inverse_offers(&self, framework: FrameworkId) -> Vec<InverseOffer> {
        let offers = self.maintenance.offers.iter().filter(|(_, key)| key.1 == framework);
        offers
            .filter_map(|(id, (agent, framework))| {
                let unavailability = self.announced_period((*agent, *framework))?;
                let (id, agent, framework) = (*id, *agent, *framework);
                Some(InverseOffer { id, framework, agent, unavailability })
            })
            .collect()
    }

    /// Replaces the schedule. For agents whose maintenance period changed, offers and inverse offers are rescinded and
    /// earlier responses are discarded.
    pub(crate) fn reschedule(&mut self, windows: Vec<Window>, effects: &mut Vec<Effect>) {
        let before = std::mem::take(&mut self.maintenance.machines);
        for window in &windows {
            for machine in &window.machines {
                let mode = before.get(machine).map_or(Mode::Draining, |(mode, _)| *mode);
                let entry = (mode, window.unavailability);
                self.maintenance.machines.insert(machine.clone(), entry);
            }
        }
        self.maintenance.windows = windows;
        let when = |it: Option<&(Mode, Unavailability)>| it.map(|(_, when)| *when);
        let machines = &self.maintenance.machines;
        let affected: Vec<AgentId> = self
            .agents
            .values()
            .filter(|agent| {
                let machine = agent.machine();
                when(before.get(&machine)) != when(machines.get(&machine))
            })
            .map(|agent| agent.id)
            .collect();
        for agent in affected {
            self.rescind_agent(agent, effects);
            self.rescind_inverse_offers(agent, effects);
            self.index_machine(agent, effects);
        }
    }
}
