//! Records what status updates mean for instances, and acknowledges them in the same entry.

use std::sync::Arc;

use statemachine::task::Acknowledge;
use statemachine::{Reason, Source, Status, TaskId, TaskState};

use super::Step;
use super::failures::Incident;
use crate::event::Event;
use crate::model::{Backoff, EndCause, Failure, Instance, Service, StopCause, Stopping, Workload};
use crate::placement::reserved_by;
use crate::services::health_failures;
use crate::volumes::locate;
use crate::volumes::restore::may_have_changed;

/// The minimum delay after the master rejected a launch. Without it, one step would retry forever.
const REJECTION_DELAY_MS: u64 = 1000;
/// Longer messages of agents are truncated.
const MESSAGE_CHARS_MAX: usize = 1000;

impl Step<'_> {
    pub(super) fn process_update(&mut self, id: &TaskId) {
        let task = self.scheduler.state.task(self.host.view().cluster, id).cloned();
        let pending = task.as_ref().and_then(|task| task.pending.clone());
        if let Some(status) = &pending {
            self.record_replica(id, status);
        }
        match (&task, &pending) {
            (None, _) => self.end_completed_task(id),
            (Some(_), Some(status)) if status.state.is_terminal() => {
                self.follow_mesos_drain(id, status);
                self.end_task(id, status);
            }
            (Some(_), _) => {
                if let Some(status) = &pending {
                    self.check_image(id, status);
                    self.record_data_access(id, status);
                    self.record_health(id, status);
                }
                self.check_readiness(id);
            }
        }
        if let (Some(task), Some(update)) = (task, pending.and_then(|status| status.update)) {
            let (framework, agent) = (task.key.framework, Some(task.agent));
            if !crate::planted("UpdateNotAcknowledged") {
                self.send(Acknowledge { framework, agent, task: id.clone(), update });
            }
        }
    }

    fn instance_of(&self, task: &TaskId) -> Option<(Arc<Service>, Arc<Instance>)> {
        self.scheduler.state.instance_of(task).map(|(service, it)| (service.clone(), it.clone()))
    }

    fn record_health(&mut self, task: &TaskId, status: &Status) {
        let Some((service, instance)) = self.scheduler.state.instance_of(task) else { return };
        let health =
            instance.tasks.iter().find(|it| it.id == *task).and_then(|it| it.health.as_ref());
        // Other updates repeat the latest result, and must not count as another failure.
        let is_new = match status.healthy {
            Some(true) => health.is_none_or(|it| it.failures > 0),
            Some(false) => status.reason == Some(Reason::TASK_HEALTH_CHECK_STATUS_UPDATED),
            None => false,
        };
        if is_new {
            let is_healthy = status.healthy == Some(true);
            let cause = status.message.as_deref().filter(|_| !is_healthy).map(truncated);
            let (service, instance, task) = (service.id.clone(), instance.id, task.clone());
            let reported =
                Event::HealthReported { service, instance, task: task.clone(), is_healthy, cause };
            self.record(&reported);
            self.check_health_limit(&task);
        }
    }

    /// Delays the replacement of an instance that has just failed its last allowed health check.
    fn check_health_limit(&mut self, task: &TaskId) {
        let Some((service, instance)) = self.instance_of(task) else { return };
        let Some(index) = instance.tasks.iter().position(|it| it.id == *task) else { return };
        let counts = health_failures(
            &self.scheduler.state,
            self.host.view(),
            (&*service, &*instance),
            index,
        );
        let is_exceeded = counts.into_iter().any(|(failures, limit)| failures == limit);
        if is_exceeded && instance.stopping.is_none() {
            self.back_off(&service, &instance, false);
        }
    }

    /// Ends a task whose terminal state the master reported itself, which needs no acknowledgement.
    fn end_completed_task(&mut self, id: &TaskId) {
        let completed = self.framework().and_then(|own| {
            own.completed.iter().rev().find(|it| it.key.task == *id)?.statuses.last().cloned()
        });
        if completed.as_ref().is_none_or(|it| !it.state.is_terminal()) && self.may_still_write(id) {
            return;
        }
        let unknown = Status::by_master(
            TaskState::Gone,
            Reason::RECONCILIATION,
            "Task is unknown",
            self.now(),
        );
        self.end_task(id, completed.as_deref().unwrap_or(&unknown));
    }

    pub(super) fn end_task(&mut self, id: &TaskId, status: &Status) {
        let Some((owner, instance)) = self.instance_of(id) else {
            self.end_attempt(id, status);
            return;
        };
        if instance.tasks.iter().any(|it| it.id == *id && it.ended.is_some()) {
            return;
        }
        if status.state != TaskState::Error {
            self.record_data_access(id, status);
        }
        let is_last = instance.tasks.iter().all(|it| it.id == *id || it.ended.is_some());
        let is_unexpected =
            instance.stopping.is_none() && (is_last || status.state != TaskState::Finished);
        // The task that failed a pod can be reported after the siblings that were killed for it.
        let is_cause = instance.stopping.is_some_and(|it| {
            it.cause == StopCause::Unhealthy
                || it.cause == StopCause::TaskFailed && status.state == TaskState::Failed
        });
        let is_success = is_unexpected && self.record_exit(&owner, (&instance, id), status);
        if is_unexpected && !is_success || is_cause {
            self.record_failure(&owner, &instance, id, status);
        }
        let (service, key) = (owner.id.clone(), instance.id);
        if is_last {
            let event = if self.has_never_run(&instance, status) {
                // If the volumes exist after all, they are found and retained.
                Event::InstanceDetached { service, instance: key }
            } else if self.has_volumes(&instance) && !crate::planted("StoppedInstanceRemoved") {
                Event::InstanceStopped { service, instance: key }
            } else {
                Event::InstanceRemoved { service, instance: key }
            };
            self.record(&event);
            if is_unexpected && !is_success {
                self.judge_crash(&owner.id, &instance, status);
            }
            return;
        }
        let (task, state) = (id.clone(), status.state);
        self.record(&Event::InstanceTaskEnded {
            service: service.clone(),
            instance: key,
            task,
            state,
        });
        if is_unexpected {
            let stopping = Stopping::new(StopCause::TaskFailed, self.now());
            self.record(&Event::InstanceWithdrawn { service, instance: key, stopping });
            self.judge_crash(&owner.id, &instance, status);
        } else {
            self.check_readiness(id);
        }
    }

    /// Returns whether no task can have run on the volumes of a stateful instance, and its host has registered again
    /// without them.
    fn has_never_run(&self, instance: &Instance, end: &Status) -> bool {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let is_unreported = |id: &TaskId| {
            let completed =
                || self.framework()?.completed.iter().rev().find(|it| it.key.task == *id).cloned();
            let task = state.task(view.cluster, id).cloned().or_else(completed);
            task.is_some_and(|task| task.statuses.iter().all(|it| it.source == Source::Master))
        };
        instance.is_gated
            && end.state.is_terminal()
            && !instance.is_adopted
            && !may_have_changed(state, instance.launched_at)
            && !view.cluster.agents.contains_key(&instance.agent)
            && !view.cluster.gone_agents.contains_key(&instance.agent)
            && locate(view.cluster, instance).is_none()
            && instance.tasks.iter().all(|task| is_unreported(&task.id))
    }

    /// Returns whether an instance may have data. Only a rejected first launch is certain to have none.
    fn has_volumes(&self, instance: &Instance) -> bool {
        let Some(labels) = &instance.reservation else { return false };
        let agent = self.host.view().cluster.agents.get(&instance.agent);
        instance.incarnation > 1
            || instance.launched_at != self.now()
            || agent.is_none_or(|it| {
                it.total.iter().any(|it| it.volume_id().is_some() && reserved_by(it, labels))
            })
    }

    fn record_failure(
        &mut self,
        service: &Service,
        instance: &Instance,
        task: &TaskId,
        status: &Status,
    ) {
        let now = self.now();
        let health =
            instance.tasks.iter().find(|it| it.id == *task).and_then(|it| it.health.as_ref());
        let unhealthy =
            health.filter(|it| it.failures > 0 && instance.stopping.is_some()).map(|it| {
                let cause = it.cause.as_deref().unwrap_or("no cause was reported");
                format!("Killed after {} failed health checks: {cause}", it.failures)
            });
        let state = status.state;
        let known = self.scheduler.state.task(self.host.view().cluster, task);
        let is_requested = state == TaskState::Killed && known.is_none_or(|it| it.kill.is_some());
        if is_requested && unhealthy.is_none() {
            return;
        }
        let message =
            truncated(unhealthy.as_deref().or(status.message.as_deref()).unwrap_or_default());
        let (task, agent, version, reason) =
            (task.clone(), instance.agent, instance.version, status.reason);
        let cause = if unhealthy.is_some() { EndCause::Unhealthy } else { EndCause::of(status) };
        let failure = Arc::new(Failure {
            task,
            agent,
            version,
            state,
            reason,
            message,
            at: now,
            cause: cause.into(),
        });
        self.record(&Event::FailureRecorded { service: service.id.clone(), failure });

        // The delay of an instance that is stopping started when it was found to have failed.
        if instance.stopping.is_none() && state != TaskState::GoneByOperator {
            self.back_off(
                service,
                instance,
                instance.launched_at == now && status.update.is_none(),
            );
            self.hold_for_restart(service, instance);
        }
    }

    /// Delays the next launch after an instance has failed, and steers it to another agent.
    fn back_off(&mut self, service: &Service, instance: &Instance, is_rejected: bool) {
        let at = self.now();
        self.extend_delay(service, instance, is_rejected);
        let backoff = self.scheduler.state.services.get(&service.id).and_then(|it| it.backoff);
        let retry_at = backoff.and_then(|it| it.pending(at)).unwrap_or(at);
        let incident =
            Incident { agent: instance.agent, launched_at: instance.launched_at, at, retry_at };
        self.scheduler.failures.add(&Workload::Service(service.id.clone()), incident);
    }

    fn extend_delay(&mut self, service: &Service, instance: &Instance, is_rejected: bool) {
        let now = self.now();
        // Beside canaries, the previous version is launched too.
        let has_canaries = service.current.spec.update.canaries > 0
            && service.active_rollout().is_some_and(|it| !it.is_promoted);
        // During an update, the failure of an old instance must not delay the new version.
        let is_current = has_canaries
            || service.active_rollout().is_none()
            || service.target().is_some_and(|it| !service.is_outdated(instance, it));
        // Instances that fail together count as one failure.
        let is_delayed = service.backoff.is_some_and(|it| it.pending(now).is_some());
        if is_delayed || !(is_rejected || is_current) {
            return;
        }
        let policy = service.current.spec.backoff;
        let recent = service
            .backoff
            .filter(|it| now.since_ms(it.since) < it.delay_ms.saturating_add(policy.maximum_ms));
        let grown = recent
            .map(|it| it.delay_ms.saturating_mul(policy.factor_permille.into()).div_ceil(1000));
        let delay_ms = grown.unwrap_or(policy.initial_ms).min(policy.maximum_ms);
        let delay_ms = delay_ms.max(if is_rejected { REJECTION_DELAY_MS } else { 0 });
        if delay_ms > 0 {
            let backoff = Some(Backoff { since: now, delay_ms });
            self.record(&Event::BackoffChanged { service: service.id.clone(), backoff });
        }
    }
}

pub(super) fn truncated(message: &str) -> Arc<str> {
    message.char_indices().nth(MESSAGE_CHARS_MAX).map_or(message, |(end, _)| &message[..end]).into()
}
