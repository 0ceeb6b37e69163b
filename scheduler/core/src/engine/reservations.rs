//! Destroys the volumes of removed stateful instances, and releases their reservations.

use std::collections::BTreeSet;

use statemachine::AgentId;
use statemachine::operation::{Operate, Request};
use statemachine::resources::Resources;

use super::Step;
use crate::event::Event;
use crate::model::Release;
use crate::placement::reserved_by;

impl Step<'_> {
    /// Retries the releases on agents that changed.
    pub(super) fn release_reservations(&mut self, agents: &BTreeSet<AgentId>) {
        if agents.is_empty() {
            return;
        }
        for (instance, release) in &self.scheduler.state.releases.clone() {
            let cluster = self.host.view().cluster;
            let is_gone = cluster.gone_agents.contains_key(&release.agent);
            let has_it = |id: &&AgentId| {
                cluster
                    .agents
                    .get(*id)
                    .is_some_and(|it| it.total.iter().any(|it| reserved_by(it, &release.labels)))
            };
            // An agent that unregistered can return under a new id, with its volumes.
            let found = if is_gone || cluster.agents.contains_key(&release.agent) {
                agents.get(&release.agent)
            } else {
                agents.iter().find(has_it)
            };
            let Some(agent) = found.copied() else { continue };
            let release = &Release { agent, ..release.clone() };
            if self.host.is_full() {
                self.scheduler.agenda.agents.insert(release.agent);
            } else if self.release(release) {
                self.record(&Event::ReservationReleased { instance: *instance });
            }
        }
    }

    /// Returns whether the reservation is gone. It needs no offer, so it also works on a deactivated agent.
    fn release(&mut self, release: &Release) -> bool {
        let Some(agent) = self.host.view().cluster.agents.get(&release.agent) else { return true };
        if !agent.is_reachable() || agent.used.iter().any(|it| reserved_by(it, &release.labels)) {
            return false;
        }
        let agent = Some(release.agent);
        let volumes = self.reserved(release).filtered(|it| it.volume_id().is_some());
        if !volumes.is_empty() {
            self.send(Operate { agent, request: Request::Destroy(Ok(volumes)) });
        }
        let reserved = self.reserved(release);
        reserved.is_empty()
            || self.call(Operate { agent, request: Request::Unreserve(Ok(reserved)) }).is_ok()
    }

    fn reserved(&self, release: &Release) -> Resources {
        let agent = self.host.view().cluster.agents.get(&release.agent);
        agent.map(|it| it.total.filtered(|it| reserved_by(it, &release.labels))).unwrap_or_default()
    }
}
