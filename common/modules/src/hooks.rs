//! Hook modules. They run in the order of `--hooks`, each seeing the previous one's changes. A failed hook is skipped.

use std::sync::Arc;

use prost::Message;
use protocol::resource;
use protocol::v1::{AgentInfo, Attribute, FrameworkInfo, Resource, TaskInfo, TaskStatus, value};

use crate::api::{Hook, TaskRequest, TaskStatusRequest};
use crate::{CallError, LoadError, Method, Module, Modules};

/// Decorations are stored in the journal, so their limit is lower than that of other responses.
const DECORATION_BYTES_MAX: usize = 256 << 10;

/// The modules in `--hooks`.
#[derive(Clone, Debug, Default)]
pub struct Hooks(Vec<Arc<Module>>);

impl Hooks {
    /// Resolves the names in `--hooks`.
    pub fn select(modules: &Modules, names: &[String]) -> Result<Self, LoadError> {
        let names = names.iter().map(|name| name.trim()).filter(|name| !name.is_empty());
        names
            .map(|name| modules.select("hooks", name, Hook::KIND))
            .collect::<Result<_, _>>()
            .map(Self)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the hooks that implement a method.
    pub fn implementing<Q, R>(&self, method: Method<Q, R>) -> Vec<Arc<Module>> {
        self.0.iter().filter(|module| module.implements(method)).cloned().collect()
    }

    /// Decorates a task's labels and resources on the master.
    pub async fn master_launch_task(
        &self,
        task: &mut TaskInfo,
        framework: &FrameworkInfo,
        agent: &AgentInfo,
    ) {
        let method = Hook::MASTER_LAUNCH_TASK;
        for module in self.implementing(method) {
            let Some(response) =
                decoration(&module, method, task_request(task, framework, agent)).await
            else {
                continue;
            };
            if let Some(replacement) = response.resources {
                if let Err(cause) = validated(replacement.resources.clone()) {
                    module.fail(method, &cause);
                    continue;
                }
                task.resources = replacement.resources;
            }
            task.labels = response.labels.or(task.labels.take());
        }
    }

    /// Decorates a task's labels on the agent.
    pub async fn agent_run_task(
        &self,
        task: &mut TaskInfo,
        framework: &FrameworkInfo,
        agent: &AgentInfo,
    ) {
        let method = Hook::AGENT_RUN_TASK;
        for module in self.implementing(method) {
            if let Some(response) =
                decoration(&module, method, task_request(task, framework, agent)).await
            {
                task.labels = response.labels.or(task.labels.take());
            }
        }
    }

    /// Decorates a status update's labels and container status.
    pub async fn agent_task_status(&self, framework_id: &str, status: &mut TaskStatus) {
        let method = Hook::AGENT_TASK_STATUS;
        for module in self.implementing(method) {
            let request = TaskStatusRequest {
                framework_id: framework_id.to_owned(),
                status: Some(status.clone()),
            };
            if let Some(response) = decoration(&module, method, request).await {
                status.labels = response.labels.or(status.labels.take());
                status.container_status =
                    response.container_status.or(status.container_status.take());
            }
        }
    }

    /// Decorates the agent's resources and attributes. Skipping a failed hook here would reconfigure the agent.
    pub fn agent_start(&self, agent: &mut AgentInfo) -> Result<(), CallError> {
        let method = Hook::AGENT_START;
        for module in self.implementing(method) {
            let response = module.call_blocking(method, agent.clone())?;
            if let Some(replacement) = response.resources {
                agent.resources = validated(replacement.resources)
                    .map_err(|cause| module.fail(method, &cause))?;
            }
            if let Some(replacement) = response.attributes {
                if let Some(invalid) = replacement.attributes.iter().find(|it| !is_valid(it)) {
                    return Err(
                        module.fail(method, &format!("invalid attribute '{}'", invalid.name))
                    );
                }
                agent.attributes = replacement.attributes;
            }
        }
        Ok(())
    }
}

async fn decoration<Q, R>(module: &Module, method: Method<Q, R>, request: Q) -> Option<R>
where
    Q: Message + 'static,
    R: Message + Default + 'static,
{
    let response = module.call(method, request).await.ok()?;
    if response.encoded_len() > DECORATION_BYTES_MAX {
        module.fail(method, "the response is larger than 256 KiB");
        return None;
    }
    Some(response)
}

fn task_request(task: &TaskInfo, framework: &FrameworkInfo, agent: &AgentInfo) -> TaskRequest {
    let agent = AgentInfo { id: Some(task.agent_id.clone()), ..agent.clone() };
    TaskRequest { task: Some(task.clone()), framework: Some(framework.clone()), agent: Some(agent) }
}

fn validated(mut resources: Vec<Resource>) -> Result<Vec<Resource>, String> {
    resource::validate_all(&resources).map_err(|error| error.to_string())?;
    resources.iter_mut().for_each(resource::upgrade);
    Ok(resources)
}

fn is_valid(attribute: &Attribute) -> bool {
    let has_value = match value::Type::try_from(attribute.r#type) {
        Ok(value::Type::Scalar) => attribute.scalar.as_ref().is_some_and(|it| it.value.is_finite()),
        Ok(value::Type::Ranges) => attribute.ranges.is_some(),
        Ok(value::Type::Text) => attribute.text.is_some(),
        Ok(value::Type::Set) | Err(_) => false,
    };
    has_value && !attribute.name.is_empty()
}
