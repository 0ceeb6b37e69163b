//! Executes the plan of a service, and advances deployments.

use std::fmt::Write;
use std::sync::Arc;

use bytes::Bytes;
use statemachine::task::Kill;
use statemachine::{TaskId, TaskKey, Time};

use super::Step;
use crate::event::Event;
use crate::model::{
    Deployment, EndCause, FailedUpdate, Failure, Instance, Outcome, Path, Phase, Recovery, Rollout,
    Scale, Service, Uuid, Workload,
};
use crate::services::{
    Hold, Plan, RECONNECT_GRACE_MS, current_failure, monitor, plan, reverse, status, stops_after,
    successor, withdrawal,
};
use crate::volumes::former_tasks;

/// The number of services whose recovery the cause of a failed deployment describes.
const OUTLOOKS_MAX: usize = 5;

impl Step<'_> {
    pub(super) fn advance_deployment(&mut self, id: Uuid) {
        let deployment = self.scheduler.state.deployments.get(&id);
        let Some(deployment) = deployment.filter(|it| it.pending.is_empty()) else { return };
        let event = if deployment.started_steps < deployment.steps.len() {
            Event::DeploymentAdvanced { deployment: id }
        } else {
            Event::DeploymentEnded { deployment: id, outcome: Outcome::Succeeded }
        };
        self.record(&event);
    }

    pub(super) fn supervise(&mut self, id: &Path) {
        if self.follow_prerequisites(id) || self.attach_data(id) {
            return;
        }
        let (now, key) = (self.now(), &Workload::Service(id.clone()));
        let review_at = self
            .review_replicas(id)
            .into_iter()
            .chain(self.review_contact(id))
            .chain(self.review_move(id))
            .min();
        let review_at = review_at.into_iter().chain(self.review_ports(id)).min();
        let (state, agenda) = (&self.scheduler.state, &mut self.scheduler.agenda);
        let Some(service) = state.services.get(id).cloned() else {
            agenda.set_waiting(key, None, now);
            agenda.set_timer(key, None);
            agenda.per_agent.remove(id);
            self.scheduler.preparations.remove(id);
            // The events of a group volume name its group.
            return self.wake_volume_users(id);
        };
        // Even without instances, it links its dependants to its prerequisites.
        if let Some(other) = stops_after(state, self.host.view().cluster, &service) {
            self.scheduler.followers.entry(other).or_default().insert(id.clone());
        } else if service.is_removed && service.instances.is_empty() {
            self.kill_orphans(id);
            return self.record(&Event::ServiceTerminated { service: id.clone() });
        }
        if service.target().is_some_and(|it| it.scale == Scale::PerAgent) {
            agenda.per_agent.insert(id.clone());
        } else {
            agenda.per_agent.remove(id);
        }
        let is_blocked = agenda.waiting.is_blocked(key);
        let mut plan = plan(state, self.host.view(), &service, is_blocked);
        if let Err(rejection) = self.await_preparation(&service, &mut plan)
            && let Some(rollout) = service.rollout
        {
            return self.fail_deployment(&service, rollout.deployment, &rejection);
        }
        let launch = plan.launch.take().and_then(|(version, mut demand)| {
            self.steer(key, &mut demand);
            demand.avoidance.prepared = self.scheduler.prepared_agents(id);
            let (demand, recheck) =
                self.provide_volumes((&version.spec, version.author.as_ref()), demand);
            plan.wake = plan.wake.into_iter().chain(recheck).min();
            Some((Some(version), demand?))
        });
        self.scheduler.agenda.set_waiting(key, launch, now);
        self.stop_instances(&service, &plan);
        let deadline =
            service.active_rollout().and_then(|it| self.follow_rollout(&service, it, &plan));
        self.scheduler
            .agenda
            .set_timer(key, [plan.wake, deadline, review_at].into_iter().flatten().min());
        if current_failure(&service).is_some_and(|it| Some(it.version) == service.target)
            && plan.healthy >= plan.desired.max(1)
        {
            self.record(&Event::UpdateFailureChanged { service: id.clone(), failure: None });
        }
        if plan.is_converged {
            self.kill_orphans(id);
        }
    }

    fn stop_instances(&mut self, service: &Service, plan: &Plan) {
        for (id, cause) in &plan.withdraw {
            if let Some(instance) = service.instances.get(id) {
                self.record(&withdrawal(service, instance, *cause, self.now()));
            }
        }
        for instance in
            plan.kill.iter().chain(&plan.expunge).filter_map(|id| service.instances.get(id))
        {
            self.kill_instance(instance);
        }
        for instance in plan.expunge.iter().filter_map(|id| service.instances.get(id)) {
            self.expunge(service, instance);
        }
    }

    fn kill_instance(&mut self, instance: &Instance) {
        instance
            .tasks
            .iter()
            .filter(|_| !crate::planted("KillNotSent"))
            .for_each(|task| self.kill(&task.id));
    }

    /// Requests a kill once. The master repeats it until the task is terminal.
    pub(super) fn kill(&mut self, id: &TaskId) {
        let task = self.scheduler.state.task(self.host.view().cluster, id);
        if let Some(task) = task.filter(|it| it.kill.is_none() && !it.state.is_terminal()) {
            let framework = task.key.framework;
            let owner = self.scheduler.state.instance_of(id);
            let timeout =
                owner.and_then(|(service, _)| service.current.spec.lifecycle.stop_timeout);
            let policy =
                timeout.map_or_else(Bytes::new, |it| self.host.view().wire.kill_policy(it));
            self.send(Kill { framework, task: id.clone(), agent: None, policy });
        }
    }

    /// Kills a service's tasks that belong to no instance. They were adopted after a restore from a backup.
    fn kill_orphans(&mut self, service: &Path) {
        let state = &self.scheduler.state;
        let Some(framework) = state.framework else { return };
        let prefix = service.task_prefix();
        let tasks = self
            .host
            .view()
            .cluster
            .tasks
            .range(TaskKey { framework, task: prefix.as_str().into() }..);
        let own = tasks
            .map(|(key, _)| key)
            .take_while(|it| it.framework == framework && it.task.starts_with(&prefix));
        let orphans: Vec<TaskId> =
            own.map(|it| &it.task).filter(|it| !state.owners.contains_key(*it)).cloned().collect();
        for task in &orphans {
            if !self.spares(task) {
                self.kill(task);
            }
        }
        let former = former_tasks(&self.scheduler.state, self.host.view(), service).into_iter();
        let former = former.filter(|it| it.kill.is_none() && !self.spares(&it.key.task));
        for key in former.map(|it| it.key.clone()).collect::<Vec<_>>() {
            self.kill_any(key);
        }
    }

    /// Records a rollout's progress, completion or failure. Returns its deadline, if one runs.
    fn follow_rollout(
        &mut self,
        service: &Service,
        rollout: &Rollout,
        plan: &Plan,
    ) -> Option<Time> {
        let (deployment, id, healthy) = (rollout.deployment, service.id.clone(), plan.healthy);
        if service.is_removed {
            return None;
        }
        if plan.is_converged {
            self.record(&Event::RolloutFinished { deployment, service: id });
            return None;
        }
        if plan.ended.failed > 0 {
            self.fail_deployment(service, deployment, &self.failure_cause(service, None));
            return None;
        }
        let Some(deadline_ms) = service.current.spec.update.deadline_ms else {
            return self.limit_start(service, rollout);
        };
        let deadline_ms =
            if crate::planted("DeadlineHalved") { deadline_ms / 2 } else { deadline_ms };
        if healthy > rollout.healthy {
            self.record(&Event::RolloutProgressed { deployment, service: id, healthy });
            return None;
        }
        if plan.awaits_promotion || healthy + plan.unconfirmed >= plan.desired {
            return None;
        }
        // An instance that became ready in time may finish its monitoring.
        if plan.is_monitoring {
            return None;
        }
        // Agents report what happened without a leader only after they have reconnected.
        let view = self.host.view();
        let is_interrupted = view.cluster.cluster.elected_at > rollout.progress_at;
        let grace_ms = if is_interrupted { RECONNECT_GRACE_MS } else { 0 };
        let deadline = view.timeout(rollout.progress_at, deadline_ms.saturating_add(grace_ms));
        if deadline > view.now {
            return Some(deadline);
        }
        self.fail_deployment(service, deployment, &self.failure_cause(service, Some(deadline_ms)));
        None
    }

    /// Describes a failure at the deadline or, without one, that of an instance which stays stopped.
    fn failure_cause(&self, service: &Service, deadline_ms: Option<u64>) -> String {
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

    /// Ends a deployment as failed, and rolls it back if the service's policy says so. A failed rename is always rolled
    /// back, because the removed service would otherwise stop.
    pub(super) fn fail_deployment(&mut self, service: &Service, id: Uuid, cause: &str) {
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
            let cause = format!("{cause}{}", self.outlook(deployment, culprit)).into();
            let outcome = Outcome::Failed { service: culprit.clone(), cause, rollback: None };
            vec![Event::DeploymentEnded { deployment: id, outcome }]
        };
        events.extend(self.stalled_task(service));
        events.extend(self.failed_updates(deployment, culprit, cause));
        for event in &events {
            self.record(event);
        }
    }

    /// Describes what the culprit of a failing deployment runs next, and names the others that cannot return.
    fn outlook(&self, deployment: &Deployment, culprit: &Path) -> String {
        let services =
            deployment.actions().filter_map(|action| self.scheduler.state.service(&action.service));
        let described = services.filter_map(|service| {
            let recovery = monitor::recovery(self.host.view(), service)?;
            (service.id == *culprit || recovery == Recovery::Keep)
                .then(|| format!("; {}", monitor::describe_recovery(service, recovery)))
        });
        described.take(OUTLOOKS_MAX).collect()
    }

    /// Returns the event that names a task which never became ready, so that its output can be found, unless a task of
    /// the update has failed by itself.
    fn stalled_task(&self, service: &Service) -> Option<Event> {
        let (target, view) = (service.target()?, self.host.view());
        if service.last_failure.as_ref().is_some_and(|it| it.version >= target.changed_at) {
            return None;
        }
        let mut instances = service.instances.values();
        let instance =
            instances.find(|it| it.ready_at.is_none() && !service.is_outdated(it, target))?;
        let unhealthy = instance.tasks.iter().find(|it| it.health_failures() > 0);
        let task =
            self.scheduler.state.task(view.cluster, &unhealthy.or(instance.tasks.first())?.id)?;
        let failure = Arc::new(Failure {
            task: task.key.task.clone(),
            agent: instance.agent,
            version: instance.version,
            state: task.state,
            reason: None,
            message: "Not healthy and ready before the deployment's deadline".into(),
            at: view.now,
            cause: view.has_level_7().then_some(EndCause::Other),
        });
        Some(Event::FailureRecorded { service: service.id.clone(), failure })
    }

    /// Returns the events that mark the services which a failing deployment has not finished.
    fn failed_updates(&self, deployment: &Deployment, culprit: &Path, cause: &str) -> Vec<Event> {
        let mut events = Vec::new();
        if !self.host.view().has_workloads_level() {
            return events;
        }
        let services =
            deployment.actions().filter_map(|it| self.scheduler.state.service(&it.service));
        let is_unfinished = |it: Rollout| it.deployment == deployment.id && it.phase != Phase::Done;
        for it in services.filter(|it| it.rollout.is_some_and(is_unfinished)) {
            let cause = if it.id == *culprit {
                cause.into()
            } else {
                format!("{culprit}, which was deployed with it, failed").into()
            };
            let recovery = monitor::recovery(self.host.view(), it);
            let failure = Some(Arc::new(FailedUpdate { version: it.current.at, cause, recovery }));
            events.push(Event::UpdateFailureChanged { service: it.id.clone(), failure });
            // The delay of the failed version must not hold back replacements that run the stable one.
            if it.backoff.is_some() && it.stable.is_some() && recovery != Some(Recovery::Keep) {
                events.push(Event::BackoffChanged { service: it.id.clone(), backoff: None });
            }
        }
        events
    }
}
