//! Renders services with their progress and the reasons for waiting.

use std::collections::BTreeSet;
use std::sync::Arc;

use routes::types::{self, InstanceState, ServiceKind, ServiceState, ServiceSummary};
use scheduler_admission::definition::ServiceDefinition;
use scheduler_admission::json::timestamp;
use scheduler_admission::{Context, state_name};
use scheduler_core::model::{Instance, Kind, Phase, Scale, Service, VERSIONS_MAX, Version};
use scheduler_core::services::{Condition, Hold, condition, is_in_contact, status};
use scheduler_core::template::Template;
use scheduler_core::waits::Wait;
use scheduler_render::instance_name;

use super::{deployments, failover, plans};

/// The number of services in a list whose reason is computed. Each evaluates every agent.
const EXPLANATIONS_MAX: usize = 100;

pub(crate) fn summaries<'a>(
    context: Context<'a>,
    services: impl Iterator<Item = &'a Arc<Service>>,
) -> Vec<ServiceSummary> {
    let mut budget = EXPLANATIONS_MAX;
    services.map(|service| summary(context, service, &mut budget)).collect()
}

fn summary(context: Context<'_>, service: &Service, budget: &mut usize) -> ServiceSummary {
    let (version, status) = (&service.current, status(context.state, context.view, service));
    let counts = context.counts(service.instances.values().map(AsRef::as_ref));
    let serving = status.serving;
    // A step also counts as done if its deployment has not reached it, or has ended without it.
    let has_run = service.stable == Some(version.at) || service.active_rollout().is_some();
    let completed = if has_run || !version.spec.lifecycle.step { status.completed } else { 0 };
    let failing = context.failing_requests.and_then(|it| it.get(service.id.as_str()));
    let crashing = service.crash_loop().filter(|(until, _)| context.view.now < *until);
    let failing = failing.or(crashing.as_ref().map(|(_, cause)| cause));
    let state = match status.hold {
        _ if service.is_removed => ServiceState::Removing,
        Some(Hold::Promotion) => ServiceState::Canary,
        _ if service.rollout.is_some() => ServiceState::Deploying,
        _ if status.is_failed => ServiceState::Failed,
        _ if status.desired == 0 && completed > 0 => ServiceState::Completed,
        _ if status.desired == 0 => ServiceState::Suspended,
        _ if serving >= status.desired && failing.is_none() => ServiceState::Healthy,
        _ if serving == 0 => ServiceState::Down,
        _ => ServiceState::Degraded,
    };
    let (reason_code, reason) = code_and_text(if status.demand.is_some() && *budget == 0 {
        Some(Wait::Agent)
    } else {
        status.wait(context.state, context.view)
    });
    *budget = budget.saturating_sub(usize::from(status.demand.is_some()));
    let is_stopping = |it: &&Arc<Instance>| it.stopping.is_some() && !it.is_stopped();
    let template = &version.spec.template;
    let image = template.containers.first().filter(|_| template.pod.is_none());
    ServiceSummary {
        id: service.id.to_string(),
        kind: if version.spec.kind == Kind::App { ServiceKind::App } else { ServiceKind::Pod },
        state,
        per_agent: version.scale == Scale::PerAgent,
        stateful: version.spec.needs.is_stateful()
            || template.has_group_volumes()
            || service.has_anonymous_data(),
        unkept_hosts: super::volumes::unkept_hosts(context, service),
        desired: match version.scale {
            Scale::Count(count) if !service.is_removed && !version.spec.lifecycle.stopped => {
                count as usize
            }
            _ => status.desired,
        },
        serving,
        updated: status.healthy,
        completed,
        step: version.spec.lifecycle.step,
        queued: service.rollout.is_some_and(|it| it.phase == Phase::Queued),
        last_exit: service.exits.as_ref().map(|it| it.task.to_string()),
        staged: counts.staged,
        running: counts.running,
        unhealthy: counts.unhealthy,
        stopping: service.instances.values().filter(is_stopping).count(),
        waiting: status.waiting,
        evacuating: status.evacuating,
        reason: reason.or_else(|| failing.filter(|_| state == ServiceState::Degraded).cloned()),
        reason_code,
        update_failure: status.failed_update.as_ref().map(|it| it.cause.to_string()),
        deployment: service.rollout.map(|it| it.deployment.to_string()),
        version: timestamp(version.at),
        role: version.spec.needs.role.to_string(),
        priority: version.spec.priority,
        image: image.and_then(|it| Some(it.image.as_ref()?.name.clone())),
        last_failure: failure(context, service),
    }
}

/// Returns the `reasonCode` and the `reason` of a response.
pub(crate) fn code_and_text(wait: Option<Wait>) -> (Option<String>, Option<String>) {
    wait.map(|wait| (wait.code().name.into(), wait.to_string())).unzip()
}

fn failure(context: Context<'_>, service: &Service) -> Option<types::Failure> {
    let failure = service.last_failure.as_ref()?;
    Some(types::Failure {
        app_id: service.id.to_string(),
        task_id: failure.task.to_string(),
        state: state_name(failure.state).into(),
        message: failure.message.to_string(),
        host: context.hostname(failure.agent).into(),
        slave_id: context.view.cluster.agent_text(failure.agent),
        timestamp: timestamp(failure.at),
        version: timestamp(failure.version),
    })
}

