//! The agent's modules, and its hook points outside the containerizer.

use std::sync::Arc;

use agent_config::Flags;
use agent_core::decide::Input;
use agent_core::outlet::Outbound;
use agent_core::state::Executor;
use agent_model::keys::ExecutorKey;
use modules::api::{Hook, RemoveExecutorRequest};
use modules::{Authenticators, Authorizer, Hooks, LoadError, Modules};
use protocol::access::Acls;
use protocol::agents::{from_agent, to_agent};
use protocol::v1::AgentInfo;

/// The running modules.
#[derive(Debug, Default)]
pub(crate) struct AgentModules {
    pub(crate) all: Modules,
    pub(crate) hooks: Hooks,
    pub(crate) authenticators: Authenticators,
    pub(crate) authorizer: Option<Authorizer>,
    /// The agent's description, as decorated by the hooks.
    pub(crate) info: AgentInfo,
}

impl AgentModules {
    /// Starts the modules, and lets the hooks decorate the agent's resources and attributes.
    pub(crate) fn start(config: &Flags, info: &mut AgentInfo) -> Result<Arc<Self>, LoadError> {
        let flags = &config.modules;
        let all = Modules::start(&flags.manifests)?;
        let hooks = Hooks::select(&all, &flags.hooks)?;
        hooks.agent_start(info)?;
        let authenticators =
            Authenticators::select(&all, "http-authenticators", &flags.http_authenticators)?;
        let authorizer = Authorizer::select(&all, "authorizer", &flags.authorizer)?;
        Ok(Arc::new(Self { all, hooks, authenticators, authorizer, info: info.clone() }))
    }

    /// Decorates a launch and fetches its framework's permissions, so that the event loop need not wait for a module.
    pub(super) async fn before_directive(&self, message: &mut to_agent::Message) {
        let (framework, tasks) = match message {
            to_agent::Message::Launch(launch) => (&launch.framework, launch.task.as_mut_slice()),
            to_agent::Message::LaunchGroup(group) => (&group.framework, group.tasks.as_mut_slice()),
            _ => return,
        };
        let Some(framework) = framework else { return };
        for task in tasks {
            self.hooks.agent_run_task(task, framework, &self.info).await;
        }
        if let Some(authorizer) = &self.authorizer {
            authorizer.acls(framework.principal.as_deref()).await;
        }
    }

    /// Returns the ACLs that the authorizer module has supplied for a launch.
    pub(super) fn launch_acls(&self, input: &Input) -> Option<Arc<Acls>> {
        let (Some(authorizer), Input::Directive(message)) = (&self.authorizer, input) else {
            return None;
        };
        let framework = match &**message {
            to_agent::Message::Launch(launch) => &launch.framework,
            to_agent::Message::LaunchGroup(group) => &group.framework,
            _ => return None,
        };
        Some(authorizer.last_acls(framework.as_ref().and_then(|it| it.principal.as_deref())))
    }

    /// Decorates a status update on its way to the master.
    pub(super) async fn before_send(self: Arc<Self>, mut message: Outbound) -> Outbound {
        if !self.hooks.is_empty()
            && let Outbound::Base(from_agent::Message::Update(update)) = &mut message
            && let Some(status) = &mut update.status
        {
            Box::pin(self.hooks.agent_task_status(&update.framework_id, status)).await;
        }
        message
    }

    pub(super) fn executor_removed(&self, key: &ExecutorKey, executor: &Executor) {
        for hook in self.hooks.implementing(Hook::AGENT_REMOVE_EXECUTOR) {
            hook.notify(Hook::AGENT_REMOVE_EXECUTOR, || RemoveExecutorRequest {
                framework_id: key.framework_id.clone(),
                executor: Some(executor.info.0.clone()),
            });
        }
    }
}
