//! Removes the objects that a principal may not view from responses.

use agent_core::state::Task;
use agent_model::keys::{ExecutorKey, TaskKey};
use protocol::access::{Action, Rights, runs_as};
use protocol::v1::{FrameworkInfo, Resource};

use super::Api;
use super::access::{Caller, id_of, user_of_executor, user_of_framework, user_of_task};
use super::flat::reservation;
use super::reply::Reply;
use crate::runtime::event_loop::AgentData;

impl Caller {
    /// Copies the state that the caller may view, so that rendering does not block the event loop.
    pub(super) fn visible_state(&self, api: &Api) -> Result<AgentData, Box<Reply>> {
        let (data, rights) = (api.data.read(), self.rights()?);
        let mut visible = AgentData {
            state: data.state.clone(),
            history: data.history.clone(),
            ..AgentData::default()
        };
        visible.live.master_hostname.clone_from(&data.live.master_hostname);
        visible.live.draining.clone_from(&data.live.draining);
        for (key, live) in &data.live.executors {
            visible
                .live
                .executors
                .entry(key.clone())
                .or_default()
                .delivered
                .clone_from(&live.delivered);
        }
        let view_actions =
            [Action::ViewFrameworks, Action::ViewExecutors, Action::ViewTasks, Action::ViewRoles];
        if !view_actions.into_iter().all(|action| rights.may_all(action)) {
            redact(&mut visible, &data, rights);
        }
        Ok(visible)
    }
}

/// Removes the objects that these permissions do not cover.
fn redact(visible: &mut AgentData, data: &AgentData, rights: &Rights) {
    let can_view_framework = |id: &str| {
        rights.may(Action::ViewFrameworks, Some(runs_as(None, user_of_framework(data, id))))
    };
    let can_view_executor = |key: &ExecutorKey| {
        let user = user_of_executor(data, key);
        can_view_framework(&key.framework_id) && rights.may(Action::ViewExecutors, Some(&user))
    };
    let can_view_task = |key: &TaskKey, task: &Task| {
        let user = user_of_task(data, key, task);
        can_view_framework(&key.framework_id) && rights.may(Action::ViewTasks, Some(&user))
    };
    visible.state.frameworks.retain(|id, _| can_view_framework(id));
    visible.state.executors.retain(|key, _| can_view_executor(key));
    visible.state.tasks.retain(|key, task| can_view_task(key, task));
    let can_view_completed = |framework: &FrameworkInfo| can_view_framework(id_of(framework));
    visible.history.retain(can_view_completed, can_view_executor, can_view_task);
    let can_view_resource = |resource: &Resource| {
        reservation(resource).is_none_or(|role| rights.may(Action::ViewRoles, Some(role)))
    };
    visible.state.total.retain(|resource| can_view_resource(resource));
    if let Some(info) = &mut visible.state.info {
        info.0.resources.retain(can_view_resource);
    }
}
