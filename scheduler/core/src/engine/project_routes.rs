//! Has the [routes of a project](crate::services::project_routes) requested before and after an update.

use statemachine::Time;
use task_preparation::observation::{Inquiry, RouteRequest};

use super::Step;
use super::responses::PAUSE_MS;
use super::updates::truncated;
use super::watch::Moment;
use crate::event::Event;
use crate::model::{Evidence, Path, Phase, Rollout, Service, StopCause};
use crate::services::Plan;
use crate::services::baseline::BASELINE_TIMEOUT_MS;
use crate::services::monitor::START_LIMIT_MS;
use crate::services::project_routes::{Probe, after, before, is_judged, presumed};

/// Whether the routes let a converged rollout finish.
pub(super) enum Confirmation {
    Passed,
    /// It is due again at this time, unless it has failed.
    Withheld(Option<Time>),
}

impl Step<'_> {
    /// Records which routes an update answers for, and requests those that have not responded yet. Returns when that is
    /// due again.
    pub(super) fn review_project_routes(&mut self, id: &Path) -> Option<Time> {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let service = state.service(id).filter(|own| is_judged(state, view, own))?.clone();
        for route in presumed(state, &service) {
            self.require_route(id, route);
        }
        let probes = self.unanswered(self.scheduler.state.service(id)?);
        probes.into_iter().filter_map(|probe| self.send_probe(id, Moment::Before, probe)).min()
    }

    /// Keeps the old instances until the routes have responded, because their stop would look like an earlier fault.
    pub(super) fn await_project_routes(&self, service: &Service, plan: &mut Plan) {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let is_early = |own: &Rollout| view.now <= own.progress_at.after_ms(BASELINE_TIMEOUT_MS);
        if !plan.withdraw.is_empty()
            && service.active_rollout().is_some_and(is_early)
            && is_judged(state, view, service)
            && !self.unanswered(service).is_empty()
        {
            plan.withdraw.retain(|(_, cause)| *cause != StopCause::Outdated);
        }
    }

    /// Records the response to a request of this module.
    pub(super) fn record_project_route(
        &mut self,
        id: &Path,
        (moment, route): (Moment, &str),
        error: Option<String>,
    ) -> Option<()> {
        if moment == Moment::Before {
            return error.is_none().then(|| self.require_route(id, route.to_owned()));
        } else if error.is_none() {
            self.scheduler.watches.get_mut(id)?.confirmed.insert(route.to_owned());
        }
        let error = error.map(|error| truncated(&format!("a request for {route} {error}")));
        let known = self.scheduler.state.service(id)?.trial.as_ref()?.required.get(route)?;
        if known.as_ref().map(|errors| &errors.cause) != error.as_ref() {
            let evidence = Evidence::Route { route: route.to_owned(), error };
            self.record(&Event::UpdateObserved { service: id.clone(), evidence });
        }
        Some(())
    }

    /// Requests the routes for a rollout whose old instances have stopped, and fails it if one has had errors for too long.
    pub(super) fn confirm_routes(&mut self, service: &Service, rollout: &Rollout) -> Confirmation {
        let (id, view) = (&service.id, self.host.view());
        let mut probes = after(&self.scheduler.state, view, service);
        if let Some(watch) = self.scheduler.watches.get(id) {
            probes.retain(|(_, request)| !watch.confirmed.contains(&request.route));
        }
        if probes.is_empty() {
            return Confirmation::Passed;
        }
        // Nothing may show when a program behind a proxy has started, so it gets the whole time for that.
        let limit_ms = service.current.spec.update.deadline_ms.unwrap_or(START_LIMIT_MS);
        let overdue = service.required_routes().find_map(|(route, errors)| {
            errors.filter(|errors| {
                probes.iter().any(|(_, request)| request.route == *route)
                    && view.timeout(errors.since, limit_ms) <= view.now
            })
        });
        if let Some(errors) = overdue {
            let cause = format!("{} s after its update, {}", limit_ms / 1000, errors.cause);
            self.fail_deployment(service, rollout.deployment, &cause);
            return Confirmation::Withheld(None);
        }
        let due = probes.into_iter().filter_map(|probe| self.send_probe(id, Moment::After, probe));
        Confirmation::Withheld(due.min())
    }

    /// Lists the requests from before an update whose routes are still undecided.
    fn unanswered(&self, service: &Service) -> Vec<Probe> {
        let watch = self.scheduler.watches.get(&service.id);
        let mut probes = before(&self.scheduler.state, self.host.view(), service);
        probes.retain(|(instance, request)| {
            let has_answer = watch.zip(instance.tasks.first()).is_some_and(|(watch, task)| {
                watch.has_answer(&task.id, &Moment::Before.label(&request.route))
            });
            !has_answer && service.required_routes().all(|(route, _)| *route != request.route)
        });
        probes
    }

    fn require_route(&mut self, id: &Path, route: String) {
        let service = self.scheduler.state.service(id);
        // A finished rollout has dropped its evidence.
        let service = service.filter(|own| own.rollout.is_some_and(|it| it.phase != Phase::Done));
        if service.is_some_and(|own| own.required_routes().all(|(known, _)| *known != route)) {
            let evidence = Evidence::Route { route, error: None };
            self.record(&Event::UpdateObserved { service: id.clone(), evidence });
        }
    }

    fn send_probe(&mut self, id: &Path, moment: Moment, probe: Probe) -> Option<Time> {
        let (instance, request) = probe;
        let request = RouteRequest { route: moment.label(&request.route), ..request };
        self.inquire(id, &instance, Inquiry::Route(request), PAUSE_MS)
    }
}
