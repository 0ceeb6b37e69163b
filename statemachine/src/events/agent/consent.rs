//! Events that ask frameworks before a drain kills their tasks, and that end the wait.

use serde::{Deserialize, Serialize};

use crate::events::apply::Apply;
use crate::model::effect::Effect;
use crate::model::maintenance::Consent;
use crate::model::state::State;
use crate::types::id::{AgentId, FrameworkId};
use crate::types::time::Time;

/// The drain that starts in the same decision spares the tasks of these frameworks, and sends them inverse offers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainConsentRequested {
    /// The agent.
    #[serde(rename = "a")]
    pub agent: AgentId,
    /// The frameworks.
    #[serde(rename = "f")]
    pub frameworks: Vec<FrameworkId>,
}

/// A drain no longer waits for a framework, and kills its tasks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainConsentResolved {
    /// The agent.
    #[serde(rename = "a")]
    pub agent: AgentId,
    /// The framework.
    #[serde(rename = "f")]
    pub framework: FrameworkId,
    /// Why the wait has ended.
    #[serde(rename = "r")]
    pub resolution: Resolution,
}

/// Why a drain no longer waits for a framework.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Resolution {
    /// The framework accepted an inverse offer.
    #[serde(rename = "a")]
    Accepted,
    /// The framework did not respond in time.
    #[serde(rename = "u")]
    Unanswered,
    /// The framework has no active task on the agent.
    #[serde(rename = "v")]
    Vacated,
    /// The maximum grace period ended, the machine went down for maintenance, or an operator called `DRAIN_AGENT`.
    #[serde(rename = "o")]
    Overridden,
}

impl Resolution {
    /// Returns its name in the event log.
    pub fn name(self) -> &'static str {
        match self {
            Self::Accepted => "ACCEPTED",
            Self::Unanswered => "UNANSWERED",
            Self::Vacated => "VACATED",
            Self::Overridden => "OVERRIDDEN",
        }
    }
}

impl Apply for DrainConsentRequested {
    fn apply(&self, state: &mut State, at: Time, _effects: &mut Vec<Effect>) {
        for framework in &self.frameworks {
            let consent = Consent { asked_at: at, refused_at: None };
            state.maintenance.consents.insert((self.agent, *framework), consent);
        }
    }
}

impl Apply for DrainConsentResolved {
    fn apply(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        state.withdraw_consent((self.agent, self.framework), effects);
        for task in state.active_tasks_on(self.agent, self.framework) {
            if let Some(directive) = state.kill_directive(task) {
                state.direct(self.agent, directive, effects);
            }
        }
    }
}