/// Renders a service with its definition, instances, versions and deployments.
pub(crate) fn detail(context: Context<'_>, service: &Service) -> types::Service {
    let (state, current) = (context.state, &service.current);
    let visible: Vec<&Arc<Version>> =
        service.versions.values().filter(|it| context.may_view_at(&service.id, &it.spec)).collect();
    let versions = visible.iter().enumerate().rev().map(|(index, it)| types::Version {
        version: timestamp(it.at),
        author: it.author.as_ref().map(ToString::to_string),
        stable: service.stable == Some(it.at),
        restarted: it.restarted_at == it.at,
        images: it.images.0.iter().map(|(name, digest)| format!("{name}@{digest}")).collect(),
        changes: index
            .checked_sub(1)
            .map(|index| plans::between(context, &service.id, visible[index], it)),
    });
    let own = state.deployments.values().chain(state.finished.iter().rev()).filter(|it| {
        it.actions().any(|action| action.service == service.id) && context.may_view_deployment(it)
    });
    let skipped = skipped_edits(context, service);
    let shown = context.shown(&service.id, &current.spec);
    types::Service {
        summary: summary(context, service, &mut 1),
        framework_id: context.framework().map(|it| it.wire_id.to_string()),
        address: state.platform.network.addresses.get(service.id.as_str()).map(ToString::to_string),
        template: Template::clone(&shown.template),
        spec: ServiceDefinition::of(&service.id, &shown, current.scale),
        definition: marathon::with_instances(&service.id, &shown, current.scale),
        has_document: !current.spec.definition.is_empty(),
        may_change: context.may_change_service(service),
        instances: service.instances.values().map(|it| instance(context, service, it)).collect(),
        has_stale_files: Some(skipped.iter().any(|edits| edits.has_stale_files)),
        skipped_edits: skipped
            .into_iter()
            .map(|edits| edits.summary)
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect(),
        last_scaling: service
            .scaling
            .last_step
            .map(|(at, step)| format!("{step}, at {}", timestamp(at))),
        failover: failover::outlooks(context, service),
        versions: versions.collect(),
        deployments: own.take(VERSIONS_MAX).map(|it| deployments::outcome(it)).collect(),
    }
}

fn skipped_edits(context: Context<'_>, service: &Service) -> Vec<scheduler_render::SkippedEdits> {
    let current = service.instances.values().filter(|it| it.stopping.is_none());
    let running = current
        .flat_map(|it| &it.tasks)
        .filter_map(|it| context.state.task(context.view.cluster, &it.id));
    let exited =
        service.exits.as_ref().filter(|_| service.instances.is_empty()).and_then(|exits| {
            context.framework()?.completed.iter().rev().find(|it| it.key.task == exits.task)
        });
    running.chain(exited).filter_map(|task| scheduler_render::skipped_edits(task)).collect()
}

fn instance(context: Context<'_>, service: &Service, instance: &Instance) -> types::Instance {
    let cluster = context.view.cluster;
    let state = match condition(context.state, cluster, instance) {
        Condition::Stopped => InstanceState::Stopped,
        Condition::Unreachable(_) => InstanceState::Unreachable,
        Condition::Terminating => InstanceState::Stopping,
        _ if instance.stopping.is_some() => InstanceState::Withdrawn,
        _ if !is_in_contact(cluster, instance) => InstanceState::Disconnected,
        Condition::Staging => InstanceState::Staging,
        _ if instance.tasks.iter().any(|it| it.health_failures() > 0) => InstanceState::Unhealthy,
        Condition::Running if instance.accepts_traffic() => InstanceState::Serving,
        Condition::Starting | Condition::Running => InstanceState::Starting,
    };
    let policies = &service.version_of(instance).spec.tasks;
    let tasks = instance.tasks.iter().zip(policies).map(|(task, policy)| {
        let state = context.state.task(cluster, &task.id).map(|it| it.state).or(task.ended);
        let failing = task.health.as_ref().filter(|it| it.failures > 0);
        types::InstanceTask {
            id: task.id.to_string(),
            name: policy.name.to_string(),
            state: state.map(|it| state_name(it).into()),
            healthy: task.health.as_ref().map(|it| it.failures == 0),
            cause: failing.and_then(|it| Some(it.cause.as_ref()?.to_string())),
        }
    });
    types::Instance {
        id: instance_name(&service.id, instance.id),
        index: instance.index,
        replica: instance.replica.as_ref().map(|it| it.number),
        adopted: instance.is_adopted,
        state,
        stop_cause: instance.stopping.map(|it| format!("{:?}", it.cause)),
        agent_id: cluster.agent_text(instance.agent),
        host: context.hostname(instance.agent).into(),
        ports: instance.ports.clone(),
        version: timestamp(instance.version),
        outdated: service.is_outdated(instance, &service.current),
        launched_at: timestamp(instance.launched_at),
        tasks: tasks.collect(),
    }
}
