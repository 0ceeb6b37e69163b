//! The *overuse* of each role on each agent: what its services use above their reservations, in coarse steps.

use std::collections::BTreeMap;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use statemachine::resources::Scalar;
use statemachine::{AgentId, Role, Time};

use crate::{Facts, Rejection};

/// The maximum of either amount of one role on one agent. It keeps all sums far from overflowing.
pub const AMOUNT_MAX: u64 = 1 << 26;

/// Amounts above the reservations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Overuse {
    pub millicpus: u64,
    pub memory_mb: u64,
}

/// All overuse. No entry is zero.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    pub agents: OrdMap<AgentId, BTreeMap<Role, Overuse>>,
    /// The memory of all roles on each agent.
    pub memory: OrdMap<AgentId, Scalar>,
    /// The sum of each role on all agents.
    pub roles: OrdMap<Role, Overuse>,
}

named! {
    /// A request that changes the [`State`].
    #[derive(Clone, Debug)]
    pub enum Command {
        /// Replaces the overuse of a role on an agent.
        RecordOveruse { agent: AgentId, role: Role, overuse: Overuse },
    }
}

named! {
    /// A committed change of the [`State`].
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum Event {
        /// The overuse of a role on an agent has reached another step.
        OveruseMeasured { agent: AgentId, role: Role, overuse: Overuse },
    }
}

pub(crate) fn decide(
    state: &impl AsRef<State>,
    _: Time,
    command: &Command,
) -> Result<Vec<Event>, Rejection> {
    let Command::RecordOveruse { agent, role, overuse } = command.clone();
    if overuse.millicpus.max(overuse.memory_mb) > AMOUNT_MAX {
        return Err(Rejection::Invalid(format!("a measured amount exceeds {AMOUNT_MAX}")));
    }
    let is_new = state.as_ref().get(agent, &role) != overuse;
    Ok(Vec::from_iter(is_new.then_some(Event::OveruseMeasured { agent, role, overuse })))
}

impl Overuse {
    /// Returns the memory as a resource's amount.
    pub fn memory(self) -> Scalar {
        Scalar(i64::try_from(self.memory_mb).unwrap_or(i64::MAX).saturating_mul(1000))
    }

    /// Returns the CPUs as a resource's amount.
    pub fn cpus(self) -> Scalar {
        Scalar(i64::try_from(self.millicpus).unwrap_or(i64::MAX))
    }

    /// Combines two values resource by resource.
    #[must_use]
    pub fn merge(self, other: Self, combine: fn(u64, u64) -> u64) -> Self {
        Self {
            millicpus: combine(self.millicpus, other.millicpus),
            memory_mb: combine(self.memory_mb, other.memory_mb),
        }
    }
}

impl State {
    /// Returns the overuse of a role on an agent.
    pub fn get(&self, agent: AgentId, role: &Role) -> Overuse {
        self.agents.get(&agent).and_then(|roles| roles.get(role)).copied().unwrap_or_default()
    }

    pub(crate) fn apply(
        &mut self,
        _: Time,
        Event::OveruseMeasured { agent, role, overuse }: &Event,
    ) {
        let none = Overuse::default();
        let mut roles = self.agents.remove(agent).unwrap_or_default();
        let before = roles.insert(role.clone(), *overuse).unwrap_or(none);
        roles.retain(|_, amounts| *amounts != none);
        let total = self.roles.remove(role).unwrap_or(none);
        let total = total.merge(before, u64::saturating_sub).merge(*overuse, u64::saturating_add);
        if total != none {
            self.roles.insert(role.clone(), total);
        }
        match roles.values().fold(none, |sum, part| sum.merge(*part, u64::saturating_add)).memory()
        {
            Scalar(0) => self.memory.remove(agent),
            memory => self.memory.insert(*agent, memory),
        };
        if !roles.is_empty() {
            self.agents.insert(*agent, roles);
        }
    }
}

impl Event {
    pub(crate) fn facts(&self) -> Facts {
        let Self::OveruseMeasured { agent, role, overuse } = self;
        vec![
            ("agent_number", agent.0.to_string()),
            ("role", role.to_string()),
            ("cpus", overuse.cpus().to_string()),
            ("mem", overuse.memory_mb.to_string()),
        ]
    }
}
