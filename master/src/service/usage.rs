//! Publishes what each namespace may really use on each agent, from its quota and the agents' reports.

use std::collections::BTreeMap;

use network::feed::Table;
use statemachine::resources::Name;
use statemachine::{AgentId, Role};
use task_usage::load::NORMAL_MILLICPUS;
use task_usage::{Budget, Budgets, KEY, Report, distinct_layers};
use tokio::sync::watch;

use super::feed_source::Source;
use super::master::Master;
use crate::quorum::replica::Machines;

#[derive(Debug)]
pub(crate) struct UsageSource {
    is_published: bool,
    reported: watch::Receiver<()>,
    /// The reports of the agents on which a namespace uses memory, and those on which one uses disk space.
    reports: [Vec<(AgentId, Report)>; 2],
}

impl UsageSource {
    pub(crate) fn new(master: &Master) -> Self {
        let mut reported = master.feed.reported(|all| all.memory.is_some() || all.disk.is_some());
        reported.mark_changed();
        Self { is_published: false, reported, reports: Default::default() }
    }
}

impl Source for UsageSource {
    fn is_used(&self, machines: &Machines) -> bool {
        self.is_published || machines.scheduler.platform.namespaces.names().next().is_some()
    }

    fn update(&mut self, master: &Master, machines: &Machines, table: &mut Table) {
        if self.reported.borrow_and_update().has_changed() {
            self.reports =
                [master.feed.reports(|all| &all.memory), master.feed.reports(|all| &all.disk)];
            self.reports.iter_mut().for_each(|all| all.retain(|(_, report)| !report.is_empty()));
        }
        let memory = divide(master, machines, &Name::Mem, &self.reports[0]);
        let disk = divide(master, machines, &Name::Disk, &self.reports[1]);
        self.is_published = machines.scheduler.platform.namespaces.names().next().is_some();
        if self.is_published {
            let frameworks = &machines.cluster.state.frameworks;
            let own = machines.scheduler.framework.and_then(|id| frameworks.get(&id));
            let framework = own.map_or_default(|own| own.wire_id.to_string());
            table.set(KEY, &Budgets { framework, memory, disk, weights: weights(machines) });
        } else {
            table.remove(KEY);
        }
    }
}

fn divide(
    master: &Master,
    machines: &Machines,
    name: &Name,
    reports: &[(AgentId, Report)],
) -> BTreeMap<String, Budget> {
    let mut budgets = BTreeMap::new();
    for namespace in machines.scheduler.platform.namespaces.names() {
        let Some(quota) = quota_mb(machines, namespace, name) else { continue };
        let agents: Vec<_> = (reports.iter())
            .filter_map(|(agent, report)| Some((agent.0.to_string(), report.get(&**namespace)?)))
            .collect();
        let images = if *name == Name::Disk { master.images.usage(namespace) >> 20 } else { 0 };
        budgets.insert(namespace.to_string(), Budget::divide(quota, images, &agents));
    }
    budgets
}

/// Divides each quota of CPUs between the hosts on which its namespace's services exceed their reservations.
fn weights(machines: &Machines) -> BTreeMap<String, u64> {
    let platform = &machines.scheduler.platform;
    let limited = platform.namespaces.names().filter_map(|namespace| {
        let own = Role::from(&**namespace);
        let quota = machines.cluster.state.quotas.get(&own)?.limits.get(&Name::Cpus)?;
        let hosts = platform.usage.agents.values().filter(|roles| {
            roles.iter().any(|(role, overuse)| overuse.millicpus > 0 && role.is_within(&own))
        });
        let weight = quota.0.unsigned_abs() / hosts.count().max(1) as u64;
        (weight < NORMAL_MILLICPUS).then(|| (namespace.to_string(), weight))
    });
    limited.collect()
}

fn quota_mb(machines: &Machines, namespace: &str, name: &Name) -> Option<u64> {
    let quota = machines.cluster.state.quotas.get(&Role::from(namespace))?;
    let exists = machines.scheduler.platform.namespaces.contains(namespace);
    quota.limits.get(name).filter(|_| exists).map(|limit| limit.to_f64() as u64)
}

/// Returns the bytes that the `disk` quota of a namespace leaves for its pushed images.
pub(crate) fn image_budget(master: &Master, namespace: &str) -> u64 {
    let Some(quota) = quota_mb(&master.committed.machines(), namespace, &Name::Disk) else {
        return u64::MAX;
    };
    let reports = master.feed.reports(|all| &all.disk);
    let usages = || reports.iter().filter_map(|(_, report)| report.get(namespace));
    let used = usages().map(|usage| usage.used).chain(distinct_layers(usages()).into_values());
    used.fold(quota, u64::saturating_sub).saturating_mul(1 << 20)
}
