//! Validates an agent's inventory and converts it for adoption.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::{agents, id, role, v1};
use statemachine::adoption::{FrameworkInventory, Inventory, TaskInventory};
use statemachine::task::NewExecutor;
use statemachine::{Role, State, TaskId};

use super::{framework, resources, status, task};

type Error = Box<dyn std::error::Error>;

/// Converts an inventory, or returns its first validation error.
pub(super) fn read(state: &State, given: &agents::Inventory) -> Result<Inventory, Error> {
    let mut frameworks = BTreeMap::new();
    for reported in &given.frameworks {
        let info = reported.info.as_ref().ok_or("a framework has no FrameworkInfo")?;
        let wire_id = &info.id.as_ref().ok_or("a framework has no id")?.value;
        id::validate(wire_id)?;
        let read = read_framework(state, info, reported);
        frameworks.insert(
            wire_id.as_str().into(),
            read.map_err(|error| format!("framework {wire_id}: {error}"))?,
        );
    }
    Ok(Inventory { resources: resources::read(&given.resources)?, frameworks })
}

fn read_framework(
    state: &State,
    info: &v1::FrameworkInfo,
    given: &agents::FrameworkInventory,
) -> Result<FrameworkInventory, Error> {
    let mut description = framework::read(info);
    if state.cluster.feature_level >= statemachine::cluster::FeatureLevel::SAFE_DEFAULTS {
        description.tenant = framework::reported_tenant(info);
    }
    let description = Arc::new(description);
    description.roles.iter().try_for_each(|name| role::validate(name))?;
    let mut tasks = BTreeMap::new();
    for reported in &given.tasks {
        let (id, task) = read_task(state, reported)?;
        tasks.insert(id, task);
    }
    let mut executors = BTreeMap::new();
    for info in &given.executors {
        id::validate(&info.executor_id.value)?;
        let spec = task::read_executor(info)?;
        // An executor without resources has no allocation info.
        let of_task = || tasks.values().find(|it| it.executor.as_ref() == Some(&spec.id));
        let role = allocation_role(&info.resources)?.or_else(|| Some(of_task()?.role.clone()));
        let role = role.or_else(|| description.roles.first().cloned());
        let executor = NewExecutor { resources: spec.resources, payload: spec.payload };
        executors.insert(spec.id, (role.unwrap_or_else(|| "*".into()), executor));
    }
    Ok(FrameworkInventory { description, executors, tasks })
}

fn read_task(
    state: &State,
    given: &agents::TaskInventory,
) -> Result<(TaskId, TaskInventory), Error> {
    let info = given.info.as_ref().ok_or("a task has no TaskInfo")?;
    id::validate(&info.task_id.value)?;
    let group = given.group_executor.as_ref();
    let executor = info.executor.as_ref().or(group);
    let of_executor = executor.into_iter().flat_map(|it| &it.resources);
    let role = allocation_role(info.resources.iter().chain(of_executor))?;
    let spec = task::read_checked(state, info.clone(), group, None);
    let task = TaskInventory {
        role: role.unwrap_or_else(|| "*".into()),
        resources: resources::read(&info.resources)?,
        executor: executor.map(|it| it.executor_id.value.as_str().into()),
        grouped: group.is_some(),
        status: given.status.clone().map(status::read).transpose()?.map(Arc::new),
        payload: spec.payload,
    };
    Ok((spec.id, task))
}

fn allocation_role<'a>(
    resources: impl IntoIterator<Item = &'a v1::Resource>,
) -> Result<Option<Role>, Error> {
    let name = resources.into_iter().find_map(|it| it.allocation_info.as_ref()?.role.as_deref());
    name.map(role::validate).transpose()?;
    Ok(name.map(Role::from))
}
