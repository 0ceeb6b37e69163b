//! Tracks the latest directive that each agent has confirmed to this leader. It is not persisted: an
//! agent that reregisters receives its resources again and confirms them again.

use std::collections::BTreeMap;
use std::time::Duration;

use statemachine::{AgentId, EventNumber};
use tokio::sync::watch;
use tokio::time::Instant;

/// Maximum number of tracked agents. Beyond it, those with the lowest ids are pruned.
const AGENTS_MAX: usize = 100_000;

/// The latest confirmed directive of each agent.
#[derive(Debug)]
pub(crate) struct Confirmed(watch::Sender<BTreeMap<AgentId, EventNumber>>);

impl Default for Confirmed {
    fn default() -> Self {
        Self(watch::Sender::new(BTreeMap::new()))
    }
}

impl Confirmed {
    /// Records that an agent has confirmed every directive up to this one.
    pub(crate) fn note(&self, agent: AgentId, directive: EventNumber) {
        self.0.send_modify(|confirmed| {
            let known = confirmed.entry(agent).or_insert(directive);
            *known = directive.max(*known);
            while confirmed.len() > AGENTS_MAX {
                confirmed.pop_first();
            }
        });
    }

    /// Checks whether an agent has confirmed this directive.
    pub(crate) fn has(&self, agent: AgentId, directive: EventNumber) -> bool {
        self.0.borrow().get(&agent).is_some_and(|confirmed| *confirmed >= directive)
    }

    /// Waits for any confirmation, for `deadline` or for `pause`, whichever comes first.
    pub(crate) async fn changed(&self, deadline: Instant, pause: Duration) {
        let mut changes = self.0.subscribe();
        let until = deadline.min(Instant::now() + pause);
        // The caller checks its condition again in either case.
        let _ = tokio::time::timeout_at(until, changes.changed()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn confirmations_never_move_backwards() {
        let confirmed = Confirmed::default();
        for number in [5, 3] {
            confirmed.note(AgentId(1), EventNumber(number));
        }
        for (agent, number, expected) in [(1, 5, true), (1, 6, false), (2, 1, false)] {
            assert_eq!(confirmed.has(AgentId(agent), EventNumber(number)), expected);
        }
    }
}
