//! Frameworks in `/state` and `/frameworks`.

use std::sync::Arc;

use protocol::v1::Label;
use protocol::v1::resource::AllocationInfo;
use serde::Serialize;
use statemachine::framework::Framework;
use statemachine::offer::Offer;
use statemachine::resources::Resources;
use statemachine::task::Task;
use statemachine::{Connection, State, Time};

use super::executors::ExecutorView;
use super::list;
use super::resources::flat;
use super::tasks::TaskView;
use crate::views::cache::{Format, Renderer};
use crate::views::document::Document;
use crate::views::{
    FrameworkExecutors, is_active, json, offered, partition_tasks, total, used_by_framework,
};
use crate::wire::convert::{constraints, framework, seconds};

/// Renders `/frameworks`, optionally for a single framework.
pub(crate) fn frameworks(state: &State, renderer: &Renderer<'_>, id: Option<&str>) -> Document {
    add_to(Document::empty_object(), state, renderer, id)
        .with("unregistered_frameworks", Document::array([]))
}

/// Adds the current and the completed frameworks to a JSON object.
pub(super) fn add_to(
    object: Document,
    state: &State,
    renderer: &Renderer<'_>,
    id: Option<&str>,
) -> Document {
    let executors = FrameworkExecutors::new(state);
    let render = |it: &Framework, ended_at| {
        id.is_none_or(|id| *it.wire_id == *id)
            .then(|| render_framework(state, renderer, &executors, it, ended_at))
    };
    let current = state.frameworks.values().filter_map(|it| render(it, None));
    let completed =
        state.completed_frameworks.iter().filter_map(|it| render(&it.framework, Some(it.ended_at)));
    object
        .with("frameworks", Document::array(current))
        .with("completed_frameworks", Document::array(completed))
}

/// The fields that `/state-summary` has too.
#[derive(Serialize)]
pub(super) struct Brief {
    id: String,
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pid: Option<String>,
    used_resources: serde_json::Value,
    offered_resources: serde_json::Value,
    capabilities: Vec<&'static str>,
    hostname: String,
    webui_url: String,
    active: bool,
    connected: bool,
    recovered: bool,
}

#[derive(Serialize)]
struct FullFramework {
    #[serde(flatten)]
    brief: Brief,
    user: String,
    failover_timeout: f64,
    checkpoint: bool,
    registered_time: f64,
    unregistered_time: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    principal: Option<String>,
    resources: serde_json::Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    role: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    roles: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reregistered_time: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<Vec<Label>>,
}

#[derive(Serialize)]
struct OfferView {
    id: String,
    framework_id: String,
    allocation_info: AllocationInfo,
    slave_id: String,
    resources: serde_json::Value,
}

impl OfferView {
    fn of(state: &State, framework: &Framework, it: &Offer) -> Self {
        Self {
            id: state.offer_text(it.id),
            framework_id: framework.wire_id.to_string(),
            allocation_info: AllocationInfo { role: Some(it.role.to_string()) },
            slave_id: state.agent_text(it.agent),
            resources: serde_json::to_value(flat(&it.resources)).unwrap_or_default(),
        }
    }
}

impl Brief {
    pub(super) fn of(state: &State, it: &Framework, used: &Resources) -> Self {
        let info = framework::write(it);
        let names = info.capabilities.iter().map(|capability| capability.r#type().as_str_name());
        let small = |held: &Resources| serde_json::to_value(flat(held)).unwrap_or_default();
        Self {
            id: it.wire_id.to_string(),
            used_resources: small(used),
            offered_resources: small(&total(&offered(state, &it.offers))),
            capabilities: names.collect(),
            hostname: info.hostname().to_owned(),
            webui_url: info.webui_url().to_owned(),
            name: info.name,
            pid: framework::pid(&it.description),
            active: is_active(it),
            connected: it.connection.is_connected(),
            recovered: matches!(it.connection, Connection::Awaited { .. }),
        }
    }
}

fn render_framework(
    state: &State,
    renderer: &Renderer<'_>,
    executors: &FrameworkExecutors<'_>,
    it: &Framework,
    ended_at: Option<Time>,
) -> Document {
    let mut all = total(&used_by_framework(state, executors, it));
    let mut brief = Brief::of(state, it, &all);
    if ended_at.is_some() {
        (brief.active, brief.connected) = (false, false);
    }
    all.add_all(&total(&offered(state, &it.offers)));
    let info = framework::write(it);
    let is_multi_role = !info.roles.is_empty() || brief.capabilities.contains(&"MULTI_ROLE");
    let roles: Vec<_> = it.description.roles.iter().map(ToString::to_string).collect();
    let fields = FullFramework {
        brief,
        user: it.description.user.to_string(),
        failover_timeout: info.failover_timeout(),
        checkpoint: it.description.checkpoint,
        registered_time: seconds(it.registered_at),
        unregistered_time: ended_at.map_or(0.0, seconds),
        principal: it.description.principal.as_ref().map(ToString::to_string),
        resources: serde_json::to_value(flat(&all)).unwrap_or_default(),
        role: (!is_multi_role).then(|| roles.join(",")),
        roles: is_multi_role.then_some(roles),
        reregistered_time: it.reregistered_at.map(seconds),
        labels: info.labels.map(|labels| labels.labels),
    };
    let id = |name| (Format::Classic, name, Some(it.id));
    let tasks = |name, tasks: Vec<&Arc<Task>>| {
        Document::array([renderer.list(id(name), tasks, |task, output| {
            json::append(output, &TaskView::of(state, it, task));
        })])
    };
    let executors = renderer.list(id("executors"), executors.of(it), |executor, output| {
        json::append(output, &ExecutorView::of(state, it, executor));
    });
    let offers = it.offers.iter().filter_map(|id| state.offers.get(id));
    let (active, unreachable) = partition_tasks(state, it);
    Document::json(&fields)
        .with("tasks", tasks("active", active))
        .with("unreachable_tasks", tasks("unreachable", unreachable))
        .with("completed_tasks", tasks("completed", it.completed.iter().collect()))
        .with("offers", Document::json(&list(offers.map(|offer| OfferView::of(state, it, offer)))))
        .with("executors", Document::array([executors]))
        .with("offer_constraints", Document::json(&constraints::write(&it.constraints)))
}
