//! Computes from tasks, executors and offers which roles a hold may bind, because they have had a larger share, and
//! which it must bind.

use std::collections::{BTreeMap, BTreeSet};

use scheduler_core::model::{Amounts, BANDWIDTH, CapacityHold, Workload};
use statemachine::resources::{Name, Resources};
use statemachine::task::Task;
use statemachine::{AgentId, Role, State, Time};

/// The top-level roles that have been larger since each hold began.
#[derive(Debug, Default)]
pub(super) struct LargerRoles(BTreeMap<(Workload, Time), BTreeSet<String>>);

impl LargerRoles {
    /// Follows an entry, given the cluster's states before and after it. Returns the agents with the top-level roles
    /// from which they may be withheld.
    pub(super) fn entry(
        &mut self,
        scheduler: &scheduler_core::State,
        clusters: [&State; 2],
    ) -> BTreeSet<(AgentId, String)> {
        let (mut earlier, mut withheld) = (std::mem::take(&mut self.0), BTreeSet::new());
        for (holder, hold) in scheduler.holds.iter().filter(|(_, hold)| !hold.is_restart) {
            let (key, own) = ((holder.clone(), hold.since), top(&hold.role));
            let mut larger = earlier.remove(&key).unwrap_or_default();
            for cluster in clusters {
                // Within the entry, the holder's role has had at least the tasks that ran throughout.
                let tasks = cluster.tasks.values().filter(|task| {
                    let runs =
                        |state: &&State| state.tasks.get(&task.key).is_some_and(|it| it.holds());
                    top(&task.role) == own && clusters.iter().all(runs)
                });
                let least =
                    share(cluster, own, &tasks.map(|task| &task.resources).collect::<Vec<_>>());
                let rivals = allocations(cluster).into_iter();
                let rivals = rivals.filter(|(role, all)| {
                    share_with(cluster, role, all, overuse(scheduler, role)) > least
                });
                larger.extend(rivals.map(|(role, _)| role.to_owned()));
            }
            for agent in hold.agents.keys() {
                withheld.extend(larger.iter().map(|role| (*agent, role.clone())));
            }
            self.0.insert(key, larger);
        }
        withheld
    }
}

/// Returns whether a hold must bind another top-level role throughout an entry: that role has no quota guarantee, and its
/// tasks give it a larger share than the holder's role. The held tasks count too, unless the holder `is_overdue` or its
/// role has nothing.
pub(super) fn must_bind(
    scheduler: &scheduler_core::State,
    hold: &CapacityHold,
    is_overdue: bool,
    role: &Role,
    clusters: [&State; 2],
) -> bool {
    let [before, after] = clusters;
    let runs =
        |state: &State, task: &Task| state.tasks.get(&task.key).is_some_and(|same| same.holds());
    let lasting = before
        .tasks
        .values()
        .filter(|task| task.role == *role && task.holds() && runs(after, task));
    let least: Vec<&Resources> = lasting.map(|task| &task.resources).collect();
    let launched = after.tasks.values().filter(|task| !runs(before, task));
    let tasks =
        before.tasks.values().chain(launched).filter(|task| task.role == hold.role && task.holds());
    let started =
        after.executors.values().filter(|executor| !before.executors.contains_key(&executor.key));
    let executors =
        before.executors.values().chain(started).filter(|executor| executor.role == hold.role);
    let most: Vec<&Resources> = tasks
        .map(|task| &task.resources)
        .chain(executors.map(|executor| &executor.resources))
        .collect();
    let held_tasks = if is_overdue || most.is_empty() { 0 } else { hold.tasks };
    let awaited = overuse(scheduler, &hold.role).plus(held_tasks.into(), hold.amounts);
    clusters.iter().all(|cluster| {
        cluster.quotas.get(role).is_none_or(|quota| quota.guarantees.is_empty())
            && share(cluster, role, &least) > share_with(cluster, &hold.role, &most, awaited)
    })
}

/// Returns what a role's services use above their reservations.
fn overuse(scheduler: &scheduler_core::State, role: &str) -> Amounts {
    let measured =
        scheduler.platform.usage.roles.get(&Role::from(role)).copied().unwrap_or_default();
    Amounts { cpus: measured.cpus(), mem: measured.memory(), ..Amounts::default() }
}

/// Returns the first component of a role.
pub(super) fn top(role: &str) -> &str {
    role.split('/').next().unwrap_or_default()
}

fn allocations(state: &State) -> BTreeMap<&str, Vec<&Resources>> {
    let tasks = state.tasks.values().filter(|task| task.holds());
    let tasks = tasks.map(|task| (&task.role, &task.resources));
    let executors = state.executors.values().filter(|executor| executor.holds);
    let executors = executors.map(|executor| (&executor.role, &executor.resources));
    let offers = state.offers.values().map(|offer| (&offer.role, &offer.resources));
    let mut all = BTreeMap::<&str, Vec<&Resources>>::new();
    for (role, resources) in tasks.chain(executors).chain(offers) {
        all.entry(top(role)).or_default().push(resources);
    }
    all
}

fn share(state: &State, role: &str, allocated: &[&Resources]) -> f64 {
    share_with(state, role, allocated, Amounts::default())
}

/// Returns the share with `more` resources.
fn share_with(state: &State, role: &str, allocated: &[&Resources], more: Amounts) -> f64 {
    let agents = || state.agents.values().filter(|agent| agent.unreachable_since.is_none());
    let fractions = [Name::Cpus, Name::Mem, Name::Disk, Name::Gpus, BANDWIDTH.clone()]
        .into_iter()
        .map(|name| {
            let total: i64 = agents().map(|agent| agent.total.scalar(&name).0).sum();
            let used: i64 = allocated.iter().map(|resources| resources.scalar(&name).0).sum();
            if total > 0 { (used + more.get(&name).0) as f64 / total as f64 } else { 0.0 }
        });
    let weight = state.weights.get(&Role::from(role)).copied().unwrap_or(1000);
    fractions.fold(0.0, f64::max) / weight as f64
}
