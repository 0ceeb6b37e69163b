//! The task table, one task's details, and the location of its sandbox.

use std::hint::black_box;

use history::describer;
use protocol::access::runs_as;
use protocol::v1::{ContainerId, TaskInfo, TaskStatus};
use serde_json::{Value, json};
use statemachine::framework::Framework;
use statemachine::resources::Name;
use statemachine::task::Task;
use statemachine::{AgentId, Reason, Status, TaskKey, TaskState};

use super::{Cell, Column, SearchText, decode, filtered_page, frameworks, render, search};
use crate::frame::Frame;
use crate::request::{Error, Request};

const PREFETCH_TASKS: usize = 128;

/// Where a task's files and container are.
#[derive(Debug)]
pub struct Sandbox {
    pub agent: AgentId,
    /// The directory's virtual path on the agent.
    pub path: String,
    pub executor: String,
    /// The user that the task runs as.
    pub user: String,
}

pub(crate) fn is_failure(state: TaskState) -> bool {
    state.is_terminal() && !matches!(state, TaskState::Finished | TaskState::Killed)
}

#[expect(clippy::wildcard_enum_match_arm, reason = "`is_failure` classifies the other states")]
fn phase(task: &Task) -> &'static str {
    match task.state {
        TaskState::Finished => "finished",
        TaskState::Killed if health(task) == Some(false) => "failed",
        TaskState::Killed => "killed",
        TaskState::Unreachable => "unreachable",
        state if is_failure(state) => "failed",
        _ => "active",
    }
}

fn info(task: &Task) -> TaskInfo {
    decode(&task.payload)
}

/// Reads the name in place if it is the payload's first field, which avoids decoding every task.
fn name(task: &Task) -> Cell<'_> {
    let leading = task.payload.strip_prefix(&[0x0a]).and_then(|mut rest| {
        let length = prost::decode_length_delimiter(&mut rest).ok()?;
        std::str::from_utf8(rest.get(..length)?).ok()
    });
    leading.map_or_else(|| info(task).name.into(), Cell::from)
}

fn latest(task: &Task) -> Option<&Status> {
    task.statuses.last().map(|it| &**it)
}

/// Returns the latest health check result. Not every update repeats it.
fn health(task: &Task) -> Option<bool> {
    task.statuses.iter().rev().find_map(|it| it.healthy)
}

/// Returns the cause of the latest failed health check, unless the task has passed one since.
fn health_failure(task: &Task) -> Option<&str> {
    let results = task.statuses.iter().rev().filter(|it| it.healthy.is_some());
    let mut failures = results.take_while(|it| it.healthy == Some(false));
    failures
        .find(|it| it.reason == Some(Reason::TASK_HEALTH_CHECK_STATUS_UPDATED))?
        .message
        .as_deref()
}

/// Formats the allocated ports as `31000,31002-31005`.
fn ports(task: &Task) -> String {
    let mut parts = Vec::new();
    for resource in task.resources.iter().filter(|it| it.name.as_str() == "ports") {
        if let statemachine::resources::Value::Ranges(ranges) = &resource.value {
            parts.extend(ranges.iter().map(|(begin, end)| {
                if begin == end { begin.to_string() } else { format!("{begin}-{end}") }
            }));
        }
    }
    parts.join(",")
}

fn executor(task: &Task) -> &str {
    task.executor.as_deref().unwrap_or(&task.key.task)
}

fn searched<'a>() -> [Column<'a, &'a Task>; 6] {
    [
        ("task_id", |_, it| (&*it.key.task).into()),
        ("name", |_, it| name(it)),
        ("state", |_, it| describer::state(it.state).into()),
        ("role", |_, it| (&*it.role).into()),
        ("framework_name", |frame, it| frame.framework_name(it.key.framework)),
        ("hostname", |frame, it| frame.hostname(it.agent)),
    ]
}

fn others<'a>() -> [Column<'a, &'a Task>; 15] {
    [
        ("phase", |_, it| phase(it).into()),
        ("framework_id", |frame, it| frame.framework_id(it.key.framework)),
        ("agent_id", |frame, it| frame.agent_id(it.agent)),
        ("executor_id", |_, it| executor(it).into()),
        ("cpus", |_, it| Cell::sum(&it.resources, &Name::Cpus)),
        ("mem", |_, it| Cell::sum(&it.resources, &Name::Mem)),
        ("resources", |_, it| it.resources.to_string().into()),
        ("launched", |_, it| it.launched_at.into()),
        ("updated", |_, it| latest(it).map_or(it.launched_at, |it| it.at).into()),
        ("kill_requested", |_, it| it.kill.as_ref().map(|it| it.at).into()),
        ("health", |_, it| health(it).map(|ok| if ok { "healthy" } else { "unhealthy" }).into()),
        ("health_message", |_, it| health_failure(it).map_or(Cell::Null, Cell::masked)),
        ("ports", |_, it| ports(it).into()),
        ("reason", |_, it| latest(it).and_then(|it| describer::reason(it.reason?)).into()),
        ("message", |_, it| {
            latest(it).and_then(|it| it.message.as_deref()).map_or(Cell::Null, Cell::masked)
        }),
    ]
}

