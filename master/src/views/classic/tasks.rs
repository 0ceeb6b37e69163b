//! Tasks in `/state` and `/tasks`.

use std::collections::BTreeMap;

use protocol::redact::redacted;
use protocol::v1::value::Scalar;
use protocol::v1::{self, TaskStatus};
use serde::Serialize;
use statemachine::framework::Framework;
use statemachine::task::Task;
use statemachine::{State, Time};

use super::list;
use super::resources::flat;
use crate::wire::convert::task;

#[derive(Serialize)]
pub(super) struct TaskView {
    id: String,
    name: String,
    framework_id: String,
    executor_id: String,
    slave_id: String,
    state: &'static str,
    resources: serde_json::Value,
    role: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    limits: BTreeMap<String, serde_json::Value>,
    statuses: Vec<StatusView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<Vec<v1::Label>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    discovery: Option<v1::DiscoveryInfo>,
    #[serde(skip_serializing_if = "Option::is_none")]
    container: Option<v1::ContainerInfo>,
    #[serde(skip_serializing_if = "Option::is_none")]
    health_check: Option<v1::HealthCheck>,
}

#[derive(Serialize)]
struct StatusView {
    state: &'static str,
    timestamp: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<Vec<v1::Label>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    container_status: Option<v1::ContainerStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    healthy: Option<bool>,
}

impl TaskView {
    pub(super) fn of(state: &State, framework: &Framework, it: &Task) -> Self {
        let written = redacted(task::write(state, framework, it));
        Self {
            state: written.state().as_str_name(),
            id: written.task_id.value,
            name: written.name,
            framework_id: framework.wire_id.to_string(),
            executor_id: it.executor.as_ref().map_or_else(String::new, ToString::to_string),
            slave_id: written.agent_id.value,
            resources: serde_json::to_value(flat(&it.resources)).unwrap_or_default(),
            role: it.role.to_string(),
            limits: written.limits.into_iter().map(limit).collect(),
            statuses: written.statuses.into_iter().map(StatusView::of).collect(),
            user: written.user,
            labels: written.labels.map(|labels| labels.labels),
            discovery: written.discovery,
            container: written.container,
            health_check: written.health_check,
        }
    }
}

/// Renders a resource limit: a number, or the string `Infinity`, which JSON has no number for.
fn limit((name, max): (String, Scalar)) -> (String, serde_json::Value) {
    let max = if max.value.is_finite() { max.value.into() } else { "Infinity".into() };
    (name, max)
}

impl StatusView {
    fn of(status: TaskStatus) -> Self {
        Self {
            state: status.state().as_str_name(),
            timestamp: status.timestamp(),
            labels: status.labels.map(|labels| labels.labels),
            container_status: status.container_status,
            healthy: status.healthy,
        }
    }
}

/// The query parameters of `/tasks`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Page {
    pub(crate) limit: usize,
    pub(crate) offset: usize,
    /// Whether the oldest task comes first.
    pub(crate) ascending: bool,
    /// Selects the tasks of one framework.
    pub(crate) framework_id: Option<String>,
    /// Selects the tasks with one id.
    pub(crate) task_id: Option<String>,
}

#[derive(Serialize)]
struct Tasks<T: Serialize> {
    tasks: T,
}

/// The time of a task's first status, and its position to break ties.
type SortKey = (Option<Time>, usize);

/// Renders `/tasks`, ordered by the time of each task's first status.
pub(crate) fn tasks(state: &State, page: &Page) -> impl Serialize {
    let is_selected = |framework: &&Framework| {
        page.framework_id.as_ref().is_none_or(|id| **id == *framework.wire_id)
    };
    let current = state.frameworks.values().map(AsRef::as_ref);
    let completed = state.completed_frameworks.iter().map(|it| it.framework.as_ref());
    let mut found: Vec<(&Framework, &Task)> = Vec::new();
    for framework in current.chain(completed).filter(is_selected) {
        let all = state.tasks_of(framework.id).chain(&framework.completed);
        let named =
            all.filter(|task| page.task_id.as_ref().is_none_or(|id| **id == *task.key.task));
        found.extend(named.map(|task| (framework, task.as_ref())));
    }
    let times = found.iter().map(|(_, task)| task.statuses.first().map(|status| status.at));
    let mut keys: Vec<SortKey> = times.zip(0..).collect();
    let order = |a: &SortKey, b: &SortKey| if page.ascending { a.cmp(b) } else { b.cmp(a) };
    let end = page.offset.saturating_add(page.limit);
    if end < keys.len() {
        keys.select_nth_unstable_by(end, order);
        keys.truncate(end);
    }
    keys.sort_unstable_by(order);
    let selected = keys.into_iter().skip(page.offset).map(move |(_, position)| found[position]);
    Tasks { tasks: list(selected.map(|(framework, task)| TaskView::of(state, framework, task))) }
}
