//! A removed framework never resubscribes, and an agent marked gone never reregisters.

use std::collections::BTreeSet;
use std::sync::Arc;

use statemachine::{AgentId, Event};

use super::{Fact, Violation, demand};

/// Everyone who is over.
#[derive(Debug, Default)]
pub(super) struct Returns {
    frameworks: BTreeSet<Arc<str>>,
    agents: BTreeSet<AgentId>,
}

impl Returns {
    pub(super) fn event(&mut self, fact: &Fact<'_>) -> Result<(), Violation> {
        let back = match fact.event {
            Event::FrameworkRemoved(removed) => {
                let framework = fact.before.frameworks.get(&removed.id);
                self.frameworks.extend(framework.map(|framework| framework.wire_id.clone()));
                false
            }
            Event::AgentGone(gone) => {
                self.agents.insert(gone.id);
                false
            }
            Event::FrameworkSubscribed(it) => self.frameworks.contains(&it.wire_id),
            Event::AgentRegistered(it) => self.agents.contains(&it.id),
            Event::AgentReregistered(it) => self.agents.contains(&it.id),
            _ => false,
        };
        demand(!back, "removal is permanent", || format!("{:?}", fact.event))
    }
}