fn prefetched<'a>(tasks: &[&'a Task], with_text: bool) -> impl Iterator<Item = &'a Task> {
    tasks.chunks(PREFETCH_TASKS).inspect(move |it| prefetch(it, with_text)).flatten().copied()
}

/// Loads tasks into the CPU cache. In a tight loop the cache misses overlap, which they do not while rows are filtered.
fn prefetch(tasks: &[&Task], with_text: bool) {
    for task in tasks {
        black_box((
            task.state,
            task.agent,
            task.launched_at,
            task.payload.len(),
            task.key.task.len(),
        ));
    }
    if with_text {
        for task in tasks {
            black_box((
                task.payload.first().copied(),
                task.key.task.bytes().next(),
                task.role.bytes().next(),
            ));
        }
    }
}

pub(crate) fn list(frame: &Frame, request: &Request) -> Result<Value, Error> {
    let completed = frameworks::all(&frame.state).flat_map(|(it, _)| &it.completed);
    let mut tasks: Vec<_> = frame.state.tasks.values().chain(completed).map(|it| &**it).collect();
    let words = search::words(request);
    if !words.is_empty() {
        let mut matches =
            frame.task_text.get_or_init(|| search_text(frame, &tasks)).matches(&words);
        tasks.retain(|_| matches.next() == Some(true));
    }
    let sorts_text = request
        .get("sort")
        .is_some_and(|it| matches!(it.trim_start_matches('-'), "name" | "task_id"));
    filtered_page(
        frame,
        request,
        &mut prefetched(&tasks, sorts_text),
        &[&searched()[..], &others()].concat(),
    )
}

fn search_text(frame: &Frame, tasks: &[&Task]) -> SearchText {
    let mut text = SearchText::default();
    for task in prefetched(tasks, true) {
        for (_, cell) in searched() {
            text.push_cell(cell(frame, task).text());
        }
        text.end_row();
    }
    text
}

/// Finds the newest task with the requested id, or the one `launched` at the given time.
fn find<'a>(frame: &'a Frame, request: &Request) -> Result<(&'a Framework, &'a Task), Error> {
    let (framework, task) = (request.required("framework_id")?, request.required("task_id")?);
    let launched: Option<u64> = request.parse("launched")?;
    let mut owners = frameworks::all(&frame.state).filter(|(it, _)| *it.wire_id == *framework);
    let found = owners.find_map(|(owner, _)| {
        let key = TaskKey { framework: owner.id, task: task.into() };
        let mut tasks = frame.state.tasks.get(&key).into_iter().chain(owner.completed.iter().rev());
        Some((
            owner,
            &**tasks
                .find(|it| it.key == key && launched.is_none_or(|at| at == it.launched_at.0))?,
        ))
    });
    found.ok_or_else(|| Error::NotFound(format!("no task '{task}' at index {}", frame.index)))
}

pub(crate) fn detail(frame: &Frame, request: &Request) -> Result<Value, Error> {
    let (_, task) = find(frame, request)?;
    let statuses = task.statuses.iter().map(|it| {
        json!({
            "state": describer::state(it.state),
            "time": it.at,
            "source": format!("{:?}", it.source),
            "reason": it.reason.and_then(describer::reason),
            "message": it.message,
        })
    });
    let row = render(frame, task, &[&searched()[..], &others()].concat());
    // As in GET_TASKS, the command, environment and data stay private.
    let TaskInfo { labels, container, discovery, .. } = info(task);
    let info = json!({"labels": labels, "container": container, "discovery": discovery});
    let (statuses, container) = (statuses.collect::<Value>(), container_id(task));
    Ok(json!({"task": row, "statuses": statuses, "info": info, "container": container}))
}

fn container_id(task: &Task) -> Option<ContainerId> {
    let mut statuses = task.statuses.iter().map(|it| decode::<TaskStatus>(&it.payload));
    statuses.find_map(|it| it.container_status?.container_id)
}

pub(crate) fn sandbox(frame: &Frame, request: &Request) -> Result<Sandbox, Error> {
    let (framework, task) = find(frame, request)?;
    let run = container_id(task).map_or("latest".into(), |id| match id.parent {
        Some(parent) => format!("{}/containers/{}", parent.value, id.value),
        None => id.value,
    });
    // An executor can put any container id in its status.
    if run.split('/').any(|it| it == "..") {
        return Err(Error::NotFound("the task's container id is invalid".into()));
    }
    let info = info(task);
    let command = info.command.as_ref().or_else(|| info.executor.as_ref()?.command.as_ref());
    Ok(Sandbox {
        agent: task.agent,
        path: format!("/frameworks/{}/executors/{}/runs/{run}", framework.wire_id, executor(task)),
        executor: executor(task).into(),
        user: runs_as(command, &framework.description.user).into(),
    })
}
