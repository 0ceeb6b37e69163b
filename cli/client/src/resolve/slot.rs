//! Presents each index of an array as a task of its own, although Mesos's API has one task per task slot.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::ensure;
use protocol::v1::{Label, Task, TaskState, TaskStatus};
use routes::types::Attempt;
use scheduler_core::model::JobTask;

use crate::client::{Leader, ServiceError};

/// Names the Mesos task in which an index runs.
const SLOT_LABEL: &str = "mesolith.slot";
/// Marks an index whose slot may have started another.
const OPEN_LABEL: &str = "mesolith.slot.open";
/// An index ends within a second, or its slot closes.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const POLLS_MAX: u32 = 50;

/// Returns the Mesos task to kill or enter for a running task or index.
pub(crate) fn mesos_task(mut task: Task) -> anyhow::Result<Task> {
    let labels = task.labels.take().unwrap_or_default().labels;
    if JobTask::parse(&task.task_id.value).is_some() {
        ensure!(
            labels.iter().all(|label| label.key != OPEN_LABEL),
            "its agent does not report which index runs now; try again, or use `mesolith job stop`"
        );
        // A definition can have any label, but cannot reach beyond its own run.
        let run = |id: &str| id.rsplit_once('.').map(|(run, _)| run.to_owned());
        let slot = labels.iter().rfind(|label| label.key == SLOT_LABEL);
        if let Some(slot) = slot.filter(|slot| run(slot.value()) == run(&task.task_id.value)) {
            task.task_id = slot.value().into();
        }
    }
    Ok(task)
}

/// Gives each slot the id of the index that its state is about.
pub(crate) async fn rename(leader: &Leader, tasks: &mut [Task]) -> anyhow::Result<()> {
    // The first index of a finished slot has finished too.
    let unfinished = tasks.iter().filter(|task| task.state() != TaskState::TaskFinished);
    let parsed = unfinished.filter_map(|task| JobTask::parse(&task.task_id.value));
    let mut runs: BTreeSet<(String, u64)> = parsed.map(|id| (id.job.to_owned(), id.run)).collect();
    if runs.len() > 1 {
        let jobs = if_known(leader.call(routes::JOBS).await)?.unwrap_or_default().jobs;
        let arrays = jobs.iter().filter(|job| job.runs.iter().any(|run| run.size > 1));
        let arrays: BTreeSet<&String> = arrays.map(|job| &job.name).collect();
        runs.retain(|(job, _)| arrays.contains(job));
    }
    let mut slots = BTreeMap::new();
    for (job, run) in runs {
        let detail = leader.call(routes::RUN.at(&format!("{job}/{run}"))).await;
        slots.extend(if_known(detail)?.unwrap_or_default().slots);
    }
    for task in tasks {
        if let Some(id) = slots.remove(&task.task_id.value) {
            task.task_id.value = id;
        }
    }
    Ok(())
}

/// Returns the attempt with this id as a task, and whether it is completed, unless the `listed` task of that id is right.
pub(super) async fn find(
    leader: &Leader,
    id: &str,
    listed: &[(Task, bool)],
) -> anyhow::Result<Option<(Task, bool)>> {
    let Some(parsed) = JobTask::parse(id) else { return Ok(None) };
    let run = format!("{}/{}", parsed.job, parsed.run);
    let Some(attempt) = settled(leader, (&run, parsed.index), id).await? else { return Ok(None) };
    let state = attempt
        .state
        .as_deref()
        .and_then(TaskState::from_str_name)
        .unwrap_or(TaskState::TaskFailed);
    let mesos_id = attempt.slot_task_id.as_deref().unwrap_or(id);
    let known = listed.iter().rfind(|(task, _)| task.task_id.value == mesos_id);
    if let Some((task, is_completed)) = known
        && attempt.slot_task_id.is_some()
    {
        let mut task = Task { task_id: id.into(), ..task.clone() };
        let keys = std::iter::once(SLOT_LABEL).chain(attempt.in_open_slot.then_some(OPEN_LABEL));
        let labels =
            keys.map(|key| Label { key: key.to_owned(), value: Some(mesos_id.to_owned()) });
        task.labels.get_or_insert_default().labels.extend(labels);
        return Ok(Some((task, *is_completed)));
    }
    if known.is_some_and(|(task, _)| state != TaskState::TaskFinished || task.state() == state) {
        return Ok(None);
    }
    let framework = leader
        .call(routes::RUN.at(&run).query("brief", &true))
        .await?
        .framework_id
        .unwrap_or_default();
    let ended_at = attempt.ended_at.as_deref().and_then(|text| humantime::parse_rfc3339(text).ok());
    let since_epoch = ended_at.and_then(|at| at.duration_since(std::time::UNIX_EPOCH).ok());
    let exited = attempt.exit_code.map(|code| format!("Command exited with status {code}"));
    let status = TaskStatus {
        state: state.into(),
        message: attempt.message.clone().or(exited),
        timestamp: since_epoch.as_ref().map(Duration::as_secs_f64),
        ..TaskStatus::default()
    };
    let prefix = id.trim_end_matches(|c: char| c.is_ascii_digit());
    let sibling = listed.iter().find(|(task, _)| task.task_id.value.starts_with(prefix));
    let task = Task {
        task_id: id.into(),
        framework_id: framework.as_str().into(),
        agent_id: attempt.agent_id.as_str().into(),
        state: state.into(),
        statuses: vec![status],
        ..sibling.map_or_default(|(task, _)| task.clone())
    };
    Ok(Some((task, state.is_terminal())))
}

/// Returns the id of the latest attempt with a short name such as `backup-7.0`.
pub(super) async fn latest_attempt(leader: &Leader, name: &str) -> Option<String> {
    let (job, position) = name.rsplit_once('-')?;
    let (run, index) = position.split_once('.')?;
    let (run, index) = (run.parse::<u64>().ok()?, index.parse::<u32>().ok()?);
    let page = leader
        .call(routes::ATTEMPTS.at(&format!("{job}/{run}")).query("index", &index))
        .await
        .ok()?;
    let ids = page.attempts.into_iter().map(|attempt| attempt.task_id);
    ids.max_by_key(|id| JobTask::parse(id).map(|it| it.attempt))
}

/// Reads an attempt once it has ended or is its slot's last.
async fn settled(
    leader: &Leader,
    (run, index): (&str, u32),
    id: &str,
) -> anyhow::Result<Option<Attempt>> {
    let mut found = None;
    for _ in 0..POLLS_MAX {
        let page = if_known(leader.call(routes::ATTEMPTS.at(run).query("index", &index)).await)?;
        found = page.unwrap_or_default().attempts.into_iter().find(|attempt| attempt.task_id == id);
        if found.as_ref().is_none_or(|attempt| !attempt.in_open_slot) {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(found)
}

fn if_known<T>(response: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
    match response {
        Err(error) if ServiceError::is_not_found(&error) => Ok(None),
        response => response.map(Some),
    }
}
