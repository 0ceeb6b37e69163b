//! Renders the results of health and readiness checks.

use scheduler_admission::Context;
use scheduler_admission::json::{Fields, timestamp};
use scheduler_core::model::{Health, Instance, InstanceTask, Service};
use scheduler_core::template::HealthCheck;
use scheduler_render::{agent_status, check_report, instance_name, is_ready};
use serde_json::{Value, json};
use statemachine::task::Task;
use statemachine::{TaskState, Time};
use task_checks::{HealthResult, ReadinessResult};
use task_launch::TaskReport;

/// Renders the `healthCheckResults` of an app's instance: none before the first result, and then one per check.
pub(crate) fn health_results(
    context: Context<'_>,
    service: &Service,
    instance: &Instance,
) -> Value {
    let Some(own) = instance.tasks.first() else { return json!([]) };
    let containers = &service.version_of(instance).spec.template.containers;
    let checks = containers.iter().flat_map(|it| &it.health_checks);
    let known = context.state.task(context.view.cluster, &own.id);
    let render = |health: &Health| health_result(service, instance, own, health);
    match known.and_then(|task| Some((task, check_report(task)?.health))) {
        Some((_, results)) if results.iter().all(|it| it.is_passing().is_none()) => json!([]),
        Some((task, results)) => {
            let until = reported_until(context, task);
            results
                .iter()
                .zip(checks)
                .map(|(it, check)| render(&history(it, check, until)))
                .collect()
        }
        None => own.health.iter().map(|it| render(it)).collect(),
    }
}

/// Returns the present if a failed check of this task would have been reported by now.
fn reported_until(context: Context<'_>, task: &Task) -> Option<Time> {
    let agent = context.view.cluster.agents.get(&task.agent)?;
    (task.state == TaskState::Running && agent.session().is_some()).then_some(context.view.now)
}

/// Converts a check's result. Agents report every failure but no repeated success, so a passing check has passed again at
/// each interval up to `until`.
fn history(result: &HealthResult, check: &HealthCheck, until: Option<Time>) -> Health {
    let interval_ms = check.interval.ms.max(1000);
    let advance = |success: Time| match until.filter(|_| result.failures == 0) {
        Some(until) => success.after_ms(until.since_ms(success) / interval_ms * interval_ms),
        None => success,
    };
    Health {
        failures: result.failures,
        first_success: result.first_success_ms.map(Time),
        last_success: result.last_success_ms.map(Time).map(advance),
        last_failure: result.last_failure_ms.map(Time),
        cause: result.cause.as_deref().map(Into::into),
    }
}

/// Renders one result. marathon-lb uses only `alive`, so an instance outside discovery is not alive.
fn health_result(
    service: &Service,
    instance: &Instance,
    task: &InstanceTask,
    health: &Health,
) -> Value {
    let passes = health.failures == 0 && health.last_success.is_some();
    json!({
        "alive": passes && instance.stopping.is_none() && instance.silence.is_none_or(|it| it.is_published),
        "consecutiveFailures": health.failures,
        "firstSuccess": health.first_success.map(timestamp),
        "lastSuccess": health.last_success.map(timestamp),
        "lastFailure": health.last_failure.map(timestamp),
        "lastFailureCause": health.cause.as_deref(),
        "instanceId": instance_name(&service.id, instance.id),
        "taskId": &*task.id,
    })
}

/// Returns the position of the health check that a task failed last.
pub(crate) fn last_failed(task: Option<&Task>) -> usize {
    let results = task.and_then(check_report).unwrap_or_default().health;
    let failing = results.iter().enumerate().filter(|(_, it)| it.failures > 0);
    failing.max_by_key(|(_, it)| it.last_failure_ms).map_or(0, |(index, _)| index)
}

/// Renders the `readinessCheckResults` of an app: those of its new instances, while it is deployed.
pub(crate) fn readiness_results(context: Context<'_>, service: &Service) -> Value {
    let Some(target) = service.target().filter(|_| service.rollout.is_some()) else {
        return json!([]);
    };
    let checks = || target.spec.template.containers.iter().flat_map(|it| &it.readiness_checks);
    let is_new = |it: &Instance| it.stopping.is_none() && !service.is_outdated(it, target);
    let mut rendered = Vec::new();
    for instance in
        service.instances.values().filter(|it| target.spec.has_readiness_check && is_new(it))
    {
        let own = instance.tasks.first();
        let Some(task) = own.and_then(|it| context.state.task(context.view.cluster, &it.id)) else {
            continue;
        };
        let status = agent_status(task);
        let results = TaskReport::of(&status).checks.map_or_else(
            || {
                // An agent without check plans runs only the first check, and an adopted task has none.
                let is_ready = instance.ready_at.is_some() || is_ready(&target.spec, task);
                let has_result = is_ready || status.check_status.is_some();
                vec![has_result.then_some(ReadinessResult { is_ready, response: None })]
            },
            |report| report.readiness,
        );
        for (check, result) in checks().zip(results).filter_map(|(check, it)| Some((check, it?))) {
            let mut entry =
                json!({"name": check.name, "taskId": &*task.key.task, "ready": result.is_ready});
            let response = result.response.map(
                |it| json!({"status": it.status, "contentType": it.content_type, "body": it.body}),
            );
            entry.set("lastResponse", response);
            rendered.push(entry);
        }
    }
    Value::Array(rendered)
}
