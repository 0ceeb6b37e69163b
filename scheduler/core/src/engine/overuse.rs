//! Follows a change of what services use above their reservations.

use statemachine::AgentId;
use statemachine::quota::counts;
use statemachine::resources::{Name, Resources};

use super::Step;
use crate::placement::{foreign_offers, own_pool};

impl Step<'_> {
    /// Rescinds the offers that have overused memory, and lets all work reconsider the agent.
    pub(super) fn follow_overuse(&mut self, id: AgentId) {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let Some(agent) = view.cluster.agents.get(&id) else { return };
        let memory = |resources: &Resources| resources.filtered(counts).scalar(&Name::Mem).0;
        let overused = state.platform.usage.memory.get(&id).map_or(0, |amount| amount.0);
        let (mut lacking, mut rescinded) =
            (overused - memory(&own_pool(state, view, agent)), Vec::new());
        for offer in foreign_offers(state, view, agent) {
            if lacking > 0 && memory(&offer.resources) > 0 {
                lacking -= memory(&offer.resources);
                rescinded.push(offer.id);
            }
        }
        self.rescind(rescinded);
        let agenda = &mut self.scheduler.agenda;
        agenda.agents.insert(id);
        agenda.unholdable.clear();
        // An offer that was declined for its overuse has not changed, so its filter would still apply.
        let ready: Vec<_> = agenda.waiting.ready(None).take(super::queue::DEPTH_MAX).collect();
        for position in ready {
            agenda.waiting.refresh(position.class);
        }
    }
}
