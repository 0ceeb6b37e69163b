//! Finds the services that lack instances, crash or fail to update, and the jobs whose runs do not succeed.

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::conditions::{Code, Problem, Shortage};
use scheduler_core::model::{Job, Path, Phase, RunCause, RunOutcome, Scale, Service};
use scheduler_core::placement::never_fits;
use scheduler_core::services::autoscale::settings_of;
use scheduler_core::services::{Hold, Status, is_serving, status};
use scheduler_core::waits::Wait;
use scheduler_core::{State, View};
use statemachine::cluster::FeatureLevel;
use statemachine::{Connection, Time};

use super::findings::Findings;
use super::links;
use crate::autoscale::holds_data;

/// How long the instances that autoscaling adds may take to become ready.
const GROWTH_MS: u64 = 300_000;
/// The number of replaced runs without a success that are a problem.
const REPLACED_RUNS_MIN: usize = 2;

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
        if grows_until(service, &status).is_some_and(|until| !findings.has_passed(until, view.now))
        {
            continue;
        }
        let Some(code) = shortage(service, &status) else { continue };
        if awaits_agent(view, service) {
            for code in [Code::SERVICE_DOWN, Code::SERVICE_DEGRADED, Code::UPDATE_STALLED] {
                findings.unknown(code, id);
            }
            continue;
        }
        findings.add(of_shortage((state, view), code, service, &status, findings));
        if code == Code::SERVICE_DOWN {
            findings.supersede(Code::SERVICE_DEGRADED, id);
        }
        unplaced.extend(status.demand.is_some().then(|| (code.key(id), service.id.clone())));
    }
    super::turns::check(state, view, findings);
    for service in state.services.values() {
        check_crashes(service, view.now, findings);
        if let Some(problem) = of_scaling(service) {
            findings.add(problem);
        }
    }
    for problem in state.jobs.values().flat_map(|job| [of_job(job), of_queue(view, job)]).flatten()
    {
        findings.add(problem);
    }
    // Its services are stopped, so none of them counts as down.
    for (project, history) in
        state.projects.iter().filter(|(_, history)| history.has_unmatched_data)
    {
        if let Some(cause) = history.latest().and_then(|release| release.stage.cause()) {
            findings.add(
                Code::ROLLBACK_INCOMPLETE
                    .of(project.as_str(), &cause)
                    .owned_by(platform_state::namespaces::prefix_of(project.as_str())),
            );
        }
    }
    unplaced
}

/// Returns whether a ready instance may still serve, because its agent has time left to register with a new leader.
fn awaits_agent(view: View<'_>, service: &Service) -> bool {
    let ready = service.instances.values().filter(|it| it.is_ready() && it.silence.is_none());
    let mut agents = ready.filter_map(|it| view.cluster.agents.get(&it.agent));
    agents.any(|agent| matches!(agent.connection, Connection::Awaited { .. }))
}

/// Adds a crash loop. While instances are missing, their condition names the failure instead.
fn check_crashes(service: &Service, now: Time, findings: &mut Findings) {
    let Some((until, cause)) = service.crash_loop() else { return };
    let id = service.id.as_str();
    if findings.has_passed(until, now) {
        return;
    }
    if findings.causes(&[Code::SERVICE_DOWN, Code::SERVICE_DEGRADED], id).is_empty() {
        findings.add(Code::SERVICE_CRASHING.of(id, &cause));
    } else {
        findings.supersede(Code::SERVICE_CRASHING, id);
    }
}

/// Recognizes most healthy services without planning them.
fn is_steady(state: &State, view: View<'_>, service: &Service) -> bool {
    let Scale::Count(count) = service.current.scale else { return false };
    if service.rollout.is_some() {
        return service.instances.len() == count as usize && is_only_starting(view, service);
    }
    let serving =
        service.instances.values().filter(|instance| is_serving(state, view.cluster, instance));
    service.failed_update.is_none() && serving.count() >= count as usize
}

