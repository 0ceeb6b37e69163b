//! Finds the output of a framework other than the built-in scheduler, or of one of its tasks.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::bail;
use protocol::v1::master::call::Type;
use protocol::v1::{FrameworkInfo, Task};
use task_usage::names::workload_of;

use super::sandboxes::Listed;
use crate::client::Leader;
use crate::resolve::framework;

/// Where the output is.
#[derive(Debug)]
pub(super) enum Output {
    /// In the stored log of a namespace's framework. Without `tasks`, all its lines are meant.
    Stored { workload: String, tasks: Option<BTreeSet<String>> },
    /// Only in the sandboxes of these tasks.
    Sandboxes { framework: String, tasks: Vec<Listed> },
}

/// Lists the frameworks and tasks that the client may view.
pub(super) async fn list(leader: &Leader) -> anyhow::Result<(Vec<FrameworkInfo>, Vec<Task>)> {
    let all = leader.operate(Type::GetFrameworks).await?.get_frameworks.unwrap_or_default();
    // The oldest come first.
    let frameworks = all.completed_frameworks.into_iter().chain(all.frameworks);
    let frameworks: Vec<_> = frameworks.map(|it| it.framework_info).collect();
    let all = leader.operate(Type::GetTasks).await?.get_tasks.unwrap_or_default();
    let tasks: Vec<_> = all.completed_tasks.into_iter().chain(all.tasks).collect();
    Ok((frameworks, tasks))
}

/// Resolves a name. It prefers a framework to a task, and the newest framework to earlier ones of its name.
pub(super) fn choose(
    name: &str,
    frameworks: &[FrameworkInfo],
    tasks: &[Task],
) -> anyhow::Result<Option<Output>> {
    let id_of = |info: &FrameworkInfo| info.id.as_ref().map_or_default(|id| id.value.clone());
    let tasks_of = |info: &FrameworkInfo| {
        let id = id_of(info);
        tasks.iter().filter(move |it| {
            it.framework_id.value == id && workload_of(&it.task_id.value).is_none()
        })
    };
    let is_task = |task: &Task| task.task_id.value == name || task.name == name;
    let mut found: Vec<_> =
        frameworks.iter().filter(|it| id_of(it) == name || framework::is_named(it, name)).collect();
    let is_whole = !found.is_empty();
    if !is_whole {
        found.extend(frameworks.iter().filter(|it| tasks_of(it).any(is_task)));
    }
    let label =
        |info: &FrameworkInfo| framework::workload(info).unwrap_or_else(|| info.name.clone());
    let newest: BTreeMap<_, _> = found.into_iter().map(|info| (label(info), info)).collect();
    if newest.len() > 1 {
        let names = newest.into_keys().collect::<Vec<_>>().join(", ");
        bail!("'{name}' is ambiguous: name one of {names}, or use `mesolith task log --framework`");
    }
    let Some(info) = newest.into_values().next() else { return Ok(None) };
    let selected = tasks_of(info).filter(|task| is_whole || is_task(task));
    let ids: BTreeSet<_> = selected.map(|task| task.task_id.value.clone()).collect();
    if let Some(workload) = framework::workload(info) {
        return Ok(Some(Output::Stored { workload, tasks: (!is_whole).then_some(ids) }));
    }
    let tasks: Vec<_> =
        ids.into_iter().map(|id| Listed { id, has_ended: false, agent: None }).collect();
    Ok((!tasks.is_empty()).then(|| Output::Sandboxes { framework: id_of(info), tasks }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_selects_a_stored_log_or_sandboxes() {
        let all = [
            ("F", "namespace:shop", "dask"),
            ("G", "namespace:bank", "dask"),
            ("H", "ops", "spark"),
        ];
        let frameworks = all.map(|(id, principal, name)| FrameworkInfo {
            id: Some(id.into()),
            principal: Some(principal.into()),
            name: name.into(),
            ..FrameworkInfo::default()
        });
        let tasks = [("w0", "F"), ("w1", "F"), ("w1", "G"), ("0", "H"), ("1", "H")].map(
            |(id, framework)| Task {
                task_id: id.into(),
                framework_id: framework.into(),
                ..Task::default()
            },
        );
        let chosen = |name| match choose(name, &frameworks, &tasks) {
            Ok(Some(Output::Stored { workload, tasks })) => format!("{workload} {tasks:?}"),
            Ok(Some(Output::Sandboxes { framework, tasks })) => {
                format!("{framework} {}", tasks.len())
            }
            Ok(None) => "unknown".into(),
            Err(_) => "ambiguous".into(),
        };
        assert_eq!(chosen("shop/dask"), "/shop/framework:dask None");
        assert_eq!(chosen("G"), "/bank/framework:dask None");
        assert_eq!(chosen("w0"), r#"/shop/framework:dask Some({"w0"})"#);
        assert_eq!(["spark", "1"].map(chosen), ["H 2", "H 1"]);
        assert_eq!(["dask", "w1", "w"].map(chosen), ["ambiguous", "ambiguous", "unknown"]);
    }
}
