//! Ends a deployment as failed, and records what its services run afterwards.

use std::cmp::Reverse;
use std::fmt::Write;
use std::sync::Arc;

use super::Step;
use crate::event::Event;
use crate::model::{
    Deployment, EndCause, Failure, Instance, Outcome, Path, Phase, Recovery, Rollout, Service, Uuid,
};
use crate::services::monitor::server_errors;
use crate::services::{
    Hold, condition, monitor, reinstatement, reverse, status, successor, yielded,
};

/// The number of services whose recovery the cause of a failed deployment describes.
const OUTLOOKS_MAX: usize = 5;

impl Step<'_> {
    /// Describes a failure at the deadline or, without one, that of an instance which stays stopped.
    pub(super) fn failure_cause(&self, service: &Service, deadline_ms: Option<u64>) -> String {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let status = status(state, view, service);
        let mut cause =
            match (deadline_ms.map(|it| it as f64 / 1000.0), service.current.spec.lifecycle.step) {
                (None, true) => "the step failed".into(),
                (None, false) => {
                    "an instance failed, and its restart policy keeps it stopped".into()
                }
                (Some(seconds), true) => format!("the step has not ended after {seconds} s"),
                (Some(seconds), false) => format!(
                    "{} of {} instances are healthy after {seconds} s without progress",
                    status.healthy, status.desired
                ),
            };
        let failure = service.last_failure.as_ref().filter(|it| Some(it.version) == service.target);
        let tasks = service
            .instances
            .values()
            .filter(|it| Some(it.version) == service.target)
            .flat_map(|it| &it.tasks);
        let unhealthy = tasks
            .filter(|it| it.health_failures() > 0)
            .find_map(|it| it.health.as_ref()?.cause.as_deref())
            .or(status.probe.as_deref());
        let is_explained = status.demand.is_some()
            || status.volume_obstacle.is_some()
            || matches!(status.hold, Some(Hold::Data(_) | Hold::Preparation(_)));
        let detail =
            (is_explained && deadline_ms.is_some()).then(|| status.reason(state, view)).flatten();
        if let Some(detail) = detail.as_deref().or(failure.map(|it| &*it.message)).or(unhealthy) {
            let _ = write!(cause, ": {detail}");
        }
        cause
    }

    /// Fails a deployment because of a service's new instances.
    pub(super) fn fail_deployment(&mut self, service: &Service, id: Uuid, cause: &str) {
        let stalled = self.stalled_task(service);
        self.abort_deployment(service, id, cause, stalled);
    }

    /// Ends a deployment as failed, and rolls it back if the service's policy says so. A rename whose successor cannot be
    /// prepared is always rolled back, because the removed service would otherwise stop. `stalled` names a task at fault.
    pub(super) fn abort_deployment(
        &mut self,
        service: &Service,
        id: Uuid,
        cause: &str,
        stalled: Option<Event>,
    ) {
        let seed = self.host.random();
        let (state, view) = (&self.scheduler.state, self.host.view());
        let Some(deployment) = state.deployments.get(&id) else { return };
        let culprit = &successor(state, service).map_or(service, |(heir, _)| heir).id;
        let failed =
            |rollback| Outcome::Failed { service: culprit.clone(), cause: cause.into(), rollback };
        let is_reversible = (service.current.spec.update.rolls_back || service.is_removed)
            && deployment.rollback_of.is_none()
            && deployment.actions().any(|action| action.previous.is_some());
        // An automatic rollback keeps new services, because they have no earlier version.
        let reversed = is_reversible
            .then(|| reverse(state, view.now, seed, deployment, false, |it| failed(Some(it))));
        let mut events = if let Some(Ok(decision)) = reversed {
            decision.events
        } else {
            self.end_without_rollback(deployment, culprit, cause, seed)
        };
        events.extend(stalled);
        events.extend(self.failed_updates(deployment, culprit, cause));
        for event in &events {
            self.record(event);
        }
    }

    /// Returns the events that end a deployment. Of a release, they reverse only what has displaced another service.
    fn end_without_rollback(
        &self,
        deployment: &Deployment,
        culprit: &Path,
        cause: &str,
        seed: u64,
    ) -> Vec<Event> {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let displaced = culprit
            .parent()
            .and_then(|project| reinstatement(state, &project, deployment))
            .unwrap_or_default();
        let outlooks = displaced.outlooks.into_iter().chain(self.outlooks(deployment, culprit));
        let parts: Vec<String> =
            [cause.to_owned()].into_iter().chain(outlooks.take(OUTLOOKS_MAX)).collect();
        let failed = |rollback| Outcome::Failed {
            service: culprit.clone(),
            cause: parts.join("; ").into(),
            rollback,
        };
        if !displaced.actions.is_empty() {
            let part = Deployment {
                steps: Arc::new(vec![displaced.actions.into_values().collect()]),
                ..deployment.clone()
            };
            if let Ok(decision) = reverse(state, view.now, seed, &part, true, |id| failed(Some(id)))
            {
                return decision.events;
            }
        }
        vec![Event::DeploymentEnded { deployment: deployment.id, outcome: failed(None) }]
    }

    /// Describes what serves in the place of a failing deployment's culprit, and names the other services that cannot return.
    fn outlooks(&self, deployment: &Deployment, culprit: &Path) -> Vec<String> {
        let state = &self.scheduler.state;
        let services = deployment.actions().filter_map(|action| state.service(&action.service));
        let described = services.filter_map(|service| {
            let recovery = monitor::recovery(service)?;
            (service.id == *culprit || recovery == Recovery::Keep)
                .then(|| monitor::describe_recovery(service, recovery))
        });
        let kept = state.service(culprit).and_then(|service| yielded(state, service).pop());
        kept.map(|(_, holder)| format!("{holder} keeps its ports and names"))
            .into_iter()
            .chain(described)
            .collect()
    }

    /// Returns the event that names a task which never became ready or has server errors, so that its output can be found, unless a task of
    /// this attempt has failed by itself.
    fn stalled_task(&self, service: &Service) -> Option<Event> {
        let (target, view) = (service.target()?, self.host.view());
        let has_failed = service.last_failure.as_ref().is_some_and(|it| {
            it.version >= target.changed_at && it.version.max(it.at) >= target.at
        });
        if has_failed {
            return None;
        }
        let errors = |it: &Instance| {
            let own = server_errors(&self.scheduler.state, view, service, it);
            own.or_else(|| {
                service.route_errors().map(|route| (route.since, route.cause.to_string()))
            })
        };
        // An instance that has not started yet has no output.
        let instance = service
            .instances
            .values()
            .filter(|it| !service.is_outdated(it, target))
            .filter(|it| it.ready_at.is_none() || errors(it).is_some())
            .min_by_key(|it| Reverse(condition(&self.scheduler.state, view.cluster, it)))?;
        let unhealthy = instance.tasks.iter().find(|it| it.health_failures() > 0);
        let task =
            self.scheduler.state.task(view.cluster, &unhealthy.or(instance.tasks.first())?.id)?;
        let failure = Arc::new(Failure {
            task: task.key.task.clone(),
            agent: instance.agent,
            version: instance.version,
            state: task.state,
            reason: None,
            message: errors(instance).map_or_else(
                || "Not healthy and ready before the deployment's deadline".into(),
                |(_, cause)| format!("Server errors: {cause}").into(),
            ),
            at: view.now,
            cause: EndCause::Other.into(),
        });
        Some(Event::FailureRecorded { service: service.id.clone(), failure })
    }

    /// Returns the events that mark the services which a failing deployment has not finished.
    fn failed_updates(&self, deployment: &Deployment, culprit: &Path, cause: &str) -> Vec<Event> {
        let mut events = Vec::new();
        let services =
            deployment.actions().filter_map(|it| self.scheduler.state.service(&it.service));
        let is_unfinished = |it: Rollout| it.deployment == deployment.id && it.phase != Phase::Done;
        for it in services.filter(|it| it.rollout.is_some_and(is_unfinished)) {
            let cause = if it.id == *culprit {
                cause.into()
            } else {
                format!("{culprit}, which was deployed with it, failed").into()
            };
            events.extend(monitor::mark_failed(it, cause));
        }
        events
    }
}
