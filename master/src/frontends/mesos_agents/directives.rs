//! Converts the master's directives to the messages of a Mesos agent.

use libprocess::messages::agent::{
    CheckpointResources, PingTimeout, Reconciliation, RunTask, RunTaskGroup, Shutdown,
    ShutdownExecutor, ShutdownFramework, SlaveRegistered, SlaveReregistered, UpdateFramework,
};
use libprocess::messages::{Encoded, FrameworkToExecutor, KillTask, StatusUpdateAcknowledgement};
use protocol::agents::to_agent::Message;
use protocol::agents::{self, Hello, Welcome};
use protocol::v1::framework_info::{Capability, capability};
use protocol::v1::{AgentId, FrameworkId, FrameworkInfo, TaskGroupInfo};
use statemachine::State;
use statemachine::resources::{Resource, Resources};

use super::admission::checkpointed;
use crate::wire::convert;

/// Converts the directives of one session.
#[derive(Debug)]
pub(super) struct Translator {
    /// Empty until a new agent is welcomed.
    agent_id: AgentId,
    /// Set once the agent is welcomed.
    ping_timeout: Option<PingTimeout>,
    /// The frameworks that the agent reported.
    frameworks: Vec<String>,
    /// The reservations and volumes that the agent reported or was last sent.
    checkpointed: Resources,
}

impl Translator {
    /// Starts from the agent's registration and its checkpointed resources.
    pub(super) fn new(hello: &Hello, resources: &Resources) -> Self {
        let reported = hello.inventory.iter().flat_map(|it| &it.frameworks);
        let ids = reported.filter_map(|it| Some(it.info.as_ref()?.id.as_ref()?.value.clone()));
        Self {
            agent_id: hello.agent_id.as_str().into(),
            ping_timeout: None,
            frameworks: ids.collect(),
            checkpointed: checkpointed(resources),
        }
    }

    /// Confirms the registration, and makes the agent send framework messages through this master.
    pub(super) fn welcome(&mut self, welcome: &Welcome, state: &State) -> Vec<Encoded> {
        let is_new = self.agent_id.value.is_empty();
        // The agent truncates the timeout to whole seconds.
        let seconds = Some(welcome.ping_timeout_ms.div_ceil(1000) as f64);
        self.ping_timeout = Some(PingTimeout { seconds });
        self.agent_id = welcome.agent_id.as_str().into();
        let confirmation = if is_new {
            let (agent_id, ping_timeout) = (self.agent_id.clone(), self.ping_timeout.clone());
            SlaveRegistered { agent_id, ping_timeout }.into()
        } else {
            self.reregistered(Vec::new())
        };
        let updates = std::mem::take(&mut self.frameworks).into_iter().map(|id| {
            // Until the scheduler subscribes, the agent's FrameworkInfo may be the newer one.
            let known = state.framework_by_wire_id(&id).filter(|it| it.connection.is_connected());
            update_framework(id.into(), known.map(|it| convert::framework::write(it)))
        });
        std::iter::once(confirmation).chain(updates).collect()
    }

    /// Returns the message that changes the agent's reservations and volumes, if they differ. Fails rather than
    /// delete a volume that no operation has destroyed.
    pub(super) fn resources(
        &mut self,
        directive: &agents::Resources,
    ) -> Result<Option<Encoded>, String> {
        let total = convert::resources::read(&directive.total).map_err(|it| it.to_string())?;
        let target = checkpointed(&total);
        if target == self.checkpointed {
            return Ok(None);
        }
        for volume @ (role, id) in self.checkpointed.iter().filter_map(Resource::volume_id) {
            let is_destroyed =
                directive.destroyed.iter().any(|it| *it.role == **role && *it.id == **id);
            if !is_destroyed && !target.iter().any(|it| it.volume_id() == Some(volume)) {
                return Err(format!("the journal lacks the agent's volume {id} of role {role}"));
            }
        }
        let current =
            CheckpointResources { resources: convert::resources::write(&self.checkpointed, None) };
        if Encoded::from(current).body.windows(3).any(|it| it == "\u{fffd}".as_bytes()) {
            // The agent would take the replaced text for another reservation or volume, and delete the data.
            return Err(
                "a reservation or volume of the agent has text that is not UTF-8".to_owned()
            );
        }
        let resources = convert::resources::write(&target, None);
        self.checkpointed = target;
        Ok(Some(CheckpointResources { resources }.into()))
    }

