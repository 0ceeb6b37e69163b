//! Bounds the time of this and every earlier leader's last grant to each agent.

use std::collections::BTreeMap;

use statemachine::AgentId;
use task_lease::Report;

/// The latest request of each agent, and the uptime by which it had been made.
#[derive(Debug, Default)]
pub(super) struct Contacts(BTreeMap<AgentId, (u64, Option<u64>)>);

impl Contacts {
    /// Notes the requests of a round. The runner reads the clock before the reports, so only the next round's time is a bound.
    pub(super) fn observe(&mut self, reports: &BTreeMap<AgentId, Report>, uptime_ms: u64) {
        for (_, made_ms) in self.0.values_mut() {
            made_ms.get_or_insert(uptime_ms);
        }
        for (agent, report) in reports {
            if self.0.get(agent).is_none_or(|(request, _)| *request != report.request) {
                self.0.insert(*agent, (report.request, None));
            }
        }
    }

    /// Returns a time for which an agent has made no request that a leader could have granted.
    pub(super) fn quiet_ms(&self, agent: AgentId, uptime_ms: u64) -> u64 {
        match self.0.get(&agent) {
            Some((_, made_ms)) => made_ms.map_or(0, |made_ms| uptime_ms.saturating_sub(made_ms)),
            None if crate::planted("FormerLeaderIgnored") => u64::MAX,
            // An earlier leader may have granted one until this leadership began.
            None => uptime_ms,
        }
    }
}
