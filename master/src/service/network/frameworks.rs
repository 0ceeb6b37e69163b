//! Describes the frameworks of namespaces for the agents.

use std::collections::BTreeSet;

use controllers::network::changed;
use network::feed::Table;
use network::model::{Instance, WORKLOADS, Workload};
use protocol::v1::{ExecutorInfo, TaskInfo, container_info};
use scheduler_render::framework_workload;
use statemachine::FrameworkId;
use statemachine::framework::{Framework, Tenant};

use super::endpoints::{States, generated_host_name};
use crate::wire::convert::decode_own;

/// Updates the frameworks that differ from those of an earlier state, or whose tasks do.
pub(super) fn update(
    before: &statemachine::State,
    states: States<'_>,
    has_other_policy: bool,
    table: &mut Table,
) {
    let after = states.cluster;
    let mut ids: BTreeSet<FrameworkId> = changed(&before.frameworks, &after.frameworks)
        .filter(|id| before.frameworks.contains_key(id) != after.frameworks.contains_key(id))
        .collect();
    if after.frameworks.values().any(|framework| framework.tenant().is_some()) {
        ids.extend(changed(&before.tasks, &after.tasks).map(|key| key.framework));
        ids.extend(after.frameworks.keys().filter(|_| has_other_policy));
    }
    for id in ids {
        let current = after.frameworks.get(&id);
        let Some(framework) = current.or_else(|| before.frameworks.get(&id)) else { continue };
        let Some(tenant) = framework.tenant() else { continue };
        let key = format!("{WORKLOADS}{}", framework_workload(tenant, &framework.wire_id));
        match current {
            Some(framework) => table.set(&key, &describe(states, framework, tenant)),
            None => table.remove(&key),
        }
    }
}

/// Describes a framework like a job that is directly in its namespace.
fn describe(states: States<'_>, framework: &Framework, tenant: &Tenant) -> Workload {
    // After a restore, an agent can report the framework of a namespace that the masters do not have.
    let is_current = states.scheduler.platform.namespaces.is_current(tenant);
    let namespace =
        if is_current { tenant.namespace.to_string() } else { tenant.owner().to_string() };
    let path = format!("/{namespace}/framework:{}", framework.wire_id);
    let mut workload = Workload { path, namespace: Some(namespace), ..Workload::default() };
    states.confine(&mut workload, false);
    for task in states.cluster.tasks_of(framework.id) {
        let Some((address, container)) = states.address_of(task.agent, &task.key) else { continue };
        let executor = || {
            let mut all = states.cluster.executors_on(task.agent);
            let own = all.find(|it| {
                it.key.framework == framework.id && Some(&it.key.executor) == task.executor.as_ref()
            })?;
            decode_own::<ExecutorInfo>(&own.payload).container
        };
        let info = decode_own::<TaskInfo>(&task.payload).container.or_else(executor);
        let is_docker = info.is_some_and(|info| info.r#type() == container_info::Type::Docker);
        let name = generated_host_name(is_docker, container);
        workload.instance_names.insert(name.clone(), address);
        // The tasks of one executor share one address.
        if workload.host_names.insert(address, name).is_none() {
            workload.instances.push(Instance { address, is_ready: false, index: None });
        }
    }
    workload
}
