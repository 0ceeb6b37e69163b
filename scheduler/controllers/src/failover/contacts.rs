//! Bounds the time of this and every earlier leader's last grant to each agent.

use std::collections::BTreeMap;

use statemachine::AgentId;
use task_lease::Report;

/// A latest request, and the uptime by which it had been made.
#[derive(Clone, Copy, Debug)]
struct Contact {
    request: u64,
    made_ms: Option<u64>,
}

/// The latest requests that this leader has received.
#[derive(Debug, Default)]
pub(super) struct Contacts {
    direct: BTreeMap<AgentId, Contact>,
    /// By the name of the lease, and the relay.
    relayed: BTreeMap<String, BTreeMap<AgentId, Contact>>,
    tickets: BTreeMap<AgentId, String>,
}

impl Contact {
    fn quiet_ms(self, uptime_ms: u64) -> u64 {
        self.made_ms.map_or(0, |made_ms| uptime_ms.saturating_sub(made_ms))
    }
}

fn note(contacts: &mut BTreeMap<AgentId, Contact>, agent: AgentId, request: u64) {
    if contacts.get(&agent).is_none_or(|known| known.request != request) {
        contacts.insert(agent, Contact { request, made_ms: None });
    }
}

impl Contacts {
    /// Notes the requests of a round. The runner reads the clock before the reports, so only the next round's time is a bound.
    pub(super) fn observe(
        &mut self,
        reports: &BTreeMap<AgentId, Report>,
        uptime_ms: u64,
        exists: impl Fn(&str) -> bool,
    ) {
        let relayed = self.relayed.values_mut().flat_map(BTreeMap::values_mut);
        for contact in self.direct.values_mut().chain(relayed) {
            contact.made_ms.get_or_insert(uptime_ms);
        }
        for (agent, report) in reports {
            note(&mut self.direct, *agent, report.request);
            for (name, request) in &report.relayed {
                note(self.relayed.entry(name.clone()).or_default(), *agent, *request);
            }
            self.tickets.entry(*agent).or_default().clone_from(&report.ticket);
        }
        self.relayed.retain(|name, _| exists(name));
    }

    /// Returns a time for which an agent has sent no request to a leader.
    pub(super) fn quiet_ms(&self, agent: AgentId, uptime_ms: u64) -> u64 {
        match self.direct.get(&agent) {
            Some(contact) => contact.quiet_ms(uptime_ms),
            None if crate::planted("FormerLeaderIgnored") => u64::MAX,
            // An earlier leader may have granted one until this leadership began.
            None => uptime_ms,
        }
    }

    /// Returns the time since a relay has last reported a request for a lease, if any has.
    pub(super) fn relayed_ms(&self, name: &str, uptime_ms: u64) -> Option<u64> {
        self.relayed.get(name)?.values().map(|contact| contact.quiet_ms(uptime_ms)).min()
    }

    pub(super) fn ticket(&self, agent: AgentId) -> Option<&str> {
        self.tickets.get(&agent).map(String::as_str)
    }
}
