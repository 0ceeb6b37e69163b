//! Follows the orderly shutdown of a host, whose members of sets then stop [in turn](crate::services::turns).
//!
//! Its other tasks, and a set that is whole on it, are stopped by the host itself.

use std::collections::BTreeSet;

use statemachine::cluster::FeatureLevel;
use statemachine::{AgentId, Session, Time};
use task_orders::Order;

use super::Step;
use crate::event::Event;
use crate::members::extends_beyond;
use crate::model::{Path, Shutdown};

/// An agent without tasks of a service does not wake it, so the service checks its hosts at this interval.
const RECHECK_MS: u64 = 1000;

impl Step<'_> {
    /// Records a shutdown for the services that have a member on the host, and responds with the number of those members.
    pub(super) fn answer_shutdown(&mut self, agent: AgentId, session: Session) {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let known = view.cluster.agents.get(&agent).filter(|own| own.session() == Some(session));
        let Some(known) = known else { return };
        let (mut members, mut events) = (BTreeSet::new(), Vec::new());
        if view.cluster.cluster.feature_level >= FeatureLevel::SAFE_DEFAULTS {
            let mut services = BTreeSet::new();
            let tasks = known.tasks.iter().filter(|key| Some(key.framework) == state.framework);
            for (service, instance) in tasks.filter_map(|key| state.instance_of(&key.task)) {
                let is_recorded =
                    service.shutdowns.get(&agent).is_some_and(|own| own.session == session);
                if is_recorded || extends_beyond(state, service, agent) {
                    members.insert(instance.id);
                    services.extend((!is_recorded).then(|| service.id.clone()));
                }
            }
            let shutdown = Some(Shutdown { session, since: view.now });
            events.extend(services.into_iter().map(|service| Event::HostShutdownChanged {
                service,
                agent,
                shutdown,
            }));
        }
        for event in &events {
            self.record(event);
        }
        let count = u32::try_from(members.len()).unwrap_or(u32::MAX);
        self.host.order(agent, Order::AwaitMembers { count });
    }

    /// Ends the shutdowns whose sessions have ended. Returns when to check the others again.
    pub(super) fn review_shutdowns(&mut self, id: &Path) -> Option<Time> {
        let shutdowns = &self.scheduler.state.services.get(id)?.shutdowns;
        let agents = &self.host.view().cluster.agents;
        let (current, ended): (Vec<_>, Vec<_>) = shutdowns
            .iter()
            .map(|(agent, own)| (*agent, own.session))
            .partition(|(agent, session)| {
                agents.get(agent).is_some_and(|own| own.session() == Some(*session))
            });
        for (agent, _) in ended {
            self.record(&Event::HostShutdownChanged { service: id.clone(), agent, shutdown: None });
        }
        (!current.is_empty()).then(|| self.now().after_ms(RECHECK_MS))
    }
}
