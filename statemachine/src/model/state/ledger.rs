//! Resource accounting. All allocation changes go through this module, which keeps the agents' total, offered and
//! used resources consistent with the allocator's sums.

use std::sync::Arc;

use super::State;
use crate::model::agent::Agent;
use crate::model::allocation::rotation::ClientKey;
use crate::model::effect::{Effect, FrameworkMessage};
use crate::model::offer::Offer;
use crate::types::deadline::Deadline;
use crate::types::id::{AgentId, FrameworkId, OfferId, Role};
use crate::types::resources::Resources;

impl State {
    /// Adds an outstanding offer.
    pub(crate) fn add_offer(&mut self, offer: Arc<Offer>) {
        let client = (offer.framework, offer.role.clone());
        self.book.offer(&client, offer.agent, &offer.resources);
        self.record_in_rotation(&client, &offer);
        self.mark_allocated(offer.agent, &offer.resources, |agent| {
            agent.offers.insert(offer.id);
            &mut agent.offered
        });
        if let Some(framework) = self.framework_mut(offer.framework) {
            framework.offers.insert(offer.id);
            framework.counts.offers_sent += 1;
        }
        if let Some(until) = offer.until {
            self.deadlines.insert((until, Deadline::OfferExpiry(offer.id)));
        }
        self.offers.insert(offer.id, offer);
    }

    /// Records an offer in the agent's offer rotation.
    fn record_in_rotation(&mut self, client: &ClientKey, offer: &Offer) {
        if let Some(agent) = self.agents.get(&offer.agent) {
            let unused = agent.unused();
            self.book.turns.offer(offer.agent, client, &offer.resources, &unused);
        }
    }

    /// Removes an outstanding offer and frees its resources.
    pub(crate) fn remove_offer(&mut self, offer: OfferId) -> Option<Arc<Offer>> {
        let offer = self.offers.remove(&offer)?;
        self.book.hoarding.end(offer.id, &offer.role, self.cluster.elected_at, self.cluster.now);
        let client = (offer.framework, offer.role.clone());
        self.book.refund(&client, offer.agent, &offer.resources);
        self.mark_free(offer.agent, &offer.resources, |agent| {
            agent.offers.remove(&offer.id);
            &mut agent.offered
        });
        if let Some(framework) = self.framework_mut(offer.framework) {
            framework.offers.remove(&offer.id);
        }
        if let Some(until) = offer.until {
            self.deadlines.remove(&(until, Deadline::OfferExpiry(offer.id)));
        }
        Some(offer)
    }

    /// Allocates resources to a new task or executor.
    pub(crate) fn occupy(
        &mut self,
        agent: AgentId,
        framework: FrameworkId,
        role: &Role,
        resources: &Resources,
    ) {
        self.book.turns.take(agent, resources);
        self.keep(agent, framework, role, resources);
    }

    /// Marks resources as used without resetting the offer rotation, as for a container that already runs.
    pub(crate) fn keep(
        &mut self,
        agent: AgentId,
        framework: FrameworkId,
        role: &Role,
        resources: &Resources,
    ) {
        self.book.charge(&(framework, role.clone()), agent, resources);
        self.mark_allocated(agent, resources, |agent| &mut agent.used);
    }

    /// Releases used resources.
    pub(crate) fn release_used(
        &mut self,
        agent: AgentId,
        framework: FrameworkId,
        role: &Role,
        resources: &Resources,
    ) {
        self.book.refund(&(framework, role.clone()), agent, resources);
        self.mark_free(agent, resources, |agent| &mut agent.used);
    }

    /// Adds a new agent and its resources.
    pub(crate) fn admit(&mut self, agent: Agent) {
        let id = agent.id;
        self.agents.insert(id, Arc::new(agent));
        self.add_to_sums(id);
    }

    /// Modifies an agent. Its offer rotations are reset if its resources, description or activity changed, so a plain
    /// re-registration keeps them.
    pub(crate) fn alter_agent(&mut self, id: AgentId, change: impl FnOnce(&mut Agent)) {
        let offered = |state: &Self| {
            let agent = state.agents.get(&id)?;
            Some((agent.total.clone(), Arc::clone(&agent.description), agent.is_active()))
        };
        let before = offered(self);
        self.recount(id, change);
        if before != offered(self) {
            self.book.turns.remove_agent(id);
        }
    }

    /// Modifies an agent and recomputes its contribution to the allocator's sums.
    pub(crate) fn recount(&mut self, id: AgentId, change: impl FnOnce(&mut Agent)) {
        self.remove_from_sums(id);
        if let Some(agent) = self.agent_mut(id) {
            change(agent);
        }
        self.add_to_sums(id);
    }

    /// Removes an agent's resources from the allocator's sums.
    pub(crate) fn remove_from_sums(&mut self, id: AgentId) {
        let Some(agent) = self.agents.get(&id).filter(|agent| agent.counts()) else {
            return;
        };
        self.book.exclude(id, &agent.total);
        self.book.free.remove(&id);
    }

    fn add_to_sums(&mut self, id: AgentId) {
        let Some(agent) = self.agents.get(&id).filter(|agent| agent.counts()) else {
            return;
        };
        self.book.include(id, &agent.total);
        let free = agent.free_quantities();
        self.book.set_free(id, free);
    }

    fn mark_allocated(
        &mut self,
        id: AgentId,
        resources: &Resources,
        bucket: impl FnOnce(&mut Agent) -> &mut Resources,
    ) {
        if resources.iter().any(|resource| resource.revocable) {
            return self.recount(id, |agent| {
                bucket(agent).add_all(resources);
                agent.fit_revocable();
            });
        }
        let Some(agent) = self.agent_mut(id) else { return };
        bucket(agent).add_all(resources);
        if agent.counts() {
            self.book.shrink(id, resources);
        }
    }

    fn mark_free(
        &mut self,
        id: AgentId,
        resources: &Resources,
        bucket: impl FnOnce(&mut Agent) -> &mut Resources,
    ) {
        if resources.iter().any(|resource| resource.revocable) {
            return self.recount(id, |agent| {
                bucket(agent).remove_all(resources);
                agent.fit_revocable();
            });
        }
        let Some(agent) = self.agent_mut(id) else { return };
        bucket(agent).remove_all(resources);
        if agent.counts() {
            self.book.grow(id, resources);
        }
    }

    /// Removes an offer and notifies its framework.
    pub(crate) fn rescind(&mut self, offer: OfferId, effects: &mut Vec<Effect>) {
        if let Some(offer) = self.remove_offer(offer) {
            self.count_of(offer.framework, |counts| counts.offers_rescinded += 1);
            self.send(offer.framework, FrameworkMessage::Rescinded(offer.id), effects);
        }
    }

    /// Rescinds all offers of an agent.
    pub(crate) fn rescind_agent(&mut self, agent: AgentId, effects: &mut Vec<Effect>) {
        let offers = self.agents.get(&agent).map(|agent| agent.offers.clone());
        for offer in offers.into_iter().flatten() {
            self.rescind(offer, effects);
        }
    }
}
