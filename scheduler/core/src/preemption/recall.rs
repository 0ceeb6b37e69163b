//! Keeps borrowers out of the guarantees that other frameworks use.
//!
//! A service or job evicts borrowers when it needs their resources. The demand of another framework is unknown, so its
//! whole guarantee is in use for as long as it accepts offers.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use statemachine::framework::Framework;
use statemachine::quota::counts;
use statemachine::resources::{Quantities, Resources};
use statemachine::task::Task;
use statemachine::{AgentId, OfferId, Role};

use crate::host::View;
use crate::model::{Amounts, Eviction, Ground, Owner, State, Victim, Workload};
use crate::placement::available;

/// The number of tasks that one recall evicts. The next one continues.
const VICTIMS_MAX: usize = 256;

/// A framework that accepts offers within a guarantee.
struct Claimant<'a> {
    framework: &'a Framework,
    /// The role that has the guarantee.
    role: &'a Role,
    /// The part of the guarantee that no task uses.
    unmet: Amounts,
}

/// The guarantees that are not lent, and the unused resources that back them.
pub(crate) struct ActiveGuarantees<'a> {
    claimants: Vec<Claimant<'a>>,
    unused: Amounts,
}

/// Sums the resources that count against quota.
fn counted(resources: &Resources) -> Amounts {
    Amounts::of(&Quantities::of(resources.iter().filter(|resource| counts(resource))))
}

/// Iterates over the borrowers that still have their resources.
pub(super) fn borrowers<'a>(state: &'a State, view: View<'a>) -> impl Iterator<Item = &'a Task> {
    let tasks = state.borrowers.iter().filter_map(move |id| state.task(view.cluster, id));
    tasks.filter(|task| task.holds()).map(AsRef::as_ref)
}

/// Lists the outermost guarantees within which another framework accepts offers.
fn claimants<'a>(state: &State, view: View<'a>) -> Vec<Claimant<'a>> {
    let mut found: BTreeMap<&Role, Claimant<'a>> = BTreeMap::new();
    if view.cluster.quotas.is_empty() || crate::planted("UsedGuaranteeLent") {
        return Vec::new();
    }
    let foreign = view
        .cluster
        .frameworks
        .values()
        .filter(|other| Some(other.id) != state.framework && other.session().is_some());
    for framework in foreign {
        for wanted in framework.description.roles.iter().filter(|role| framework.wants(role)) {
            let quotas = wanted
                .ancestors()
                .chain([wanted.clone()])
                .filter_map(|role| view.cluster.quotas.get_key_value(&role));
            let outermost = quotas
                .filter(|(_, quota)| !quota.guarantees.is_empty())
                .min_by_key(|(role, _)| role.len());
            if let Some((role, quota)) = outermost {
                let unmet = Amounts::from_fn(|name| {
                    quota.guarantees.get(name).copied().unwrap_or_default()
                });
                found.entry(role).or_insert(Claimant { framework, role, unmet });
            }
        }
    }
    found.into_values().collect()
}

impl<'a> ActiveGuarantees<'a> {
    /// Counts all offers to other roles as used, because their frameworks may accept them.
    pub(crate) fn new(state: &State, view: View<'a>) -> Self {
        Self::with_offers_up_to(state, view, Some(OfferId(u64::MAX)))
    }

