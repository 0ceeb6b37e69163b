//! Evaluates placement constraints and preferences against the instances that exist.

use std::borrow::Cow;
use std::collections::BTreeMap;

use statemachine::AgentId;
use statemachine::agent::Agent;
use task_preparation::Policy;

use crate::host::View;
use crate::model::{Constraint, Field, Needs, Operator};

/// Where the instances of one workload are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Spread {
    /// For each constraint, the number of instances per value.
    values: Vec<BTreeMap<String, u32>>,
    agents: BTreeMap<AgentId, u32>,
    /// The number of instances in each group of the first preference, of the first two, and so on.
    groups: BTreeMap<Vec<Option<String>>, u32>,
}

/// The instances of one workload that are near an agent. Less is better.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Crowding {
    /// Those in the agent's group under each preference.
    pub(crate) groups: Vec<u32>,
    pub(crate) agent: u32,
}

impl Crowding {
    pub(super) fn is_none(&self) -> bool {
        self.agent == 0 && self.groups.iter().all(|count| *count == 0)
    }
}

impl Spread {
    /// Counts an instance. One that is `leaving` still occupies its place, but does not affect the balance.
    pub fn add(&mut self, view: View<'_>, needs: &Needs, agent: AgentId, leaving: bool) {
        *self.agents.entry(agent).or_default() += u32::from(!leaving);
        let Some(agent) = view.cluster.agents.get(&agent) else { return };
        let (constraints, groups) = (&needs.constraints, groups_of(view, needs, agent));
        for depth in 1..=groups.len() {
            *self.groups.entry(groups[..depth].to_vec()).or_default() += u32::from(!leaving);
        }
        self.values.resize_with(constraints.len(), BTreeMap::new);
        for (constraint, values) in constraints.iter().zip(&mut self.values) {
            let counts = match constraint.operator {
                Operator::MaxPer(_) | Operator::Cluster => true,
                Operator::GroupBy(_) => !leaving,
                Operator::Is(_) | Operator::Like(_) | Operator::Unlike(_) => false,
            };
            if counts && let Some(value) = field_value(view, agent, &constraint.field) {
                *values.entry(value.into_owned()).or_default() += 1;
            }
        }
    }

    /// Returns the number of instances on an agent.
    pub fn on(&self, agent: AgentId) -> u32 {
        self.agents.get(&agent).copied().unwrap_or(0)
    }

    pub(crate) fn crowding(&self, view: View<'_>, needs: &Needs, agent: &Agent) -> Crowding {
        let groups = groups_of(view, needs, agent);
        let count = |depth: usize| self.groups.get(&groups[..depth]).copied().unwrap_or(0);
        Crowding { groups: (1..=groups.len()).map(count).collect(), agent: self.on(agent.id) }
    }

    /// Returns the first constraint that one more instance on `agent` would violate.
    pub fn violated<'c>(
        &self,
        view: View<'_>,
        constraints: &'c [Constraint],
        agent: &Agent,
    ) -> Option<&'c Constraint> {
        let none = BTreeMap::new();
        let holds = |index: usize, constraint: &Constraint| {
            let value = field_value(view, agent, &constraint.field);
            holds(&constraint.operator, value.as_deref(), self.values.get(index).unwrap_or(&none))
        };
        constraints.iter().enumerate().find(|(index, it)| !holds(*index, it)).map(|(_, it)| it)
    }
}

/// Returns an agent's value for each preference. As in Swarm, the agents without a value form one group.
pub(crate) fn groups_of(view: View<'_>, needs: &Needs, agent: &Agent) -> Vec<Option<String>> {
    needs.groupings().map(|field| field_value(view, agent, field).map(Cow::into_owned)).collect()
}

/// Returns whether an agent satisfies the constraints when no instance exists.
pub(crate) fn is_eligible(view: View<'_>, constraints: &[Constraint], agent: &Agent) -> bool {
    Spread::default().violated(view, constraints, agent).is_none()
}

pub(super) fn holds(
    operator: &Operator,
    value: Option<&str>,
    counts: &BTreeMap<String, u32>,
) -> bool {
    let Some(value) = value else { return matches!(operator, Operator::Unlike(_)) };
    let count = counts.get(value).copied().unwrap_or(0);
    match operator {
        Operator::MaxPer(maximum) => count < *maximum,
        Operator::Cluster => counts.is_empty() || count > 0,
        Operator::GroupBy(groups) => {
            count == 0 || counts.len() >= *groups as usize && counts.values().all(|it| *it >= count)
        }
        Operator::Is(expected) => **expected == *value || is_same_number(expected, value),
        Operator::Like(pattern) => pattern.matches(value) == Some(true),
        Operator::Unlike(pattern) => pattern.matches(value) == Some(false),
    }
}

/// An agent reads the attribute `1.0` as a number, which is formatted as `1`.
fn is_same_number(first: &str, second: &str) -> bool {
    let number = |text: &str| {
        let is_decimal = text.bytes().all(|it| it.is_ascii_digit() || it == b'.');
        is_decimal.then(|| text.parse().ok().map(f64::to_bits))?
    };
    number(first).is_some_and(|it| number(second) == Some(it))
}

pub(crate) fn field_value<'a>(
    view: View<'_>,
    agent: &'a Agent,
    field: &Field,
) -> Option<Cow<'a, str>> {
    let description = &*agent.description;
    Some(Cow::Borrowed(match field {
        Field::Hostname => &description.hostname,
        Field::Region => &description.domain.as_ref()?.region,
        Field::Zone => &description.domain.as_ref()?.zone,
        Field::Role if Policy(description.capabilities.0).is_beside_master() => "master",
        Field::Role => "agent",
        Field::Attribute(name) => {
            match &description.attributes.iter().find(|it| it.name == *name)?.text {
                Some(text) => text,
                None => return view.wire.attribute(agent, name).map(Cow::Owned),
            }
        }
    }))
}
