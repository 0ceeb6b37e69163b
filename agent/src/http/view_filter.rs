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
    /// A copy of what he may see: the agent goes on while a view is made of it.
    pub(super) fn look(&self, api: &Api) -> Result<AgentData, Box<Reply>> {
        let (known, rights) = (api.known.read(), self.rights()?);
        let mut seen = AgentData {
            state: known.state.clone(),
            history: known.history.clone(),
            ..AgentData::default()
        };
        seen.live.master_hostname.clone_from(&known.live.master_hostname);
        seen.live.draining.clone_from(&known.live.draining);
        for (key, live) in &known.live.executors {
            seen.live
                .executors
                .entry(key.clone())
                .or_default()
                .delivered
                .clone_from(&live.delivered);
        }
        let sights =
            [Action::ViewFrameworks, Action::ViewExecutors, Action::ViewTasks, Action::ViewRoles];
        if !sights.into_iter().all(|action| rights.may_all(action)) {
            redact(&mut seen, &known, rights);
        }
        Ok(seen)
    }
}

/// Takes away what somebody with these rights may not see.
fn redact(seen: &mut AgentData, known: &AgentData, rights: &Rights) {
    let sees_framework = |id: &str| {
        rights.may(Action::ViewFrameworks, Some(runs_as(None, user_of_framework(known, id))))
    };
    let sees_executor = |key: &ExecutorKey| {
        let user = user_of_executor(known, key);
        sees_framework(&key.framework_id) && rights.may(Action::ViewExecutors, Some(&user))
    };
    let sees_task = |key: &TaskKey, task: &Task| {
        let user = user_of_task(known, key, task);
        sees_framework(&key.framework_id) && rights.may(Action::ViewTasks, Some(&user))
    };
    seen.state.frameworks.retain(|id, _| sees_framework(id));
    seen.state.executors.retain(|key, _| sees_executor(key));
    seen.state.tasks.retain(|key, task| sees_task(key, task));
    let sees_over = |framework: &FrameworkInfo| sees_framework(id_of(framework));
    seen.history.retain(sees_over, sees_executor, sees_task);
    let sees_resource = |resource: &Resource| {
        reservation(resource).is_none_or(|role| rights.may(Action::ViewRoles, Some(role)))
    };
    seen.state.total.retain(|resource| sees_resource(resource));
    if let Some(info) = &mut seen.state.info {
        info.0.resources.retain(sees_resource);
    }
}
