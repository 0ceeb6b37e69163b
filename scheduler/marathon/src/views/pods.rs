//! Renders pods and their status.

use scheduler_core::model::{Instance, Path, Service, Version};
use scheduler_core::services::{Condition, condition};
use serde_json::{Value, json};
use statemachine::TaskState;

use super::tasks;
use super::visibility::Visibility;
use crate::definition::{document, with_instances};
use scheduler_admission::json::{Fields, timestamp};
use scheduler_admission::{Context, state_name};
use scheduler_render::{bind, instance_name};

pub(crate) fn definition(
    context: Context<'_>,
    id: &Path,
    version: &Version,
    visibility: Visibility,
) -> Value {
    let mut pod = with_instances(id, &context.shown(id, &version.spec), version.scale);
    pod.set("version", timestamp(version.at));
    visibility.filter_pod(&mut pod);
    pod
}

pub(crate) fn status(context: Context<'_>, service: &Service) -> Value {
    let progress = scheduler_core::services::status(context.state, context.view, service);
    let is_stable = service.rollout.is_none() && progress.healthy >= progress.desired;
    let version = timestamp(service.current.at);
    json!({
        "id": service.id.as_str(),
        "spec": definition(context, &service.id, &service.current, Visibility::Usual),
        "status": if is_stable { "STABLE" } else { "DEGRADED" },
        "statusSince": version,
        "instances": service.instances.values().map(|it| instance(context, service, it)).collect::<Value>(),
        "terminationHistory": Value::from_iter(termination(context, service)),
        "lastUpdated": timestamp(context.view.now),
        "lastChanged": version,
    })
}

/// Renders the latest failure. Marathon retains no more either.
fn termination(context: Context<'_>, service: &Service) -> Option<Value> {
    let failure = service.last_failure.as_ref()?;
    let (_, instance) = scheduler_render::parse_instance(&failure.task)?;
    let statuses = context.state.task(context.view.cluster, &failure.task).map(|it| &it.statuses);
    let started_at = statuses.and_then(|it| it.iter().next()).map_or(failure.at, |it| it.at);
    Some(json!({
        "instanceID": instance_name(&service.id, instance),
        "startedAt": timestamp(started_at),
        "terminatedAt": timestamp(failure.at),
        "message": &*failure.message,
        "containers": [{"containerId": &*failure.task, "lastKnownState": state_name(failure.state)}],
    }))
}

pub(crate) fn instance(context: Context<'_>, service: &Service, instance: &Instance) -> Value {
    let (cluster, spec) = (context.view.cluster, &service.version_of(instance).spec);
    let document = document(&service.id, spec);
    let (ports, since) = (
        bind(&spec.template, &instance.ports),
        timestamp(instance.ready_at.unwrap_or(instance.launched_at)),
    );
    let containers = instance.tasks.iter().zip(&spec.tasks).enumerate().map(|(index, (own, policy))| {
        let state = context.state.task(cluster, &own.id).map(|it| it.state).or(own.ended);
        let healthy = own.health.as_ref().map(|it| it.failures == 0);
        let endpoints = ports.iter().filter(|it| it.task == index);
        let endpoints = endpoints.map(|it| json!({"name": it.declared.name, "allocatedHostPort": it.host, "healthy": healthy}));
        json!({
            "name": &*policy.name,
            "containerId": &*own.id,
            "status": state_name(tasks::published_state(instance, state.unwrap_or(TaskState::Unknown))),
            "statusSince": since,
            "endpoints": endpoints.collect::<Value>(),
            "resources": document["containers"][index]["resources"],
            "lastUpdated": since,
            "lastChanged": since,
        })
    });
    let status = match condition(context.state, cluster, instance) {
        Condition::Running if instance.is_ready() && instance.silence.is_none() => "STABLE",
        Condition::Staging | Condition::Starting => "STAGING",
        Condition::Running | Condition::Unreachable(_) if instance.stopping.is_none() => "DEGRADED",
        _ => "TERMINAL",
    };
    let first = instance.tasks.iter().find_map(|it| context.state.task(cluster, &it.id));
    let addresses = first.map_or_default(|it| tasks::addresses(context, it));
    let addresses: Value = addresses.items().iter().map(|it| it["ipAddress"].clone()).collect();
    let total = spec.needs.total();
    json!({
        "id": instance_name(&service.id, instance.id),
        "status": status,
        "statusSince": since,
        "agentHostname": context.hostname(instance.agent),
        "agentId": cluster.agent_text(instance.agent),
        "resources": {"cpus": total.cpus.to_f64(), "mem": total.mem.to_f64(), "disk": total.disk.to_f64(), "gpus": total.gpus.0 / 1000},
        "networks": [{"name": document["networks"][0]["name"], "addresses": addresses}],
        "containers": containers.collect::<Value>(),
        "specReference": format!("/v2/pods{}::versions/{}", service.id, timestamp(instance.version)),
        "lastUpdated": since,
        "lastChanged": since,
        "role": &*spec.needs.role,
    })
}