/// Returns whether a deployment has nothing to replace, no data to wait for, and no instance that fails.
fn is_only_starting(view: View<'_>, service: &Service) -> bool {
    let (spec, version) = (&service.current.spec, service.current.at);
    let has_data = spec.needs.is_stateful()
        || spec.is_exclusive
        || spec.template.has_group_volumes()
        || service.has_anonymous_data();
    !has_data
        && service.target == Some(version)
        && failure(service).is_none()
        && spec.template.network.joined().is_none()
        && service.instances.values().all(|instance| {
            instance.version == version
                && instance.stopping.is_none()
                && instance.silence.is_none()
                && instance.tasks.iter().all(|task| task.health_failures() == 0)
                && view.cluster.agents.get(&instance.agent).is_some_and(|agent| agent.is_active())
                && view.cluster.unavailability(instance.agent).is_none()
        })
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

/// Describes the missing instances of a service. `findings` has the problems of the hosts.
fn of_shortage(
    (state, view): (&State, View<'_>),
    code: Code,
    service: &Service,
    status: &Status,
    findings: &Findings,
) -> Problem {
    let (serving, desired) = (status.serving, status.desired);
    let wait = wait(state, view, service, status);
    let reason = match (&wait, failure(service)) {
        (Some(wait), _) => wait.to_string(),
        (None, Some(message)) => format!("an instance failed: {message}"),
        (None, None) => "its instances are not ready".into(),
    };
    let problem =
        code.of(service.id.as_str(), &format!("{serving} of {desired} serving: {reason}"));
    if view.cluster.cluster.feature_level < FeatureLevel::SAFE_DEFAULTS {
        return problem;
    }
    Problem {
        link: links::of_shortage((state, view), service, status, findings),
        shortage: Some(Shortage { serving, desired, wait: wait.map(|it| it.code().name.into()) }),
        ..problem
    }
}

/// Returns what a service waits for, without evaluating the agents. A backoff counts down, and hides the failure.
fn wait(state: &State, view: View<'_>, service: &Service, status: &Status) -> Option<Wait> {
    if status.demand.is_some() {
        return Some(Wait::Agent);
    }
    let is_backoff = matches!(status.hold, Some(Hold::Backoff(_)));
    (!is_backoff).then(|| status.wait(state, view)).flatten().or_else(|| {
        let mut agents =
            service.instances.values().filter_map(|it| view.cluster.agents.get(&it.agent));
        let absent = agents.find(|agent| agent.session().is_none())?;
        Some(Wait::Disconnected(absent.description.hostname.clone()))
    })
}

fn of_scaling(service: &Service) -> Option<Problem> {
    let (settings, count) = settings_of(service)?;
    let cause = match &service.scaling.limit {
        Some(limit) => {
            format!("its load has taken it to {count} instances, and {limit} allows no more")
        }
        None if count > settings.min && holds_data(service) => format!(
            "it cannot scale down from {count} instances, because they have data in anonymous volumes; if that is \
             disposable, set x-mesolith.scratch and run `compose up -V SERVICE`"
        ),
        None => return None,
    };
    Some(Code::SCALING_LIMITED.of(service.id.as_str(), &cause))
}

/// Returns until when a service may lack the instances that autoscaling has added, if they are starting.
fn grows_until(service: &Service, status: &Status) -> Option<Time> {
    let (at, step) = service.scaling.last_step.filter(|(_, step)| step.to > step.from)?;
    let has_failed = service.last_failure.as_ref().is_some_and(|failure| failure.at >= at);
    let starting = service
        .instances
        .values()
        .filter(|instance| instance.ready_at.is_none() && instance.silence.is_none());
    let is_growing = service.rollout.is_none()
        && !has_failed
        && status.serving > 0
        && status.serving + starting.count() >= step.to as usize;
    is_growing.then(|| at.after_ms(GROWTH_MS))
}

/// Finds a job whose next run no host and no quota can ever hold. Runs start in order.
fn of_queue(view: View<'_>, job: &Job) -> Option<Problem> {
    let is_idle = !job.is_removed && job.active.values().all(|run| run.running.is_empty());
    let run = job.active.values().next().filter(|_| is_idle)?;
    let cause = never_fits(view, &job.spec_of(run).task.needs)?;
    Some(Code::JOB_STUCK.of(&job.name, &format!("run {} waits, and {cause}", run.number)))
}

fn of_job(job: &Job) -> Option<Problem> {
    if job.is_removed || job.spec.is_suspended {
        return None;
    }
    let mut replaced = 0;
    for run in job.history.iter().rev() {
        match run.outcome {
            Some((_, RunOutcome::Succeeded)) => break,
            Some((_, RunOutcome::Failed)) => {
                let cause = format!("run {} has {} failed task(s)", run.number, run.failed);
                return Some(Code::JOB_FAILED.of(&job.name, &cause));
            }
            // One slot can replace a whole queue of manual runs.
            Some((_, RunOutcome::Replaced)) => {
                replaced += usize::from(run.started_at.is_some() || run.cause != RunCause::Manual);
            }
            _ => {}
        }
    }
    let cause = "its runs do not finish before later ones replace them";
    (replaced >= REPLACED_RUNS_MIN).then(|| Code::JOB_FAILED.of(&job.name, cause))
}
