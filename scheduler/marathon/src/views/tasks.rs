//! Renders the tasks of apps.

use scheduler_core::model::{Instance, Service};
use serde_json::{Value, json};
use statemachine::TaskState;
use statemachine::task::Task;

use scheduler_admission::json::{Fields, timestamp};
use scheduler_admission::{Context, state_name};
use scheduler_render::{agent_status, instance_name};

/// Returns the state that Marathon's routes show. Load balancers send traffic to every `TASK_RUNNING` task, so an
/// instance is `TASK_STARTING` until it is ready, and `TASK_KILLING` once it is withdrawn. One whose agent is out of
/// contact is `TASK_UNREACHABLE`, unless no other instance serves.
pub(crate) fn published_state(instance: &Instance, state: TaskState) -> TaskState {
    match state {
        TaskState::Running if instance.stopping.is_some() => TaskState::Killing,
        TaskState::Running if instance.ready_at.is_none() => TaskState::Starting,
        TaskState::Running | TaskState::Unreachable if instance.is_last_resort() => {
            TaskState::Running
        }
        TaskState::Running if instance.silence.is_some() => TaskState::Unreachable,
        state => state,
    }
}

/// Lists the container's addresses, or the agent's on the host network.
pub(crate) fn addresses(context: Context<'_>, task: &Task) -> Value {
    let networks = agent_status(task).container_status.map_or_default(|it| it.network_infos);
    let mut all: Vec<String> = networks
        .into_iter()
        .flat_map(|it| it.ip_addresses)
        .filter_map(|it| it.ip_address)
        .collect();
    let agent = context.view.cluster.agents.get(&task.agent).filter(|_| all.is_empty());
    all.extend(
        agent.and_then(|it| Some(protocol::address::split(&it.description.address)?.0.to_owned())),
    );
    all.iter().map(|ip| json!({"ipAddress": ip, "protocol": if ip.contains(':') { "IPv6" } else { "IPv4" }})).collect()
}

/// Renders the task of an app's instance. A stopped stateful instance is listed too, so that it can be wiped.
pub(crate) fn task(context: Context<'_>, service: &Service, instance: &Instance) -> Value {
    let (cluster, spec) = (context.view.cluster, &service.version_of(instance).spec);
    let name = instance_name(&service.id, instance.id);
    let own = instance.tasks.first();
    let known = own.and_then(|it| context.state.task(cluster, &it.id));
    let state = known.map_or(TaskState::Finished, |it| published_state(instance, it.state));
    let mut task = json!({
        "id": own.map_or_else(|| format!("{name}._app.{}", instance.incarnation), |it| it.id.to_string()),
        "appId": service.id.as_str(),
        "state": state_name(state),
        "host": context.hostname(instance.agent),
        "slaveId": cluster.agent_text(instance.agent),
        "ports": instance.ports,
        "servicePorts": spec.service_ports,
        "ipAddresses": known.map_or_else(|| json!([]), |it| addresses(context, it)),
        "stagedAt": timestamp(instance.launched_at),
        "version": timestamp(instance.version),
        "role": &*spec.needs.role,
        "healthCheckResults": super::checks::health_results(context, service, instance),
    });
    let started = known.and_then(|it| it.statuses.iter().find(|it| it.state == TaskState::Running));
    task.set("startedAt", started.map(|it| timestamp(instance.ready_at.unwrap_or(it.at))));
    if let Some(domain) =
        cluster.agents.get(&instance.agent).and_then(|it| it.description.domain.as_ref())
    {
        task.set("region", &*domain.region);
        task.set("zone", &*domain.zone);
    }
    let volume = |(it, id): (&scheduler_core::model::Volume, Option<std::sync::Arc<str>>)| {
        let id = id.map_or_else(|| format!("{name}#{}", it.name), |it| it.to_string());
        json!({"runSpecId": service.id.as_str(), "containerPath": &*it.name, "persistenceId": id})
    };
    let ids = scheduler_core::volumes::persistence_ids(cluster, &spec.needs, instance);
    task.set("localVolumes", spec.needs.volumes.iter().zip(ids).map(volume).collect::<Value>());
    task
}
