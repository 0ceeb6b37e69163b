//! Reads and writes Mesos messages for the built-in scheduler. Its tasks pass the same validation as any framework's.

use bytes::Bytes;
use protocol::agents::LaunchGroup;
use protocol::v1::framework_info::{Capability, capability::Type};
use protocol::v1::{self, FrameworkInfo};
use scheduler_core::model::{Path, Spec, Uuid};
use scheduler_core::{JobLaunch, Launch, Wire};
use statemachine::agent::Agent;
use statemachine::framework::Description;
use statemachine::offer::Operation;
use statemachine::task::Task;
use statemachine::{AgentId, FrameworkId, Role, State, agent_capability, framework_capability};

use super::convert;
use super::hooks::LaunchHooks;
use super::validate::ValidationContext;
use crate::auth::Permissions;

/// One week, as in Marathon. Every leader subscribes the framework at once, so it never expires.
const FAILOVER_TIMEOUT_SECONDS: f64 = 604_800.0;

/// The master's implementation of [`Wire`].
#[derive(Debug, Default)]
pub(crate) struct BuiltinWire {
    pub(crate) hooks: Option<LaunchHooks>,
}

/// Serves the readers of the state, which launch nothing.
pub(crate) static WIRE: BuiltinWire = BuiltinWire { hooks: None };

