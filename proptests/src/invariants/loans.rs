//! A loan goes only to borrowers, and is neither made from a guarantee in use nor the result of an eviction.
//!
//! Together these rule out loops: every eviction of a borrower replaces it with a task or a guarantee that does not yield again.

use scheduler_core::model::{Eviction, Workload};
use scheduler_core::{Event, State};
use statemachine::offer::OfferSpec;
use statemachine::resources::Name;
use statemachine::{FrameworkId, OfferId, Role, TaskKey};

use super::limits::consumed;
use super::queue::unreserved;
use super::{Transition, Violation, require};

const LEND_CAUSE: &str = "LendResources";
const NO_LOOP: &str = "evictions do not loop";

/// The loans of the current entry.
#[derive(Debug, Default)]
pub(super) struct Loans {
    offers: Vec<OfferId>,
    /// The tasks that were launched on them, and are not yet marked as borrowers.
    unmarked: Vec<TaskKey>,
    /// Whether the latest offer is a loan, and nothing but its acceptance has followed.
    is_lending: bool,
}

impl Loans {
    /// Checks an event of the cluster.
    pub(super) fn transition(&mut self, transition: &Transition<'_>) -> Result<(), Violation> {
        match transition.event {
            statemachine::Event::OffersMade(made) if transition.cause == LEND_CAUSE => {
                self.offers.extend(
                    (transition.before.cluster.offers..transition.after.cluster.offers)
                        .map(OfferId),
                );
                return made
                    .offers
                    .iter()
                    .try_for_each(|offer| spares_guarantees(transition.before, offer));
            }
            statemachine::Event::TaskLaunched(task) if self.is_lending => {
                self.unmarked.push(task.key.clone());
            }
            _ => {}
        }
        Ok(())
    }

    /// Records the end of a command.
    pub(super) fn decided(&mut self, cause: &str) {
        self.is_lending = cause == LEND_CAUSE;
    }

    /// Checks an event against the scheduler's state before it, and the cluster's state after its entry.
    pub(super) fn event(
        &mut self,
        state: &State,
        cluster: &statemachine::State,
        event: &Event,
    ) -> Result<(), Violation> {
        match event {
            Event::TaskBorrowed { task, .. } => {
                self.unmarked
                    .retain(|key| key.task != *task || Some(key.framework) != state.framework);
                let claim =
                    state.task(cluster, task).and_then(|record| state.claims.get(&record.agent));
                require(claim.is_none(), NO_LOOP, || {
                    format!("{task} borrows what {claim:?} has freed")
                })
            }
            Event::TasksPreempted { eviction } => {
                require(has_lasting_claim(state, eviction), NO_LOOP, || format!("{eviction:?}"))
            }
            _ => Ok(()),
        }
    }

    /// Checks the cluster's state after an entry.
    pub(super) fn entry(&mut self, cluster: &statemachine::State) -> Result<(), Violation> {
        let Self { offers, unmarked, .. } = std::mem::take(self);
        let is_settled =
            unmarked.is_empty() && offers.iter().all(|id| !cluster.offers.contains_key(id));
        require(is_settled, "a loan launches only borrowers, at once", || {
            format!("{offers:?} launched {unmarked:?}")
        })
    }
}

/// Returns whether an eviction returns only borrowed resources to a framework, or serves work that is not preemptible.
fn has_lasting_claim(state: &State, eviction: &Eviction) -> bool {
    match &eviction.claimant {
        _ if eviction.framework.is_some() => {
            eviction.victims.iter().all(|victim| state.is_borrower(&victim.task))
        }
        Workload::Job(name) => state.jobs.get(name).is_some_and(|job| {
            job.active.values().any(|run| !job.spec_of(run).policy.is_preemptible)
        }),
        Workload::Service(_) => true,
    }
}

fn spares_guarantees(cluster: &statemachine::State, loan: &OfferSpec) -> Result<(), Violation> {
    let guaranteed = || cluster.quotas.iter().filter(|(_, quota)| !quota.guarantees.is_empty());
    let is_outermost =
        |role: &Role| guaranteed().all(|(other, _)| other == role || !role.is_within(other));
    for name in [Name::Cpus, Name::Mem] {
        let in_use = guaranteed().filter(|(role, _)| {
            is_outermost(role) && has_other_client(cluster, role, loan.framework)
        });
        let unmet: i64 = in_use
            .filter_map(|(role, quota)| {
                Some((quota.guarantees.get(&name)?.0 - consumed(cluster, role, &name)).max(0))
            })
            .sum();
        let agents = cluster.agents.values().filter(|agent| agent.is_active());
        let unused: i64 = agents
            .map(|agent| (unreserved(&agent.total, &name) - unreserved(&agent.used, &name)).max(0))
            .sum();
        let lent = unreserved(&loan.resources, &name);
        require(lent == 0 || unused - lent >= unmet, "a guarantee in use is not lent", || {
            format!(
                "{loan:?} takes from {unused} thousandths of {name}, of which {unmet} are guaranteed"
            )
        })?;
    }
    Ok(())
}

/// Returns whether a connected framework other than `lender` accepts offers within a role.
fn has_other_client(cluster: &statemachine::State, role: &Role, lender: FrameworkId) -> bool {
    let mut others = cluster
        .frameworks
        .values()
        .filter(|framework| framework.id != lender && framework.session().is_some());
    others.any(|framework| {
        framework.description.roles.iter().any(|own| own.is_within(role) && framework.wants(own))
    })
}
