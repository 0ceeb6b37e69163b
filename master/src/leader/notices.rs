//! Logs agents that are marked unreachable or whose removal is deferred.

use statemachine::agent::Spared;
use statemachine::{Event, State};

/// Logs the events that an operator may have to act on.
pub(super) fn log(state: &State, events: &[Event]) {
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
            Event::FeatureLevelRaised(it) => {
                tracing::info!(level = %it.level, "raising the feature level");
            }
            Event::AgentAdopted(it) => tracing::warn!(
                agent = state.agent_text(it.id),
                tasks = events.iter().filter(|it| matches!(it, Event::TaskAdopted(_))).count(),
                volumes = it.total.iter().filter(|it| it.volume_id().is_some()).count(),
                "agent is ahead of the journal; adopting its reservations, volumes and tasks"
            ),
            _ => {}
        }
    }
}