    fn with_offers_up_to(state: &State, view: View<'a>, last: Option<OfferId>) -> Self {
        let (mut claimants, mut unused) = (claimants(state, view), Amounts::default());
        if claimants.is_empty() {
            return Self { claimants, unused };
        }
        for agent in view.cluster.agents.values().filter(|agent| agent.is_active()) {
            unused = unused.plus(1, counted(&available(agent)));
        }
        let mut release = |role: &Role, resources: &Resources| {
            let claimant = claimants.iter_mut().find(|claimant| role.is_within(claimant.role))?;
            claimant.unmet = claimant.unmet.plus(1, counted(resources));
            Some(())
        };
        for offer in view.cluster.offers.values() {
            if release(&offer.role, &offer.resources).is_none() && Some(offer.id) <= last {
                unused = unused.plus(-1, counted(&offer.resources));
            }
        }
        for task in borrowers(state, view) {
            release(&task.role, &task.resources);
        }
        let consumption = view.cluster.consumption();
        for claimant in &mut claimants {
            let consumed = consumption.get(&**claimant.role).map_or_default(Amounts::of);
            claimant.unmet =
                claimant.unmet.merge(consumed, |unmet, used| unmet.saturating_sub(used).max(0));
        }
        Self { claimants, unused }
    }

    /// Returns the unused resources beyond the guarantees. An amount is negative if borrowers must return it.
    fn spare(&self) -> Amounts {
        let unmet = self
            .claimants
            .iter()
            .fold(Amounts::default(), |sum, claimant| sum.plus(1, claimant.unmet));
        self.unused.merge(
            unmet,
            |unused, unmet| if unmet > 0 { unused.saturating_sub(unmet) } else { i64::MAX },
        )
    }

    /// Counts the tasks of one size that borrowers may start.
    pub(crate) fn allowance(&self, task: Amounts) -> usize {
        self.spare().copies(task)
    }

    /// Returns a role whose guarantee keeps a borrower's task from starting.
    pub(super) fn withholding_role(&self, task: Amounts) -> Option<&'a Role> {
        Some(self.claimant_of(task, self.spare().plus(-1, task))?.role)
    }

    /// Returns a framework that is guaranteed one of a task's resources, of which `spare` has a deficit.
    fn claimant_of(&self, task: Amounts, spare: Amounts) -> Option<&Claimant<'a>> {
        let deficit = spare.merge(task, |spare, used| i64::from(spare < 0 && used > 0));
        self.claimants
            .iter()
            .find(|claimant| claimant.unmet.merge(deficit, i64::min).named().next().is_some())
    }
}

/// Returns the evictions of the youngest borrowers that free the guarantees of other frameworks. Offers to other roles
/// count as used once they are `overdue`.
pub(crate) fn recall(state: &State, view: View<'_>, overdue: Option<OfferId>) -> Vec<Eviction> {
    let guarantees = ActiveGuarantees::with_offers_up_to(state, view, overdue);
    if guarantees.claimants.is_empty() {
        return Vec::new();
    }
    let is_active =
        |agent: AgentId| view.cluster.agents.get(&agent).is_some_and(|agent| agent.is_active());
    let (stopping, mut running): (Vec<&Task>, Vec<&Task>) = borrowers(state, view)
        .filter(|task| is_active(task.agent))
        .partition(|task| task.kill.is_some());
    let mut spare =
        stopping.iter().fold(guarantees.spare(), |sum, task| sum.plus(1, counted(&task.resources)));
    running.sort_by_key(|task| Reverse(task.launched));
    let evict = |task: &Task| {
        let Owner::Attempt(job, run, _) = state.owners.get(&task.key.task)? else { return None };
        let priority = state.spec_of_run(job, *run)?.task.priority;
        let claimant = guarantees.claimant_of(counted(&task.resources), spare)?;
        spare = spare.plus(1, counted(&task.resources));
        Some(Eviction {
            at: view.now,
            agent: task.agent,
            claimant: Workload::Job(job.clone()),
            framework: Some(claimant.framework.wire_id.to_string().into()),
            role: claimant.role.clone(),
            priority: 0,
            instances: 0,
            victims: vec![Victim {
                task: task.key.clone(),
                role: task.role.clone(),
                priority,
                ground: Some(Ground::Borrowed),
                index: None,
            }],
        })
    };
    running
        .into_iter()
        .filter(|task| !state.is_excluded(task.agent))
        .filter_map(evict)
        .take(VICTIMS_MAX)
        .collect()
}
