//! Renders apps and pods in one form, with their progress and the reasons for waiting.

use std::sync::Arc;

use scheduler_core::model::{Instance, Kind, Scale, Service, Version};
use scheduler_core::services::{Condition, Hold, condition, status};
use serde_json::{Value, json};

use super::{Context, apps, changes, deployments, tasks};
use crate::definition::with_instances;
use crate::json::{Fields, document, timestamp};
use crate::task::instance_name;

/// The number of services in a list whose reason is computed. Each evaluates every agent.
pub(crate) const EXPLANATIONS_MAX: usize = 100;

pub(crate) fn summaries<'a>(
    context: Context<'a>,
    services: impl Iterator<Item = &'a Arc<Service>>,
) -> impl Iterator<Item = Value> {
    let mut budget = EXPLANATIONS_MAX;
    services.map(move |service| summary(context, service, &mut budget))
}

fn summary(context: Context<'_>, service: &Service, budget: &mut usize) -> Value {
    let (version, status) = (&service.current, status(context.state, context.view, service));
    let counts = apps::counts(context, service.instances.values().map(AsRef::as_ref));
    let serving = service.instances.values().filter(|it| is_serving(context, it)).count();
    let state = match status.hold {
        _ if service.is_removed => "removing",
        Some(Hold::Promotion) => "canary",
        _ if service.rollout.is_some() => "deploying",
        _ if status.desired == 0 => "suspended",
        _ if serving >= status.desired => "healthy",
        _ if serving == 0 => "down",
        _ => "degraded",
    };
    let reason = if status.demand.is_some() && *budget == 0 {
        Some("waiting for an agent".into())
    } else {
        status.reason(context.view)
    };
    *budget = budget.saturating_sub(usize::from(status.demand.is_some()));
    let document = document(&version.spec);
    let desired = match version.scale {
        Scale::Count(count) if !service.is_removed => count as usize,
        _ => status.desired,
    };
    json!({
        "id": service.id.as_str(),
        "kind": if version.spec.kind == Kind::App { "app" } else { "pod" },
        "state": state,
        "perAgent": version.scale == Scale::PerAgent,
        "stateful": version.spec.needs.is_stateful(),
        "desired": desired,
        "serving": serving,
        "updated": status.healthy,
        "staged": counts["staged"],
        "running": counts["running"],
        "unhealthy": counts["unhealthy"],
        "stopping": service.instances.values().filter(|it| it.stopping.is_some() && !it.is_stopped()).count(),
        "waiting": status.waiting,
        "evacuating": status.evacuating,
        "reason": reason,
        "deployment": service.rollout.map(|it| it.deployment.to_string()),
        "version": timestamp(version.at),
        "role": &*version.spec.needs.role,
        "priority": version.spec.priority,
        "image": document["container"]["docker"]["image"],
        "lastFailure": service.last_failure.as_ref().map(|it| apps::failure(context, service, it)),
    })
}

fn is_serving(context: Context<'_>, instance: &Instance) -> bool {
    instance.accepts_traffic()
        && condition(context.state, context.view.cluster, instance) == Condition::Running
}

/// Renders a service with its definition, instances, versions and deployments.
pub(crate) fn detail(context: Context<'_>, service: &Service) -> Value {
    let state = context.state;
    let mut detail = summary(context, service, &mut 1);
    let framework = context.framework();
    detail.set("frameworkId", framework.map(|it| &*it.wire_id));
    detail.set("definition", with_instances(&service.current.spec, service.current.scale));
    detail.set(
        "instances",
        service.instances.values().map(|it| instance(context, service, it)).collect::<Value>(),
    );
    let visible: Vec<&Arc<Version>> =
        service.versions.values().filter(|it| context.may_view(&it.spec)).collect();
    let versions = visible.iter().enumerate().rev().map(|(index, it)| {
        let before = index.checked_sub(1).map(|index| &**visible[index]);
        json!({
            "version": timestamp(it.at),
            "stable": service.stable == Some(it.at),
            "restarted": it.restarted_at == it.at,
            "changes": before.map(|before| changes::between(before, it)),
        })
    });
    detail.set("versions", versions.collect::<Value>());
    let all = state.deployments.values().chain(state.finished.iter().rev());
    let own = all.filter(|it| {
        it.actions().any(|action| action.service == service.id) && context.may_view_deployment(it)
    });
    detail.set(
        "deployments",
        own.take(scheduler_core::model::VERSIONS_MAX)
            .map(|it| deployments::outcome(it))
            .collect::<Value>(),
    );
    detail
}

fn instance(context: Context<'_>, service: &Service, instance: &Instance) -> Value {
    let cluster = context.view.cluster;
    let state = match condition(context.state, cluster, instance) {
        Condition::Stopped => "stopped",
        Condition::Unreachable(_) => "unreachable",
        Condition::Terminating => "stopping",
        _ if instance.stopping.is_some() => "withdrawn",
        Condition::Staging => "staging",
        _ if instance.tasks.iter().any(|it| it.health_failures() > 0) => "unhealthy",
        Condition::Running if instance.accepts_traffic() => "serving",
        Condition::Starting | Condition::Running => "starting",
    };
    let tasks = instance.tasks.iter().zip(&service.version_of(instance).spec.tasks).map(|(task, policy)| {
        json!({
            "id": &*task.id,
            "name": &*policy.name,
            "state": context.state.task(cluster, &task.id).map(|it| it.state).or(task.ended).map(tasks::state_name),
            "healthy": task.health.as_ref().map(|it| it.failures == 0),
            "cause": task.health.as_ref().filter(|it| it.failures > 0).and_then(|it| it.cause.as_deref()),
        })
    });
    json!({
        "id": instance_name(&service.id, instance.id),
        "state": state,
        "stopCause": instance.stopping.map(|it| format!("{:?}", it.cause)),
        "agentId": cluster.agent_text(instance.agent),
        "host": tasks::hostname(context, instance.agent),
        "ports": instance.ports,
        "version": timestamp(instance.version),
        "outdated": service.is_outdated(instance, &service.current),
        "launchedAt": timestamp(instance.launched_at),
        "tasks": tasks.collect::<Value>(),
    })
}