impl Wire for BuiltinWire {
    fn framework(&self, name: &str, user: &str, roles: &[Role]) -> Description {
        let capabilities = [
            Type::TaskKillingState,
            Type::GpuResources,
            Type::PartitionAware,
            Type::MultiRole,
            Type::ReservationRefinement,
            Type::RegionAware,
        ];
        let mut description = convert::framework::read(&FrameworkInfo {
            name: name.to_owned(),
            user: user.to_owned(),
            roles: roles.iter().map(ToString::to_string).collect(),
            capabilities: capabilities.map(|it| Capability { r#type: Some(it as i32) }).into(),
            checkpoint: Some(true),
            failover_timeout: Some(FAILOVER_TIMEOUT_SECONDS),
            ..FrameworkInfo::default()
        });
        description.capabilities =
            description.capabilities.with(framework_capability::EVACUATES_TASKS);
        description
    }

    fn framework_name(&self, framework: &statemachine::framework::Framework) -> String {
        convert::framework::write(framework).name
    }

    fn checks(&self, task: &Task) -> (bool, bool) {
        let info = convert::task::write_grouped(task);
        (info.health_check.is_some(), info.check.is_some())
    }

    fn host_mounts(&self, cluster: &State, framework: FrameworkId) -> Vec<(String, bool)> {
        let tasks = cluster.tasks_of(framework).filter(|task| !task.state.is_terminal());
        let tasks = tasks.map(|task| convert::task::write_grouped(task).container);
        let executors =
            cluster.executors.values().filter(|executor| executor.key.framework == framework);
        let executors = executors.map(|executor| convert::task::write_executor(executor).container);
        let volumes = tasks.chain(executors).flatten().flat_map(|container| container.volumes);
        volumes
            .filter_map(|volume| {
                Some((volume.host_path.clone()?, volume.mode() == v1::volume::Mode::Ro))
            })
            .collect()
    }

    fn attribute(&self, agent: &Agent, name: &str) -> Option<String> {
        scheduler_render::attribute(agent, name)
    }

    fn disk_root(&self, source: &statemachine::resources::DiskSource) -> Option<String> {
        scheduler_render::disk_root(source)
    }

    fn reservation_labels(&self, framework: &str, service: &Path, instance: Uuid) -> Bytes {
        scheduler_render::reservation_labels(framework, service, instance).into()
    }

    fn volume_mount(&self, name: &str) -> Bytes {
        scheduler_render::volume_mount(name).into()
    }

    fn reservation_instance(&self, framework: &str, labels: &Bytes) -> Option<Uuid> {
        scheduler_render::reservation_instance(framework, labels)
    }

    fn launch(&self, cluster: &State, launch: &Launch<'_>) -> Result<Operation, String> {
        let role = &launch.version.spec.needs.role;
        validate(
            self,
            cluster,
            (launch.framework, launch.instance.agent),
            role,
            render(cluster, launch),
        )
    }

    fn preparation(&self, cluster: &State, launch: &Launch<'_>) -> Bytes {
        let operation = render(cluster, launch);
        let (executor, tasks) = match operation.launch_group {
            Some(group) => (Some(group.executor), group.task_group.tasks),
            None => (None, operation.launch.unwrap_or_default().task_infos),
        };
        let framework = cluster.frameworks.get(&launch.framework);
        let framework = framework.map(|framework| convert::framework::write(framework));
        let index = launch.version.at.0;
        let request = LaunchGroup { index, framework, executor, tasks, starts_executor: true };
        prost::Message::encode_to_vec(&request).into()
    }

    fn launch_job(&self, cluster: &State, launch: &JobLaunch<'_>) -> Result<Operation, String> {
        scheduler_render::check_attempt(cluster, launch)?;
        let role = &launch.spec().task.needs.role;
        let operation = render_job(cluster, launch);
        validate(self, cluster, (launch.framework, launch.attempt.agent), role, operation)
    }

    fn awaits_hooks(&self) -> bool {
        self.hooks.as_ref().is_some_and(LaunchHooks::is_pending)
    }

    fn call_hooks(&self, cluster: &State, launch: &JobLaunch<'_>) {
        if let Some(hooks) = &self.hooks
            && let Some(framework) = cluster.frameworks.get(&launch.framework)
            && let Some(agent) = cluster.agents.get(&launch.attempt.agent)
            && scheduler_render::check_attempt(cluster, launch).is_ok()
        {
            hooks.call(framework, agent, &mut render_job(cluster, launch));
        }
    }

    fn image_digest(&self, status: &statemachine::Status) -> Option<std::sync::Arc<str>> {
        scheduler_render::image_digest(status)
    }

    fn running_image(&self, task: &Task) -> Option<scheduler_core::model::RunningImage> {
        scheduler_render::running_image(task, &convert::task::write_grouped(task))
    }

    fn replica_status(&self, status: &statemachine::Status) -> Option<task_launch::ReplicaStatus> {
        scheduler_render::replica_status(status)
    }

    fn is_data_unchanged(&self, status: &statemachine::Status) -> bool {
        scheduler_render::is_data_unchanged(status)
    }

    fn kill_policy(&self, seconds: Option<u32>, is_permanent: bool) -> Bytes {
        let grace_period = seconds
            .map(|it| protocol::v1::DurationInfo { nanoseconds: i64::from(it) * 1_000_000_000 });
        prost::Message::encode_to_vec(&protocol::agents::OwnKillPolicy {
            grace_period,
            is_permanent,
        })
        .into()
    }

    fn accounting(
        &self,
        status: &statemachine::Status,
    ) -> Option<scheduler_core::model::Accounting> {
        scheduler_render::accounting(status)
    }

    fn slot_position(&self, status: &statemachine::Status) -> Option<u32> {
        scheduler_render::slot_position(status)
    }

    fn probed_ports(&self, task: &Task) -> scheduler_core::model::PortStates {
        scheduler_render::check_report(task).map_or_default(|report| report.ports)
    }

    fn is_ready(&self, spec: &Spec, task: &Task) -> bool {
        scheduler_render::is_ready(spec, task)
    }

    fn health_failures(&self, task: &Task) -> Option<Vec<u32>> {
        let report = scheduler_render::check_report(task)?;
        Some(report.health.iter().map(|it| it.failures).collect())
    }
}

fn render(cluster: &State, launch: &Launch<'_>) -> v1::offer::Operation {
    let role = &launch.version.spec.needs.role;
    scheduler_render::instance(cluster, launch, |it| convert::resources::write(it, Some(role)))
}

fn render_job(cluster: &State, launch: &JobLaunch<'_>) -> v1::offer::Operation {
    let role = &launch.spec().task.needs.role;
    scheduler_render::attempt(cluster, launch, |resources| {
        convert::resources::write(resources, Some(role))
    })
}

fn validate(
    wire: &BuiltinWire,
    cluster: &State,
    (framework, agent): (FrameworkId, AgentId),
    role: &Role,
    mut operation: v1::offer::Operation,
) -> Result<Operation, String> {
    let framework = cluster.frameworks.get(&framework).ok_or("the framework is not subscribed")?;
    let agent = cluster.agents.get(&agent).ok_or("the agent is unknown")?;
    if let Some(hooks) = &wire.hooks {
        hooks.decorate(framework, agent, &mut operation)?;
    }
    let context = ValidationContext {
        wire_id: &framework.wire_id,
        // The API authorized the principal that submitted the definition.
        permissions: &Permissions::default(),
        user: &framework.description.user,
        role,
        is_builtin: true,
        has_limits: agent.description.capabilities.has(agent_capability::TASK_RESOURCE_LIMITS),
    };
    convert::operation::read(cluster, context, operation)
        .ok_or_else(|| "the operation is unknown".into())
}
