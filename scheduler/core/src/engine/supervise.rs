//! Executes the plan of a service, and advances deployments.

use statemachine::task::Kill;
use statemachine::{TaskId, TaskKey, Time};

use super::Step;
use super::project_routes::Confirmation;
use crate::event::Event;
use crate::model::{Instance, Outcome, Path, Rollout, Scale, Service, StopCause, Uuid, Workload};
use crate::services::{
    Plan, RECONNECT_GRACE_MS, current_failure, leaves_set, plan, stops_after, withdrawal,
};
use crate::volumes::former_tasks;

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
        self.record_refusals(id);
        let inquiry_at = self.review_update(id);
        if self.follow_prerequisites(id) || self.attach_data(id) {
            return;
        }
        let (now, key) = (self.now(), &Workload::Service(id.clone()));
        let review_at = self
            .review_replicas(id)
            .into_iter()
            .chain(inquiry_at)
            .chain(self.review_contact(id))
            .chain(self.review_shutdowns(id))
            .chain(self.review_move(id))
            .chain(self.review_successors(id))
            .min();
        let review_at = review_at.into_iter().chain(self.review_ports(id)).min();
        let (state, agenda) = (&self.scheduler.state, &mut self.scheduler.agenda);
        let Some(service) = state.services.get(id).cloned() else {
            agenda.set_waiting(key, None, now);
            agenda.set_timer(key, None);
            agenda.per_agent.remove(id);
            self.scheduler.preparations.remove(id);
            self.scheduler.consents.remove(id);
            self.scheduler.queued.remove(id);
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
        self.await_project_routes(&service, &mut plan);
        let is_queued = self.await_consent(&service, &mut plan);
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
        let rollout =
            service.active_rollout().filter(|it| !self.waits_in_set(&service, it, is_queued));
        let deadline = rollout.and_then(|it| self.follow_rollout(&service, it, &plan));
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

    /// Returns whether the deadline of a rollout is suspended. The time in which it waits for its turn does not count.
    fn waits_in_set(&mut self, service: &Service, rollout: &Rollout, is_queued: bool) -> bool {
        let Rollout { deployment, healthy, .. } = *rollout;
        let is_outdated = |it: &Instance| service.is_outdated(it, &service.current);
        if is_queued && service.instances.values().any(|instance| is_outdated(instance)) {
            self.scheduler.queued.insert(service.id.clone());
            return true;
        }
        let was_queued = self.scheduler.queued.remove(&service.id);
        if was_queued {
            let service = service.id.clone();
            self.record(&Event::RolloutProgressed { deployment, service, healthy });
        }
        was_queued
    }

    fn stop_instances(&mut self, service: &Service, plan: &Plan) {
        for (id, cause) in &plan.withdraw {
            if let Some(instance) = service.instances.get(id) {
                let event = match cause {
                    StopCause::Evacuated => {
                        crate::services::evacuation(self.host.view(), service, instance)
                    }
                    _ => withdrawal(service, instance, *cause, self.now()),
                };
                self.record(&event);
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
            let is_permanent = owner.is_some_and(|(service, instance)| {
                service.version_of(instance).spec.template.has_hooks_or_joins()
                    && leaves_set(&self.scheduler.state, service, instance)
            });
            let policy = self.host.view().wire.kill_policy(timeout, is_permanent);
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
            if let Confirmation::Withheld(due) = self.confirm_routes(service, rollout) {
                return due;
            }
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
}
