//! Agents, and parts of agents, that are not offered for a reason outside the cluster's state.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use super::overuse::Overuse;
use crate::model::quota::{Amounts, counts};
use crate::types::id::{AgentId, FrameworkId, Role, TaskId};
use crate::types::resources::{Quantities, Resource, Resources, Scalar, Value};

/// Why an agent is not offered to any framework. It still receives inverse offers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exclusion {
    pub(super) is_fault: bool,
    cause: Arc<str>,
}

/// The excluded agents. Allocation cycles and explanations take the same value, so they cannot disagree.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exclusions {
    agents: BTreeMap<AgentId, Exclusion>,
    holds: BTreeMap<AgentId, Vec<Hold>>,
    pub(super) overuse: Option<Overuse>,
    /// The tasks that a framework stops when other work needs their resources.
    pub(super) borrowers: Option<(FrameworkId, imbl::OrdSet<TaskId>)>,
}

/// Unreserved resources of one agent that accumulate for a framework's large task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Hold {
    pub(super) holder: (FrameworkId, Role),
    amounts: Amounts,
    /// The roles in which other frameworks are not offered them.
    bound: Arc<BTreeSet<Role>>,
}

impl Hold {
    pub(super) fn binds(&self, framework: FrameworkId, role: &Role) -> bool {
        framework != self.holder.0 && self.bound.contains(role)
    }

    /// Returns the resources beyond the held amounts.
    pub(super) fn surplus(&self, resources: &Resources) -> Resources {
        resources.cut(|resource| {
            let is_plain = counts(resource) && resource.disk.is_none();
            let Some(held) = self.amounts.get(&resource.name).filter(|_| is_plain) else {
                return Some(resource.clone());
            };
            if let Value::Ranges(ranges) = &resource.value {
                let left = ranges.without_highest(held.0.unsigned_abs() / 1000);
                let has_some = !left.is_empty();
                return has_some
                    .then(|| Resource { value: Value::Ranges(left), ..resource.clone() });
            }
            let left = resource.value.thousandths().saturating_sub(held.0);
            (left > 0).then(|| Resource { value: Value::Scalar(Scalar(left)), ..resource.clone() })
        })
    }
}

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
    /// Withholds unreserved amounts of an agent from the frameworks in the `bound` roles, other than the holder.
    pub fn hold(
        &mut self,
        agent: AgentId,
        holder: (FrameworkId, Role),
        amounts: Amounts,
        bound: Arc<BTreeSet<Role>>,
    ) {
        self.holds.entry(agent).or_default().push(Hold { holder, amounts, bound });
    }

    /// Names the tasks that a framework stops when other work needs their resources. Those resources count as free for
    /// quota guarantees, and as consumed for limits.
    pub fn lend(&mut self, framework: FrameworkId, tasks: imbl::OrdSet<TaskId>) {
        self.borrowers = (!tasks.is_empty()).then_some((framework, tasks));
    }

    /// Declares what a framework uses beyond its allocations. Other frameworks are not offered that `memory` of each
    /// agent, and the quantities are added to the shares of the `roles`.
    pub fn set_overuse(
        &mut self,
        framework: FrameworkId,
        memory: imbl::OrdMap<AgentId, Scalar>,
        roles: BTreeMap<Role, Quantities>,
    ) {
        self.overuse = Some(Overuse { framework, memory, roles });
    }

    pub(super) fn holds_on(&self, agent: AgentId) -> &[Hold] {
        self.holds.get(&agent).map_or_default(Vec::as_slice)
    }

    /// Returns why an agent is excluded.
    pub fn get(&self, agent: AgentId) -> Option<&Exclusion> {
        self.agents.get(&agent)
    }

    /// Iterates over the excluded agents, in order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = (AgentId, &Exclusion)> {
        self.agents.iter().map(|(agent, exclusion)| (*agent, exclusion))
    }

    /// Returns whether no agent is excluded.
    pub fn is_empty(&self) -> bool {
        self.agents.is_empty()
    }
}

/// A later exclusion of an agent replaces an earlier one.
impl Extend<(AgentId, Exclusion)> for Exclusions {
    fn extend<I: IntoIterator<Item = (AgentId, Exclusion)>>(&mut self, exclusions: I) {
        self.agents.extend(exclusions);
    }
}

impl FromIterator<(AgentId, Exclusion)> for Exclusions {
    fn from_iter<I: IntoIterator<Item = (AgentId, Exclusion)>>(exclusions: I) -> Self {
        let mut all = Self::default();
        all.extend(exclusions);
        all
    }
}
