//! Resolves a task id or prefix to the task.

use std::collections::BTreeSet;

use anyhow::bail;
use event_log::Unknown;
use protocol::v1::Task;
use protocol::v1::master::response::GetTasks;
use scheduler_core::model::JobTask;
use task_usage::names::{short_name, workload_of};

use super::slot;
use crate::client::Leader;

/// Maximum number of ids listed for an ambiguous name.
const LISTED_MAX: usize = 10;

/// Returns the task that a name refers to, and whether it is completed.
pub(crate) async fn find(
    leader: &Leader,
    name: &str,
    framework: Option<String>,
) -> anyhow::Result<(Task, bool)> {
    let is_meant = |task: &Task| {
        task.task_id.value == name
            && framework.as_ref().is_none_or(|id| *id == task.framework_id.value)
    };
    let mut tasks = GetTasks::default();
    if workload_of(name).is_some() {
        tasks = leader.tasks_starting_with(&[name]).await?;
    }
    if !tasks.tasks.iter().chain(&tasks.completed_tasks).any(is_meant) {
        tasks = leader.tasks_with(&[("task", name)]).await?;
    }
    match Box::pin(find_among(leader, name, framework.clone(), tasks)).await {
        // The error suggests the similar ones of all ids.
        Err(error) if error.is::<Unknown>() => {
            Box::pin(find_among(leader, name, framework, leader.tasks_with(&[]).await?)).await
        }
        found => found,
    }
}

async fn find_among(
    leader: &Leader,
    name: &str,
    mut framework: Option<String>,
    tasks: GetTasks,
) -> anyhow::Result<(Task, bool)> {
    let mut all = tasks.tasks.iter().chain(&tasks.completed_tasks);
    if let Some(name) = &mut framework
        && !all.any(|task| task.framework_id.value == *name)
    {
        *name = leader.framework_id(name).await?;
    }
    let live = tasks.tasks.into_iter().chain(tasks.unreachable_tasks);
    let ended = tasks.completed_tasks.into_iter().map(|task| (task, true));
    let all = live.map(|task| (task, false)).chain(ended);
    let of_framework = |task: &Task| {
        framework.as_ref().is_none_or(|requested| *requested == task.framework_id.value)
    };
    let all: Vec<_> = all.filter(|(task, _)| of_framework(task)).collect();
    let mut id = name.to_owned();
    if !all.iter().any(|(task, _)| task.task_id.value == name || task.name == name) {
        id = slot::latest_attempt(leader, name).await.or_else(|| expand(name, &all)).unwrap_or(id);
    }
    if JobTask::parse(&id).is_none() {
        let (mut task, _) = choose(&id, &all)?;
        slot::rename(leader, std::slice::from_mut(&mut task)).await?;
        id = task.task_id.value;
    }
    let index = Box::pin(slot::find(leader, &id, &all)).await?;
    index.filter(|(task, _)| of_framework(task)).map_or_else(|| choose(&id, &all), Ok)
}

/// Returns whether `name` is the id or the short name of a task or an instance.
pub(crate) fn is_named(id: &str, name: &str) -> bool {
    id == name || short_name(id) == name
}

/// Returns the id of the active or else the latest task with a short name, which the restarts of an instance share.
fn expand(name: &str, all: &[(Task, bool)]) -> Option<String> {
    let ids = all.iter().map(|(task, is_completed)| (&task.task_id.value, *is_completed));
    let named: Vec<_> = ids.filter(|(id, _)| short_name(id) == name).collect();
    let (id, _) = named.iter().max_by_key(|(_, is_completed)| !is_completed)?;
    let is_unique = named.iter().all(|(other, is_completed)| {
        other == id || *is_completed && workload_of(other) == workload_of(id)
    });
    is_unique.then(|| (*id).clone())
}

