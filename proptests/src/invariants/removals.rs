//! A removed framework never resubscribes, and an agent marked gone never reregisters.

use std::collections::BTreeSet;
use std::sync::Arc;

use statemachine::{AgentId, Event};

use super::{Transition, Violation, require};

/// The removed frameworks and gone agents.
#[derive(Debug, Default)]
pub(super) struct Removals {
    frameworks: BTreeSet<Arc<str>>,
    agents: BTreeSet<AgentId>,
}

impl Removals {
    pub(super) fn event(&mut self, transition: &Transition<'_>) -> Result<(), Violation> {
        let back = match transition.event {
            Event::FrameworkRemoved(removed) => {
                let framework = transition.before.frameworks.get(&removed.id);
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
        require(!back, "removal is permanent", || format!("{:?}", transition.event))
    }
}
