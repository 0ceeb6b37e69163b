//! Logs agents that are marked unreachable or whose removal is deferred.

use statemachine::Event;
use statemachine::agent::Spared;

/// Logs those of the events that an operator may have to act on.
pub(super) fn log(events: &[Event]) {
    for event in events {
        match event {
            Event::AgentUnreachable(it) => {
                tracing::warn!(agent = %it.id, "agent marked unreachable");
            }
            Event::AgentsSpared(it) => {
                let (agents, until) = (it.agents.len(), it.until);
                match it.why {
                    Spared::Recovery => tracing::error!(
                        agents,
                        %until,
                        "more agents than --recovery-agent-removal-limit allows have not reregistered; their \
                         removal is deferred until enough reregister, they are marked gone, or a leader with a \
                         higher limit is elected"
                    ),
                    Spared::Rate => tracing::warn!(
                        agents,
                        %until,
                        "agent removal deferred by --agent-removal-rate-limit"
                    ),
                }
            }
            _ => {}
        }
    }
}