    /// Converts any other directive. Returns `None` if the agent needs no message.
    pub(super) fn directive(&self, message: Message) -> Option<Encoded> {
        let agent_id = self.agent_id.clone();
        Some(match message {
            Message::Launch(launch) => run_task(*launch)?.into(),
            Message::LaunchGroup(group) => run_task_group(*group)?.into(),
            Message::Kill(agents::Kill { framework_id, task_id, kill_policy, .. }) => {
                KillTask { framework_id: framework_id.into(), task_id: task_id.into(), kill_policy }
                    .into()
            }
            Message::Acknowledge(agents::Acknowledge { framework_id, task_id, uuid }) => {
                let (framework_id, task_id, uuid) =
                    (framework_id.into(), task_id.into(), uuid.into());
                StatusUpdateAcknowledgement { agent_id, framework_id, task_id, uuid }.into()
            }
            Message::FrameworkMessage(agents::FrameworkMessage {
                framework_id,
                executor_id,
                data,
            }) => {
                let (framework_id, executor_id) = (framework_id.into(), executor_id.into());
                FrameworkToExecutor { agent_id, framework_id, executor_id, data: data.into() }
                    .into()
            }
            Message::ShutdownExecutor(it) => ShutdownExecutor {
                executor_id: Some(it.executor_id.into()),
                framework_id: Some(it.framework_id.into()),
            }
            .into(),
            Message::ShutdownFramework(it) => {
                ShutdownFramework { framework_id: it.framework_id.into() }.into()
            }
            Message::Reconcile(reconcile) => self.reregistered(vec![reconciliation(reconcile)]),
            Message::FrameworkInfoChanged(changed) => {
                let framework = changed.framework?;
                update_framework(framework.id.clone()?, Some(framework))
            }
            // Only an operator causes these: the agent is marked gone, or its machine goes down during its session.
            Message::Refused(it) if it.gone || (it.shutdown && self.ping_timeout.is_some()) => {
                Shutdown { message: Some(it.reason) }.into()
            }
            // For a drain, the master sends the kills itself.
            Message::Draining(_)
            | Message::Refused(_)
            | Message::Welcome(_)
            | Message::Resources(_)
            | Message::NotLeader(_)
            | Message::Ping(_)
            | Message::Unregistered(_)
            | Message::InventoryRequest(_) => return None,
        })
    }

    fn reregistered(&self, reconciliations: Vec<Reconciliation>) -> Encoded {
        let (agent_id, ping_timeout) = (self.agent_id.clone(), self.ping_timeout.clone());
        SlaveReregistered { agent_id, reconciliations, ping_timeout }.into()
    }
}

/// Replaces an empty user, which means the agent's own user and which Mesos cannot look up. A Mesos agent that
/// switches users runs as root.
fn with_user(mut framework: FrameworkInfo) -> FrameworkInfo {
    if framework.user.is_empty() {
        "root".clone_into(&mut framework.user);
    }
    framework
}

fn update_framework(framework_id: FrameworkId, framework: Option<FrameworkInfo>) -> Encoded {
    UpdateFramework { framework_id, pid: Some(String::new()), framework: framework.map(with_user) }
        .into()
}

fn run_task(launch: agents::Launch) -> Option<RunTask> {
    let (framework, task) = (with_user(launch.framework?), launch.task?);
    // With the flag, an agent aborts if it still has the executor of an earlier command task with the same id.
    let launch_executor = launch.starts_executor.filter(|_| task.executor.is_some());
    Some(RunTask { framework, pid: Some(String::new()), task, launch_executor })
}

fn run_task_group(group: agents::LaunchGroup) -> Option<RunTaskGroup> {
    let (framework, mut executor) = (with_user(group.framework?), group.executor?);
    executor.framework_id.clone_from(&framework.id);
    let mut tasks = group.tasks;
    // The agent reports a task's executor only if its TaskInfo names one.
    for task in &mut tasks {
        task.executor = Some(executor.clone());
    }
    let (task_group, launch_executor) = (TaskGroupInfo { tasks }, Some(group.starts_executor));
    Some(RunTaskGroup { framework, executor, task_group, launch_executor })
}

fn reconciliation(reconcile: agents::Reconcile) -> Reconciliation {
    // The agent reads only this capability, to choose between TASK_DROPPED and TASK_LOST.
    let framework = reconcile.partition_aware.then(|| FrameworkInfo {
        capabilities: vec![Capability { r#type: Some(capability::Type::PartitionAware.into()) }],
        ..FrameworkInfo::default()
    });
    Reconciliation {
        framework_id: reconcile.framework_id.into(),
        statuses: reconcile.tasks,
        framework,
    }
}
