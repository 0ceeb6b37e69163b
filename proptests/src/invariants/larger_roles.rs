//! Computes from tasks, executors and offers which roles a hold may bind: those that have had a larger share.

use std::collections::{BTreeMap, BTreeSet};

use scheduler_core::model::Workload;
use statemachine::resources::{Name, Resources};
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
                let rivals = rivals.filter(|(role, all)| share(cluster, role, all) > least);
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
    let agents = || state.agents.values().filter(|agent| agent.unreachable_since.is_none());
    let fractions = [Name::Cpus, Name::Mem, Name::Disk, Name::Gpus].map(|name| {
        let total: i64 = agents().map(|agent| agent.total.scalar(&name).0).sum();
        let used: i64 = allocated.iter().map(|resources| resources.scalar(&name).0).sum();
        if total > 0 { used as f64 / total as f64 } else { 0.0 }
    });
    let weight = state.weights.get(&Role::from(role)).copied().unwrap_or(1000);
    fractions.into_iter().fold(0.0, f64::max) / weight as f64
}
