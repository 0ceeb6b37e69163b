//! Agents that are not offered for a reason outside the cluster's state.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::types::id::AgentId;

/// Why an agent is not offered to any framework. It still receives inverse offers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exclusion {
    pub(super) is_fault: bool,
    cause: Arc<str>,
}

/// The excluded agents. Allocation cycles and explanations take the same value, so they cannot disagree.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exclusions(BTreeMap<AgentId, Exclusion>);

impl Exclusion {
    /// Creates the exclusion of an agent that reports that it cannot run tasks.
    pub fn unhealthy(message: Arc<str>) -> Self {
        Self { is_fault: true, cause: message }
    }

    /// Creates the exclusion of an agent on which `claimant`, such as `service /web`, has preempted tasks.
    pub fn claimed(claimant: Arc<str>) -> Self {
        Self { is_fault: false, cause: claimant }
    }

    /// Returns the machine-readable name of its verdict.
    pub fn name(&self) -> &'static str {
        if self.is_fault { "UNHEALTHY" } else { "CLAIMED" }
    }
}

impl fmt::Display for Exclusion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cause = &self.cause;
        if self.is_fault {
            write!(f, "the agent cannot run tasks: {cause}")
        } else {
            write!(
                f,
                "the agent is claimed for {cause} until the tasks that it preempted have stopped"
            )
        }
    }
}

impl Exclusions {
    /// Returns why an agent is excluded.
    pub fn get(&self, agent: AgentId) -> Option<&Exclusion> {
        self.0.get(&agent)
    }

    /// Iterates over the excluded agents, in order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = (AgentId, &Exclusion)> {
        self.0.iter().map(|(agent, exclusion)| (*agent, exclusion))
    }

    /// Returns whether no agent is excluded.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// A later exclusion of an agent replaces an earlier one.
impl Extend<(AgentId, Exclusion)> for Exclusions {
    fn extend<I: IntoIterator<Item = (AgentId, Exclusion)>>(&mut self, exclusions: I) {
        self.0.extend(exclusions);
    }
}

impl FromIterator<(AgentId, Exclusion)> for Exclusions {
    fn from_iter<I: IntoIterator<Item = (AgentId, Exclusion)>>(exclusions: I) -> Self {
        let mut all = Self::default();
        all.extend(exclusions);
        all
    }
}
