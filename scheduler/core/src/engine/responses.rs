//! Has the routes of both versions of an update requested, and fails the update if only the new one has server errors.

use std::sync::Arc;

use statemachine::{TaskId, Time};
use task_preparation::observation::Inquiry;

use super::Step;
use super::updates::truncated;
use crate::event::Event;
use crate::model::{Evidence, Instance, Path};
use crate::services::baseline::{baseline_requests, can_inquire};
use crate::services::monitor::{self, doubt, is_compared, server_errors};
use crate::services::responses::{ERRORS_LIMIT_MS, new_requests};
use crate::services::{is_in_contact, passes_checks};

/// The pause between two requests for one route of an instance.
pub(super) const PAUSE_MS: u64 = 1000;

impl Step<'_> {
    /// Records the response of a task of either version, if it differs from the previous one.
    pub(super) fn record_response(
        &mut self,
        id: &Path,
        task: TaskId,
        route: String,
        error: Option<String>,
    ) {
        let state = &self.scheduler.state;
        let Some(service) = state.service(id).filter(|own| is_compared(state, own)) else { return };
        let trial = service.trial.clone().unwrap_or_default();
        let owner = state.instance_of(&task);
        let is_new = owner.is_some_and(|(owner, instance)| {
            owner.id == *id && !service.is_outdated(instance, &service.current)
        });
        let is_stopping = owner.is_none_or(|(_, instance)| instance.stopping.is_some());
        let evidence = if error.is_some() && is_stopping {
            return;
        } else if is_new {
            let error = error.map(|error| truncated(&format!("a request for {route} {error}")));
            if trial.response_of(&task, &route) == Some(error.as_ref()) {
                return;
            }
            Evidence::Response { task, route, error }
        } else if trial.served.contains(&route) == error.is_none()
            || self.scheduler.watches.get(id).is_none_or(|watch| !watch.old_tasks.contains(&task))
        {
            return;
        } else {
            Evidence::Baseline { route, is_served: error.is_none() }
        };
        self.record(&Event::UpdateObserved { service: id.clone(), evidence });
    }

    /// Requests the routes of the new instances until they have proven themselves, and those of the previous version once, and
    /// again while a new instance has errors or keeps a request waiting. Returns when the next request is due.
    pub(super) fn request_routes(&mut self, id: &Path) -> Option<Time> {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let service = state.service(id).filter(|own| is_compared(state, own))?;
        let (spec, trial) = (&service.current.spec, service.trial.clone().unwrap_or_default());
        let window_ms = monitor::window_ms(spec)?;
        let (mut due, mut has_doubts) = (Vec::new(), false);
        for instance in service.instances.values().filter(|_| service.active_rollout().is_some()) {
            if service.is_outdated(instance, &service.current)
                || !can_inquire(state, view, service, instance)
                || instance.ready_at.is_none() && !passes_checks(state, view, spec, instance)
            {
                continue;
            }
            let is_doubted = doubt(state, view, service, instance).is_some();
            if !is_doubted && instance.ready_at.is_some_and(|at| at.after_ms(window_ms) <= view.now)
            {
                continue;
            }
            let requests = new_requests(service, instance).into_iter();
            for request in requests.filter(|request| !instance.awaits_port(&request.port)) {
                let response = trial.response_of(&instance.tasks.first()?.id, &request.route);
                has_doubts |= response.is_none_or(|error| error.is_some());
                due.push((Instance::clone(instance), request, false));
            }
        }
        let watch = self.scheduler.watches.get(id);
        for (instance, request) in baseline_requests(state, view, service) {
            let task = &instance.tasks.first()?.id;
            if has_doubts || watch.is_none_or(|watch| !watch.has_answer(task, &request.route)) {
                due.push((instance.clone(), request, true));
            }
        }
        let ask = |(instance, request, is_old): (Instance, _, bool)| {
            let next = self.inquire(id, &instance, Inquiry::Route(request), PAUSE_MS);
            let tasks = instance.tasks.into_iter().filter(|_| is_old).map(|task| task.id);
            self.scheduler.watches.get_mut(id)?.old_tasks.extend(tasks);
            next
        };
        due.into_iter().filter_map(ask).min()
    }

    /// Fails the update if an instance that receives traffic has had errors for too long. Returns when that is due.
    pub(super) fn limit_errors(&mut self, id: &Path) -> Option<Time> {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let service = state.service(id).filter(|own| own.trial.is_some())?.clone();
        let rollout = *service.active_rollout()?;
        let is_serving = |instance: &&Arc<Instance>| {
            instance.is_ready()
                && is_in_contact(view.cluster, instance)
                && !service.is_outdated(instance, &service.current)
        };
        let serving = service.instances.values().filter(is_serving);
        let (since, detail) =
            serving.filter_map(|instance| server_errors(state, view, &service, instance)).min()?;
        let deadline = view.timeout(since.max(rollout.progress_at), ERRORS_LIMIT_MS);
        if deadline > view.now {
            return Some(deadline);
        }
        self.fail_deployment(
            &service,
            rollout.deployment,
            &format!("a new instance failed: {detail}"),
        );
        None
    }
}
