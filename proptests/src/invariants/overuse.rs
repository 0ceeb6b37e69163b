//! The journal keeps the memory that services use above their reservations, and no job or framework gets it.

use std::collections::BTreeMap;

use platform_state::usage::Event::OveruseMeasured;
use scheduler_core::model::{Instance, JobTask};
use scheduler_core::{Event, State};
use statemachine::resources::{Name, Resources};
use statemachine::{AgentId, Time};

use super::queue::unreserved;
use super::{Transition, Violation, require};
use crate::client::metered_file::overuse_of;

/// The documented amount by which a measurement may exceed its step.
const IGNORED_MB: u64 = 16;
/// A committed step can rest on measurements that are this old.
const LAG_MS: u64 = 15_000;

/// Memory that a job or another framework has received.
#[derive(Debug)]
struct Grant {
    agent: AgentId,
    /// The thousandths that no task and no other framework's offer had afterwards.
    spare: i64,
    /// The lowest overuse during the entry, which does not order the scheduler's events among the cluster's.
    overused_mb: u64,
}

#[derive(Debug, Default)]
pub(super) struct MeasuredMemory {
    /// Those of the current entry.
    grants: Vec<Grant>,
    /// When each agent was last seen unreachable, which clears its overuse.
    unreachable_at: BTreeMap<AgentId, Time>,
}

fn memory(resources: &Resources) -> i64 {
    unreserved(resources, &Name::Mem)
}

/// Sums the true overuse of some instances on an agent.
fn used_mb(state: &State, agent: AgentId, counts: impl Fn(&Instance) -> bool) -> u64 {
    overuse_of(state)
        .filter(|(_, instance, _)| instance.agent == agent && counts(instance))
        .map(|(.., megabytes)| megabytes)
        .sum()
}

impl MeasuredMemory {
    /// Records the grants of an event. `state` is the scheduler's before the entry.
    pub(super) fn transition(&mut self, state: &State, transition: &Transition<'_>) {
        let cluster = transition.after;
        let mut grant = |id: AgentId, resources: &Resources| {
            let overused_mb = state.overused_mb(id);
            if overused_mb > 0
                && memory(resources) > 0
                && let Some(agent) = cluster.agents.get(&id)
            {
                let offers = cluster
                    .offers
                    .values()
                    .filter(|offer| offer.agent == id && Some(offer.framework) != state.framework);
                let spare = memory(&agent.total)
                    - memory(&agent.used)
                    - offers.map(|offer| memory(&offer.resources)).sum::<i64>();
                self.grants.push(Grant { agent: id, spare, overused_mb });
            }
        };
        match transition.event {
            statemachine::Event::OffersMade(made) => {
                for offer in
                    made.offers.iter().filter(|offer| Some(offer.framework) != state.framework)
                {
                    grant(offer.agent, &offer.resources);
                }
            }
            statemachine::Event::TaskLaunched(task) if JobTask::parse(&task.key.task).is_some() => {
                grant(task.agent, &task.resources);
            }
            _ => {}
        }
    }

    /// Checks an event against the scheduler's state before it.
    pub(super) fn event(
        &mut self,
        state: &State,
        clusters: [&statemachine::State; 2],
        event: &Event,
    ) -> Result<(), Violation> {
        let Event::Platform(platform_state::Event::Usage(OveruseMeasured {
            agent, overuse, ..
        })) = event
        else {
            return Ok(());
        };
        for grant in self.grants.iter_mut().filter(|grant| grant.agent == *agent) {
            grant.overused_mb = grant.overused_mb.min(overuse.memory_mb);
        }
        let is_old = |at: Time| clusters[1].cluster.now.since_ms(at) >= LAG_MS;
        let has_stayed = self.unreachable_at.get(agent).is_none_or(|at| is_old(*at))
            && clusters
                .iter()
                .all(|cluster| cluster.agents.get(agent).is_some_and(|host| host.is_reachable()));
        let lasting =
            used_mb(state, *agent, |instance| has_stayed && instance.ready_at.is_some_and(is_old));
        require(
            overuse.memory_mb + IGNORED_MB >= lasting,
            "measured memory outlasts missing reports",
            || format!("agent {agent} has {overuse:?} while its services use {lasting} MB"),
        )
    }

    /// Checks the grants of an entry, given the cluster's state before it.
    pub(super) fn entry(
        &mut self,
        before: &statemachine::State,
        at: Time,
    ) -> Result<(), Violation> {
        self.unreachable_at.extend(
            before
                .agents
                .values()
                .filter(|agent| !agent.is_reachable())
                .map(|agent| (agent.id, at)),
        );
        let excessive =
            self.grants.drain(..).find(|grant| grant.spare < grant.overused_mb as i64 * 1000);
        require(excessive.is_none(), "measured memory is neither placed into nor offered", || {
            format!("{excessive:?}")
        })
    }
}

/// Describes an agent whose true overuse is not in the journal yet.
pub fn unrecorded(state: &State) -> Option<String> {
    overuse_of(state).find_map(|(_, instance, _)| {
        let (used, recorded) =
            (used_mb(state, instance.agent, |_| true), state.overused_mb(instance.agent));
        (recorded + IGNORED_MB < used).then(|| {
            format!("agent {} has {recorded} of {used} overused MB in the journal", instance.agent)
        })
    })
}
