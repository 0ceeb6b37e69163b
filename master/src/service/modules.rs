//! The master's modules, and its hook points.

use std::sync::Arc;

use modules::api::{AgentLostRequest, Hook};
use modules::{Hooks, LoadError, Modules};
use protocol::v1::scheduler::call::Accept;
use protocol_server::metrics::Metrics;
use statemachine::State;
use statemachine::allocator::changed_between;
use statemachine::framework::Framework;

use crate::config::ModuleFlags;
use crate::leader::{AllocatorModule, AllocatorSession};
use crate::wire::convert;
use crate::wire::hooks::tasks_of;

/// The running modules. Authenticators and the authorizer belong to [`Access`](crate::auth::Access).
#[derive(Debug)]
pub(crate) struct MasterModules {
    pub(crate) all: Modules,
    pub(crate) allocator: Option<Arc<AllocatorModule>>,
    pub(crate) hooks: Hooks,
}

impl MasterModules {
    /// Starts the modules, and waits for the allocator and the hooks.
    pub(crate) fn start(flags: &ModuleFlags) -> Result<Self, LoadError> {
        let all = Modules::start(&flags.allocation.manifests)?;
        let session = flags
            .allocation
            .module()
            .map(|name| AllocatorSession::select(&all, name))
            .transpose()?;
        let hooks = Hooks::select(&all, &flags.hooks)?;
        Ok(Self { all, allocator: session.map(AllocatorModule::new).map(Arc::new), hooks })
    }

    pub(crate) fn add_metrics(&self, metrics: &mut Metrics) {
        self.all.add_metrics(metrics);
        if let Some(allocator) = &self.allocator {
            allocator.add_metrics(metrics);
        }
    }

    /// Runs the launch hooks on every task of an ACCEPT.
    pub(super) async fn decorate(&self, state: &State, framework: &Framework, accept: &mut Accept) {
        let framework = convert::framework::write(framework);
        for operation in &mut accept.operations {
            for task in tasks_of(operation) {
                let agent =
                    state.parse_agent(&task.agent_id.value).and_then(|id| state.agents.get(&id));
                if let Some(agent) = agent {
                    self.hooks
                        .master_launch_task(task, &framework, &convert::agent::info(agent))
                        .await;
                }
            }
        }
    }

    /// Notifies hooks of the agents that became unreachable or were removed since `previous`, and advances it.
    pub(super) fn report_lost_agents(&self, previous: &mut Option<State>, state: &State) {
        let hooks = self.hooks.implementing(Hook::MASTER_AGENT_LOST);
        if hooks.is_empty() {
            return;
        }
        let Some(before) = previous.replace(state.clone()) else { return };
        for id in changed_between(&before, state).0 {
            let find = |state: &State| {
                state.agents.get(&id).filter(|it| it.unreachable_since.is_none()).cloned()
            };
            let (Some(lost), None) = (find(&before), find(state)) else { continue };
            for hook in &hooks {
                hook.notify(Hook::MASTER_AGENT_LOST, || AgentLostRequest {
                    agent: Some(convert::agent::write(&before, &lost)),
                });
            }
        }
    }
}