/// Selects the task that a name refers to.
fn choose(requested: &str, all: &[(Task, bool)]) -> anyhow::Result<(Task, bool)> {
    let id = |task: &Task| task.task_id.value.clone();
    let is_match = |(task, _): &&(Task, bool)| {
        let short = short_name(&task.task_id.value);
        // The name of a pod's instance matches its containers.
        let names = [task.name.as_str(), &short, short.split('/').next().unwrap_or_default()];
        id(task).starts_with(requested) || names.contains(&requested)
    };
    let (completed, active): (Vec<_>, Vec<_>) = all.iter().filter(is_match).partition(|it| it.1);
    let matches = if active.is_empty() { completed } else { active };
    // The complete id of one index is a prefix of others.
    let is_exact =
        JobTask::parse(requested).is_some() || all.iter().any(|(task, _)| id(task) == requested);
    let ids: BTreeSet<_> = matches.iter().map(|(task, _)| id(task)).collect();
    let name = match ids.first().filter(|_| !is_exact && !requested.is_empty()) {
        Some(only) if ids.len() == 1 => only.clone(),
        Some(_) => {
            let listed: Vec<_> = ids.iter().take(LISTED_MAX).map(String::as_str).collect();
            let more = if ids.len() > LISTED_MAX { ", …" } else { "" };
            bail!(
                "'{requested}' is ambiguous: it matches {} tasks; use one of {}{more}",
                ids.len(),
                listed.join(", ")
            );
        }
        None => requested.to_owned(),
    };
    let near =
        || event_log::near(requested, all.iter().map(|(task, _)| task.task_id.value.as_str()));
    if !all.iter().any(|(task, _)| id(task) == name) {
        let place = "in this cluster".to_owned();
        return Err(Unknown { what: "task", name, place, near: near() }.into());
    }
    // A framework that returns under a new id may reuse task ids, so active tasks take precedence.
    let runs = all.iter().any(|(task, ended)| !ended && id(task) == name);
    let is_selected = |(task, ended): &&(Task, bool)| id(task) == name && !(runs && *ended);
    let mut found: Vec<_> = all.iter().filter(is_selected).cloned().collect();
    let frameworks: Vec<_> =
        found.iter().map(|(task, _)| task.framework_id.value.clone()).collect();
    if frameworks.iter().any(|framework| *framework != frameworks[0]) {
        bail!("the task id is ambiguous: pass --framework with one of {}", frameworks.join(", "));
    }
    // A task id may be reused after its task has terminated, so take the newest.
    Ok(found.swap_remove(found.len() - 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a selection. `live` and `ended` list tasks as `ID/FRAMEWORK`.
    fn check(requested: &str, live: &[&str], ended: &[&str], expected: Result<(&str, bool), &str>) {
        let task = |name: &&str| {
            let (id, framework) = name.split_once('/').expect("a framework");
            Task { task_id: id.into(), framework_id: framework.into(), ..Task::default() }
        };
        let live = live.iter().map(|name| (task(name), false));
        let all: Vec<_> = live.chain(ended.iter().map(|name| (task(name), true))).collect();
        let chosen = choose(requested, &all).map_err(|error| error.to_string());
        let chosen = chosen.as_ref().map(|(task, ended)| (task.task_id.value.as_str(), *ended));
        assert_eq!(chosen.map_err(String::as_str), expected, "{requested}");
    }

    #[test]
    fn tasks_are_found_by_id_or_unique_prefix() {
        check("web", &["web/F", "web-1/F"], &[], Ok(("web", false)));
        check("w", &["web/F"], &["work/F"], Ok(("web", false)));
        check("web", &["web/F"], &["web/F"], Ok(("web", false)));
        check("web", &["web/G"], &["web/F"], Ok(("web", false)));
        check("ol", &["web/F"], &["old/F"], Ok(("old", true)));
        check("old", &["older/F"], &["old/F"], Ok(("old", true)));
        let ambiguous = "'web' is ambiguous: it matches 2 tasks; use one of web-1, web-2";
        check("web", &["web-1/F", "web-2/F"], &[], Err(ambiguous));
        let unknown = "unknown task 'wev' in this cluster; did you mean web-1 or web-2?";
        check("wev", &["web-1/F", "web-2/F"], &[], Err(unknown));
        check("x", &["web/F"], &[], Err("unknown task 'x' in this cluster"));
        check("", &["web/F"], &[], Err("unknown task '' in this cluster"));
        let later = Task { task_id: "ct~1~0~a~1.21".into(), ..Task::default() };
        assert!(choose("ct~1~0~a~1.2", &[(later, false)]).is_err());
        let several = "the task id is ambiguous: pass --framework with one of F, G";
        check("web", &["web/F", "web/G"], &[], Err(several));
    }
}
