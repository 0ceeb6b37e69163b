//! Finds the services that lack instances or fail to update, and the jobs whose latest run has failed.

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::conditions::{Code, Problem};
use scheduler_core::model::{Job, Path, Phase, RunOutcome, Scale, Service};
use scheduler_core::services::{Hold, Status, is_serving, status};
use scheduler_core::{State, View};

use super::findings::Findings;

/// Returns the services that wait for an agent, by the keys of their problems. Those causes lack the costly explanation.
pub(super) fn check(
    state: &State,
    view: View<'_>,
    findings: &mut Findings,
) -> BTreeMap<Arc<str>, Path> {
    let mut unplaced = BTreeMap::new();
    for service in state
        .services
        .values()
        .filter(|service| !service.is_removed && !is_steady(state, view, service))
    {
        let (id, status) = (service.id.as_str(), status(state, view, service));
        if let Some(update) = &status.failed_update {
            let code =
                if status.is_failed { Code::UPDATE_FAILED } else { Code::UPDATE_ROLLED_BACK };
            findings.add(code.of(id, &update.cause));
        }
        let Some(code) = shortage(service, &status) else { continue };
        let cause = format!(
            "{} of {} serving: {}",
            status.serving,
            status.desired,
            reason(state, view, service, &status)
        );
        findings.add(code.of(id, &cause));
        if code == Code::SERVICE_DOWN {
            findings.supersede(Code::SERVICE_DEGRADED, id);
        }
        unplaced.extend(status.demand.is_some().then(|| (code.key(id), service.id.clone())));
    }
    for problem in state.jobs.values().filter_map(|job| of_job(job)) {
        findings.add(problem);
    }
    unplaced
}

/// Recognizes most healthy services without planning them.
fn is_steady(state: &State, view: View<'_>, service: &Service) -> bool {
    let Scale::Count(count) = service.current.scale else { return false };
    let serving =
        service.instances.values().filter(|instance| is_serving(state, view.cluster, instance));
    service.rollout.is_none()
        && service.failed_update.is_none()
        && serving.count() >= count as usize
}

/// Returns why the last instance of the current version has failed.
fn failure(service: &Service) -> Option<&str> {
    service
        .last_failure
        .as_ref()
        .filter(|failure| failure.version >= service.current.at)
        .map(|failure| &*failure.message)
}

/// Rates missing instances. Those that a deployment is starting without an obstacle are no problem.
fn shortage(service: &Service, status: &Status) -> Option<Code> {
    let lacking = (status.serving < status.desired).then_some(if status.serving == 0 {
        Code::SERVICE_DOWN
    } else {
        Code::SERVICE_DEGRADED
    });
    let Some(rollout) = service.rollout else { return lacking };
    let is_sick =
        service.instances.values().filter(|instance| instance.stopping.is_none()).any(|instance| {
            instance.silence.is_some()
                || instance.tasks.iter().any(|task| task.health_failures() > 0)
        });
    let is_blocked = status.demand.is_some()
        || status.volume_obstacle.is_some()
        || matches!(status.hold, Some(Hold::Backoff(_) | Hold::Data(_) | Hold::Preparation(None)));
    let is_failing = failure(service).is_some() && status.healthy < status.desired;
    let stalled = (rollout.phase != Phase::Queued).then_some(Code::UPDATE_STALLED);
    lacking.or(stalled).filter(|_| is_sick || is_blocked || is_failing)
}

fn reason(state: &State, view: View<'_>, service: &Service, status: &Status) -> String {
    if status.demand.is_some() {
        return "waiting for an agent".into();
    }
    // The text of a backoff counts down, and does not name the failure.
    let reason = if matches!(status.hold, Some(Hold::Backoff(_))) {
        None
    } else {
        status.reason(state, view)
    };
    let failed = || failure(service).map(|message| format!("an instance failed: {message}"));
    let disconnected = || {
        let mut agents = service
            .instances
            .values()
            .filter_map(|instance| view.cluster.agents.get(&instance.agent));
        let host = &agents.find(|agent| agent.session().is_none())?.description.hostname;
        Some(format!("the agent on {host} is disconnected"))
    };
    reason
        .or_else(disconnected)
        .or_else(failed)
        .unwrap_or_else(|| "its instances are not ready".into())
}

fn of_job(job: &Job) -> Option<Problem> {
    let run = job.history.iter().rfind(|run| {
        matches!(run.outcome, Some((_, RunOutcome::Succeeded | RunOutcome::Failed)))
    })?;
    let has_failed = matches!(run.outcome, Some((_, RunOutcome::Failed)))
        && !job.is_removed
        && !job.spec.is_suspended;
    has_failed.then(|| {
        Code::JOB_FAILED
            .of(&job.name, &format!("run {} has {} failed task(s)", run.number, run.failed))
    })
}
